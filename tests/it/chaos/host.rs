//! One node's machine: its process, its wall clock, and the reader of its log.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use testkit::{PATIENCE, eventually, http, process};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::history::{Event, Recorder, Seen};
use crate::fixtures::places::Place;

/// A log that reaches this size replaces the previous one, `NODE.log.1`.
const MAX_LOG_BYTES: usize = 32 << 20;

pub(super) struct Host {
    pub(super) place: Place,
    process: Mutex<Process>,
    /// Only in runs with clock faults, because it slows the node down.
    clock: Option<Clock>,
    /// Standard error of each process of this node.
    log: OwnedFd,
    is_log_stalled: watch::Sender<bool>,
    _reader: AbortOnDropHandle<Result<()>>,
}

struct Process {
    binary: PathBuf,
    running: Option<Running>,
}

/// A child that is killed when dropped.
struct Running {
    child: Child,
    pid: u32,
}

impl Drop for Running {
    fn drop(&mut self) {
        // libfaketime removes these only at a normal exit, and fails in a later process with the same id.
        for name in ["faketime_shm", "sem.faketime_sem"] {
            let _ = fs::remove_file(format!("/dev/shm/{name}_{}", self.pid));
        }
    }
}

impl Host {
    pub(super) fn new(
        place: Place,
        binary: &Path,
        has_clock: bool,
        recorder: &Recorder,
    ) -> Result<Self> {
        let (sender, receiver) = pipe::pipe()?;
        let (is_log_stalled, is_stalled) = watch::channel(false);
        let file = place.config.with_extension("log");
        let reader = tokio::spawn(read_log(receiver, is_stalled, file, recorder.clone()));
        Ok(Self {
            process: Mutex::new(Process { binary: binary.to_owned(), running: None }),
            clock: has_clock
                .then(|| Clock::new(place.config.with_extension("clock"), 0))
                .transpose()?,
            log: sender.into_blocking_fd()?,
            is_log_stalled,
            _reader: AbortOnDropHandle::new(reader),
            place,
        })
    }

    /// Starts the node and waits until its API responds. It may not be ready: that depends on the other nodes.
    pub(super) async fn start(&self) -> Result<()> {
        let mut process = self.process.lock().await;
        let mut command = match &self.clock {
            Some(clock) => clock.command(&process.binary)?,
            None => Command::new(&process.binary),
        };
        command.args(["run", "--config"]).arg(&self.place.config).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(self.log.try_clone()?);
        let child = command.spawn().context("start tidewater")?;
        process.running = Some(Running { pid: child.id().context("a process id")?, child });
        drop(process);
        let what = format!("{} starts", self.place.id);
        eventually(&what, async || self.responds().await.then_some(())).await
    }

    /// `/healthz` has a thread of its own, so the API is requested too.
    pub(super) async fn responds(&self) -> bool {
        let is_ok = async |path| {
            let response = timeout(Duration::from_secs(2), http::get(self.place.at(8081), path));
            matches!(response.await, Ok(Ok(response)) if response.status == 200)
        };
        is_ok("/healthz").await && is_ok("/api/v1/version").await
    }

    pub(super) async fn kill(&self) -> Result<()> {
        self.ensure_running().await?;
        let mut running = self.process.lock().await.running.take().context("it runs")?;
        Ok(running.child.kill().await?)
    }

    pub(super) async fn stop(&self) -> Result<()> {
        self.signal("TERM").await?;
        let mut running = self.process.lock().await.running.take().context("it runs")?;
        let status = timeout(PATIENCE, running.child.wait()).await;
        let status = status.with_context(|| format!("{} ignores SIGTERM", self.place.id))??;
        ensure!(status.success(), "{} stopped with {status}", self.place.id);
        Ok(())
    }

    pub(super) async fn signal(&self, name: &str) -> Result<()> {
        let process = self.process.lock().await;
        process::signal(&process.running.as_ref().context("it runs")?.child, name)
    }

    pub(super) async fn ensure_running(&self) -> Result<()> {
        let mut process = self.process.lock().await;
        match process.running.as_mut().context("it runs")?.child.try_wait()? {
            Some(status) => bail!("{} ended with {status}", self.place.id),
            None => Ok(()),
        }
    }

    pub(super) async fn binary(&self) -> PathBuf {
        self.process.lock().await.binary.clone()
    }

    /// Takes effect at the next start.
    pub(super) async fn install(&self, binary: &Path) {
        binary.clone_into(&mut self.process.lock().await.binary);
    }

    pub(super) fn set_clock(&self, offset_s: i64) -> Result<()> {
        self.clock.as_ref().context("the run has clock faults")?.set(offset_s)
    }

    /// Stops reading the log and fills its pipe, as hours of ordinary lines would.
    pub(super) async fn stall_log(&self) -> Result<()> {
        self.is_log_stalled.send_replace(true);
        // Opened anew, so that only this description is non-blocking and the node's is not.
        let path = format!("/proc/self/fd/{}", self.log.as_raw_fd());
        let filler = pipe::OpenOptions::new().open_sender(path)?.into_nonblocking_fd()?;
        let mut filler = File::from(filler);
        // The reader takes one more buffer before it notices the stall.
        for size in [4096, 4096, 1] {
            let error = loop {
                if let Err(error) = filler.write(&[b'\n'; 4096][..size]) {
                    break error;
                }
            };
            ensure!(error.kind() == ErrorKind::WouldBlock, error);
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    pub(super) fn resume_log(&self) {
        self.is_log_stalled.send_replace(false);
    }
}

/// A wall clock with an offset, by libfaketime. The monotonic clock and the times of files stay real.
pub(super) struct Clock {
    file: PathBuf,
}

impl Clock {
    pub(super) fn new(file: PathBuf, offset_s: i64) -> Result<Self> {
        let clock = Self { file };
        clock.set(offset_s).map(|()| clock)
    }

    fn set(&self, offset_s: i64) -> Result<()> {
        // The process reads the file at any moment.
        let new = self.file.with_extension("new");
        fs::write(&new, format!("{offset_s:+}"))?;
        Ok(fs::rename(new, &self.file)?)
    }

    pub(super) fn command(&self, program: &Path) -> Result<Command> {
        let folders = fs::read_dir("/usr/lib")?.flatten().map(|entry| entry.path());
        let library = folders
            .map(|folder| folder.join("faketime/libfaketimeMT.so.1"))
            .find(|library| library.exists())
            .context("libfaketime is needed: run make setup")?;
        let mut command = Command::new(program);
        command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", &self.file);
        for flag in ["FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC", "NO_FAKE_STAT"] {
            command.env(flag, "1");
        }
        command.kill_on_drop(true);
        Ok(command)
    }
}

/// Copies the log to `path`. Each line gets the run's time, because the node's own timestamps may be wrong.
async fn read_log(
    pipe: pipe::Receiver,
    mut is_stalled: watch::Receiver<bool>,
    path: PathBuf,
    recorder: Recorder,
) -> Result<()> {
    let (mut lines, mut file, mut size) =
        (BufReader::new(pipe).split(b'\n'), File::create(&path)?, 0);
    while let Some(line) = lines.next_segment().await? {
        is_stalled.wait_for(|is_stalled| !is_stalled).await?;
        if line.is_empty() {
            continue;
        }
        let line =
            format!("{:.3} {}\n", recorder.now().as_secs_f64(), String::from_utf8_lossy(&line));
        if line.contains("panicked") {
            recorder.unexpected(format!("{}: {line}", path.display()));
        }
        if line.contains("elected leader") {
            recorder.record(Event::Seen(Seen::Election));
        }
        size += line.len();
        if size > MAX_LOG_BYTES {
            fs::rename(&path, path.with_extension("log.1"))?;
            (file, size) = (File::create(&path)?, line.len());
        }
        file.write_all(line.as_bytes())?;
    }
    Ok(())
}
