//! Tests that run themselves as a child process: kill -9 at each write, and the decoder's sandbox.

use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use rustix::process::{Signal, getpid, kill_process};

use crate::Fixture;

/// Runs the current test in a child that dies at its write number `nth`.
fn run_child(dir: &Path, nth: usize) -> Result<Output> {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let mut child = Command::new(std::env::current_exe()?);
    child
        .args(["--exact", "--nocapture", &test])
        .env("CHILD_DIR", dir)
        .env("CHILD_WRITE", nth.to_string());
    let output = child.output()?;
    ensure!(output.status.success() || output.status.signal() == Some(9), "{output:?}");
    Ok(output)
}

/// In a child: arms the failpoint and returns the folder.
fn as_child() -> Option<PathBuf> {
    static WRITES: AtomicUsize = AtomicUsize::new(0);
    let nth: usize = std::env::var("CHILD_WRITE").ok()?.parse().ok()?;
    let die = move || {
        if WRITES.fetch_add(1, Ordering::SeqCst) == nth {
            kill_process(getpid(), Signal::KILL).expect("a process can kill itself");
        }
    };
    fail::cfg_callback("recording::write", die).expect("the failpoint is free");
    std::env::var_os("CHILD_DIR").map(PathBuf::from)
}

#[tokio::test]
async fn spooled_segments_survive_any_kill() -> Result<()> {
    if let Some(dir) = as_child() {
        let fixture = Fixture::open(&dir)?;
        for msn in 8..12 {
            fixture.append(msn..msn + 1, 5).await?;
            println!("appended");
        }
        return Ok(fixture.upload().await?);
    }
    let all = [(8, 5), (9, 5), (10, 5), (11, 5)];
    for nth in 0.. {
        let dir = tempfile::tempdir()?;
        let output = run_child(dir.path(), nth)?;
        let appended = String::from_utf8(output.stdout)?.matches("appended").count();
        let fixture = Fixture::open(dir.path())?;
        fixture.upload().await?;
        assert!(fixture.stored().await?.starts_with(&all[..appended]), "write {nth}");
        // A restarted recorder takes the live window again.
        fixture.record(8..12, 5).await?;
        assert_eq!(fixture.stored().await?, all, "write {nth}");
        assert_eq!(std::fs::read_dir(dir.path().join("spool"))?.count(), 0);
        if output.status.success() {
            assert!(nth >= 16, "only {nth} writes");
            break;
        }
    }
    Ok(())
}

#[tokio::test]
async fn sweep_finishes_an_interrupted_erasure() -> Result<()> {
    if let Some(dir) = as_child() {
        let fixture = Fixture::open(&dir)?;
        return Ok(fixture.erase(0).await?);
    }
    for nth in 4..6 {
        let dir = tempfile::tempdir()?;
        let fixture = Fixture::open(dir.path())?;
        fixture.record(9..11, 5).await?;
        assert!(!run_child(dir.path(), nth)?.status.success());
        assert_eq!(fixture.stored().await?, []);
        fixture.visit(None, 0).await?;
        assert_eq!(fixture.files(), ["erased.json"]);
    }
    Ok(())
}

#[test]
fn decoder_sandbox_denies_sockets_files_memory() -> Result<()> {
    if let Some(dir) = as_child() {
        recording::thumbnail::decoder::confine()?;
        assert_eq!(
            std::net::TcpListener::bind("127.0.0.1:0").unwrap_err().kind(),
            ErrorKind::PermissionDenied
        );
        assert_eq!(std::fs::File::open(dir).unwrap_err().kind(), ErrorKind::PermissionDenied);
        assert!(Vec::<u8>::new().try_reserve(600 << 20).is_err());
        println!("confined");
        std::process::exit(0);
    }
    let output = run_child(tempfile::tempdir()?.path(), 0)?;
    assert!(String::from_utf8(output.stdout)?.contains("confined"));
    Ok(())
}
