//! MediaMTX as a peer: RTMP in, LL-HLS over TLS out, with Tidewater's part and segment durations; or SRT and WebRTC.

use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;

use anyhow::{Context, Result};

use super::child::{Cores, Folder, Process};
use super::servers::Identity;
use crate::scenario::Options;

const PROGRAM: &str = "mediamtx/bin/mediamtx";
const RTMP_PORT: u16 = 1936;
const HLS_PORT: u16 = 8888;

pub(super) struct MediaMtx {
    // Ends before its folder is removed.
    process: Process,
    ip: Ipv4Addr,
    _folder: Folder,
}

impl MediaMtx {
    /// Starts it at the address of `identity`; none if it is not installed.
    pub(super) fn start(
        installed: &Path,
        core: Cores,
        identity: &Identity,
    ) -> Result<Option<Self>> {
        let (folder, ip) = (Folder::new()?, identity.ip);
        let configuration = format!(
            include_str!("../../peers/mediamtx.yml"),
            ip = ip,
            cert = folder.write("cert.pem", &identity.cert)?,
            key = folder.write("key.pem", &identity.key)?,
            RTMP_PORT = RTMP_PORT,
            HLS_PORT = HLS_PORT,
        );
        Self::run(installed, core, ip, folder, &configuration, &[RTMP_PORT, HLS_PORT])
    }

    /// The same with SRT and WebRTC alone, and a path that pulls from each of `sources`.
    pub(super) fn realtime(
        installed: &Path,
        core: Cores,
        ip: Ipv4Addr,
        sources: &[String],
    ) -> Result<Option<Self>> {
        let paths = sources.iter().enumerate().map(|(index, url)| {
            format!("  s{index}:\n    source: {url}\n    rtspTransport: tcp\n")
        });
        let mut configuration = format!(include_str!("../../peers/mediamtx-realtime.yml"), ip = ip);
        configuration.extend(paths);
        Self::run(installed, core, ip, Folder::new()?, &configuration, &[8889])
    }

    /// A server to pull from over RTSP, SRT and HLS.
    pub(super) fn source(installed: &Path, core: Cores, ip: Ipv4Addr) -> Result<Option<Self>> {
        let configuration = format!(include_str!("../../peers/mediamtx-source.yml"), ip = ip);
        Self::run(installed, core, ip, Folder::new()?, &configuration, &[8554, 8888])
    }

    fn run(
        installed: &Path,
        core: Cores,
        ip: Ipv4Addr,
        folder: Folder,
        configuration: &str,
        ports: &[u16],
    ) -> Result<Option<Self>> {
        let program = installed.join(PROGRAM);
        if !program.exists() {
            eprintln!("  MediaMTX is not installed (scripts/compare.sh)");
            return Ok(None);
        }
        let path = folder.write("mediamtx.yml", configuration)?;
        let log = std::fs::File::create(folder.path("log"))?;
        let mut process =
            Process::start(&program, &[&path], core, log.try_clone()?.into(), log.into())?;
        process
            .wait_until(|| ports.iter().all(|port| TcpStream::connect((ip, *port)).is_ok()))
            .with_context(|| folder.read("log"))?;
        Ok(Some(Self { process, ip, _folder: folder }))
    }

    /// The options that direct a scenario at it.
    pub(super) fn options(&self) -> Options {
        Options {
            target: vec![format!("https://{}:{HLS_PORT}", self.ip)],
            rtmp: Some(format!("rtmp://{}:{RTMP_PORT}", self.ip)),
            hls_path: Some("/{app}/{name}/index.m3u8".into()),
            lenient: true,
            pid: vec![self.process.id()],
            ..Options::default()
        }
    }
}
