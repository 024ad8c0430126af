//! Replaces the audio of a push with AAC from a transcoder, before the room's home sees it.
//!
//! In: the packets of a push. Out: the same, with AAC for the codecs of `transcode.audio`. The home takes an ordinary
//! push, so its failover, recordings and renditions need nothing further. Video never waits for it.
//!
//! The Opus of a WebRTC publisher is always converted, and also passed on, for viewers over WebRTC. [`video`] converts
//! H.264 without IDR pictures.

mod video;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster::Client;
use media::codec::Codec;
use media::codec::aac::AudioConfig;
use media::packet::{ORIGINAL_OPUS_TRACK, Packet, Timing};
use media::track::{Params, Track, TrackId};
use meter::Meter as _;
use prometheus::{IntCounter, Registry};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument as _, info, info_span, warn};
use transcode::{AudioJob, Worker};
use wire::{Links, NodeId, Peer, RoomId};

use super::queue::Queue;
use super::{Arrival, Event, Ingest};
use crate::transcoders::{self, Failure};

/// Packets that wait in either direction, about 20 s. Further input is dropped.
const QUEUE_PACKETS: usize = 1024;

/// Longest packet that is converted, which bounds the bytes in the queues.
const MAX_PACKET_BYTES: usize = 64 << 10;

/// Longest pause between attempts. A job that has run for as long is replaced at once.
pub(crate) const MAX_PAUSE: Duration = Duration::from_secs(8);

/// The means of an origin to have audio and video converted.
#[derive(Debug)]
pub(crate) struct Converters {
    settings: crate::LiveSettings,
    pub(crate) client: Client,
    links: Links,
    /// This node's own worker for WebRTC.
    own: Option<Arc<Worker>>,
    pub(crate) failures: IntCounter,
    video_failures: IntCounter,
}

impl Converters {
    pub(crate) fn new(
        settings: crate::LiveSettings,
        client: Client,
        links: Links,
        own: Option<Arc<Worker>>,
        registry: &Registry,
    ) -> prometheus::Result<Arc<Self>> {
        let help = "Failed or interrupted audio conversions for this node's publishers.";
        let failures = registry.counter("tidewater_transcode_audio_failures_total", help)?;
        let help = "Failed or interrupted video conversions for this node's publishers.";
        let video_failures = registry.counter("tidewater_transcode_video_failures_total", help)?;
        Ok(Arc::new(Self { settings, client, links, own, failures, video_failures }))
    }

    pub(crate) fn for_push(self: &Arc<Self>, room: &RoomId) -> Conversion {
        let (converters, room) = (Arc::clone(self), room.clone());
        let detector = Some(Box::default());
        Conversion { converters, room, is_webrtc: false, codec: None, running: None, detector }
    }

    /// Whether audio can be converted for WebRTC now.
    pub(crate) async fn serve_webrtc(&self) -> bool {
        match &self.own {
            _ if self.has_transcoder() => true,
            Some(own) => own.converts_audio().await,
            None => false,
        }
    }

    fn converts_video(&self) -> bool {
        self.settings.borrow().transcode.open_gop && self.has_transcoder()
    }

    fn has_transcoder(&self) -> bool {
        transcoders::up(&self.client.nodes().borrow()).next().is_some()
    }

    /// Opens a job, at `last` only if no other transcoder takes it. For WebRTC, this node stands in where there is none.
    pub(crate) async fn offer<T, F: Future<Output = Result<T, transcode::Error>>>(
        &self,
        room: &RoomId,
        is_webrtc: bool,
        last: Option<&NodeId>,
        open: impl Fn(Arc<Peer>) -> F,
    ) -> Result<(NodeId, T), Failure> {
        if !is_webrtc || self.own.is_none() || self.has_transcoder() {
            return transcoders::offer(&self.client, &self.links, room, last, open).await;
        }
        let node = self.client.node().clone();
        let address = self.client.nodes().borrow().get(&node).map(|row| row.spec.addr);
        let address = address.ok_or(Failure::NoTranscoder)?;
        let opened = async { open(self.links.get(&node, address).await?).await }.await;
        opened.map(|job| (node.clone(), job)).map_err(|error| Failure::Job(node, error))
    }
}

/// The conversion of one push.
#[derive(Debug)]
pub(crate) struct Conversion {
    converters: Arc<Converters>,
    room: RoomId,
    /// Whether the push is from a WebRTC publisher, and its audio can be converted.
    is_webrtc: bool,
    /// The codec of the push's audio.
    codec: Option<Codec>,
    running: Option<Running>,
    /// Until the conversion of the video starts.
    detector: Option<Box<video::Detector>>,
}

#[derive(Debug)]
struct Running {
    input: mpsc::Sender<Packet>,
    output: mpsc::Receiver<Packet>,
    _task: AbortOnDropHandle<()>,
}

impl Conversion {
    /// Has the Opus of a WebRTC publisher converted, if that is possible now. The codec of a running stream stays.
    pub(super) async fn enable_for_webrtc(&mut self) {
        self.is_webrtc = self.converters.serve_webrtc().await;
    }

    /// The copy of a taken packet that the home keeps for WebRTC viewers.
    pub(super) fn original(&self, packet: &Packet) -> Option<Packet> {
        let Packet::Frame { codec: Codec::Opus, timing, ref data, .. } = *packet else {
            return None;
        };
        let (track, codec, data) = (ORIGINAL_OPUS_TRACK, Codec::Opus, data.clone());
        self.is_webrtc.then_some(Packet::Frame { track, codec, timing, key: true, data })
    }

    /// Whether it takes `packet`, for which [`Self::output`] later has others.
    pub(super) fn take(&mut self, packet: &Packet) -> bool {
        let (Packet::Config { track: 0, codec, data }
        | Packet::Frame { track: 0, codec, data, .. }) = packet
        else {
            return false;
        };
        if codec.is_video() {
            return false;
        }
        if self.codec.replace(*codec) != Some(*codec) {
            self.running = self.start(*codec);
        }
        let Some(running) = &self.running else { return false };
        if data.len() <= MAX_PACKET_BYTES {
            let _ = running.input.try_send(packet.clone());
        }
        true
    }

    /// Diverts `queue` through a conversion of the video, if `packet` needs that.
    pub(super) fn watch_video(&mut self, packet: &Packet, queue: &mut Queue) {
        let Some(track) = self.detector.as_mut().and_then(|it| it.inspect(packet)) else { return };
        if self.converters.converts_video() {
            let (converters, room) = (Arc::clone(&self.converters), self.room.clone());
            let task = video::Task::new(converters, room, track, queue.divert());
            // It ends after the push, with the pictures that are still at the transcoder.
            tokio::spawn(task.run().instrument(info_span!("convert_video", room = %self.room)));
            self.detector = None;
        }
    }

    /// The next packet that is ready.
    pub(super) fn output(&mut self) -> Option<Packet> {
        self.running.as_mut()?.output.try_recv().ok()
    }

    fn start(&self, codec: Codec) -> Option<Running> {
        let is_listed = || {
            self.converters.settings.borrow().transcode.audio.iter().any(|it| it.includes(codec))
        };
        if !self.is_webrtc && !is_listed() {
            return None;
        }
        let ((input, packets), (results, output)) =
            (mpsc::channel(QUEUE_PACKETS), mpsc::channel(QUEUE_PACKETS));
        let task = Task {
            converters: Arc::clone(&self.converters),
            room: self.room.clone(),
            is_webrtc: self.is_webrtc,
            source: Source::new(codec, packets),
            results,
            silence: Silence::default(),
        };
        let span = info_span!("convert_audio", room = %self.room, codec = codec.name());
        let task = tokio::spawn(task.run().instrument(span));
        Some(Running { input, output, _task: AbortOnDropHandle::new(task) })
    }
}

/// The audio as it is pushed.
struct Source {
    packets: mpsc::Receiver<Packet>,
    /// Finds the track of codecs that have a configuration.
    reader: Ingest,
    track: Option<Track>,
}

impl Source {
    fn new(codec: Codec, packets: mpsc::Receiver<Packet>) -> Self {
        // The decoders of MP3 and G.711 need no parameters.
        let params = Params::Audio { sample_rate: 0, channels: 0, frame_samples: 0 };
        let track =
            Track { id: TrackId::Audio, codec, timescale: 1_000, config: Bytes::new(), params };
        Self { packets, reader: Ingest::default(), track: (!codec.is_carried()).then_some(track) }
    }

    /// The next packet, after which `track` is up to date. Cancel-safe.
    async fn next(&mut self) -> Packet {
        // The task is aborted together with the sender.
        let Some(packet) = self.packets.recv().await else { return std::future::pending().await };
        let mut events = Vec::new();
        let _ =
            self.reader.take(Arrival { now_ms: 0, message_number: 0 }, packet.clone(), &mut events);
        for event in events {
            if let Event::Track { track, .. } = event {
                self.track = Some(track);
            }
        }
        packet
    }
}

fn aac_frame(timestamp_ms: u32, data: Bytes) -> Packet {
    let timing = Timing::from_ms(timestamp_ms, 0);
    Packet::Frame { track: 0, codec: Codec::Aac, timing, key: true, data }
}

/// Silent frames in place of converted ones. They keep a push without video alive.
#[derive(Debug, Default)]
struct Silence {
    /// The timestamp of a frame, and the frames since.
    start_ms: u32,
    frames: u64,
}

impl Silence {
    /// Longest gap that is filled; a larger one is a jump of the source's clock.
    const MAX_GAP_MS: u32 = 5_000;

    fn after(timestamp_ms: u32) -> Self {
        Self { start_ms: timestamp_ms, frames: 1 }
    }

    /// The time until `timestamp_ms` from the next frame; frames have 1,024 samples at 48 kHz.
    fn gap_ms(&self, timestamp_ms: u32) -> i32 {
        timestamp_ms
            .wrapping_sub(self.start_ms)
            .wrapping_sub((self.frames * 1024 / 48) as u32)
            .cast_signed()
    }

    /// The frames that begin up to `timestamp_ms`.
    fn until(&mut self, timestamp_ms: u32) -> Vec<Packet> {
        if self.frames == 0 || self.gap_ms(timestamp_ms).unsigned_abs() > Self::MAX_GAP_MS {
            *self = Self { start_ms: timestamp_ms, frames: 0 };
        }
        let silent =
            AudioConfig::parse(&AudioJob::CONFIG.into()).expect("a valid configuration").silence();
        let mut frames = Vec::new();
        while let Ok(gap_ms) = u32::try_from(self.gap_ms(timestamp_ms)) {
            frames.push(aac_frame(timestamp_ms.wrapping_sub(gap_ms), silent.clone()));
            self.frames += 1;
        }
        frames
    }
}

struct Task {
    converters: Arc<Converters>,
    room: RoomId,
    is_webrtc: bool,
    source: Source,
    results: mpsc::Sender<Packet>,
    silence: Silence,
}

impl Task {
    async fn run(mut self) {
        let mut nodes = self.converters.client.nodes();
        let has_transcoder = async {
            let _ = nodes.wait_for(|table| transcoders::up(table).next().is_some()).await;
        };
        if !self.is_webrtc {
            self.forward_until(has_transcoder, |_, packet| vec![packet]).await;
        }
        // At once, so that the stream does not begin without an audio track.
        let config = Packet::Config { track: 0, codec: Codec::Aac, data: AudioJob::CONFIG.into() };
        let _ = self.results.send(config).await;
        let (mut last, mut pause) = (None, Duration::ZERO);
        loop {
            let started = Instant::now();
            let Err(failure) = self.convert(&mut last).await else { continue };
            self.converters.failures.inc();
            warn!(reason = %failure, "audio conversion failed");
            pause = match started.elapsed() < MAX_PAUSE {
                true => (pause * 2).clamp(MAX_PAUSE / 16, MAX_PAUSE),
                false => Duration::ZERO,
            };
            // The source's own codec would break running players.
            let (client, why) = (self.converters.client.clone(), failure.to_string());
            let replace = |silence: &mut Silence, packet| match packet {
                Packet::Frame { timing, .. } => {
                    let frames = silence.until(timing.dts_ms());
                    [Packet::Unconverted(why.clone())].into_iter().chain(frames).collect()
                }
                _ => Vec::new(),
            };
            if !pause.is_zero() {
                self.forward_until(transcoders::back_off(&client, pause), replace).await;
            }
        }
    }

    /// Passes the source's packets through `replace` until `end` resolves.
    async fn forward_until(
        &mut self,
        end: impl Future<Output = ()>,
        replace: impl Fn(&mut Silence, Packet) -> Vec<Packet>,
    ) {
        let mut end = std::pin::pin!(end);
        loop {
            let packet = tokio::select! {
                biased;
                packet = self.source.next() => packet,
                () = &mut end => return,
            };
            for packet in replace(&mut self.silence, packet) {
                let _ = self.results.send(packet).await;
            }
        }
    }

    /// Runs one job, until the source's track changes. `last` is the transcoder of the previous one.
    async fn convert(&mut self, last: &mut Option<NodeId>) -> Result<(), Failure> {
        let (track, mut packet) = loop {
            let packet = self.source.next().await;
            if let Some(track) = &self.source.track {
                break (track.clone(), packet);
            }
        };
        let (node, mut job) = self.open(&track, last.as_ref()).await?;
        info!(transcoder = %node, "audio conversion started");
        let node = last.insert(node);
        let failed = |error| Failure::Job(node.clone(), error);
        let client = self.converters.client.clone();
        let mut left = std::pin::pin!(transcoders::left(&client, node));
        while self.source.track.as_ref() == Some(job.source()) && !job.is_exhausted() {
            if let Packet::Frame { timing, data, .. } = packet {
                job.send(timing.dts_ms(), data).await.map_err(failed)?;
            }
            packet = loop {
                let (timestamp_ms, data) = tokio::select! {
                    biased;
                    frame = job.next() => frame.map_err(failed)?,
                    packet = self.source.next() => break packet,
                    () = &mut left => return Err(Failure::Left(node.clone())),
                };
                self.silence = Silence::after(timestamp_ms);
                let _ = self.results.send(aac_frame(timestamp_ms, data)).await;
            };
        }
        Ok(())
    }

    async fn open(
        &self,
        track: &Track,
        last: Option<&NodeId>,
    ) -> Result<(NodeId, AudioJob), Failure> {
        let open =
            |peer: Arc<_>| async move { AudioJob::open(&peer, &self.room, track.clone()).await };
        self.converters.offer(&self.room, self.is_webrtc, last, open).await
    }
}
