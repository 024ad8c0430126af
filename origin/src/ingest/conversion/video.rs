//! Replaces H.264 that has no IDR pictures with a transcoder's, before the room's home sees it.
//!
//! Strict decoders, such as Chromium's, cannot start at a recovery point, nor continue across a change of encoder. The
//! conversion has an IDR picture at each, so all outputs and the recording play everywhere.
//!
//! The task stands between a connection and its room, and keeps the order of the messages. Without a transcoder, the
//! source's own video passes.

mod order;
mod source;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use media::frame::Frame;
use media::packet::{Packet, Timing};
use media::track::{Params, Track};
use tokio::time::{Instant, timeout};
use tracing::{info, warn};
use transcode::{Encoded, Encoder, Rung};
use wire::{NodeId, Peer, RoomId};

use self::order::Order;
pub(super) use self::source::Detector;
use self::source::{Item, Source};
use super::Converters;
use crate::ingest::queue::{IngestMessage, Intake, Queue};
use crate::transcoders::{self, Failure};

/// Time for which the push waits at a key frame until a transcoder accepts the job.
const OPEN_PATIENCE: Duration = Duration::from_secs(2);

/// First and longest pause between attempts. Each failure may cost viewers some seconds.
const MIN_PAUSE: Duration = Duration::from_secs(4);
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// Time after which a job that fails is replaced without a pause.
const PROVEN: Duration = Duration::from_secs(10);

/// Longest wait for the room. The connection has a shorter limit, and ends the push.
const ROOM_PATIENCE: Duration = Duration::from_secs(60);

/// Reasons why a job, or the whole task, ends.
enum Stop {
    /// The push or its room has ended.
    Ended,
    Failed(Failure),
}

pub(super) struct Task {
    transcoders: Transcoders,
    source: Source,
    room: Queue,
    /// Whether the source's frames have passed since its last key frame.
    is_passing: bool,
}

#[derive(Clone)]
struct Transcoders {
    converters: Arc<Converters>,
    room: RoomId,
    /// That of the previous job.
    last: Option<NodeId>,
}

impl Task {
    /// `intake` begins with a key frame of `track`.
    pub(super) fn new(
        converters: Arc<Converters>,
        id: RoomId,
        track: &Track,
        (intake, room): (Intake, Queue),
    ) -> Self {
        let transcoders = Transcoders { converters, room: id, last: None };
        Self { transcoders, source: Source::new(intake, track), room, is_passing: false }
    }

    pub(super) async fn run(mut self) {
        let (mut pause, mut patience) = (Duration::ZERO, OPEN_PATIENCE);
        loop {
            let mut started = None;
            let failure = match self.attempt(patience, &mut started).await {
                Ok(()) => continue,
                Err(Stop::Ended) => return,
                Err(Stop::Failed(failure)) => failure,
            };
            self.transcoders.converters.video_failures.inc();
            pause = match started.is_some_and(|at| at.elapsed() >= PROVEN) {
                true => Duration::ZERO,
                false => (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE),
            };
            patience = if pause.is_zero() { OPEN_PATIENCE } else { Duration::ZERO };
            warn!(reason = %failure, retry_s = pause.as_secs(), "video conversion failed");
            let client = self.transcoders.converters.client.clone();
            if self.pass_until(transcoders::back_off(&client, pause)).await.is_err() {
                return;
            }
        }
    }

    /// Runs one job, from the next key frame that needs it. The push waits for at most `patience`.
    async fn attempt(
        &mut self,
        patience: Duration,
        started: &mut Option<Instant>,
    ) -> Result<(), Stop> {
        let track = self.pass_until_wanted().await?;
        let transcoders = self.transcoders.clone();
        let mut opening = pin!(transcoders.open(track, self.source.frame_rate_milli().await));
        let opened = match timeout(patience, &mut opening).await {
            Ok(opened) => opened,
            Err(_) => self.pass_until(opening).await?,
        };
        let (node, encoder) = opened.map_err(Stop::Failed)?;
        self.transcoders.last = Some(node.clone());
        if self.pass_until_wanted().await? != *encoder.source() {
            return Ok(());
        }
        info!(transcoder = %node, "video conversion started");
        (*started, self.is_passing) = (Some(Instant::now()), false);
        let mut order = Order::new(encoder.frame_ticks());
        let result = self.convert(&node, encoder, &mut order).await;
        self.deliver_all(order.into_rest()).await?;
        result
    }

    /// Feeds `encoder` until the source changes its track, has IDR pictures, or ends.
    async fn convert(
        &mut self,
        node: &NodeId,
        mut encoder: Encoder,
        order: &mut Order,
    ) -> Result<(), Stop> {
        let failed = |error| Stop::Failed(Failure::Job(node.clone(), error));
        let client = self.transcoders.converters.client.clone();
        let mut left = pin!(transcoders::left(&client, node));
        let mut has_input = true;
        loop {
            tokio::select! {
                biased;
                output = encoder.next() => match output.map_err(failed)? {
                    Some(Encoded::Track(track)) => self.deliver(config(&track)).await?,
                    Some(Encoded::Picture(picture)) => {
                        let Frame { dts, cts, key, payload: data, .. } = picture;
                        let (earlier, timestamp_ms) = order.returned(dts);
                        self.deliver_all(earlier).await?;
                        let (codec, timing) = (encoder.source().codec, Timing::from_ms(timestamp_ms, cts / 90));
                        self.deliver(Packet::Frame { track: 0, codec, timing, key, data }.into()).await?;
                    }
                    None => return Ok(()),
                },
                () = &mut left => return Err(Stop::Failed(Failure::Left(node.clone()))),
                () = self.source.ready(), if has_input => {
                    has_input = self.feed(&mut encoder, order).await.map_err(failed)?;
                }
            }
            self.deliver_all(order.due(Instant::now())).await?;
        }
    }

    /// Hands on the source's next item. Returns whether the job has further input.
    async fn feed(
        &mut self,
        encoder: &mut Encoder,
        order: &mut Order,
    ) -> Result<bool, transcode::Error> {
        let continues = |item: &Item| match item {
            Item::Frame { sample, track, needs_conversion } if sample.key => {
                *needs_conversion && track == encoder.source()
            }
            _ => true,
        };
        match self.source.take_if(continues) {
            Some(Item::Frame { sample, .. }) => {
                if let Some(frame) = order.frame(sample) {
                    encoder.send(frame).await?;
                }
            }
            Some(Item::Other(queued)) => order.other(Instant::now(), queued),
            None => {
                encoder.finish();
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Passes the source on until its next item is a key frame that should be converted. Returns the track of that.
    async fn pass_until_wanted(&mut self) -> Result<Track, Stop> {
        loop {
            self.source.ready().await;
            if let Some(Item::Frame { track, needs_conversion: true, .. }) = self.source.peek()
                && self.transcoders.converters.converts_video()
            {
                return Ok(track.clone());
            }
            self.pass().await?;
        }
    }

    /// Passes the source on until `end` resolves.
    async fn pass_until<T>(&mut self, end: impl Future<Output = T>) -> Result<T, Stop> {
        let mut end = pin!(end);
        loop {
            tokio::select! {
                biased;
                result = &mut end => return Ok(result),
                () = self.source.ready() => self.pass().await?,
            }
        }
    }

    async fn pass(&mut self) -> Result<(), Stop> {
        let (sample, track) = match self.source.take_if(|_| true).ok_or(Stop::Ended)? {
            Item::Other((message, _)) => return self.deliver(message).await,
            Item::Frame { sample, track, .. } => (sample, track),
        };
        if sample.key {
            self.is_passing = true;
            self.deliver(config(&track)).await?;
        }
        if !self.is_passing {
            return Ok(());
        }
        let (codec, timing) = (track.codec, Timing::from_ms(sample.timestamp_ms, sample.cts_ms));
        let (key, data) = (sample.key, sample.payload);
        self.deliver(Packet::Frame { track: 0, codec, timing, key, data }.into()).await
    }

    async fn deliver_all(&mut self, messages: Vec<IngestMessage>) -> Result<(), Stop> {
        for message in messages {
            self.deliver(message).await?;
        }
        Ok(())
    }

    async fn deliver(&mut self, message: IngestMessage) -> Result<(), Stop> {
        self.room.deliver(message, ROOM_PATIENCE).await.map_err(|_| Stop::Ended)
    }
}

fn config(track: &Track) -> IngestMessage {
    Packet::Config { track: 0, codec: track.codec, data: track.config.clone() }.into()
}

impl Transcoders {
    /// Opens a job at the source's size, with the bitrate limit that the ladder has or would have for it.
    async fn open(
        &self,
        track: Track,
        frame_rate_milli: u32,
    ) -> Result<(NodeId, Encoder), Failure> {
        let (width, height) = match track.params {
            Params::Video { width, height } => (width & !1, height & !1),
            Params::Audio { .. } => (0, 0),
        };
        let lines = width.min(height);
        let ladder = self.converters.settings.borrow().transcode.ladder.to_vec();
        let rung = ladder.into_iter().find(|rung| rung.lines == lines);
        let kbps = rung.map_or_else(|| Rung::new(lines.max(240)).kbps, |rung| rung.kbps);
        let job = &wire::transcode::Job {
            room: self.room.clone(),
            width,
            height,
            kbps,
            frame_rate_milli,
        };
        let track = &track;
        let open =
            |peer: Arc<Peer>| async move { Encoder::open(&peer, job, track.clone(), 0).await };
        self.converters.offer(&self.room, false, self.last.as_ref(), open).await
    }
}
