//! The origin and the edge under measurement: Tidewater or nginx-rtmp.
//!
//! In: a [`Network`]. Out: two ready processes, killed with the value. Publishers and viewers reach them on the
//! loopback device of their hosts, so only traffic between the servers crosses the link.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use netlab::namespace::Host;

use super::BackboneArgs;
use super::network::{EDGE, Network, ORIGIN, ORIGIN_DEVICE};
use crate::measure::child::{Folder, Process, get};
use crate::measure::peers::{ENV, NGINX, NGINX_RTMP};
use crate::measure::servers::{command, configuration};
use crate::process;

pub(super) const RTMP: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1935));
pub(super) const HTTP: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 8080));
/// The default of `net.core.rmem_max` and `wmem_max`, which a namespace cannot lower.
const UNTUNED_BUFFERS: &str = "TIDEWATER_UDP_BUFFER_BYTES=212992";

/// The software of both servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Software {
    Tidewater,
    /// nginx-rtmp, which pulls each room over a TCP connection with BBR.
    Nginx,
}

/// An origin and an edge.
pub(super) struct Servers<'a> {
    args: &'a BackboneArgs,
    /// Prefix of their logs in `--logs`.
    label: String,
    processes: Vec<(&'static str, Process)>,
    folder: Folder,
}

impl<'a> Servers<'a> {
    pub(super) fn new(args: &'a BackboneArgs, label: String) -> Result<Self> {
        Ok(Self { args, label, processes: Vec::new(), folder: Folder::new()? })
    }

    /// Starts both nodes; their hosts may be the same. Without `edge`, one node has both roles.
    pub(super) fn tidewater(&mut self, origin: &Host, edge: Option<&Host>) -> Result<()> {
        let binary = self.args.server.display().to_string();
        let certs = self.folder.path("certs");
        command(&self.args.server, &["certs", "init", "--dir", &certs])?;
        let (rtmp, http) =
            (format!("--set=rtmp.listen={RTMP}"), format!("--set=http.listen={HTTP}"));
        let nodes = match edge {
            Some(edge) => vec![
                ("o1", origin, ORIGIN, r#""control", "origin""#, vec![rtmp.as_str()]),
                ("e1", edge, EDGE, r#""edge""#, vec![http.as_str()]),
            ],
            None => vec![(
                "o1",
                origin,
                ORIGIN,
                r#""control", "origin", "edge""#,
                vec![rtmp.as_str(), &http],
            )],
        };
        for (id, host, ip, roles, listeners) in nodes {
            command(&self.args.server, &["certs", "node", "--dir", &certs, id])?;
            let config = configuration(id, ip, roles, ORIGIN) + "\n[compat]\nrelease = \"0.3\"\n";
            let config = self.folder.write(&format!("{id}.toml"), config)?;
            let run =
                [vec![UNTUNED_BUFFERS, &binary, "run", "--config", &config], listeners].concat();
            let is_ready = || get((ip, 8081).into(), "/readyz").is_ok();
            self.start(id, host, ENV.as_ref(), &run, is_ready)?;
        }
        Ok(())
    }

    pub(super) fn nginx(&mut self, network: &Network) -> Result<()> {
        network.origin.ip(&format!("route add {EDGE}/32 dev {ORIGIN_DEVICE} congctl bbr"))?;
        let installed = std::path::absolute(&self.args.installed)?;
        let module = installed.join(NGINX_RTMP);
        let pull = format!("pull rtmp://{ORIGIN}/live;");
        for (id, host, pull) in [("o1", &network.origin, ""), ("e1", &network.edge, &pull)] {
            let config = format!(
                "load_module {}; daemon off; master_process off; pid {id}.pid; events {{}} rtmp {{ \
                 access_log off; server {{ listen 1935; application live {{ live on; {pull} }} }} }}",
                module.display()
            );
            let config = self.folder.write(&format!("{id}.conf"), config)?;
            let run = ["-p", &self.folder.path(""), "-e", "stderr", "-c", &config];
            self.start(id, host, &installed.join(NGINX), &run, || {
                TcpStream::connect(RTMP).is_ok()
            })?;
        }
        Ok(())
    }

    fn start(
        &mut self,
        id: &'static str,
        host: &Host,
        program: &Path,
        arguments: &[&str],
        is_ready: impl Fn() -> bool,
    ) -> Result<()> {
        let log = File::create(self.folder.path(id))?.into();
        let process = host.within(|| {
            let core = self.args.server_core;
            let mut process = Process::start(program, arguments, core, Stdio::null(), log)?;
            process.wait_until(is_ready).with_context(|| self.folder.read(id))?;
            Ok(process)
        })?;
        self.processes.push((id, process));
        Ok(())
    }

    /// CPU time of both so far.
    pub(super) fn cpu(&self) -> Result<Duration> {
        self.processes.iter().map(|(_, process)| Ok(process::usage(process.id())?.cpu)).sum()
    }

    pub(super) fn ensure_running(&mut self) -> Result<()> {
        for (id, process) in &mut self.processes {
            if let Some(status) = process.ended()? {
                bail!("server {id} ended with {status}; keep its log with --logs");
            }
        }
        Ok(())
    }
}

impl Drop for Servers<'_> {
    fn drop(&mut self) {
        for (id, process) in &mut self.processes {
            process.kill();
            if let Some(logs) = &self.args.logs {
                let kept = logs.join(format!("{}-{id}.log", self.label));
                let _ = std::fs::copy(self.folder.path(id), kept);
            }
        }
    }
}
