//! Machines on which commands run as the manual prints them. Each has a loopback address of its own, a folder in place of
//! `/etc/tidewater`, and the site's `/etc/hosts`. `make systemd` runs the same commands under a real systemd.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::process::{Log, Tidewater, binary};
use testkit::{addr, eventually, http};
use tokio::process::{Child, Command};

pub(super) const DOMAIN: &str = "live.example.org";
pub(super) const CHALLENGE_PORT: u16 = 5002;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// What machines share: a folder, with the files `hosts` and `roots.pem`.
pub(super) struct Site(tempfile::TempDir);

impl Site {
    pub(super) fn new() -> Result<Self> {
        let site = Self(tempfile::tempdir()?);
        fs::write(site.path("hosts"), "127.0.0.1 localhost\n")?;
        fs::create_dir(site.path("backups"))?;
        Ok(site)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Lets [`DOMAIN`] resolve to `machine` alone.
    pub(super) fn point_at(&self, machine: &Machine) -> Result<()> {
        Ok(fs::write(
            self.path("hosts"),
            format!("127.0.0.1 localhost\n{} {DOMAIN}\n", machine.ip),
        )?)
    }

    /// A machine whose `init` and `join` also get `options`.
    pub(super) fn machine(&self, id: &'static str, options: &str) -> Result<Machine> {
        let (ip, bin, dir) = (addr::fresh(), self.path(&format!("{id}-bin")), self.path(id));
        let ports = [
            ("cluster", 7400),
            ("rtmp", 1935),
            ("http", 8443),
            ("acme", CHALLENGE_PORT),
            ("admin", 8081),
        ];
        let listeners =
            ports.map(|(section, port)| format!("--set {section}.listen={ip}:{port}")).join(" ");
        let (program, folder) = (binary().display().to_string(), dir.display());
        let wrapper = format!(
            r#"#!/bin/sh
case "$*" in
  init*|join*) exec {program} "$@" --dir {folder} --id {id} {listeners} --set http.drain_delay=0s {options} ;;
  *--config*|"certs init"*|"certs node"*|check-config*) exec {program} "$@" ;;
  *) exec {program} "$@" --config {folder}/node.toml ;;
esac
"#
        );
        fs::create_dir(&bin)?;
        fs::write(bin.join("tidewater"), wrapper)?;
        fs::set_permissions(bin.join("tidewater"), fs::Permissions::from_mode(0o755))?;
        Ok(Machine { id, ip, dir, bin, site: self.0.path().to_owned(), node: None })
    }
}

/// A command that sees the `hosts` of `site`, and trusts its `roots.pem`.
pub(super) fn in_site(site: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(["-rm", "sh", "-c", "mount --bind hosts /etc/hosts && exec \"$@\"", "sh"]);
    command
        .current_dir(site)
        .env("SSL_CERT_FILE", site.join("roots.pem"))
        .env("CURL_CA_BUNDLE", site.join("roots.pem"))
        .env("no_proxy", "*")
        .kill_on_drop(true);
    command
}

pub(super) struct Machine {
    pub(super) id: &'static str,
    pub(super) ip: Ipv4Addr,
    pub(super) dir: PathBuf,
    bin: PathBuf,
    site: PathBuf,
    node: Option<Tidewater>,
}

impl Machine {
    pub(super) fn at(&self, port: u16) -> SocketAddr {
        (self.ip, port).into()
    }

    fn command(&self, script: &str) -> Result<Command> {
        let script = script
            .replace("/etc/tidewater", &self.dir.display().to_string())
            .replace(" /backups/", " backups/");
        let mut command = in_site(&self.site);
        command
            .args(["bash", "-ec", &script])
            .env("PATH", format!("{}:{}", self.bin.display(), std::env::var("PATH")?));
        Ok(command)
    }

    /// Runs a script: whether it succeeded, standard output, standard error.
    pub(super) async fn attempt(&self, script: &str) -> Result<(bool, String, String)> {
        let output = tokio::time::timeout(COMMAND_TIMEOUT, self.command(script)?.output())
            .await
            .context(script.to_owned())??;
        Ok((
            output.status.success(),
            String::from_utf8(output.stdout)?,
            String::from_utf8(output.stderr)?,
        ))
    }

    /// The output of a script that must succeed.
    pub(super) async fn run(&self, script: &str) -> Result<String> {
        let (is_ok, out, error) = self.attempt(script).await?;
        ensure!(is_ok, "{script} on {}: {error}{out}", self.id);
        Ok(out)
    }

    /// Requires that a script fails with `words` in its error.
    pub(super) async fn refuses(&self, script: &str, words: &str) -> Result<()> {
        let (is_ok, out, error) = self.attempt(script).await?;
        ensure!(!is_ok && error.contains(words), "{script} on {}: {error}{out}", self.id);
        Ok(())
    }

    pub(super) async fn json(&self, script: &str) -> Result<Value> {
        let (_, out, error) = self.attempt(&format!("{script} --json")).await?;
        serde_json::from_str(&out).with_context(|| format!("{script}: {error}{out}"))
    }

    /// Runs the commands of a procedure; `systemctl` starts and stops the node.
    pub(super) async fn follow(&mut self, commands: &str) -> Result<()> {
        for line in commands.lines() {
            match line {
                "systemctl start tidewater@node" => self.start().await?,
                "systemctl stop tidewater@node" => self.kill().await?,
                line => drop(self.run(line).await?),
            }
        }
        Ok(())
    }

    /// Starts the node, as systemd would after `init` or `join`.
    pub(super) async fn start(&mut self) -> Result<()> {
        let mut program = in_site(&self.site);
        program.arg(binary());
        self.node =
            Some(Tidewater::run_as(program, &self.dir.join("node.toml"), self.at(8081)).await?);
        Ok(())
    }

    /// Starts the node, without waiting for it.
    pub(super) fn launch(&mut self) -> Result<()> {
        let (mut program, config) = (in_site(&self.site), self.dir.join("node.toml"));
        program.arg(binary());
        self.node = Some(Tidewater::spawn(
            program,
            ["run".as_ref(), "--config".as_ref(), config.as_os_str()],
        )?);
        Ok(())
    }

    /// Waits until `/readyz` fails with `words`.
    pub(super) async fn is_unready(&self, words: &str) -> Result<()> {
        let found = eventually(words, async || {
            let response = http::get(self.at(8081), "/readyz").await.ok()?;
            (response.status == 503 && response.text().contains(words)).then_some(())
        });
        found.await.with_context(|| self.log().lines().join("\n"))
    }

    pub(super) async fn kill(&mut self) -> Result<()> {
        match self.node.take() {
            Some(node) => node.kill().await,
            None => Ok(()),
        }
    }

    pub(super) fn log(&self) -> Log {
        self.node.as_ref().map(Tidewater::log).unwrap_or_default()
    }

    /// A join token of this node.
    pub(super) async fn token(&self, options: &str) -> Result<String> {
        text(&self.json(&format!("tidewater cluster token {options}")).await?["token"])
    }

    /// Joins the cluster of `control` with `roles`, and starts.
    pub(super) async fn join(&mut self, control: &Self, roles: &str) -> Result<()> {
        self.run(&format!("tidewater join {}", control.token(&format!("--roles {roles}")).await?))
            .await?;
        self.start().await
    }

    pub(super) fn secret(&self, key: &str) -> Option<String> {
        fs::read_to_string(self.dir.join("node").join(key))
            .ok()
            .map(|secret| secret.trim().to_owned())
    }

    /// The status of a request to the admin listener with a bearer token.
    pub(super) async fn admin_status(&self, token: &str) -> Option<u16> {
        let header = [("authorization", &*format!("Bearer {token}"))];
        Some(http::request(self.at(8081), "GET", "/api/v1/keys", &header).await.ok()?.status)
    }

    pub(super) async fn gauge(&self, name: &str) -> Option<f64> {
        let header = [("authorization", &*format!("Bearer {}", self.secret("admin.token")?))];
        let text = http::request(self.at(8081), "GET", "/metrics", &header).await.ok()?.text();
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// Waits until the edge serves a certificate that expires after `time_s`, and returns its expiry.
    pub(super) async fn certificate_after(&self, time_s: f64) -> Result<f64> {
        let expiry =
            async || self.gauge("tidewater_edge_certificate_expiry_timestamp_seconds").await;
        let found = eventually("a later certificate", async || {
            expiry().await.filter(|expiry| *expiry > time_s)
        })
        .await;
        found.with_context(|| self.log().lines().join("\n"))
    }

    /// Waits until the cluster has `count` voters.
    pub(super) async fn voters(&self, count: usize) -> Result<()> {
        eventually("the voters", async || {
            let status = self.json("tidewater cluster status").await.ok()?;
            (status["members"]
                .as_array()?
                .iter()
                .filter(|member| member["part"] == "voter")
                .count()
                == count)
                .then_some(())
        })
        .await
    }

    /// Pushes to `push_url` with ffmpeg until a frame is decoded from `hls_url`. Returns the encoder.
    pub(super) async fn stream(&self, push_url: &str, hls_url: &str) -> Result<Child> {
        let input =
            "-re -f lavfi -i testsrc=s=160x90:r=10 -pix_fmt yuv420p -c:v libx264 -g 10 -t 60";
        let tls = |url: &str| {
            if url.starts_with("rtmps") || url.starts_with("https") {
                "-tls_verify 1 -ca_file roots.pem"
            } else {
                ""
            }
        };
        let push =
            format!("exec ffmpeg -nostdin -v error {input} {} -f flv '{push_url}'", tls(push_url));
        let encoder = self.command(&push)?.spawn()?;
        let play = format!(
            "ffmpeg -nostdin -v error {} -i '{hls_url}' -frames:v 1 -f framecrc -",
            tls(hls_url)
        );
        eventually("a decoded frame", async || {
            self.run(&play).await.ok().filter(|frame| frame.contains("160x90"))
        })
        .await?;
        Ok(encoder)
    }

    /// The findings of `doctor` with this status, as `check node: message`.
    pub(super) async fn findings(&self, options: &str, status: &str) -> Result<Vec<String>> {
        let report = self.json(&format!("tidewater doctor {options}")).await?;
        let all = report["findings"].as_array().context("no findings")?;
        ensure!(
            all.iter()
                .all(|it| it["status"] == "ok"
                    || it["remedy"].as_str().is_some_and(|it| !it.is_empty())),
            "{report}"
        );
        let word = |value: &Value| value.as_str().unwrap_or("-").to_owned();
        let line = |it: &Value| {
            format!("{} {}: {}", word(&it["check"]), word(&it["node"]), word(&it["message"]))
        };
        Ok(all.iter().filter(|it| it["status"] == status).map(line).collect())
    }

    /// Waits until `doctor` reports an error that begins with `start`.
    pub(super) async fn has_error(&self, start: &str) -> Result<String> {
        let errors = async || self.findings("--no-stream", "error").await;
        match eventually(start, async || {
            errors().await.ok()?.into_iter().find(|it| it.starts_with(start))
        })
        .await
        {
            Err(error) => Err(error.context(format!("{:?}", errors().await))),
            found => found,
        }
    }
}

pub(super) fn text(value: &Value) -> Result<String> {
    value.as_str().map(str::to_owned).with_context(|| format!("{value} is no text"))
}

pub(super) fn now_s() -> f64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
