//! `init` and `join`: what they write, what each role receives, and what they refuse.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};

use super::machine::{Machine, Site, text};

/// Name and content of each file of a node, which only its owner may read.
fn files(machine: &Machine) -> Result<BTreeMap<String, String>> {
    let entries = fs::read_dir(machine.dir.join("node"))?.map(|entry| Ok(entry?.path()));
    let read = |path: Result<std::path::PathBuf>| {
        let path = path?;
        ensure!(
            fs::metadata(&path)?.permissions().mode() & 0o077 == 0,
            "{} is not private",
            path.display()
        );
        Ok((path.file_name().unwrap_or_default().display().to_string(), fs::read_to_string(path)?))
    };
    entries.chain([Ok(machine.dir.join("node.toml"))]).map(read).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn init_serves_http_and_destroys_nothing() -> Result<()> {
    let site = Site::new()?;
    let mut n1 = site.machine("n1", "")?;
    n1.refuses("tidewater init --domain https://live.example.org/", "without scheme").await?;
    n1.refuses("tidewater init --set hls.part=2s", "hls.part").await?;
    let first = n1.json("tidewater init --public --set http.max_connections=500").await?;
    let before = files(&n1)?;
    n1.start().await?;
    ensure!(first["hls_url"] == format!("http://{}/live/main.m3u8", n1.at(8443)), "{first}");
    let _encoder = n1.stream(&text(&first["push_url"])?, &text(&first["hls_url"])?).await?;

    let second = n1.json("tidewater init").await?;
    ensure!(
        first["created"] == true && second["created"] == false && second["node"] == "n1",
        "{second}"
    );
    n1.refuses("tidewater init --domain live.example.org", "is unchanged").await?;
    n1.refuses(&format!("tidewater join {} --replace", n1.token("").await?), "is in use").await?;
    ensure!(files(&n1)? == before);
    fs::remove_file(n1.dir.join("node.toml"))?;
    n1.refuses("tidewater init", "the data of an earlier node").await?;
    ensure!(n1.secret("cluster.ca_key").is_some_and(|key| key == before["cluster.ca_key"].trim()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn each_role_gets_only_its_secrets() -> Result<()> {
    let site = Site::new()?;
    fs::write(site.path("words"), "forbidden\n")?;
    let mut n1 = site.machine(
        "n1",
        "--set room.filter=words --set auth.tx_push_key=push-key --set hls.window=9",
    )?;
    n1.run("tidewater init").await?;
    n1.start().await?;
    for (role, expected) in [
        ("transcode", ""),
        ("edge", "auth.token_secret"),
        ("origin", "auth.token_secret auth.tx_push_key room.shop_key"),
        ("control", "admin.token auth.token_secret auth.tx_push_key cluster.ca_key room.shop_key"),
    ] {
        let mut node = site.machine(role, "--region eu")?;
        node.join(&n1, role).await?;
        let (own, all) = (files(&node)?, files(&n1)?);
        let is_secret =
            |name: &str| !["cluster.ca", "node.toml"].contains(&name) && !name.contains("backup");
        let received = all.iter().filter(|(name, secret)| {
            is_secret(name) && own.values().any(|own| own.contains(secret.trim()))
        });
        ensure!(
            Vec::from_iter(received.map(|(name, _)| name.as_str())).join(" ") == expected,
            "{role}: {:?}",
            own.keys()
        );
        ensure!(node.secret("room.filter").is_some() == ["origin", "control"].contains(&role));
        let status = n1.json("tidewater cluster status").await?;
        let row = status["nodes"].as_array().into_iter().flatten().find(|row| row["id"] == role);
        ensure!(
            row.is_some_and(|row| row["region"] == "eu" && row["differences"].is_null()),
            "{status}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn control_node_that_has_not_started_blocks_nothing() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, mut n2, mut n3) =
        (site.machine("n1", "")?, site.machine("n2", "")?, site.machine("n3", "")?);
    n1.run("tidewater init").await?;
    n1.start().await?;
    for node in [&n2, &n3] {
        node.run(&format!("tidewater join {}", n1.token("--roles control").await?)).await?;
        n1.run("tidewater key create live/a --ttl 1h && tidewater token revoke --user u1").await?;
    }
    tokio::try_join!(n2.start(), n3.start())?;
    n1.voters(3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn token_yields_no_more_than_its_roles() -> Result<()> {
    let site = Site::new()?;
    let (mut n1, e2, e3) =
        (site.machine("n1", "")?, site.machine("e2", "")?, site.machine("e3", "")?);
    n1.run("tidewater init").await?;
    n1.start().await?;
    let token = n1.token("").await?;
    e2.refuses(&format!("tidewater join {token} --roles control"), "permits only").await?;
    let edited = token.replace("-04-", "-07-");
    e2.refuses(&format!("tidewater join {edited}"), "unknown to this cluster").await?;
    e2.refuses(&format!("tidewater join {}", &token[..token.len() - 4]), "not a join token")
        .await?;
    ensure!(!e2.dir.join("node.toml").exists());

    ensure!(
        e2.json(&format!("tidewater join {token}")).await?["created"] == true,
        "a refusal costs no token"
    );
    let before = files(&e2)?;
    ensure!(
        e2.json(&format!("tidewater join {token}")).await?["created"] == false
            && files(&e2)? == before
    );
    e3.refuses(&format!("tidewater join {token}"), "was used by e2").await?;
    // Scripts that fetch only a certificate can use these tokens too.
    e3.run(&format!(
        "tidewater certs node e3 --dir e3-certs --join {} --token {}",
        n1.at(7400),
        n1.token("").await?
    ))
    .await?;
    e3.run("tidewater init").await?;
    e3.refuses(&format!("tidewater join {}", n1.token("").await?), "belongs to another cluster")
        .await
}
