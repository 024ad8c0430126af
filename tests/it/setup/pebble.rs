//! Debian's pebble as the ACME CA of a site. It validates every order anew, by the site's `hosts`.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testkit::process::Tidewater;
use testkit::{PATIENCE, addr, eventually, tool};
use tokio::process::Child;

use super::machine::{CHALLENGE_PORT, Site, in_site};

pub(super) struct Pebble {
    _process: Child,
    /// The options with which `init` uses it.
    pub(super) options: String,
}

impl Pebble {
    /// Starts it, for certificates that last `lifetime_s`, and writes its root to the site's `roots.pem`.
    pub(super) async fn start(site: &Site, lifetime_s: u64) -> Result<Self> {
        let (ip, dir) = (addr::fresh().to_string(), site.path("pebble").display().to_string());
        for args in [
            &["certs", "init", "--dir", &dir][..],
            &["certs", "node", "--dir", &dir, "ca1", "--host", &ip],
        ] {
            ensure!(Tidewater::command(args).await?.0 == Some(0));
        }
        let config = json!({"pebble": {
            "listenAddress": format!("{ip}:14000"), "managementListenAddress": format!("{ip}:15000"),
            "certificate": "pebble/ca1.pem", "privateKey": "pebble/ca1.key",
            "httpPort": CHALLENGE_PORT, "tlsPort": 5001, "certificateValidityPeriod": lifetime_s,
        }});
        std::fs::write(site.path("pebble.json"), config.to_string())?;
        let process = in_site(&site.path(""))
            .args(["pebble", "-config", "pebble.json"])
            .envs([
                ("PEBBLE_VA_NOSLEEP", "1"),
                ("PEBBLE_AUTHZREUSE", "0"),
                ("PEBBLE_WFE_NONCEREJECT", "0"),
            ])
            .stdout(Stdio::null())
            .spawn()?;
        let (ca, url) = (format!("{dir}/ca.pem"), format!("https://{ip}:15000/roots/0"));
        let root = eventually("pebble responds", async || {
            tool::run("curl", &["-sf", "--noproxy", "*", "--cacert", &ca, &url], PATIENCE)
                .await
                .ok()
        });
        std::fs::write(
            site.path("roots.pem"),
            root.await.context("pebble is needed: run make setup")?.0,
        )?;
        let options = format!("--set acme.directory=https://{ip}:14000/dir --set acme.ca={ca}");
        Ok(Self { _process: process, options })
    }
}
