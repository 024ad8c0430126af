//! The role `transcode`: one ffmpeg process for each stream that a home opens.
//!
//! Moves bytes between stream and pipes without reading them. The home notices a process that hangs or is too slow and
//! resets the stream, upon which the process is killed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use meter::Meter as _;
use parking_lot::Mutex;
use prometheus::{IntGauge, Registry};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{debug, info};
use wire::service::Serving;
use wire::transcode::{Job, MAX_FRAME_BYTES, Reply};
use wire::{Peer, Receiver, Sender, Service, Stream, StreamKind};

use crate::{Error, Ffmpeg, ffmpeg};

/// Time for a home to name its job, and for a process to take a frame.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Size of one read of a process's output: that of a pipe.
const READ_BYTES: usize = 64 << 10;

/// The service of a transcoder.
#[derive(Debug)]
pub struct Worker {
    ffmpeg: Ffmpeg,
    slots: Semaphore,
    pids: Mutex<BTreeSet<u32>>,
    jobs: IntGauge,
}

impl Worker {
    /// A transcoder for `max_jobs` renditions; a further one is refused.
    ///
    /// # Errors
    /// If a metric is registered already.
    pub fn new(ffmpeg: Ffmpeg, max_jobs: u32, registry: &Registry) -> prometheus::Result<Self> {
        let jobs =
            registry.gauge("tidewater_transcode_jobs", "Renditions that this node makes.")?;
        let limit = registry
            .gauge("tidewater_transcode_max_jobs", "Renditions that this node may make.")?;
        limit.set(max_jobs.into());
        Ok(Self { ffmpeg, slots: Semaphore::new(max_jobs as usize), pids: Mutex::default(), jobs })
    }

    /// CPU time of the running processes so far.
    #[must_use]
    pub fn cpu_time(&self) -> Duration {
        let pids = self.pids.lock().clone();
        pids.into_iter().filter_map(ffmpeg::cpu_time).sum()
    }

    async fn answer(&self, stream: Stream) -> Result<(), wire::Error> {
        let (mut sender, mut receiver) = stream.both()?;
        let job: Job = receiver.read_response(MAX_FRAME_BYTES, TIMEOUT).await?;
        let why = match self.slots.try_acquire() {
            Err(_) => "at its limit of jobs (transcode.jobs)".to_owned(),
            Ok(_slot) => match self.run(&job, &mut sender, &mut receiver).await {
                Ok(()) | Err(Error::Wire(_)) => return Ok(()),
                Err(error) => error.to_string(),
            },
        };
        sender.write_message(&Reply::Failed(why)).await?;
        sender.finish();
        Ok(())
    }

    async fn run(
        &self,
        job: &Job,
        sender: &mut Sender,
        receiver: &mut Receiver,
    ) -> Result<(), Error> {
        let child = &mut self.ffmpeg.spawn(job)?;
        let running = Running::new(self, child.id().expect("it has not been waited for"));
        info!(room = %job.room, job.width, job.height, pid = running.pid, "ffmpeg started");
        sender.write_message(&Reply::Accepted).await?;
        sender.carry_source();
        let (input, output) = child.stdin.take().zip(child.stdout.take()).expect("both are piped");
        let ended = async {
            let exit = async { Ok(ffmpeg::ended(child).await) };
            let ((), exit) = tokio::try_join!(send_output(output, sender), exit)?;
            Err(exit)
        };
        tokio::select! {
            result = write_input(receiver, input) => result,
            result = ended => result,
        }
    }
}

impl Service for Worker {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Transcode]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            if let Err(error) = self.answer(stream).await {
                debug!(home = %peer.node(), %error, "job ended");
            }
        })
    }
}

/// Counts a process until it is dropped.
struct Running<'a> {
    worker: &'a Worker,
    pid: u32,
}

impl<'a> Running<'a> {
    fn new(worker: &'a Worker, pid: u32) -> Self {
        worker.jobs.inc();
        worker.pids.lock().insert(pid);
        Self { worker, pid }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.worker.jobs.dec();
        self.worker.pids.lock().remove(&self.pid);
    }
}

async fn write_input(receiver: &mut Receiver, mut input: ChildStdin) -> Result<(), Error> {
    while let Some(frame) = receiver.read_frame(MAX_FRAME_BYTES).await? {
        tokio::select! {
            biased;
            // A broken pipe is reported with the process's exit.
            written = timeout(TIMEOUT, input.write_all(&frame)) => drop(written.map_err(|_| Error::Behind)?),
            _ = receiver.closed() => break,
        }
    }
    Ok(())
}

async fn send_output(mut output: ChildStdout, sender: &mut Sender) -> Result<(), Error> {
    let mut buffer = BytesMut::new();
    loop {
        buffer.reserve(READ_BYTES);
        if output.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
        sender.write_message(&Reply::Output(buffer.split().freeze())).await?;
    }
}
