//! Real encoders and players, as processes. `make setup` installs them; a missing one fails the test.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// Where `make setup` unpacks the Debian packages that would start a service if they were installed.
pub const SERVERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/servers");

/// The unpacked program of this name, or else the name, for a search in `PATH`.
#[must_use]
pub fn path(program: &str) -> PathBuf {
    let unpacked = ["usr/bin", "usr/sbin"].map(|bin| Path::new(SERVERS).join(bin).join(program));
    unpacked.into_iter().find(|path| path.exists()).unwrap_or_else(|| program.into())
}

/// The folder with PostgreSQL's programs: the system's newest, or the unpacked one.
///
/// # Errors
/// When `make setup` has not run.
pub fn postgres_bin() -> Result<PathBuf> {
    Path::new(SERVERS)
        .join("postgres")
        .canonicalize()
        .context("PostgreSQL is needed: run make setup")
}

/// Starts a program with its output thrown away.
///
/// # Errors
/// When it is not installed.
pub fn start(program: &str, args: &[&str]) -> Result<Child> {
    Command::new(path(program))
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("{program} is needed: run make setup"))
}

/// Runs a program to its end and returns standard output and error.
///
/// # Errors
/// When it is not installed, fails, or takes longer than `limit`.
pub async fn run(program: &str, args: &[&str], limit: Duration) -> Result<(String, String)> {
    let output =
        Command::new(path(program)).args(args).stdin(Stdio::null()).kill_on_drop(true).output();
    let output = timeout(limit, output)
        .await
        .with_context(|| format!("{program} takes longer than {limit:?}"))?
        .with_context(|| format!("{program} is needed: run make setup"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    ensure!(output.status.success(), "{program} {args:?} failed: {err}{out}");
    Ok((out, err))
}
