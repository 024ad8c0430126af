//! The conditions of a measurement: build, machine, cores and third-party servers.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::measure::child::Cores;
use crate::measure::{MeasureArgs, peers, production, servers};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Setup {
    /// The server's version.
    pub(super) build: String,
    /// The start of the binary's SHA-256, if it is known.
    pub(super) digest: Option<String>,
    pub(super) machine: String,
    pub(super) random_read_ns: u32,
    pub(super) cores: String,
    pub(super) peers: Vec<String>,
    /// The build that `rooms` compares with.
    pub(super) release: Option<String>,
}

impl Setup {
    pub(crate) fn here(args: &MeasureArgs) -> Result<Self> {
        let (build, digest) = identify(&args.server)?;
        let release = args.released.as_deref().map(identify).transpose()?;
        let list =
            |cores: Cores| cores.all().map(|core| core.to_string()).collect::<Vec<_>>().join(", ");
        let (server, origin) = (list(args.server_core), list(production::origin_core(args)));
        Ok(Self {
            build,
            digest: Some(digest),
            machine: machine(),
            random_read_ns: random_read_ns().round() as u32,
            cores: format!(
                "servers on {server}; load generator on {}; origin of `production` on {origin}",
                args.core
            ),
            peers: peers::versions(&args.installed),
            release: release.map(|(build, digest)| format!("{build}, SHA-256 `{digest}`")),
        })
    }

    /// Fails if `binary` was rebuilt since [`Self::here`].
    pub(crate) fn ensure_same_binary(&self, binary: &Path) -> Result<()> {
        let is_same = self.digest == Some(identify(binary)?.1);
        ensure!(is_same, "{} changed during the measurement; measure a copy", binary.display());
        Ok(())
    }

    /// Whether figures from both may share a headline.
    pub(super) fn is_comparable(&self, other: &Self) -> bool {
        (&self.digest, &self.machine, &self.cores) == (&other.digest, &other.machine, &other.cores)
    }

    pub(super) fn table(&self) -> String {
        let Self { build, machine, random_read_ns, cores, .. } = self;
        let digest = self.digest.as_ref().map(|digest| format!(", SHA-256 `{digest}`"));
        let release = self.release.as_ref().map(|release| format!("| release | {release} |\n"));
        format!(
            "| | |\n|---|---|\n| build | {build}{} |\n{}\
             | machine | {machine}; a random read of memory takes {random_read_ns} ns |\n\
             | cores | {cores} |\n| other servers | {} |\n",
            digest.unwrap_or_default(),
            release.unwrap_or_default(),
            self.peers.join("; "),
        )
    }
}

/// The version and the digest of a server binary.
fn identify(binary: &Path) -> Result<(String, String)> {
    let name = || binary.display().to_string();
    let version = servers::version(binary)?;
    let digest = digest(&SHA256, &std::fs::read(binary).with_context(name)?);
    Ok((version, digest.as_ref().iter().take(6).map(|byte| format!("{byte:02x}")).collect()))
}

/// The machine: processor, kernel, compiler.
fn machine() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpuinfo = read("/proc/cpuinfo");
    let field = |name: &str| {
        let line = cpuinfo.lines().find(|line| line.starts_with(name))?;
        Some(line.split_once(':')?.1.trim().to_owned())
    };
    let cpu = field("model name").unwrap_or_default();
    let cores = cpuinfo.lines().filter(|line| line.starts_with("processor")).count();
    let kernel = read("/proc/sys/kernel/osrelease");
    let kernel = kernel.split('-').next().unwrap_or_default().trim();
    let rustc = Command::new("rustc").arg("-V").output().ok();
    let rustc = rustc.map(|o| String::from_utf8_lossy(&o.stdout).into_owned()).unwrap_or_default();
    let rustc = rustc.split(' ').nth(1).unwrap_or("?");
    format!("{cores} × {cpu}, Linux {kernel}, rustc {rustc}")
}

/// Time for which the processor waits for memory that is in no cache. A server of thousands waits for it more than
/// for anything else, and on shared machines it differs by the hour.
fn random_read_ns() -> f64 {
    const CELLS: u32 = 1 << 24; // 64 MiB: more than a core's share of any cache
    const READS: u32 = 1 << 20;
    // Each cell names the next; by this rule all are visited before one is again (Hull and Dobell, 1962).
    let next = |cell: u32| cell.wrapping_mul(1_664_525).wrapping_add(1_013_904_223) % CELLS;
    let cells: Vec<u32> = (0..CELLS).map(next).collect();
    let began = std::time::Instant::now();
    let last = (0..READS).fold(0, |at: u32, _| cells[at as usize]);
    std::hint::black_box(last);
    began.elapsed().as_nanos() as f64 / f64::from(READS)
}
