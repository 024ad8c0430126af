//! The role `transcode`: one ffmpeg process for each stream that a home opens.
//!
//! Moves bytes between stream and pipes without reading them. The home notices a process that hangs or is too slow and
//! resets the stream, upon which the process is killed.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use meter::Meter as _;
use parking_lot::Mutex;
use prometheus::{IntGauge, Registry};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;
use tracing::{debug, info, warn};
use wire::service::Serving;
use wire::transcode::{AudioJob, Job, MAX_FRAME_BYTES, Preroll, Reply, Scan};
use wire::version::{V0_2, V0_3};
use wire::{Peer, Receiver, Sender, Service, Stream, StreamKind};

use crate::{Error, Ffmpeg, ffmpeg};

/// Time for a home to name its job, and for a process to take a frame.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Size of one read of a process's output: that of a pipe.
const READ_BYTES: usize = 64 << 10;

/// Audio tracks that are converted beside each rendition of the limit. One takes about a twentieth of a core.
const AUDIO_JOBS_PER_JOB: usize = 4;

/// The service of a transcoder.
#[derive(Debug)]
pub struct Worker {
    ffmpeg: Ffmpeg,
    /// The settings with which audio can be converted, if there are any. Found on first use.
    for_audio: OnceCell<Option<Ffmpeg>>,
    slots: Semaphore,
    audio_slots: Semaphore,
    pids: Mutex<BTreeSet<u32>>,
    jobs: IntGauge,
    audio_jobs: IntGauge,
}

impl Worker {
    /// A transcoder for `max_jobs` renditions; a further one is refused.
    ///
    /// # Errors
    /// If a metric is registered already.
    pub fn new(ffmpeg: Ffmpeg, max_jobs: u32, registry: &Registry) -> prometheus::Result<Self> {
        let jobs = registry
            .gauge("tidewater_transcode_jobs", "Renditions that this node is transcoding.")?;
        let limit = registry.gauge(
            "tidewater_transcode_max_jobs",
            "Maximum number of renditions that this node transcodes concurrently.",
        )?;
        limit.set(max_jobs.into());
        let (slots, for_audio) = (Semaphore::new(max_jobs as usize), Some(ffmpeg.clone()));
        let audio = Self::audio_only(ffmpeg, max_jobs, registry)?;
        Ok(Self { slots, jobs, for_audio: OnceCell::from(for_audio), ..audio })
    }

    /// A worker for the audio of as many jobs, and no renditions. Its ffmpeg need not exist.
    ///
    /// # Errors
    /// If a metric is registered already.
    pub fn audio_only(
        ffmpeg: Ffmpeg,
        max_jobs: u32,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        Ok(Self {
            ffmpeg,
            for_audio: OnceCell::new(),
            slots: Semaphore::new(0),
            audio_slots: Semaphore::new(max_jobs as usize * AUDIO_JOBS_PER_JOB),
            pids: Mutex::default(),
            jobs: IntGauge::new("unregistered", "No rendition is made.")?,
            audio_jobs: registry.gauge(
                "tidewater_transcode_audio_jobs",
                "Audio tracks that this node is converting.",
            )?,
        })
    }

    /// Whether its ffmpeg works for audio. The first call tries it.
    pub async fn converts_audio(&self) -> bool {
        self.for_audio().await.is_some()
    }

    async fn for_audio(&self) -> Option<&Ffmpeg> {
        let find = || async {
            let Err(reason) = self.ffmpeg.check_audio().await else {
                return Some(self.ffmpeg.clone());
            };
            // Older kernels cannot restrict its files.
            let unconfined = Ffmpeg { allows_files: true, ..self.ffmpeg.clone() };
            if unconfined.check_audio().await.is_ok() {
                warn!(%reason, "ffmpeg can read the node's files; see docs/publish/transcoding.md");
                return Some(unconfined);
            }
            warn!(%reason, "audio is not converted for WebRTC; install ffmpeg with libopus, and restart");
            None
        };
        self.for_audio.get_or_init(find).await.as_ref()
    }

    /// CPU time of the running processes so far.
    #[must_use]
    pub fn cpu_time(&self) -> Duration {
        let pids = self.pids.lock().clone();
        pids.into_iter().filter_map(ffmpeg::cpu_time).sum()
    }

    async fn answer(&self, peer: &Peer, stream: Stream) -> Result<(), wire::Error> {
        let kind = stream.kind;
        let (mut sender, mut receiver) = stream.both()?;
        let result = match kind {
            StreamKind::Transcode => self.make_rendition(peer, &mut sender, &mut receiver).await,
            _ => {
                self.convert_audio(kind == StreamKind::EncodeOpus, &mut sender, &mut receiver).await
            }
        };
        match result {
            Ok(()) | Err(Error::Wire(_)) => return Ok(()),
            Err(error) => sender.write_message(&Reply::Failed(error.to_string())).await?,
        }
        sender.finish();
        Ok(())
    }

    async fn make_rendition(
        &self,
        peer: &Peer,
        sender: &mut Sender,
        receiver: &mut Receiver,
    ) -> Result<(), Error> {
        let job: Job = receiver.read_response(MAX_FRAME_BYTES, TIMEOUT).await?;
        let preroll = match peer.version() {
            V0_2.. => receiver.read_response(MAX_FRAME_BYTES, TIMEOUT).await?,
            _ => Preroll { frames: 0 },
        };
        let scan = match peer.version() {
            V0_3.. => receiver.read_response(MAX_FRAME_BYTES, TIMEOUT).await?,
            _ => Scan::default(),
        };
        let _slot = self.slots.try_acquire().or(Err(Error::Full))?;
        let child = self.ffmpeg.spawn(&job, preroll.frames, scan)?;
        info!(room = %job.room, job.width, job.height, pid = child.id(), "ffmpeg started");
        self.run(child, &self.jobs, sender, receiver).await
    }

    async fn convert_audio(
        &self,
        is_opus: bool,
        sender: &mut Sender,
        receiver: &mut Receiver,
    ) -> Result<(), Error> {
        let job: AudioJob = receiver.read_response(MAX_FRAME_BYTES, TIMEOUT).await?;
        let _slot = self.audio_slots.try_acquire().or(Err(Error::Full))?;
        let child = self.for_audio().await.unwrap_or(&self.ffmpeg).spawn_audio(&job, is_opus)?;
        info!(room = %job.room, pid = child.id(), "ffmpeg started for audio");
        self.run(child, &self.audio_jobs, sender, receiver).await
    }

    async fn run(
        &self,
        mut child: Child,
        gauge: &IntGauge,
        sender: &mut Sender,
        receiver: &mut Receiver,
    ) -> Result<(), Error> {
        let _running = Running::new(self, gauge, child.id().expect("it has not been waited for"));
        sender.write_message(&Reply::Accepted).await?;
        sender.carry_source();
        let (input, output) = child.stdin.take().zip(child.stdout.take()).expect("both are piped");
        {
            let mut ended = pin!(async {
                let exit = async { Ok(ffmpeg::ended(&mut child).await) };
                let ((), exit) = tokio::try_join!(send_output(output, sender), exit)?;
                Err(exit)
            });
            tokio::select! {
                result = write_input(receiver, input) => result?,
                result = &mut ended => return result,
            }
            // At the end of its input, ffmpeg returns the frames that its decoder still holds.
            let _ = timeout(TIMEOUT, ended).await;
        }
        sender.finish();
        Ok(())
    }
}

impl Service for Worker {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Transcode, StreamKind::ConvertAudio, StreamKind::EncodeOpus]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            if let Err(error) = self.answer(&peer, stream).await {
                debug!(home = %peer.node(), %error, "job ended");
            }
        })
    }
}

/// Counts a process until it is dropped.
struct Running<'a> {
    worker: &'a Worker,
    gauge: &'a IntGauge,
    pid: u32,
}

impl<'a> Running<'a> {
    fn new(worker: &'a Worker, gauge: &'a IntGauge, pid: u32) -> Self {
        gauge.inc();
        worker.pids.lock().insert(pid);
        Self { worker, gauge, pid }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.gauge.dec();
        self.worker.pids.lock().remove(&self.pid);
    }
}

async fn write_input(receiver: &mut Receiver, mut input: ChildStdin) -> Result<(), Error> {
    while let Some(frame) = receiver.read_frame(MAX_FRAME_BYTES).await? {
        tokio::select! {
            biased;
            // A broken pipe is reported with the process's exit.
            written = timeout(TIMEOUT, input.write_all(&frame)) => drop(written.map_err(|_| Error::Behind)?),
            _ = receiver.closed() => return Err(wire::Error::StreamClosed.into()),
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
