//! The command line against a node's API over TLS.

use std::path::Path;

use anyhow::{Result, ensure};
use testkit::process::{Tidewater, binary};
use tokio::process::Command;

const TOKEN: &str = "admin.token=s3cret";

/// Creates a CA in `dir`, and a certificate for `host`.
async fn certificates(dir: &Path, host: &str) -> Result<String> {
    let dir = dir.display().to_string();
    let node = ["certs", "node", "--dir", &dir, "o1", "--host", host];
    for args in [&["certs", "init", "--dir", &dir][..], &node] {
        let (code, _, error) = Tidewater::command(args).await?;
        ensure!(code == Some(0), "{error}");
    }
    Ok(dir)
}

/// Runs `cluster status`; returns what it prints on standard error, which is empty if and only if it succeeds.
async fn status(args: &[&str], env: &[(&str, &str)]) -> Result<String> {
    let mut command = Command::new(binary());
    command.args(["cluster", "status", "--set", TOKEN]).args(args).envs(env.iter().copied());
    let output = command.kill_on_drop(true).output().await?;
    let error = String::from_utf8(output.stderr)?;
    ensure!(output.status.success() == error.is_empty(), "{args:?}: {error}");
    ensure!(String::from_utf8(output.stdout)?.contains("o1") == error.is_empty(), "{args:?}");
    Ok(error)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn commands_verify_the_certificate_of_the_api() -> Result<()> {
    let data = tempfile::tempdir()?;
    let ip = testkit::addr::fresh().to_string();
    let own = certificates(&data.path().join("own"), &ip).await?;
    let other = certificates(&data.path().join("other"), "other.example").await?;
    let (ca, other_ca) = (format!("{own}/ca.pem"), format!("{other}/ca.pem"));
    let start = async |dir: &str, port: u16| {
        let settings = [
            TOKEN.to_owned(),
            format!("api.listen={ip}:{port}"),
            format!("api.tls.cert={dir}/o1.pem"),
            format!("api.tls.key={dir}/o1.key"),
        ];
        let args = Vec::from_iter(settings.iter().flat_map(|setting| ["--set", setting]));
        Tidewater::dev(&Path::new(dir).join("node"), &args).await
    };
    let ((node, ready), (misnamed, _)) = tokio::try_join!(start(&own, 8443), start(&other, 8444))?;
    let (url, pasted) = (format!("https://{ip}:8443"), format!(" HTTPS://{ip}:8443/\n"));
    let admin = format!("admin.listen={}", ready.admin);
    let config = data.path().join("node.toml").display().to_string();
    std::fs::write(&config, format!("[admin]\nlisten = \"{}\"\n", ready.admin))?;

    for (args, env) in [
        (&["--api-url", &url, "--api-ca", &ca][..], &[][..]),
        (&[], &[("TIDEWATER_API_URL", &*pasted), ("TIDEWATER_API_CA", &ca)]),
        (&["--api-url", &url], &[("SSL_CERT_FILE", &ca), ("TIDEWATER_API_CA", "")]),
        (&["--api-url", &format!("http://{}", ready.admin)], &[]),
        (&["--config", &config], &[("TIDEWATER_API_URL", "")]),
        // An argument overrides the environment.
        (&["--set", &admin], &[("TIDEWATER_API_URL", &url)]),
    ] {
        let error = status(args, env).await?;
        ensure!(error.is_empty(), "{args:?} {env:?}: {error}");
    }
    for (url, ca, expected) in [
        (url.clone(), &*other_ca, "is not trusted"),
        (format!("https://{ip}:8444"), &other_ca, "is for another name"),
        (format!("http://{ip}:8443"), &ca, "if it uses TLS"),
        (format!("https://{}", ready.admin), &ca, "does not use TLS"),
        (format!("https://{ip}:8445"), &ca, "no node responds"),
        (format!("https://{ip}:84430"), &ca, "--api-url"),
        (format!("https://u:s3cret@{ip}:8443"), &ca, "password"),
        (url, &config, "contains no certificate"),
    ] {
        let error = status(&["--api-url", &url, "--api-ca", ca], &[]).await?;
        ensure!(error.contains(expected) && error.lines().count() == 1, "{url}: {error}");
        ensure!(!error.contains("s3cret"), "{error}");
    }
    misnamed.kill().await?;
    node.kill().await
}
