//! The synchronous heart of a room: life, ingest and segmenter joined, publishing into the feed.
//!
//! In: what the room's task received, with the time. Out: decisions for the task, and entries and
//! frames in the feed. No await, no socket; the wall clock is read once per input, for the
//! PROGRAM-DATE-TIME anchor.

mod switch;

use std::sync::Arc;
use std::time::Duration;

use cluster::Grant;
use media::Warning;
use media::codec::Codec;
use media::feed::{Feed, Limits};
use media::manifest::{Entry, Epoch, Manifest, Msn, Status};
use media::packet::{ORIGINAL_OPUS_TRACK, Packet, Uplink};
use media::rendition::{RenditionSet, Transcoded};
use media::segmenter::{ABSENCE_MS, Identity, Now, Output, Segmenter};
use media::track::TrackId;
use tracing::{debug, error, info, warn};
use wire::{Rendition, RoomId};

use super::health::Monitor;
use super::life::{Life, Phase, PublishId, Verdict};
use super::opus::OpusSource;
use super::pace::Pace;
use super::renditions::RenditionFeeds;
use super::{Config, Metrics, State};
use crate::ingest::IngestMessage;
use crate::ingest::{Arrival, Event, Ingest, OtherTracks};

/// Interval at which a stream is continued while its publisher is away: the length of a part.
const COVER_EVERY_MS: u64 = 200;

/// Least time for which a new home waits for the publisher before it continues the stream without it. Once it has,
/// an ingest that arrives can no longer continue without loss.
pub(super) const TAKEOVER_WAIT_MS: u64 = 2_000;

/// Time for which renditions wait for their last frames after the publisher has left. If the room is moving, the next
/// home makes those.
const LAST_FRAMES_MS: u64 = 1_000;

/// Parts below which the open segment is not ended in the middle of a part when the room moves. With B-frames, hls.js
/// stalls for seconds on such a segment. The next home repeats the frames after the last part.
const SHORT_SEGMENT_PARTS: usize = 2;

/// Time for which such a segment stays open after its publisher has left: an ingest may hear of a move first.
const MOVE_NOTICE_MS: u64 = 300;

/// Actions for the task upon pushes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    /// This push publishes from now on.
    Accept {
        /// The push.
        id: PublishId,
        /// The incumbent that lost its place.
        replaces: Option<PublishId>,
        /// The first of its messages that is wanted, where it goes on with a stream taken over.
        from: Option<u64>,
    },
    /// This push is refused.
    Refuse {
        /// The push.
        id: PublishId,
    },
    /// This push is refused because one with a newer key has taken over.
    Outrank {
        /// The push.
        id: PublishId,
    },
}

pub(super) struct Core {
    room: RoomId,
    life: Life,
    render_version: u16,
    ingest: Ingest,
    pace: Pace,
    health: Monitor,
    /// Events of the current message; empty between messages.
    events: Vec<Event>,
    segmenter: Segmenter,
    feed: Feed,
    other_tracks: OtherTracks,
    renditions: RenditionSet,
    rendition_feeds: Arc<RenditionFeeds>,
    opus: Arc<OpusSource>,
    limits: Limits,
    metrics: Arc<Metrics>,
    next_id: PublishId,
    /// The names of the pushes that contend, and of the one accepted.
    names: Vec<(PublishId, u64)>,
    /// The accepted push, and where it is.
    push: Push,
    outputs: Vec<Output>,
    verdicts: Vec<Verdict>,
    /// Silent frames and held pictures that the metrics know of.
    filled: (u64, u64),
    /// Time at which the stream was last continued without its publisher.
    covered_ms: Option<u64>,
    /// Time for which the stream had stood still when its publisher ended, or when it was taken over.
    silence_ms: u64,
    /// Time at which renditions stop waiting for a publisher that has left.
    flush_ms: Option<u64>,
    /// Time at which a short segment is closed after its publisher has left.
    close_ms: Option<u64>,
}

/// The accepted push.
#[derive(Debug, Default)]
struct Push {
    /// Its name, see [`media::manifest::Mark`].
    name: u64,
    /// The first message asked of it.
    from: Option<u64>,
    /// Whether its first numbered message is known: what comes before only configures.
    has_begun: bool,
    /// The number of the next message.
    next: u64,
}

/// Stream of an earlier home, as a subscriber of it had it.
#[derive(Debug, Clone)]
pub(crate) struct Past {
    /// Its manifest, as far as the bytes are there.
    pub(crate) manifest: Manifest,
    /// Age of the last part.
    pub(crate) age_ms: u64,
    /// The manifests of its renditions, as far as donors have them.
    pub(crate) renditions: Vec<(Rendition, Manifest)>,
}

impl Past {
    pub(crate) fn new(manifest: Manifest, age_ms: u64) -> Self {
        Self { manifest, age_ms, renditions: Vec::new() }
    }

    /// Keeps a donor's manifest of a rendition if it is from the same home and goes furthest. Returns whether it does.
    pub(crate) fn offer(&mut self, name: Rendition, manifest: Manifest) -> bool {
        let is_further = |(known, other): &(Rendition, Manifest)| {
            *known != name || other.head() < manifest.head()
        };
        let is_best = manifest.header().epoch == self.manifest.header().epoch
            && self.renditions.iter().all(is_further);
        if is_best {
            self.renditions.retain(|(known, _)| *known != name);
            self.renditions.push((name, manifest));
        }
        is_best
    }

    /// Whether it has any content: a new subscriber has nothing yet, and says nothing about the stream. A stream
    /// that is over is content, too.
    pub(crate) fn is_there(&self) -> bool {
        self.manifest.head().parts > 0 || self.manifest.status() == Status::Ended
    }
}

impl Core {
    /// The room under a grant, going on with its past where there is one to go on with.
    pub(super) fn new(
        grant: &Grant,
        past: Option<&Past>,
        config: &Config,
        metrics: Arc<Metrics>,
    ) -> Self {
        let identity = Identity {
            epoch: Epoch(grant.epoch.0),
            generation: grant.generation,
            msn_base: grant.msn_base,
        };
        let grace_ms = u64::try_from(config.publish_grace.as_millis()).unwrap_or(u64::MAX);
        let taken = past.and_then(|past| {
            let (settings, age_ms) = (config.segmenter, past.age_ms);
            Segmenter::take_over(settings, identity, &past.manifest, age_ms)
        });
        let (mut segmenter, entries, life) = match taken {
            Some((segmenter, entries)) => {
                metrics.taken_over();
                (segmenter, entries, Life::taken_over(0, grace_ms))
            }
            None => {
                let segmenter = Segmenter::new(config.segmenter, identity);
                (segmenter, Vec::new(), Life::new(0, grace_ms))
            }
        };
        segmenter.set_slate(config.slate.clone());
        let feed = Feed::new(segmenter.header(), config.feed);
        if let Err(error) = feed.apply(entries) {
            error!(%error, "recovered stream is inconsistent; please report this");
        }
        let mut core = Self {
            room: grant.room.clone(),
            life,
            render_version: config.segmenter.render_version,
            ingest: Ingest::new(config.segmenter.render_version),
            pace: Pace::default(),
            health: Monitor::default(),
            events: Vec::new(),
            other_tracks: OtherTracks::default(),
            renditions: RenditionSet::new(&feed.announced()),
            rendition_feeds: Arc::default(),
            opus: Arc::default(),
            limits: config.feed,
            feed,
            segmenter,
            names: Vec::new(),
            push: Push::default(),
            metrics,
            next_id: 1,
            outputs: Vec::new(),
            verdicts: Vec::new(),
            filled: (0, 0),
            covered_ms: None,
            silence_ms: past.map_or(0, |past| past.age_ms.min(ABSENCE_MS - TAKEOVER_WAIT_MS)),
            flush_ms: None,
            close_ms: None,
        };
        if let Some(past) = past {
            let source = core.feed.announced();
            for (name, manifest) in &past.renditions {
                core.renditions.resume(name.as_str(), manifest, &source, past.age_ms);
            }
        }
        // Subscribers of renditions come at once.
        core.publish_renditions();
        core
    }

    pub(super) fn room(&self) -> &RoomId {
        &self.room
    }

    pub(super) fn feed(&self) -> &Feed {
        &self.feed
    }

    pub(super) fn rendition_feeds(&self) -> &Arc<RenditionFeeds> {
        &self.rendition_feeds
    }

    pub(super) fn opus(&self) -> &Arc<OpusSource> {
        &self.opus
    }

    /// The last statistics of the publisher's connection.
    pub(super) fn uplink(&self) -> Option<Uplink> {
        self.health.uplink().filter(|_| self.state() == State::Live)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.life.phase() == Phase::Closed
    }

    pub(super) fn state(&self) -> State {
        match self.life.phase() {
            Phase::Live { .. } => State::Live,
            Phase::Grace { .. } => State::Grace,
            Phase::Idle { .. } | Phase::Ended { .. } | Phase::Closed => State::Idle,
        }
    }

    /// Advice for the streamer: first from ingest, then from the segmenter, then about its pace.
    pub(super) fn warnings(&self) -> Vec<Warning> {
        if self.state() == State::Idle {
            return Vec::new();
        }
        let mut warnings = self.ingest.warnings();
        // Audio of an unsupported codec is no fault of the microphone.
        let has_audio = warnings
            .iter()
            .any(|it| matches!(it, Warning::UnsupportedTrack { track: "audio", .. }));
        let of_segmenter = self.segmenter.warnings().into_iter();
        warnings.extend(of_segmenter.filter(|it| !(has_audio && *it == Warning::NoSound)));
        warnings.extend(self.renditions.warnings());
        warnings.extend(self.pace.warnings());
        self.health.warnings(self.state() == State::Live, &mut warnings);
        warnings
    }

    /// Time of the next call of [`Self::poll`], in milliseconds of the room's clock.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        let deadlines = [self.life.deadline_ms(), self.segmenter.deadline_ms(), self.cover_ms()];
        deadlines
            .into_iter()
            .flatten()
            .chain(self.health.deadline_ms())
            .chain(self.flush_ms)
            .chain(self.close_ms)
            .min()
    }

    /// Time since the publisher left, if its return is awaited.
    pub(super) fn absence(&self, now_ms: u64) -> Option<Duration> {
        self.life.away_since_ms().map(|since| Duration::from_millis(now_ms.saturating_sub(since)))
    }

    /// Time at which the stream is next continued without its publisher.
    fn cover_ms(&self) -> Option<u64> {
        let due = self.life.away_since_ms()? + ABSENCE_MS.saturating_sub(self.silence_ms);
        Some(self.covered_ms.map_or(due, |last| last + COVER_EVERY_MS).max(due))
    }

    /// A push of this name and priority wants the room; returns what it is decided under. The push that has the
    /// room and comes again has lost its way here and takes its own place.
    pub(super) fn request_publish(
        &mut self,
        now_ms: u64,
        name: u64,
        priority: u64,
        out: &mut Vec<Decision>,
    ) -> PublishId {
        if matches!(self.life.phase(), Phase::Live { .. }) && self.push.name == name {
            self.left(now_ms, out);
        }
        if self.state() != State::Live {
            self.health.heard(now_ms);
        }
        let id = self.next_id;
        self.next_id += 1;
        self.names.push((id, name));
        self.life.request_publish(now_ms, id, priority, &mut self.verdicts);
        self.settle(out);
        id
    }

    pub(super) fn withdraw(&mut self, id: PublishId) {
        self.names.retain(|(named, _)| *named != id);
        self.life.withdraw(id);
    }

    /// The incumbent sent something.
    ///
    /// # Errors
    /// What is wrong with its media, when it cannot be served; the push must end.
    pub(super) fn message(
        &mut self,
        now_ms: u64,
        message: IngestMessage,
        out: &mut Vec<Decision>,
    ) -> Result<(), media::Error> {
        let packet = match message {
            IngestMessage::Packet(packet) => packet,
            IngestMessage::Numbered { next } => {
                self.number(now_ms, next);
                return Ok(());
            }
        };
        let at = Arrival { now_ms, message_number: self.push.next };
        self.push.next += 1;
        // Statistics are no sign of life: they continue while an encoder sends nothing.
        if let Packet::Uplink(uplink) = packet {
            // The first media of a push waits in its receiver's buffer.
            if let (0, Some(latency_ms)) = (at.message_number, uplink.latency_ms) {
                self.life.expect_media(now_ms + u64::from(latency_ms));
                self.health.expect_media(now_ms + u64::from(latency_ms));
            }
            self.health.note_uplink(now_ms, uplink);
            return Ok(());
        }
        self.health.heard(now_ms);
        if let Packet::Frame {
            track: ORIGINAL_OPUS_TRACK, codec: Codec::Opus, timing, data, ..
        } = packet
        {
            // The previous home has sent those before the first wanted message.
            if self.push.from.is_none_or(|from| at.message_number >= from) {
                self.opus.send_original(self.segmenter.audio_position(timing.dts_ms()), data);
            }
            return Ok(());
        }
        if let Some((_, id @ 1..)) = packet.track() {
            self.take_other_track(at, id, packet);
            return Ok(());
        }
        self.pace.note(now_ms, &packet);
        if let Packet::Hints(hints) = &packet {
            self.segmenter.declare_rate(hints.plausible_kbps().unwrap_or(0) * 1000);
        }
        let taken = self.ingest.take(at, packet, &mut self.events);
        for event in self.events.drain(..) {
            match event {
                Event::Track { track, frame_rate } => self.segmenter.configure(track, frame_rate),
                Event::Sample(sample) => {
                    self.health.note(now_ms, &sample);
                    self.segmenter.push(clock(now_ms), sample, &mut self.outputs);
                }
                Event::VideoExpected(stamp) => self.segmenter.expect_video(clock(now_ms), stamp),
                Event::Ignored(what) => {
                    debug!(%what, "media message ignored");
                    self.metrics.ignored();
                }
            }
        }
        self.publish();
        self.provide_key_frame();
        taken?;
        self.life.media(now_ms, &mut self.verdicts);
        self.settle(out);
        Ok(())
    }

    /// Reads a packet of a rendition's track.
    fn take_other_track(&mut self, at: Arrival, id: u8, packet: Packet) {
        self.other_tracks.take(at, packet, &mut self.events);
        for event in self.events.drain(..) {
            match event {
                Event::Track { track, frame_rate } => {
                    let frame_rate_milli = frame_rate.map(|rate| (rate * 1000.0).round() as u32);
                    if !self.renditions.configure(id, track, frame_rate_milli) {
                        debug!(track = id, "track is not served as a rendition");
                        self.metrics.ignored();
                    }
                }
                Event::Sample(sample) => self.renditions.push(id, sample),
                Event::VideoExpected(_) => {}
                Event::Ignored(what) => {
                    debug!(track = id, %what, "media message ignored");
                    self.metrics.ignored();
                }
            }
        }
        self.publish_renditions();
    }

    /// The incumbent's next message has this number: it begins, or goes on where an earlier home
    /// left it.
    fn number(&mut self, now_ms: u64, next: u64) {
        self.push.next = next;
        if std::mem::replace(&mut self.push.has_begun, true) {
            return;
        }
        self.health.begin(now_ms, self.push.name);
        let is_whole = self.push.from.is_some_and(|from| next <= from);
        if is_whole && self.segmenter.continue_push(&mut self.outputs) {
            self.renditions.continue_push();
            self.metrics.gone_on();
            info!(from = next, "push continues without a discontinuity");
        } else {
            self.provide_key_frame();
            self.segmenter.identify(self.push.name);
            self.segmenter.begin(clock(now_ms), &mut self.outputs);
        }
        self.publish();
    }

    /// The room has another home, and closes. What the stream was stays for that home to take over.
    ///
    /// If it `is_taking_over` already, the stream ends with its last whole part, and it repeats the later frames. hls.js
    /// may skip a short last part, and then stalls at the next segment, which begins without a key frame.
    pub(super) fn fence(&mut self, is_taking_over: bool, out: &mut Vec<Decision>) {
        let is_left_open = is_taking_over && self.feed.announced().is_playable();
        if !is_left_open && !self.is_segment_short() {
            self.close_segment();
        }
        self.close_ms = None;
        self.close(out);
    }

    fn is_segment_short(&self) -> bool {
        let manifest = self.feed.announced();
        let open = manifest.last().filter(|last| last.duration.is_none());
        manifest.is_playable() && open.is_some_and(|open| open.parts.len() < SHORT_SEGMENT_PARTS)
    }

    /// Tells the segmenter that the publisher is gone.
    fn close_segment(&mut self) {
        self.close_ms = None;
        self.segmenter.publisher_lost(&mut self.outputs);
        self.publish();
    }

    /// The incumbent's own connection has ended. No backlog will follow, so its absence counts from its last media.
    pub(super) fn ended(&mut self, now_ms: u64, out: &mut Vec<Decision>) {
        let phase = self.life.phase();
        self.left(now_ms, out);
        if let Phase::Live { media_ms, .. } = phase {
            self.silence_ms = now_ms.saturating_sub(media_ms);
        }
    }

    /// The incumbent is gone, perhaps only on its way from another node.
    pub(super) fn left(&mut self, now_ms: u64, out: &mut Vec<Decision>) {
        self.silence_ms = 0;
        if let Phase::Live { .. } = self.life.phase() {
            if self.is_segment_short() {
                self.close_ms = Some(now_ms + MOVE_NOTICE_MS);
            } else {
                self.close_segment();
            }
            self.flush_ms = Some(now_ms + LAST_FRAMES_MS);
            info!("publisher disconnected; waiting for its return");
        }
        self.life.left(now_ms, &mut self.verdicts);
        self.settle(out);
    }

    pub(super) fn stop(&mut self, now_ms: u64, out: &mut Vec<Decision>) {
        if let Phase::Live { .. } = self.life.phase() {
            self.close_segment();
        }
        self.life.stop(now_ms, &mut self.verdicts);
        self.settle(out);
    }

    /// See [`Segmenter::retire_through`].
    pub(super) fn retire_through(&mut self, last: Msn) {
        self.segmenter.retire_through(last);
    }

    /// Whether members keep the room open.
    pub(super) fn hold(&mut self, now_ms: u64, held: bool) {
        self.life.hold(now_ms, held);
    }

    pub(super) fn close(&mut self, out: &mut Vec<Decision>) {
        self.life.close(&mut self.verdicts);
        self.settle(out);
    }

    /// Decisions that depend on time alone.
    pub(super) fn poll(&mut self, now_ms: u64, out: &mut Vec<Decision>) {
        self.health.poll(now_ms);
        if self.close_ms.is_some_and(|at_ms| at_ms <= now_ms) {
            self.close_segment();
        }
        if self.flush_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
            self.renditions.flush();
            self.publish_renditions();
        }
        self.segmenter.tick(clock(now_ms), &mut self.outputs);
        if self.cover_ms().is_some_and(|due| now_ms >= due) {
            self.provide_key_frame();
            self.segmenter.fill_absence(clock(now_ms), &mut self.outputs);
            self.covered_ms = Some(now_ms);
        }
        self.publish();
        self.life.poll(now_ms, &mut self.verdicts);
        self.settle(out);
    }

    fn settle(&mut self, out: &mut Vec<Decision>) {
        for verdict in std::mem::take(&mut self.verdicts) {
            let is_refusal = matches!(verdict, Verdict::Refuse { .. } | Verdict::Outrank { .. });
            if self.close_ms.is_some() && !is_refusal {
                self.close_segment();
            }
            match verdict {
                Verdict::Accept { id, replaces } => {
                    if let Some(incumbent) = replaces {
                        warn!(incumbent, "publisher replaced");
                        self.metrics.replaced();
                        self.segmenter.publisher_lost(&mut self.outputs);
                    }
                    self.publish();
                    self.ingest = Ingest::new(self.render_version);
                    self.other_tracks = OtherTracks::default();
                    self.renditions.begin();
                    self.opus.begin_push();
                    self.flush_ms = None;
                    self.pace = Pace::default();
                    let named = self.names.iter().find(|(named, _)| *named == id);
                    let name = named.map_or(0, |(_, name)| *name);
                    self.names.retain(|(named, _)| *named != id);
                    let wanted = self.segmenter.wants().filter(|(publish, _)| *publish == name);
                    let from = wanted.map(|(_, from)| from);
                    if from.is_some() {
                        let tracks = self.segmenter.tracks().to_vec();
                        self.ingest = Ingest::resume(self.render_version, &tracks);
                        tracks.into_iter().for_each(|track| self.segmenter.configure(track, None));
                    }
                    self.push = Push { name, from, ..Push::default() };
                    out.push(Decision::Accept { id, replaces, from });
                }
                Verdict::Refuse { id } => {
                    self.names.retain(|(named, _)| *named != id);
                    out.push(Decision::Refuse { id });
                }
                Verdict::Outrank { id } => {
                    self.names.retain(|(named, _)| *named != id);
                    out.push(Decision::Outrank { id });
                }
                Verdict::End => {
                    info!("stream ended");
                    self.segmenter.end(&mut self.outputs);
                    self.publish();
                }
                Verdict::Close => info!("room closed"),
            }
        }
    }

    /// Takes a transcoder's output for a rendition.
    pub(super) fn transcoded(&mut self, rendition: &str, output: Transcoded) {
        self.renditions.transcoded(rendition, output);
        self.publish_renditions();
    }

    /// Moves what the renditions have come to into their feeds.
    fn publish_renditions(&mut self) {
        self.rendition_feeds.set_multitrack(self.renditions.is_multitrack());
        self.renditions.recall(&self.feed, |name| self.rendition_feeds.get(Rendition::new(name)?));
        for (name, outputs) in self.renditions.outputs() {
            let header = self.segmenter.header();
            if let Some(feed) = self.rendition_feeds.open(name, &header, self.limits) {
                fill(&feed, outputs);
            }
        }
    }

    /// Gives the segmenter the last key frame of a stream taken over, once it is in the feed, to hold
    /// where video has stopped.
    fn provide_key_frame(&mut self) {
        if !self.segmenter.wants_key_frame() {
            return;
        }
        let manifest = self.feed.announced();
        let segments = manifest.segments().iter().rev();
        let frames = segments.filter_map(|segment| self.feed.segment_frames(segment.open.msn, 0));
        let mut frames = frames.flat_map(|segment| segment.frames.into_iter().rev());
        let key = frames.find(|frame| frame.track == TrackId::Video && frame.key);
        self.segmenter.provide_key_frame(key.as_ref());
    }

    /// Moves the segmenter's outputs into the feed, and what follows from them into those of the renditions.
    fn publish(&mut self) {
        if !self.outputs.is_empty() {
            let renditions = &mut self.renditions;
            let outputs = self.outputs.drain(..).flat_map(|output| {
                let listed = renditions.follow(&output).map(Output::Entry);
                [Some(output), listed].into_iter().flatten()
            });
            fill(&self.feed, outputs);
            self.publish_renditions();
        }
        let counters = self.segmenter.counters();
        self.metrics.filled(
            counters.silent_frames - std::mem::replace(&mut self.filled.0, counters.silent_frames),
            counters.held_frames - std::mem::replace(&mut self.filled.1, counters.held_frames),
        );
    }
}

/// Moves outputs into `feed`: entries between two frames as one batch.
fn fill(feed: &Feed, outputs: impl IntoIterator<Item = Output>) {
    let mut batch: Vec<Entry> = Vec::new();
    let flush = |batch: &mut Vec<Entry>| {
        if !batch.is_empty()
            && let Err(error) = feed.apply(std::mem::take(batch))
        {
            error!(%error, "segmenter output is inconsistent; please report this");
        }
    };
    for output in outputs {
        match output {
            Output::Entry(entry) => batch.push(entry),
            Output::Frame { msn, frame } => {
                flush(&mut batch);
                if let Err(error) = feed.push_next(msn, frame) {
                    error!(%error, "frame not accepted by the feed; please report this");
                }
            }
        }
    }
    flush(&mut batch);
}

#[cfg(not(test))]
fn clock(mono_ms: u64) -> Now {
    Now { mono_ms, unix_ms: base::clock::unix_ms() }
}

/// Beside virtual time, the real wall clock would seem to jump.
#[cfg(test)]
const fn clock(mono_ms: u64) -> Now {
    Now { mono_ms, unix_ms: 1_795_300_000_000 + mono_ms }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use media::feed::Lookup;
    use media::packet::Unusable;
    use media::playlist::check::Checker;
    use media::playlist::{self, Form};
    use wire::{Epoch, NodeId};

    use super::*;
    use crate::ingest::normalize::tests::card_packets;
    use crate::ingest::replay::Replay;

    fn core() -> Core {
        core_after(None)
    }

    fn core_after(past: Option<&Past>) -> Core {
        let grant = Grant {
            room: RoomId::new("live", "card").unwrap(),
            home: NodeId::new("o1").unwrap(),
            home_addr: "127.0.0.1:1".parse().unwrap(),
            epoch: Epoch(5 + u64::from(past.is_some())),
            generation: 5,
            msn_base: 1_000,
        };
        let config = Config {
            segmenter: media::segmenter::Settings::default(),
            feed: media::feed::Limits::default(),
            publish_grace: Duration::from_secs(10),
            slate: None,
            ledger: None,
            hooks: None,
            region: wire::Region::default(),
            tracer: wire::trace::Tracer::default(),
            admission: overload::Admission::default(),
        };
        let metrics = Arc::new(Metrics::register(&prometheus::Registry::new()).unwrap());
        Core::new(&grant, past, &config, metrics)
    }

    #[test]
    fn pushed_card_yields_valid_playlists() {
        let (mut core, mut out) = (core(), Vec::new());
        core.request_publish(0, 9, 0, &mut out);
        assert_eq!(out, [Decision::Accept { id: 1, replaces: None, from: None }]);
        core.message(0, IngestMessage::Numbered { next: 0 }, &mut out).unwrap();
        let mut checker = Checker::new();
        let mut head = core.feed().manifest().head();
        let mut now_ms = 0;
        for packet in card_packets() {
            if let Packet::Frame { timing, .. } = &packet {
                now_ms = timing.dts_ms().into();
            }
            core.message(now_ms, packet.into(), &mut out).unwrap();
            let manifest = core.feed().manifest();
            if manifest.is_playable() && manifest.head() != head {
                head = manifest.head();
                let text = playlist::media(&manifest, Form::Full).unwrap();
                checker.observe(&text).unwrap_or_else(|found| panic!("{found:?} in\n{text}"));
            }
        }
        assert_eq!(checker.short_parts(), 0);
        assert!(checker.observed() > 70, "{} lists", checker.observed());
        let manifest = core.feed().manifest();
        for segment in manifest.segments().iter().filter(|s| s.duration.is_some()) {
            let found = core.feed().segment(segment.open.epoch, segment.open.msn);
            let Lookup::Ready(parts) = found else { panic!("{found:?}") };
            assert!(parts.iter().all(|part| part.fmp4().is_ok()));
            assert_eq!(segment.duration, Some(90_000), "one second exactly");
        }
        core.left(16_000, &mut out);
        assert_eq!(core.feed().manifest().status(), Status::Grace);
        core.poll(26_000, &mut out);
        assert_eq!(core.feed().manifest().status(), Status::Ended);
        let manifest = core.feed().manifest();
        let text = playlist::media(&manifest, Form::Full).unwrap();
        checker.observe(&text).unwrap_or_else(|found| panic!("{found:?} in\n{text}"));
        assert!(text.contains("#EXT-X-ENDLIST"));
    }

    #[test]
    fn push_continues_after_its_absence_was_filled() {
        let (mut core, mut out, mut replay) = (core(), Vec::new(), Replay::default());
        let mut is_linked = false;
        for packet in card_packets() {
            let now_ms = match &packet {
                Packet::Frame { timing, .. } => timing.dts_ms().into(),
                _ => 0,
            };
            let is_cut = (3_000..4_000 + ABSENCE_MS).contains(&now_ms);
            if is_cut && std::mem::take(&mut is_linked) {
                core.left(now_ms, &mut out);
            } else if !is_cut && !std::mem::replace(&mut is_linked, true) {
                core.request_publish(now_ms, 9, 0, &mut out);
                for message in replay.from(None) {
                    core.message(now_ms, message, &mut out).unwrap();
                }
            }
            replay.push(now_ms, packet.clone().into());
            if is_linked {
                core.message(now_ms, packet.into(), &mut out).unwrap();
            } else {
                core.poll(now_ms, &mut out);
            }
        }
        let counters = core.segmenter.counters();
        assert!(counters.held_frames > 0, "the absence was not filled");
        // One silent frame closes the seam.
        assert_eq!((counters.dropped_unusable, counters.silent_frames), (0, 1));
    }

    #[test]
    fn absence_counts_from_the_last_media_of_a_publisher_that_timed_out() {
        let (mut core, mut out) = (core(), Vec::new());
        core.request_publish(0, 9, 0, &mut out);
        core.message(0, IngestMessage::Numbered { next: 0 }, &mut out).unwrap();
        for packet in card_packets().into_iter().take(200) {
            core.message(1_000, packet.into(), &mut out).unwrap();
        }
        core.ended(6_000, &mut out);
        (6_000..7_000).step_by(100).for_each(|now_ms| core.poll(now_ms, &mut out));
        assert!(core.segmenter.counters().held_frames > 0);
    }

    #[test]
    fn absence_includes_the_time_of_a_failover() {
        let (mut old, mut out) = (core(), Vec::new());
        old.request_publish(0, 9, 0, &mut out);
        old.message(0, IngestMessage::Numbered { next: 0 }, &mut out).unwrap();
        for packet in card_packets().into_iter().take(200) {
            old.message(1_000, packet.into(), &mut out).unwrap();
        }
        for (age_ms, wait_ms) in [(0, 4_000), (1_500, 2_500), (3_500, 2_000)] {
            let past = Past::new(Manifest::clone(&old.feed().manifest()), age_ms);
            assert_eq!(core_after(Some(&past)).cover_ms(), Some(wait_ms), "after {age_ms} ms");
        }
    }

    #[test]
    fn push_ends_by_name_without_usable_media() {
        let (mut core, mut out) = (core(), Vec::new());
        core.request_publish(0, 9, 0, &mut out);
        let reason = Unusable::Unsupported("h266".into());
        let message: IngestMessage =
            Packet::Unusable { kind: TrackId::Video, track: 0, reason }.into();
        core.message(1, message.clone(), &mut out).unwrap();
        assert_eq!(core.warnings()[0].code(), "unsupported_track");
        let error = core.message(5_001, message, &mut out).unwrap_err();
        assert_eq!(error.to_string(), "video: h266 is not supported");
    }
}
