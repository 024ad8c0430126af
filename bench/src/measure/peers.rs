//! Servers of other makes, as Debian and npm carry them, configured to do their best.
//!
//! In: where they are installed (`scripts/compare.sh`). Out: running processes with a core of their own.
//! Each is given what its own documentation recommends for this load: nginx a worker, `sendfile`,
//! `tcp_nopush` and its cache of open files, nothing logged.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::child::{Cores, Folder, Process, fresh_address, get};
use super::servers::Identity;

/// Paths of nginx and its RTMP module in Debian's packages.
pub(crate) const NGINX: &str = "usr/sbin/nginx";
pub(crate) const NGINX_RTMP: &str = "usr/lib/nginx/modules/ngx_rtmp_module.so";
const NGINX_NCHAN: &str = "usr/lib/nginx/modules/ngx_nchan_module.so";
/// With nchan nginx makes its default folders in here, whatever its configuration names.
const NGINX_STATE: &str = "/var/lib/nginx";
pub(crate) const ENV: &str = "/usr/bin/env";
const NODE_MEDIA_SERVER: &str = "node_modules/node-media-server/bin/app.js";

/// Whether nginx with its RTMP module is installed in `folder`.
pub(crate) fn has_nginx(folder: &Path) -> bool {
    folder.join(NGINX).exists() && folder.join(NGINX_RTMP).exists()
}

/// Whether node-media-server is installed in `folder`.
pub(super) fn has_node_media_server(folder: &Path) -> bool {
    folder.join(NODE_MEDIA_SERVER).exists()
}

/// Whether nginx with nchan is installed in `folder`.
pub(super) fn has_nchan(folder: &Path) -> bool {
    let is_there = |path: &Path| path.exists();
    is_there(&folder.join(NGINX))
        && is_there(&folder.join(NGINX_NCHAN))
        && is_there(NGINX_STATE.as_ref())
}

/// Installed packages, with versions.
pub(super) fn versions(folder: &Path) -> Vec<String> {
    let said = |program: &str, args: &[&str]| {
        let output = Command::new(program).args(args).output().ok()?;
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text).trim().to_owned();
        (output.status.success() && !text.is_empty()).then_some(text)
    };
    let debian = std::fs::read_to_string(folder.join("debian-versions")).unwrap_or_default();
    let mut versions: Vec<String> = debian.lines().map(str::to_owned).collect();
    for name in ["node-media-server", "ws"] {
        let package = folder.join(format!("node_modules/{name}/package.json"));
        let package = std::fs::read(package).unwrap_or_default();
        let package: serde_json::Value = serde_json::from_slice(&package).unwrap_or_default();
        if let Some(version) = package["version"].as_str() {
            let node = said("node", &["--version"]).unwrap_or_default();
            versions.push(format!("{name} {version} on Node {}", node.trim_start_matches('v')));
        }
    }
    for file in ["python-versions", "conda-versions"] {
        let text = std::fs::read_to_string(folder.join(file)).unwrap_or_default();
        versions.extend(text.lines().map(str::to_owned));
    }
    if versions.is_empty() { vec!["No other servers".into()] } else { versions }
}

/// Parts of nginx's configuration that differ between measurements.
#[derive(Default)]
struct Modules<'a> {
    /// File of a module to load.
    module: &'a str,
    /// Locations of the HTTP server.
    locations: &'a str,
    /// The section for RTMP.
    rtmp: &'a str,
    /// The certificate, for TLS.
    tls: Option<&'a Identity>,
}

/// nginx, serving files or RTMP.
pub(super) struct Nginx {
    // Ends before its folder goes.
    process: Process,
    is_tls: bool,
    ip: Ipv4Addr,
    _folder: Folder,
}

impl Nginx {
    /// Serves one file.
    pub(super) fn file(
        installed: &Path,
        core: Cores,
        name: &str,
        bytes: &[u8],
        tls: Option<&Identity>,
    ) -> Result<Self> {
        let modules = Modules { tls, ..Modules::default() };
        Self::start(installed, core, modules, |folder| folder.write(name, bytes).map(drop))
    }

    /// Terminates TLS for `edge`, which sees the addresses of its viewers.
    pub(super) fn proxy(
        installed: &Path,
        core: Cores,
        edge: SocketAddr,
        tls: &Identity,
    ) -> Result<Self> {
        let locations = format!(
            "location = /ready {{ }} location / {{ proxy_pass http://{edge}; proxy_bind $remote_addr; \
             proxy_http_version 1.1; proxy_buffering off; proxy_buffer_size 64k; proxy_buffers 4 64k; \
             proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection; }}"
        );
        let modules = Modules { locations: &locations, tls: Some(tls), ..Modules::default() };
        Self::start(installed, core, modules, |_| Ok(()))
    }

    /// Takes pushes and plays them; `with_hls` to write HLS of them too.
    pub(super) fn rtmp(installed: &Path, core: Cores, with_hls: bool) -> Result<Self> {
        let hls = if with_hls {
            "hls on; hls_path HERE; hls_fragment 1s; hls_playlist_length 8s;"
        } else {
            ""
        };
        let rtmp = format!(
            "rtmp {{ access_log off; server {{ listen IP:1935; chunk_size 65536; \
             application live {{ live on; wait_key on; {hls} }} }} }}"
        );
        let modules = Modules { module: NGINX_RTMP, rtmp: &rtmp, ..Modules::default() };
        Self::start(installed, core, modules, |_| Ok(()))
    }

    /// Repeats the messages on `/ws` to all its connections, by nchan.
    pub(super) fn room(installed: &Path, core: Cores) -> Result<Self> {
        // Nothing kept, nothing confirmed, no pings: what members are sent is messages alone.
        let room = "location = /ws { nchan_pubsub websocket; nchan_channel_id room; \
                    nchan_store_messages off; nchan_websocket_ping_interval 0; }";
        let modules = Modules { module: NGINX_NCHAN, locations: room, ..Modules::default() };
        Self::start(installed, core, modules, |_| Ok(()))
    }

    fn start(
        installed: &Path,
        core: Cores,
        modules: Modules<'_>,
        fill: impl FnOnce(&Folder) -> Result<()>,
    ) -> Result<Self> {
        let Modules { module, locations, rtmp, tls } = modules;
        let installed = std::path::absolute(installed)?;
        let folder = Folder::new()?;
        let ip = tls.map_or_else(fresh_address, |identity| identity.ip);
        let here = folder.path("");
        fill(&folder)?;
        folder.write("ready", "yes")?;
        let module = match module {
            "" => String::new(),
            path => format!("load_module {};", installed.join(path).display()),
        };
        let user = if rustix::process::geteuid().is_root() { "user root;" } else { "" };
        let rtmp = rtmp.replace("HERE", &here).replace("IP", &ip.to_string());
        let tls = tls.map(|identity| listen_tls(&folder, identity)).transpose()?;
        let is_tls = tls.is_some();
        let configuration = format!(
            include_str!("../../peers/nginx.conf"),
            module = module,
            user = user,
            here = here,
            ip = ip,
            tls = tls.unwrap_or_default(),
            locations = locations,
            rtmp = rtmp
        );
        let path = folder.write("nginx.conf", configuration)?;
        let log = std::fs::File::create(folder.path("nginx.log"))?;
        let args = ["-p", &here, "-c", &path, "-e", &folder.path("error.log")];
        let program = installed.join(NGINX);
        let mut process = Process::start(&program, &args, core, Stdio::null(), log.into())?;
        let address = SocketAddr::from((ip, 8000));
        process
            .wait_until(|| get(address, "/ready").is_ok())
            .with_context(|| folder.read("nginx.log") + &folder.read("error.log"))?;
        Ok(Self { process, is_tls, ip, _folder: folder })
    }

    pub(super) fn address(&self) -> SocketAddr {
        SocketAddr::from((self.ip, if self.is_tls { 8443 } else { 8000 }))
    }

    pub(super) fn url(&self) -> String {
        format!("{}://{}", if self.is_tls { "https" } else { "http" }, self.address())
    }

    pub(super) fn rtmp_url(&self) -> String {
        format!("rtmp://{}:1935", self.ip)
    }

    /// The worker: all that works.
    pub(super) fn pid(&self) -> Result<u32> {
        crate::process::child_of(self.process.id()).context("nginx has no worker")
    }
}

/// Directives of a server that speaks TLS with HTTP/1.1 and HTTP/2. Sessions are resumed by tickets.
fn listen_tls(folder: &Folder, Identity { ip, cert, key }: &Identity) -> Result<String> {
    let (cert, key) = (folder.write("cert.pem", cert)?, folder.write("key.pem", key)?);
    Ok(format!(
        "listen {ip}:8443 ssl http2 backlog=4096; ssl_protocols TLSv1.3; http2_chunk_size 16k; \
         ssl_certificate {cert}; ssl_certificate_key {key};"
    ))
}

/// node-media-server: RTMP in, HTTP-FLV out.
pub(super) struct NodeMediaServer {
    process: Process,
    ip: Ipv4Addr,
    _folder: Folder,
}

impl NodeMediaServer {
    /// Starts what is installed in `installed`.
    pub(super) fn start(core: Cores, installed: &Path) -> Result<Self> {
        let folder = Folder::new()?;
        let ip = fresh_address();
        let config = folder.write(
            "config.json",
            format!(
                r#"{{"bind":"{ip}","auth":{{"play":false,"publish":false,"secret":"x"}},
                "rtmp":{{"port":1935}},"http":{{"port":8000}},"store":{{"path":"./data"}},
                "record":{{"auto":false,"path":"./record"}},"webadmin":{{"enable":false}}}}"#
            ),
        )?;
        let script = std::path::absolute(installed.join(NODE_MEDIA_SERVER))?;
        let args = ["node", &script.display().to_string(), "--config", &config];
        let log = std::fs::File::create(folder.path("log"))?;
        let program = Path::new(ENV);
        let mut process = Process::start(program, &args, core, Stdio::null(), log.into())?;
        let address = SocketAddr::from((ip, 8000));
        process
            .wait_until(|| std::net::TcpStream::connect(address).is_ok())
            .with_context(|| folder.read("log"))?;
        Ok(Self { process, ip, _folder: folder })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}:8000", self.ip)
    }

    pub(super) fn rtmp_url(&self) -> String {
        format!("rtmp://{}:1935", self.ip)
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }
}
