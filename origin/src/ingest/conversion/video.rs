//! Replaces H.264 that has no IDR pictures with a transcoder's, before the room's home sees it.
//!
//! Strict decoders, such as Chromium's, cannot start at a recovery point, nor continue across a change of encoder. The
//! conversion has an IDR picture at each, so all outputs and the recording play everywhere.
//!
//! The task stands between a connection and its room, and keeps the order of the messages. Without a transcoder, the
//! source's own video passes.

mod order;
mod source;

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use media::codec::Codec;
use media::frame::Frame;
use media::packet::{Hints, Packet, Timing};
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

/// Declared for audio, whose bitrate is not known here.
const AUDIO_KBPS: f64 = 192.0;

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
        let mut pause = Duration::ZERO;
        let mut wait = self.pass_until_wanted().await;
        while wait.is_ok() {
            let patience = if pause.is_zero() { OPEN_PATIENCE } else { Duration::ZERO };
            let mut started = None;
            let failure = match self.attempt(patience, &mut started).await {
                Err(Stop::Ended) => return,
                Err(Stop::Failed(failure)) => failure,
                Ok(()) => {
                    pause = Duration::ZERO;
                    wait = self.pass_until_wanted().await;
                    continue;
                }
            };
            self.transcoders.converters.video_failures.inc();
            pause = next_pause(pause, started.map(|at| at.elapsed()), &failure);
            warn!(reason = %failure, retry_s = pause.as_secs(), "video conversion failed");
            // Without a pause, the next job opens during the rest of this GOP.
            if !pause.is_zero() {
                let client = self.transcoders.converters.client.clone();
                let paused =
                    self.pass_until(transcoders::back_off(&client, pause), |_| false).await;
                wait = if paused.is_ok() { self.pass_until_wanted().await } else { return };
            }
        }
    }

    /// Runs one job from the next key frame, at which the push waits for at most `patience`.
    async fn attempt(
        &mut self,
        patience: Duration,
        started: &mut Option<Instant>,
    ) -> Result<(), Stop> {
        let (transcoders, track) = (self.transcoders.clone(), self.source.track().clone());
        let kbps = transcoders.kbps(&track);
        let mut opening = pin!(transcoders.open(track, kbps, self.source.frame_rate_milli().await));
        let mut opened = self.pass_until(&mut opening, Item::is_key).await?;
        if opened.is_none() {
            opened = timeout(patience, &mut opening).await.ok();
        }
        if opened.is_none() {
            opened = self.pass_until(opening, |_| false).await?;
        }
        let (node, encoder) = opened.ok_or(Stop::Ended)?.map_err(Stop::Failed)?;
        self.transcoders.last = Some(node.clone());
        self.pass_until(pending::<()>(), Item::is_key).await?;
        if !self.source.peek().is_some_and(|key| key.suits(encoder.source())) {
            return Ok(());
        }
        info!(transcoder = %node, "video conversion started");
        (*started, self.is_passing) = (Some(Instant::now()), false);
        // The bitrate that the publisher has declared no longer applies.
        let (video_kbps, audio_kbps) = (Some(kbps.into()), Some(AUDIO_KBPS));
        self.deliver(Packet::Hints(Hints { video_kbps, audio_kbps, ..Hints::default() }).into())
            .await?;
        let mut order = Order::new(encoder.frame_ticks());
        let result = self.convert(&node, encoder, &mut order).await;
        self.deliver_all(order.into_rest()).await?;
        result
    }

    /// Feeds `encoder` until the source ends, or until a key frame that it should not get.
    async fn convert(
        &mut self,
        node: &NodeId,
        mut encoder: Encoder,
        order: &mut Order,
    ) -> Result<(), Stop> {
        let failed = |error| Stop::Failed(Failure::Job(node.clone(), error));
        let client = self.transcoders.converters.client.clone();
        let mut left = pin!(transcoders::left(&client, node));
        let (mut has_input, mut has_left) = (true, false);
        loop {
            tokio::select! {
                biased;
                output = encoder.next() => match output.map_err(failed)? {
                    Some(output) => self.deliver_encoded(output, order).await?,
                    None => return Ok(()),
                },
                // A transcoder that drains still finishes its GOP.
                () = &mut left, if !has_left && order.has_started() => has_left = true,
                () = self.source.ready(), if has_input => {
                    has_input = self.feed(&mut encoder, order, has_left).await.map_err(failed)?;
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
        is_last_gop: bool,
    ) -> Result<bool, transcode::Error> {
        let continues =
            |item: &Item| !item.is_key() || (!is_last_gop && item.suits(encoder.source()));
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

    async fn deliver_encoded(&mut self, output: Encoded, order: &mut Order) -> Result<(), Stop> {
        let Frame { dts, cts, key, payload: data, .. } = match output {
            Encoded::Track(track) => return self.deliver(config(&track)).await,
            Encoded::Picture(picture) => picture,
        };
        let (earlier, timestamp_ms) = order.returned(dts);
        self.deliver_all(earlier).await?;
        let (codec, timing) = (Codec::Avc, Timing::from_ms(timestamp_ms, cts / 90));
        self.deliver(Packet::Frame { track: 0, codec, timing, key, data }.into()).await
    }

    /// Passes the source on until its next item is a key frame that should be converted.
    async fn pass_until_wanted(&mut self) -> Result<(), Stop> {
        let converters = Arc::clone(&self.transcoders.converters);
        let is_wanted = |item: &Item| {
            matches!(item, Item::Frame { needs_conversion: true, .. })
                && converters.converts_video()
        };
        self.pass_until(pending::<()>(), is_wanted).await.map(drop)
    }

    /// Passes the source on until `end` resolves, or, with no result, up to the item at which it `stops`.
    async fn pass_until<T>(
        &mut self,
        end: impl Future<Output = T>,
        stops: impl Fn(&Item) -> bool,
    ) -> Result<Option<T>, Stop> {
        let mut end = pin!(end);
        loop {
            tokio::select! {
                biased;
                result = &mut end => return Ok(Some(result)),
                () = self.source.ready() => {}
            }
            if self.source.peek().is_some_and(&stops) {
                return Ok(None);
            }
            self.pass().await?;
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

/// The pause after a failure of a job that has run for `ran`. A transcoder that is a little too slow fails only late.
fn next_pause(last: Duration, ran: Option<Duration>, failure: &Failure) -> Duration {
    let is_slow = matches!(failure, Failure::Job(_, transcode::Error::Behind));
    match ran.is_some_and(|ran| ran >= if is_slow { MAX_PAUSE } else { PROVEN }) {
        true => Duration::ZERO,
        false if is_slow => (last * 4).clamp(MAX_PAUSE / 10, MAX_PAUSE),
        false => (last * 2).clamp(MIN_PAUSE, MAX_PAUSE),
    }
}

/// Width and height, which the encoder needs even.
fn size(track: &Track) -> (u16, u16) {
    match track.params {
        Params::Video { width, height } => (width & !1, height & !1),
        Params::Audio { .. } => (0, 0),
    }
}

impl Transcoders {
    /// The bitrate limit that the ladder has, or would have, for the size of `track`.
    fn kbps(&self, track: &Track) -> u32 {
        let ((width, height), settings) = (size(track), self.converters.settings.borrow());
        let lines = width.min(height);
        let rung = settings.transcode.ladder.iter().find(|rung| rung.lines == lines);
        rung.map_or_else(|| Rung::new(lines.max(240)).kbps, |rung| rung.kbps)
    }

    async fn open(
        &self,
        track: Track,
        kbps: u32,
        frame_rate_milli: u32,
    ) -> Result<(NodeId, Encoder), Failure> {
        let ((width, height), room, track) = (size(&track), self.room.clone(), &track);
        let job = &wire::transcode::Job { room, width, height, kbps, frame_rate_milli };
        let open =
            |peer: Arc<Peer>| async move { Encoder::open(&peer, job, track.clone(), 0).await };
        self.converters.offer(&self.room, false, self.last.as_ref(), open).await
    }
}

#[cfg(test)]
mod tests {
    use transcode::Error;

    use super::*;

    #[test]
    fn slow_transcoder_is_tried_ever_less_often_and_a_crashed_one_is_replaced_at_once() {
        let pauses = |ran_s, error: fn() -> Error| {
            let failure = Failure::Job(NodeId::new("t1").unwrap(), error());
            let mut pause = Duration::ZERO;
            [(); 4].map(|()| {
                pause = next_pause(pause, Some(Duration::from_secs(ran_s)), &failure);
                pause.as_secs()
            })
        };
        assert_eq!(pauses(33, || Error::Behind), [30, 120, 300, 300]);
        assert_eq!(pauses(33, || Error::Transcoder("killed".into())), [0; 4]);
        assert_eq!(pauses(1, || Error::Transcoder("killed".into())), [4, 8, 16, 32]);
    }
}
