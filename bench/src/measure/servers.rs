//! The servers under measurement: started on their core, asked, and ended.
//!
//! In: the server's binary. Out: a running home and edge as separate processes with certificates of their
//! own, each on a loopback address of its own so that ports are as documented. They end with the value.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::MeasureArgs;
use super::cases::{Case, Scheme};
use super::child::{Cores, Folder, POLL, Process, READY_TIMEOUT, fresh_address, get};
use crate::dial::{self, Target};
use crate::scenario::{Options, Secret};

const EDGE_TLS: &str = "[http.tls]\ncert = 'certs/e1.pem'\nkey = 'certs/e1.key'\n";

/// A certificate and its key as PEM, and the address that it names.
pub(super) struct Identity {
    pub(super) ip: Ipv4Addr,
    pub(super) cert: String,
    pub(super) key: String,
}

/// A node's cores, and its settings as `--set` takes them.
type Placement<'a> = (Cores, &'a [&'a str]);

/// A home and an edge.
pub(super) struct Cluster {
    // Fields drop in order: the edge ends before its home.
    edge: Process,
    home: Process,
    edge_ip: Ipv4Addr,
    home_ip: Ipv4Addr,
    is_tls: bool,
    token_secret: Option<Secret>,
    folder: Folder,
}

impl Cluster {
    /// Starts the servers of a measurement.
    pub(super) fn of(case: &Case, args: &MeasureArgs) -> Result<Self> {
        Self::start(&args.server, args.server_core, case.settings, case.scheme)
    }

    /// Starts the servers of a measurement in which viewers need tokens.
    pub(super) fn private(case: &Case, args: &MeasureArgs, home_core: Cores) -> Result<Self> {
        let secret = format!("s{:032x}", rand::random::<u128>());
        let setting = format!("auth.token_secret={secret}");
        let edge = [case.settings, &["auth.allow_guests=false", &setting]].concat();
        let mut home = edge.clone();
        // A home that shares its core must not drop rooms because of its neighbour's load. 0.1 lacks the setting.
        if !version(&args.server)?.starts_with("tidewater 0.1.") {
            home.push("node.overload_protection=false");
        }
        let cluster =
            Self::place(&args.server, (home_core, &home), (args.server_core, &edge), case.scheme)?;
        Ok(Self { token_secret: Some(secret.as_str().into()), ..cluster })
    }

    /// Starts both and waits until they are ready.
    ///
    /// `settings` are given to both as `--set`, with each node's address for `NODE_IP`. For TLS the edge shows viewers
    /// its certificate as a node.
    pub(super) fn start(
        binary: &Path,
        core: Cores,
        settings: &[&str],
        scheme: Scheme,
    ) -> Result<Self> {
        Self::place(binary, (core, settings), (core, settings), scheme)
    }

    fn place(
        binary: &Path,
        home: Placement<'_>,
        edge: Placement<'_>,
        scheme: Scheme,
    ) -> Result<Self> {
        let is_tls = scheme != Scheme::Http;
        let folder = Folder::new()?;
        let [home_ip, edge_ip] = [fresh_address(), fresh_address()];
        let certs = folder.path("certs");
        command(binary, &["certs", "init", "--dir", &certs])?;
        for (id, ip) in [("o1", home_ip), ("e1", edge_ip)] {
            command(binary, &["certs", "node", "--dir", &certs, id, "--host", &ip.to_string()])?;
        }
        let start = |id: &str, ip: Ipv4Addr, roles: &str, (core, settings): Placement<'_>| {
            let config = folder.path(&format!("{id}.toml"));
            let tls = if is_tls && ip == edge_ip { EDGE_TLS } else { "" };
            std::fs::write(&config, configuration(id, ip, roles, home_ip) + tls)?;
            let log = std::fs::File::create(folder.path(&format!("{id}.log")))?;
            let mut args = vec!["run", "--config", &config];
            let settings =
                Vec::from_iter(settings.iter().map(|it| it.replace("NODE_IP", &ip.to_string())));
            args.extend(settings.iter().flat_map(|setting| ["--set", setting]));
            let mut process = Process::start(binary, &args, core, Stdio::null(), log.into())?;
            wait_until_ready(&mut process, ip)
                .with_context(|| folder.read(&format!("{id}.log")))?;
            Ok::<_, anyhow::Error>(process)
        };
        let home = start("o1", home_ip, r#""control", "origin""#, home)?;
        let edge = start("e1", edge_ip, r#""edge""#, edge)?;
        Ok(Self { edge, home, edge_ip, home_ip, is_tls, token_secret: None, folder })
    }

    /// The options that direct a scenario at this cluster.
    pub(super) fn options(&self) -> Options {
        Options {
            target: vec![self.edge_url()],
            rtmp: Some(self.rtmp_url()),
            ca: Some(self.ca()),
            token_secret: self.token_secret.clone(),
            pid: self.pids(),
            ..Options::default()
        }
    }

    /// Waits for the end of an overload that an earlier load caused.
    pub(super) fn wait_until_edge_admits(&self) -> Result<()> {
        let admin = SocketAddr::from((self.edge_ip, 8081));
        let deadline = Instant::now() + 3 * READY_TIMEOUT;
        while metric(admin, r#"tidewater_overload_active{resource="cpu"}"#) > Some(0.0) {
            ensure!(Instant::now() < deadline, "the edge remains overloaded without viewers");
            thread::park_timeout(POLL);
        }
        Ok(())
    }

    fn edge_url(&self) -> String {
        format!("{}://{}", if self.is_tls { "https" } else { "http" }, self.edge_address())
    }

    pub(super) fn edge_target(&self) -> Result<Target> {
        let roots = self.is_tls.then(|| dial::roots(Some(&self.ca()))).transpose()?;
        Ok(Target { roots, ..self.edge_address().into() })
    }

    /// The file of the authority behind the edge's certificate.
    pub(super) fn ca(&self) -> PathBuf {
        self.folder.path("certs/ca.pem").into()
    }

    pub(super) fn edge_identity(&self) -> Identity {
        let [cert, key] = ["certs/e1.pem", "certs/e1.key"].map(|name| self.folder.read(name));
        Identity { ip: self.edge_ip, cert, key }
    }

    pub(super) fn edge_address(&self) -> SocketAddr {
        SocketAddr::from((self.edge_ip, 8080))
    }

    pub(super) fn home_ip(&self) -> Ipv4Addr {
        self.home_ip
    }

    pub(super) fn rtmp_url(&self) -> String {
        format!("rtmp://{}:1935", self.home_ip)
    }

    pub(super) fn play_url(&self) -> String {
        format!("rtmp://{}:1935", self.edge_ip)
    }

    /// Runs an operator's command at the home.
    pub(super) fn command(&self, binary: &Path, args: &[&str]) -> Result<()> {
        let admin = format!("admin.listen={}:8081", self.home_ip);
        command(binary, &[args, &["--set", &admin]].concat())
    }

    pub(super) fn home_metric(&self, name: &str) -> Option<f64> {
        metric(SocketAddr::from((self.home_ip, 8081)), name)
    }

    /// The edge's process and the home's.
    pub(super) fn pids(&self) -> Vec<u32> {
        vec![self.edge.id(), self.home.id()]
    }

    /// Looks at the edge's upstream subscriptions from here on.
    pub(super) fn watch_upstreams(&self) -> Upstreams {
        let admin = SocketAddr::from((self.edge_ip, 8081));
        let most = Arc::new(AtomicU64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let (seen, stopped) = (Arc::clone(&most), Arc::clone(&stop));
        let thread = thread::spawn(move || {
            while !stopped.load(Relaxed) {
                if let Some(value) = metric(admin, "tidewater_edge_upstreams") {
                    seen.fetch_max(value as u64, Relaxed);
                }
                thread::park_timeout(POLL);
            }
        });
        Upstreams { most, stop, thread }
    }
}

/// Watches the edge's upstream subscriptions.
pub(super) struct Upstreams {
    most: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Upstreams {
    /// The most there were at once.
    pub(super) fn most(self) -> f64 {
        self.stop.store(true, Relaxed);
        self.thread.thread().unpark();
        let _ = self.thread.join();
        self.most.load(Relaxed) as f64
    }
}

/// The bare send loop in a process of its own.
pub(super) struct SendLoop {
    process: Process,
    address: String,
}

impl SendLoop {
    pub(super) fn start(interval_ms: u64, kbits: u64, core: Cores) -> Result<Self> {
        let own = std::env::current_exe()?;
        let (interval, bitrate) = (interval_ms.to_string(), kbits.to_string());
        let args = ["baseline", "--interval", &interval, "--bitrate", &bitrate];
        let mut process = Process::start(&own, &args, core, Stdio::piped(), Stdio::inherit())?;
        let stdout = process.stdout().context("stdout is piped")?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        let address = line.trim().to_owned();
        ensure!(!address.is_empty(), "the send loop did not start");
        Ok(Self { process, address })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }
}

/// The value of a metric; `name` includes its labels.
fn metric(admin: SocketAddr, name: &str) -> Option<f64> {
    let text = String::from_utf8(get(admin, "/metrics").ok()?).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// What `--version` prints.
pub(super) fn version(binary: &Path) -> Result<String> {
    let output = Command::new(binary).arg("--version").output();
    let output = output.with_context(|| binary.display().to_string())?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

pub(crate) fn command(binary: &Path, args: &[&str]) -> Result<()> {
    let output = Command::new(binary).args(args).output();
    let output = output.with_context(|| binary.display().to_string())?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{}: {said}", args.join(" "));
    Ok(())
}

pub(crate) fn configuration(id: &str, ip: Ipv4Addr, roles: &str, control: Ipv4Addr) -> String {
    format!(
        r#"
[node]
id = "{id}"
data = "data/{id}"
roles = [{roles}]
shutdown_grace = "1s"

[cluster]
listen = "{ip}:7400"
advertise = "{ip}:7400"
control = ["o1@{control}:7400"]
ca = "certs/ca.pem"
cert = "certs/{id}.pem"
key = "certs/{id}.key"

[rtmp]
listen = "{ip}:1935"

[http]
listen = "{ip}:8080"

[admin]
listen = "{ip}:8081"

[auth]
publish = "open"
allow_guests = true
"#
    )
}

fn wait_until_ready(process: &mut Process, ip: Ipv4Addr) -> Result<()> {
    let admin = SocketAddr::from((ip, 8081));
    process.wait_until(|| get(admin, "/readyz").is_ok())
}
