//! The segmenter: decides parts, segments and numbers of a room, at its home and nowhere else.
//!
//! In: access units as the publisher sent them, configurations as they were parsed, the time. Out:
//! manifest entries and frames on the room's timeline, in the order in which a
//! [`Feed`](crate::feed::Feed) takes them. Entries between two frames belong together: they are one
//! atomic batch.
//!
//! Where sound or picture is missing, silence or the last key frame takes its place.
//!
//! Pure: the same inputs give the same outputs. Owns no bytes beyond the first seconds of a publish and
//! the last key frame. Knows nothing of publishers.

mod counters;
mod cutter;
mod filler;
mod key_interval;
mod listing;
mod live;
mod startup;
mod takeover;

use bytes::Bytes;

pub use counters::Counters;

use crate::codec::Codec;
use crate::codec::aac::AudioConfig;
use crate::frame::Frame;
use crate::manifest::{Config, Entry, Epoch, Header, Msn, RENDER_VERSION};
use crate::slate::Slate;
use crate::timeline::Timeline;
use crate::timeline::rate::{Cadence, Rate};
use crate::track::{Params, Track, TrackId};
use crate::warning::Warning;
use cutter::Cutter;
use listing::Listing;
pub(crate) use listing::longest_segment;
use live::Clock;
use live::audio::AudioState;
use live::video::VideoState;
pub use startup::TRACKS_MS;
use startup::{Fixed, Startup};

/// Time for which a publisher is away before the stream continues without it. One that returns earlier goes on
/// without a discontinuity.
pub const ABSENCE_MS: u64 = 4_000;

/// Milliseconds by which a key frame may end a segment before its full length.
pub(crate) const KEY_EARLY_MS: u32 = 100;

/// The `[hls]` section as far as the home decides by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Length of a part aimed at, in milliseconds.
    pub part_ms: u32,
    /// Length of a segment from which the next key frame ends it, in milliseconds.
    pub segment_ms: u32,
    /// `EXT-X-TARGETDURATION` at least, in seconds.
    pub target_duration_s: u32,
    /// `EXT-X-TARGETDURATION` at most, in seconds.
    pub max_target_duration_s: u32,
    /// Segments listed at least.
    pub window: usize,
    /// Length of the list at least, in milliseconds: how long a player may be away and still go on.
    pub window_ms: u32,
    /// Version of the rendered bytes: one that all edges know.
    pub render_version: u16,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            part_ms: 200,
            segment_ms: 1_000,
            target_duration_s: 2,
            max_target_duration_s: 12,
            window: 8,
            window_ms: 30_000,
            render_version: RENDER_VERSION,
        }
    }
}

/// Placement's grant to the home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The epoch of all names.
    pub epoch: Epoch,
    /// The placement generation of the room.
    pub generation: u64,
    /// The number of the first segment, at least 1 (0 is read as 1): some players never block for
    /// a successor of segment 0.
    pub msn_base: u64,
}

/// The time an input came, told twice.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds of a monotonic clock.
    pub mono_ms: u64,
    /// Milliseconds since the Unix epoch.
    pub unix_ms: u64,
}

/// One access unit as the publisher sent it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    /// The track it belongs to.
    pub track: TrackId,
    /// Its decode time in milliseconds, modulo 2^32.
    pub timestamp_ms: u32,
    /// Presentation minus decode time in milliseconds.
    pub cts_ms: i32,
    /// Whether decoding can start here, by its own bytes.
    pub key: bool,
    /// The coded bytes, as in [`Frame::payload`].
    pub payload: Bytes,
    /// Number of the message in its push, see [`Segmenter::identify`].
    pub message_number: u64,
}

/// Output of the segmenter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// A manifest entry. It and its neighbours up to the next frame are one batch.
    Entry(Entry),
    /// The next frame of the open segment.
    Frame {
        /// The segment.
        msn: Msn,
        /// The frame.
        frame: Frame,
    },
}

#[derive(Debug)]
enum Phase {
    /// No publisher yet.
    Idle,
    /// A publisher is here; its first samples wait.
    Starting(Startup),
    /// Samples are cut as they come.
    Live,
    /// The publisher has gone.
    Gone,
    /// Over.
    Ended,
}

/// The segmenter of one room.
#[derive(Debug)]
pub struct Segmenter {
    settings: Settings,
    epoch: Epoch,
    phase: Phase,
    timeline: Timeline,
    cutter: Cutter,
    listing: Listing,
    counters: Counters,
    clock: Clock,
    video_state: VideoState,
    audio_state: AudioState,
    /// The configurations of this publish, video first.
    configured: [Option<Track>; 2],
    /// Whether frames came of a configuration that is not in force yet.
    seen_pending: [bool; 2],
    /// The frame rate that metadata claims.
    announced_rate: Option<f64>,
    active: Option<Config>,
    active_said: bool,
    part_target_ms: u32,
    /// The longest time from one key frame to the next that the encoder has announced, in ticks.
    key_interval: u64,
    next_msn: Msn,
    /// The next segment that starts at a key frame starts after a discontinuity.
    discontinuity_due: bool,
    forced_recently: u32,
    /// Whether video was missing since the last key frame.
    has_lost_video: bool,
    /// The open segment may have the rest of a group of pictures that a takeover or a pause has divided.
    is_remainder: bool,
    /// Stream taken over from an earlier home, until a publish begins or goes on.
    previous: Option<takeover::PreviousStream>,
    /// Set while the stream continues without a publisher.
    filler: Option<filler::Filler>,
    slate: Option<Slate>,
}

impl Segmenter {
    /// A segmenter for a room that was just activated.
    #[must_use]
    pub fn new(settings: Settings, identity: Identity) -> Self {
        let first = Msn(identity.msn_base.max(1));
        let header = Header {
            epoch: identity.epoch,
            generation: identity.generation,
            render_version: settings.render_version,
            constants: None,
            bandwidth_bps: 0,
            average_bandwidth_bps: 0,
            frame_rate_milli: None,
        };
        let settings = sane(settings);
        Self {
            settings,
            epoch: identity.epoch,
            phase: Phase::Idle,
            timeline: Timeline::new(),
            cutter: Cutter::new(),
            listing: Listing::new(&settings, header, first),
            counters: Counters::default(),
            clock: Clock::default(),
            video_state: VideoState::default(),
            audio_state: AudioState::default(),
            configured: [None, None],
            seen_pending: [false; 2],
            announced_rate: None,
            active: None,
            active_said: false,
            part_target_ms: settings.part_ms,
            key_interval: 0,
            next_msn: first,
            discontinuity_due: false,
            forced_recently: 0,
            has_lost_video: false,
            is_remainder: false,
            previous: None,
            filler: None,
            slate: None,
        }
    }

    /// The room's header as of now. A feed is created with it.
    #[must_use]
    pub fn header(&self) -> Header {
        self.listing.header().clone()
    }

    /// A publisher was accepted. One that is still here gives way to it.
    pub fn begin(&mut self, now: Now, out: &mut Vec<Output>) {
        match self.phase {
            Phase::Ended => return,
            Phase::Idle => out.push(Output::Entry(Entry::Window(self.listing.window()))),
            Phase::Gone => {
                self.drop_position();
                out.push(Output::Entry(Entry::Resumed));
            }
            Phase::Starting(_) | Phase::Live => {
                self.lengthen_filler(now, out);
                self.finish(now, out);
                if self.filler.take().is_some() {
                    // A push that continues has sent its configurations already.
                    out.push(Output::Entry(Entry::Resumed));
                } else {
                    self.configured = [None, None];
                    self.announced_rate = None;
                }
            }
        }
        self.phase = Phase::Starting(Startup::default());
        self.forced_recently = 0;
    }

    /// A sequence header was parsed; `frame_rate_hint` is what metadata claims, if it came. A repeated one changes
    /// nothing, be it written differently. A different one takes effect at the next key frame; until then frames of its
    /// track are dropped, because nothing could decode them.
    pub fn configure(&mut self, track: Track, frame_rate_hint: Option<f64>) {
        if frame_rate_hint.is_some() {
            self.announced_rate = frame_rate_hint;
        }
        let slot = index(track.id);
        let track = self.known(track);
        if self.configured[slot].as_ref() != Some(&track) {
            self.configured[slot] = Some(track);
            self.seen_pending[slot] = false;
        }
    }

    /// The publish has video that is not configured yet; `timestamp_ms` is that of a frame, if one has arrived. A room
    /// without video waits for it, because players cannot add a track. One with video holds its picture meanwhile.
    pub fn expect_video(&mut self, now: Now, timestamp_ms: Option<u32>) {
        let has_video = self.has(TrackId::Video);
        if let (Phase::Starting(startup), false) = (&mut self.phase, has_video) {
            startup.expect_video(now, timestamp_ms);
        }
    }

    /// Takes the bit rate that the publisher has declared. `BANDWIDTH` is at least that: players read it once, perhaps
    /// during a still scene.
    pub fn declare_rate(&mut self, bps: u64) {
        self.listing.declared_bps = bps;
    }

    /// The track in force in place of one that means the same.
    fn known(&self, track: Track) -> Track {
        let in_force = self.active.as_ref().and_then(|c| c.track(track.id));
        in_force.filter(|known| means_same(known, &track)).cloned().unwrap_or(track)
    }

    /// A sample came.
    pub fn push(&mut self, now: Now, mut sample: Sample, out: &mut Vec<Output>) {
        self.counters.pushed += 1;
        self.tick(now, out);
        if sample.track == TrackId::Audio && sample.payload.is_empty() {
            // An empty audio message means silence (Enhanced RTMP v2).
            sample.payload = self.silence().unwrap_or_default();
        }
        let taken = self.was_taken(sample.track, sample.message_number);
        match &mut self.phase {
            Phase::Idle | Phase::Gone | Phase::Ended => self.counters.dropped_idle += 1,
            _ if self.configured[index(sample.track)].is_none() || sample.payload.is_empty() => {
                self.counters.dropped_unusable += 1;
            }
            Phase::Starting(startup) => {
                startup.push(now, sample, &mut self.counters);
                self.try_start(now, false, out);
            }
            Phase::Live if taken => self.counters.dropped_taken += 1,
            Phase::Live => self.push_live(now, sample, out),
        }
    }

    /// Time has passed: see [`Self::deadline_ms`].
    pub fn tick(&mut self, now: Now, out: &mut Vec<Output>) {
        self.try_start(now, false, out);
    }

    /// Time of the next call of [`Self::tick`], in milliseconds of the monotonic clock.
    #[must_use]
    pub fn deadline_ms(&self) -> Option<u64> {
        match &self.phase {
            Phase::Starting(startup) => startup.deadline_ms(self.configured[0].is_some()),
            _ => None,
        }
    }

    /// The publisher has gone: the open segment is sealed and the grace time begins.
    pub fn publisher_lost(&mut self, out: &mut Vec<Output>) {
        if !matches!(self.phase, Phase::Starting(_) | Phase::Live) {
            return;
        }
        self.finish(Now::default(), out);
        out.push(Output::Entry(Entry::Grace));
        self.phase = Phase::Gone;
        self.filler = None;
        self.keep_position();
        self.configured = [None, None];
        self.announced_rate = None;
    }

    /// The stream is over. Nothing is said after this.
    pub fn end(&mut self, out: &mut Vec<Output>) {
        if matches!(self.phase, Phase::Ended) {
            return;
        }
        self.finish(Now::default(), out);
        out.push(Output::Entry(Entry::End));
        self.phase = Phase::Ended;
    }

    /// Counts since the room was activated.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The number of the next segment to open.
    #[must_use]
    pub fn next_msn(&self) -> Msn {
        self.next_msn
    }

    /// Advice for the publisher.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        if self.forced_recently > 0 {
            warnings.push(Warning::KeyFrameInterval);
        }
        let is_live = matches!(self.phase, Phase::Live) && self.filler.is_none();
        if is_live && self.audio_state.is_missing() {
            warnings.push(Warning::NoSound);
        }
        if is_live && self.video_state.is_missing() {
            warnings.push(Warning::NoPicture);
        }
        warnings
    }

    /// The tracks in force, video first; empty before the first publish has started.
    #[must_use]
    pub fn tracks(&self) -> &[Track] {
        self.active.as_ref().map_or(&[], |c| &c.tracks)
    }

    /// Frames per 1000 seconds of the video track while it keeps a nominal rate.
    #[must_use]
    pub fn frame_rate_milli(&self) -> Option<u32> {
        self.has(TrackId::Video).then(|| self.timeline.video().rate().map(Rate::milli)).flatten()
    }

    fn has(&self, track: TrackId) -> bool {
        self.active.as_ref().is_some_and(|c| c.track(track).is_some())
    }

    /// Passes on what waits and seals the open segment.
    fn finish(&mut self, now: Now, out: &mut Vec<Output>) {
        self.try_start(now, true, out);
        self.counters.dropped_leading += std::mem::take(&mut self.counters.waiting);
        self.previous = None;
        self.end_silence(now, out);
        self.seal(out);
    }

    /// Fixes the track set if the time has come, and passes on the samples that waited.
    fn try_start(&mut self, now: Now, forced: bool, out: &mut Vec<Output>) {
        let Phase::Starting(startup) = &mut self.phase else { return };
        let announced = self.configured[0].is_some();
        let Some(fixed) = startup.fix(now.mono_ms, announced, self.announced_rate, forced) else {
            return;
        };
        self.audio_state = AudioState::begin(startup.audio_lateness_ms());
        self.video_state.begin();
        let waiting = startup.drain();
        self.counters.waiting = 0;
        let Some((began, first)) = waiting.front() else { return };
        let frames = key_interval::announced(&first.payload).filter(|_| fixed.video.is_some());
        self.fix_tracks(*began, fixed, first.timestamp_ms);
        self.key_interval = u64::from(frames.unwrap_or(0)) * self.timeline.video().interval();
        self.phase = Phase::Live;
        for (now, sample) in waiting {
            self.push_live(now, sample, out);
        }
    }

    /// Players cannot change the number of tracks. So a picture always has a sound track, be it silent, and
    /// a room that had a picture keeps one.
    fn fix_tracks(&mut self, now: Now, fixed: Fixed, first_stamp: u32) {
        let had = |id| self.active.as_ref().and_then(|c| c.track(id)).cloned();
        let video = match fixed.video {
            Some(_) => self.configured[0].clone(),
            None => had(TrackId::Video).filter(|_| self.video_state.has_key()),
        };
        let audio = self.configured[1].clone().or_else(|| had(TrackId::Audio));
        let audio = audio.or_else(|| video.is_some().then(|| AudioConfig::usual().track()));
        let layout = audio.as_ref().map(audio_layout);
        let goes_on = self.clock.goes_on(now, self.timeline.end());
        let audio_clock = self.timeline.audio().cloned();
        self.timeline.begin(first_stamp, fixed.video, layout);
        if matches!(fixed.video, Some(Cadence::Variable { .. })) {
            self.counters.lost_grid += 1;
        }
        if self.active.as_ref().and_then(|known| known.track(TrackId::Video)) != video.as_ref() {
            self.timeline.video_mut().forget_seam();
        }
        let tracks: Vec<_> = video.into_iter().chain(audio).collect();
        if let Some(known) = &self.active {
            // Where neither tracks nor clocks change, players need not know of another publish.
            self.discontinuity_due |= known.tracks != tracks || !goes_on;
        }
        self.activate(tracks);
        if let Some(before) = audio_clock.filter(|_| !self.discontinuity_due) {
            self.continue_audio(before);
        }
        self.clock.forget_tracks();
        if !self.listing.is_frozen() {
            self.part_target_ms = self.part_target(fixed, layout);
            self.cutter.set_target(self.part_target_ms);
        }
    }

    /// Puts a track set in force, under a new configuration if it differs from the last one.
    fn activate(&mut self, tracks: Vec<Track>) {
        self.seen_pending = [false; 2];
        if self.active.as_ref().is_none_or(|c| c.tracks != tracks) {
            let id = self.active.as_ref().map_or(1, |c| c.id + 1);
            self.active = Some(Config { id, tracks });
            self.active_said = false;
        }
    }

    /// PART-TARGET in milliseconds: n frames and a twentieth, n as many as fit the part length.
    fn part_target(&self, fixed: Fixed, audio: Option<(u32, u16)>) -> u32 {
        let frame = match (fixed.video, audio) {
            (Some(cadence), _) => cadence.interval().unsigned_abs(),
            (None, Some((rate, samples))) => {
                (u64::from(samples) * 360_000).div_ceil(u64::from(rate.max(1)))
            }
            (None, None) => 12_000,
        };
        let frame = frame.max(1);
        let wanted = 105 * u64::from(self.settings.part_ms) * 360;
        let frames = (wanted / (100 * frame)).max(1);
        let target_ms = (105 * frames * frame).div_ceil(36_000);
        // Longer than TARGETDURATION a part may not be; frames that are, are counted irregular.
        let limit_ms = u64::from(self.settings.target_duration_s) * 1_000;
        u32::try_from(target_ms.min(limit_ms)).unwrap_or(u32::MAX)
    }
}

/// Settings inside of what the rules can hold: a second of TARGETDURATION at least, parts of 10 ms.
fn sane(settings: Settings) -> Settings {
    let target_duration_s = settings.target_duration_s.clamp(1, 60);
    Settings {
        part_ms: settings.part_ms.clamp(10, target_duration_s * 1_000),
        segment_ms: settings.segment_ms.clamp(KEY_EARLY_MS, 60_000),
        target_duration_s,
        max_target_duration_s: settings.max_target_duration_s.clamp(target_duration_s, 60),
        ..settings
    }
}

/// Whether two configurations of a track differ in nothing but how they are written.
fn means_same(one: &Track, other: &Track) -> bool {
    let parse = |track: &Track| AudioConfig::parse(&track.config).ok();
    one.codec == Codec::Aac
        && other.codec == Codec::Aac
        && parse(one).zip(parse(other)).is_some_and(|(one, other)| one.is_equivalent(&other))
}

/// Sample rate and frame length of an audio track.
fn audio_layout(track: &Track) -> (u32, u16) {
    match track.params {
        Params::Audio { sample_rate, frame_samples, .. } => {
            debug_assert_eq!(sample_rate, track.timescale);
            (track.timescale.max(1), frame_samples.max(1))
        }
        Params::Video { .. } => (track.timescale.max(1), 1_024),
    }
}

fn index(track: TrackId) -> usize {
    match track {
        TrackId::Video => 0,
        TrackId::Audio => 1,
    }
}

#[cfg(test)]
mod tests;
