//! Debian's pebble as the ACME CA of a site. It validates every order anew, by the site's `hosts`.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testkit::process::Tidewater;
use testkit::{PATIENCE, addr, eventually, tool};
use tokio::process::Child;

use super::machine::{CHALLENGE_PORT, Site, in_site};

/// Serves pebble's directory with renewal information, which Debian's version lacks. The first certificate is due.
const ADVISOR: &str = r#"
import http.server, json, ssl, sys, urllib.request
ip, folder = sys.argv[1:]
urllib.request.getproxies = dict
trust = ssl.create_default_context(cafile=f"{folder}/ca.pem")
directory = json.load(urllib.request.urlopen(f"https://{ip}:14000/dir", context=trust))
directory["renewalInfo"] = f"https://{ip}:14001/ari"
asked = []
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path != "/dir":
            asked.append(self.path)
        year = 2001 if asked[:1] == [self.path] else 2999
        window = {"start": f"{year}-01-01T00:00:00Z", "end": f"{year}-01-02T00:00:00Z"}
        body = json.dumps(directory if self.path == "/dir" else {"suggestedWindow": window}).encode()
        self.send_response(200)
        self.send_header("Retry-After", "21600")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
server = http.server.HTTPServer((ip, 14001), Handler)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(f"{folder}/ca1.pem", f"{folder}/ca1.key")
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"#;

pub(super) struct Pebble {
    _process: Child,
    ip: String,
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
        Ok(Self { _process: process, ip, options })
    }

    /// Starts [`ADVISOR`]. Returns it, and the options with which `init` uses it.
    pub(super) async fn advising_one_renewal(&self, site: &Site) -> Result<(Child, String)> {
        let folder = site.path("pebble").display().to_string();
        let advisor = tool::start("python3", &["-c", ADVISOR, &self.ip, &folder])?;
        let connect = async || tokio::net::TcpStream::connect((&*self.ip, 14001)).await.ok();
        eventually("the advisor listens", connect).await?;
        Ok((advisor, self.options.replace(":14000/", ":14001/")))
    }
}
