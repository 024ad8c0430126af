//! One rendition: the source's schedule, filled with the pictures of another track.
//!
//! In: the source's entries and parts, and the track's samples. Out: the rendition's entries and frames. Samples are
//! placed by the publisher's stamps, which all its tracks share; those of a transcoder by the room's timeline.
//!
//! A segment whose key frame the track lacks shows the source's own pictures. So a rendition that is played never
//! stops, whatever becomes of its track: the encoder may leave, or come back without it. Where players could not
//! decode those, in the middle of a segment or from another codec, the track's last key frame stands. It also
//! does while the source's picture is held.

mod alignment;
mod held;
mod takeover;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use self::alignment::Alignment;
use self::held::Held;
use self::takeover::Backlog;
use super::meter::Meter;
use super::recut::Recut;
use super::{Event, SourcePart, timeline_stamp};
use crate::codec::nal::NalCodec;
use crate::frame::Frame;
use crate::manifest::{
    BitRate, Config, Entry, Header, Msn, PartEnd, SegmentOpen, TrackMark, TrackTimes,
    VideoRendition, WindowStart,
};
use crate::segmenter::{Output, Sample};
use crate::track::{Track, TrackId};

/// Parts of the source that wait for the track: 1.6 s of the usual ones. Then they go without it, until it is heard of
/// again.
const MAX_LATE_PARTS: usize = 8;

/// Segments in a row with the source's pictures from which a rendition is not listed: it lacks its announced rate.
const MAX_BORROWED_SEGMENTS: u32 = 3;

/// Samples that wait for the source, several seconds of them. Over it the oldest are dropped.
const MAX_SAMPLES: usize = 1_024;

/// Bytes of them.
const MAX_SAMPLE_BYTES: usize = 32 << 20;

/// Frames of one segment at most, the sound included: half of what a feed takes.
const MAX_FRAMES: u32 = 16_384;

/// Ticks by which a stamp in milliseconds may be off the frame of the source that it belongs to.
const SNAP_TICKS: u64 = 900;

/// Ticks by which an offset in milliseconds may be off a whole number of frames.
const ROUNDING_TICKS: u32 = 135;

/// The pictures of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Picture {
    Own,
    Source,
}

/// The maker of a track.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Producer {
    Publisher,
    Transcoder,
}

/// Follows the source with one track.
#[derive(Debug)]
pub(super) struct Follower {
    name: String,
    producer: Producer,
    track: Option<Track>,
    /// Takes the place of `track` with the next segment that begins with a key frame of it.
    next_track: Option<Track>,
    frame_rate_milli: Option<u32>,
    samples: VecDeque<Sample>,
    sample_bytes: usize,
    alignment: Alignment,
    /// Stamp of the newest sample.
    newest: Option<u32>,
    /// Whether the track sends nothing any more, though the source does.
    is_silent: bool,
    /// Whether the push is over: nothing is to be waited for.
    is_over: bool,
    events: VecDeque<Event>,
    late_parts: usize,
    /// The limit for them, which is higher after a takeover.
    patience: usize,
    /// After a takeover, all events wait behind it.
    backlog: Option<Backlog>,
    recut: Option<Recut>,
    /// The earlier home's last picture, if the publisher's track may continue its group of pictures.
    continued: Option<Frame>,
    /// The segment that begins with the next part.
    opening: Option<(SegmentOpen, Arc<Config>, u64)>,
    header: Header,
    has_constants: bool,
    renditions: Option<Entry>,
    /// First segment, once there is one.
    first: Option<Msn>,
    is_open: bool,
    picture: Picture,
    /// The newest segments that show the source's pictures.
    borrowed_segments: u32,
    config: Option<Config>,
    /// Frames of the open segment.
    frames: u32,
    /// End of the video so far, in ticks.
    video_end: u64,
    /// Samples are dropped until decoding can start.
    needs_key: bool,
    last_key: Option<Bytes>,
    /// Composition offset of that frame.
    key_cts: i32,
    held: Held,
    meter: Meter,
    /// The highest bit rate of a transcoder's pictures, or 0.
    pub(super) limit_bps: u64,
    out: Vec<Output>,
}

impl Follower {
    pub(super) fn new(name: String, header: &Header) -> Self {
        Self {
            name,
            producer: Producer::Publisher,
            track: None,
            next_track: None,
            frame_rate_milli: None,
            samples: VecDeque::new(),
            sample_bytes: 0,
            alignment: Alignment::default(),
            newest: None,
            is_silent: false,
            is_over: false,
            events: VecDeque::new(),
            late_parts: 0,
            patience: MAX_LATE_PARTS,
            backlog: None,
            recut: None,
            continued: None,
            opening: None,
            header: header.clone(),
            has_constants: false,
            renditions: None,
            first: None,
            is_open: false,
            picture: Picture::Source,
            borrowed_segments: 0,
            config: None,
            frames: 0,
            video_end: 0,
            needs_key: true,
            last_key: None,
            key_cts: 0,
            held: Held::default(),
            meter: Meter::new(None),
            limit_bps: 0,
            out: Vec::new(),
        }
    }

    /// Goes on with a rendition that an earlier home has listed, whose sound had the rate `audio`.
    pub(super) fn taken_over(known: &VideoRendition, audio: BitRate, header: &Header) -> Self {
        let rate = BitRate {
            peak_bps: known.rate.peak_bps.saturating_sub(audio.peak_bps),
            average_bps: known.rate.average_bps.saturating_sub(audio.average_bps),
        };
        Self {
            track: Some(known.track.clone()),
            frame_rate_milli: known.frame_rate_milli,
            is_silent: !known.is_listed,
            meter: Meter::new(Some(rate)),
            ..Self::new(known.name.clone(), header)
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Another push begins.
    pub(super) fn begin(&mut self) {
        self.flush();
        self.drop_samples();
        self.is_over = false;
    }

    /// The push is the one that the earlier home had.
    pub(super) fn continue_push(&mut self) {
        if let Some(backlog) = &mut self.backlog {
            backlog.is_same_push = true;
        }
    }

    /// The push is over: its last parts go without the samples that have not come.
    pub(super) fn flush(&mut self) {
        self.is_over = true;
        self.advance();
    }

    pub(super) fn is_resuming(&self) -> bool {
        self.backlog.is_some()
    }

    pub(super) fn configure(
        &mut self,
        producer: Producer,
        track: Track,
        frame_rate_milli: Option<u32>,
    ) {
        let newest = self.next_track.as_ref().or(self.track.as_ref());
        if self.producer != producer || newest != Some(&track) {
            self.drop_samples();
        }
        (self.producer, self.frame_rate_milli) = (producer, frame_rate_milli);
        let in_force = self.track.get_or_insert_with(|| track.clone());
        self.next_track = (*in_force != track).then_some(track);
    }

    /// The track sends nothing more, and is not waited for.
    pub(super) fn stop(&mut self) {
        self.is_silent = true;
    }

    fn drop_samples(&mut self) {
        (self.samples, self.sample_bytes, self.newest) = (VecDeque::new(), 0, None);
        self.alignment = Alignment::default();
    }

    /// The next sample of the track.
    pub(super) fn push(&mut self, mut sample: Sample) {
        self.alignment.apply(&mut sample);
        // A transcoder joins in the middle of a segment, which tells no rate.
        if self.producer == Producer::Publisher || self.first.is_some() || self.opening.is_some() {
            self.meter.sample(TrackId::Video, sample.payload.len());
        }
        self.is_silent = false;
        self.newest = Some(sample.timestamp_ms);
        self.sample_bytes += sample.payload.len();
        self.samples.push_back(sample);
        while self.samples.len() > MAX_SAMPLES || self.sample_bytes > MAX_SAMPLE_BYTES {
            self.take_sample();
            self.needs_key = true;
        }
    }

    fn take_sample(&mut self) -> Option<Sample> {
        let sample = self.samples.pop_front()?;
        self.sample_bytes -= sample.payload.len();
        Some(sample)
    }

    /// Bit rate of the source's segment that has just ended.
    pub(super) fn measure(&mut self, ticks: u32) {
        self.meter.close(ticks);
    }

    /// Its line in the list of renditions, once it has a rate; `audio` is that of the sound.
    ///
    /// A transcoded rendition announces its limit, as far as that keeps it below the source: players sort by this rate.
    pub(super) fn listed(&self, audio: BitRate, source_bps: u64) -> Option<VideoRendition> {
        let mut rate = self.meter.rate()?;
        if self.producer == Producer::Transcoder {
            let below_source = source_bps.saturating_sub(audio.peak_bps) / 4 * 3;
            rate.peak_bps = rate.peak_bps.max(self.limit_bps.min(below_source));
        }
        Some(VideoRendition {
            name: self.name.clone(),
            track: self.track.clone()?,
            frame_rate_milli: self.frame_rate_milli,
            rate: BitRate {
                peak_bps: rate.peak_bps + audio.peak_bps,
                average_bps: rate.average_bps + audio.average_bps,
            },
            is_listed: !self.is_silent && !self.is_unaligned(),
        })
    }

    /// Whether the track has lacked the key frames of the source's newest segments.
    pub(super) fn is_unaligned(&self) -> bool {
        self.borrowed_segments >= MAX_BORROWED_SEGMENTS
    }

    /// Takes the next event of the source.
    pub(super) fn enqueue(&mut self, event: Event) {
        self.is_over |= matches!(event, Event::Entry(Entry::End));
        let known = self.events.len();
        match &mut self.recut {
            Some(recut) => {
                if !recut.pass(event, &mut self.events) {
                    self.recut = None;
                }
            }
            None => self.events.push_back(event),
        }
        let added = self.events.range(known..);
        self.late_parts += added.filter(|event| matches!(event, Event::Part(_))).count();
    }

    /// The outputs since the last call.
    pub(super) fn outputs(&mut self) -> (&str, Vec<Output>) {
        self.advance();
        (&self.name, std::mem::take(&mut self.out))
    }

    /// Goes as far as the track has come.
    fn advance(&mut self) {
        while self.backlog.is_none()
            && let Some(event) = self.events.pop_front()
        {
            match event {
                Event::Part(part) if self.has_to_wait(&part) => {
                    self.events.push_front(Event::Part(part));
                    break;
                }
                Event::Part(part) => {
                    self.late_parts -= 1;
                    self.follow_part(&SourcePart { last: self.last_of(&part), ..part });
                }
                Event::Open { open, config, discontinuities } => {
                    self.opening = Some((open, config, discontinuities));
                }
                Event::Entry(entry) => self.repeat(entry),
            }
        }
    }

    /// The last video frame of a part, with a timestamp on the clock of the track's samples.
    fn last_of(&self, part: &SourcePart) -> Option<TrackMark> {
        if self.producer == Producer::Publisher {
            return part.last;
        }
        let dts = part.frames.iter().rfind(|frame| frame.track == TrackId::Video)?.dts;
        let (stamp_ms, position) = (timeline_stamp(dts), dts.cast_signed());
        Some(TrackMark { message_number: 0, stamp_ms, position, dts })
    }

    fn has_to_wait(&mut self, part: &SourcePart) -> bool {
        let may_come = self.track.is_some() && !self.is_silent && !self.is_over;
        let Some(last) = self.last_of(part).filter(|_| may_come) else { return false };
        let least_ms = last.stamp_ms.wrapping_sub(self.alignment.error_ms());
        let has_come = self.newest.is_some_and(|newest| is_up_to(least_ms, newest));
        if has_come && self.late_parts <= MAX_LATE_PARTS / 2 {
            self.patience = MAX_LATE_PARTS;
        }
        self.is_silent = !has_come && self.late_parts > self.patience;
        !has_come && !self.is_silent
    }

    fn say(&mut self, entry: Entry) {
        self.out.push(Output::Entry(entry));
    }

    /// Repeats an entry of the source, as far as it holds for this rendition.
    fn repeat(&mut self, entry: Entry) {
        match entry {
            Entry::Header(header) => {
                self.header = header;
                if self.has_constants {
                    self.say_header();
                }
            }
            Entry::Close(close) if self.is_open => {
                // A playlist exists from the first complete segment on. Where an earlier home had one, that stays until
                // then.
                if !self.has_constants && self.header.constants.is_some() {
                    self.has_constants = true;
                    self.say_header();
                }
                self.is_open = false;
                self.say(Entry::Close(close));
            }
            Entry::Window(window) if self.first.is_some_and(|first| window.first > first) => {
                self.say(Entry::Window(window));
            }
            Entry::Renditions(_) => {
                if self.first.is_some() {
                    self.say(entry.clone());
                }
                self.renditions = Some(entry);
            }
            Entry::End => self.say(entry),
            Entry::Grace | Entry::Resumed if self.first.is_some() => self.say(entry),
            _ => {}
        }
    }

    fn say_header(&mut self) {
        let constants = self.header.constants.filter(|_| self.has_constants);
        let frame_rate_milli = self.frame_rate_milli;
        self.say(Entry::Header(Header { constants, frame_rate_milli, ..self.header.clone() }));
    }

    /// Aligns the publisher's track with the earlier home's last picture, and with the key frame that begins a segment.
    fn align(&mut self, part: &SourcePart) {
        let Some(last) = part.last else { return };
        let stamp_ms = |frame: &Frame| {
            last.stamp_ms.wrapping_sub((last.dts.saturating_sub(frame.dts) / 90) as u32)
        };
        if let Some(frame) = &self.continued {
            self.alignment.recall(stamp_ms(frame), &frame.payload, &mut self.samples);
        }
        let first = part.frames.iter().find(|frame| frame.track == TrackId::Video);
        if let Some(key) = first.filter(|frame| frame.key) {
            self.alignment.learn((stamp_ms(key), key.cts / 90), &mut self.samples);
        }
    }

    fn follow_part(&mut self, part: &SourcePart) {
        let is_published = self.held.is_published(part);
        if self.producer == Producer::Publisher {
            self.held.see(part, self.codec());
            if self.opening.is_some() && is_published {
                self.align(part);
            }
        }
        let mut own = self.own_samples(part);
        if let Some((open, config, discontinuities)) = self.opening.take() {
            if let (Some(last), Some(start)) = (part.last, open.start.video) {
                let count = own.len();
                let last = TrackMark { dts: last.dts + SNAP_TICKS + 1, ..last };
                own.retain(|sample| located(&last, sample.timestamp_ms) > start);
                // Samples from before the start show that none is missing.
                let is_whole = own.len() < count && self.producer == Producer::Publisher;
                self.needs_key &= !(self.continued.is_some() && is_whole);
            }
            self.continued = None;
            if own.first().is_some_and(|sample| sample.key) && self.next_track.is_some() {
                (self.track, self.last_key) = (self.next_track.take(), None);
            }
            let Some(picture) = self.choose(part, &config, &own) else { return };
            // A track that has gone is unlisted for that, and listed again as soon as it returns.
            let is_borrowed = picture == Picture::Source && is_published && !self.is_silent;
            self.borrowed_segments =
                if is_borrowed { self.borrowed_segments.saturating_add(1) } else { 0 };
            self.begin_segment(open, &config, discontinuities, picture);
        }
        if !self.is_open {
            return;
        }
        let frames = match self.picture {
            Picture::Source => part.frames.to_vec(),
            Picture::Own => {
                if part.last.is_some() && own.is_empty() {
                    self.needs_key = true;
                }
                own.retain(|sample| {
                    self.needs_key = self.needs_key && !sample.key || self.next_track.is_some();
                    !self.needs_key
                });
                self.merge(part, own)
            }
        };
        self.end_part(part, frames);
    }

    /// The samples up to the end of the part.
    fn own_samples(&mut self, part: &SourcePart) -> Vec<Sample> {
        let mut own = Vec::new();
        let Some(last) = part.last else { return own };
        let most_ms = last.stamp_ms.wrapping_add(self.alignment.error_ms());
        while self.samples.front().is_some_and(|next| is_up_to(next.timestamp_ms, most_ms)) {
            own.extend(self.take_sample());
        }
        own
    }

    /// The pictures of a segment that begins with this part; none if the rendition cannot begin with it.
    fn choose(&self, part: &SourcePart, source: &Config, own: &[Sample]) -> Option<Picture> {
        let first = part.frames.iter().find(|frame| frame.track == TrackId::Video);
        if first.is_some_and(|frame| frame.key) {
            let has_key = self.track.is_some() && own.first().is_some_and(|sample| sample.key);
            let codec = |track: Option<&Track>| track.map(|track| track.codec);
            let is_other_codec = codec(self.track.as_ref()) != codec(source.track(TrackId::Video));
            let is_held = self.held.is_active() && self.picture == Picture::Own;
            if has_key || (is_other_codec || is_held) && self.last_key.is_some() {
                return Some(Picture::Own);
            }
            return (!is_other_codec || self.first.is_some()).then_some(Picture::Source);
        }
        // The source was cut without a key frame: what was shown goes on.
        self.first.map(|_| self.picture)
    }

    fn begin_segment(
        &mut self,
        open: SegmentOpen,
        source: &Config,
        discontinuities: u64,
        picture: Picture,
    ) {
        if self.first.is_none() {
            self.first = Some(open.msn);
            self.say_header();
            self.say(Entry::Window(WindowStart {
                first: open.msn,
                discontinuity_sequence: discontinuities,
            }));
            self.out.extend(self.renditions.clone().map(Output::Entry));
        }
        let mut tracks = source.tracks.clone();
        if let (Picture::Own, Some(own)) = (picture, &self.track) {
            tracks.retain(|track| track.id != TrackId::Video);
            tracks.insert(0, own.clone());
        }
        if self.config.as_ref().is_none_or(|config| config.tracks != tracks) {
            let id = self.config.as_ref().map_or(1, |config| config.id + 1);
            let config = Config { id, tracks };
            self.say(Entry::Config(config.clone()));
            self.config = Some(config);
        }
        let config = self.config.as_ref().map_or(1, |config| config.id);
        self.needs_key = picture != self.picture || self.needs_key;
        (self.picture, self.is_open, self.frames) = (picture, true, 0);
        self.video_end = open.start.video.unwrap_or(self.video_end);
        self.say(Entry::Open(SegmentOpen { config, ..open }));
    }

    /// The source's sound with the track's pictures, in the order of their times.
    fn merge(&mut self, part: &SourcePart, own: Vec<Sample>) -> Vec<Frame> {
        let mut pictures = self.place(part, own);
        if let Some(key) = self.last_key.as_ref().filter(|_| pictures.is_empty()) {
            pictures = self.held.pictures(part, (key, self.key_cts), self.codec());
            self.needs_key |= !pictures.is_empty();
        }
        let mut pictures = pictures.into_iter().peekable();
        let mut frames = Vec::with_capacity(part.frames.len() + pictures.len());
        for frame in part.frames.iter() {
            if frame.track == TrackId::Audio {
                frames.push(frame.clone());
                continue;
            }
            while let Some(picture) = pictures.next_if(|picture| picture.dts <= frame.dts) {
                frames.push(picture);
            }
        }
        frames.extend(pictures);
        if frames.is_empty() {
            // No part is empty: the last key frame stands where there is no sound either.
            let dts = part.frames.first().map_or(self.video_end, |frame| frame.dts);
            let (track, dts) = (TrackId::Video, dts.max(self.video_end));
            let held = self.last_key.as_ref().map(|key| held::repeated(key, self.codec()));
            frames.extend(held.map(|payload| Frame { track, dts, cts: 0, key: true, payload }));
        }
        frames
    }

    fn codec(&self) -> Option<NalCodec> {
        NalCodec::of(self.track.as_ref()?.codec)
    }

    /// Gives samples their places on the source's clock: that of the frame with the same stamp.
    fn place(&mut self, part: &SourcePart, own: Vec<Sample>) -> Vec<Frame> {
        let (Some(last), Some(end)) = (part.last, part.end.end.video) else { return Vec::new() };
        let interval = end.saturating_sub(last.dts);
        let mut frames = Vec::with_capacity(own.len());
        let (mut least, mut left) = (self.video_end, own.len() as u64);
        for sample in own {
            if sample.key {
                self.last_key = Some(sample.payload.clone());
                self.key_cts = on_grid(sample.cts_ms, interval);
            }
            let dts = located(&last, sample.timestamp_ms);
            let near = part.frames.iter().filter(|frame| frame.track == TrackId::Video);
            let near = near.map(|frame| frame.dts).min_by_key(|at| at.abs_diff(dts));
            let dts = near.filter(|at| at.abs_diff(dts) <= SNAP_TICKS).unwrap_or(dts);
            // Each lasts at least a tick, and all end with the part.
            let dts = dts.min(end.saturating_sub(left)).max(least);
            left -= 1;
            if dts >= end {
                self.needs_key = true;
                break;
            }
            least = dts + 1;
            let cts = on_grid(sample.cts_ms, interval);
            let Sample { key, payload, .. } = sample;
            frames.push(Frame { track: TrackId::Video, dts, cts, key, payload });
        }
        frames
    }

    fn end_part(&mut self, part: &SourcePart, frames: Vec<Frame>) {
        // At least one, since no part is empty.
        let room = MAX_FRAMES.saturating_sub(self.frames).max(1) as usize;
        let mut end = TrackTimes::default();
        let mut independent = false;
        let mut count = 0;
        for frame in frames.into_iter().take(room) {
            let ends = part.end.end.get(frame.track);
            end.set(frame.track, ends.unwrap_or(frame.dts + 1));
            independent |= frame.track == TrackId::Video && frame.key;
            count += 1;
            self.out.push(Output::Frame { msn: part.end.msn, frame });
        }
        self.frames += count;
        self.video_end = end.video.unwrap_or(self.video_end);
        self.say(Entry::Part(PartEnd { frames_end: self.frames, independent, end, ..part.end }));
    }
}

/// Whether `stamp` is not after `other`. Stamps wrap.
fn is_up_to(stamp: u32, other: u32) -> bool {
    other.wrapping_sub(stamp) as i32 >= 0
}

/// The place of a stamp by that of another one not far from it.
fn located(known: &TrackMark, stamp: u32) -> u64 {
    let off = i64::from(stamp.wrapping_sub(known.stamp_ms) as i32) * 90;
    known.dts.saturating_add_signed(off)
}

/// A composition offset in ticks; where frames follow each other at `interval`, a whole number of those.
fn on_grid(cts_ms: i32, interval: u64) -> i32 {
    let ticks = cts_ms.saturating_mul(90);
    let Ok(interval @ 1..) = i32::try_from(interval) else { return ticks };
    let whole = ticks.saturating_add(interval / 2).div_euclid(interval).saturating_mul(interval);
    if whole.abs_diff(ticks) <= ROUNDING_TICKS { whole } else { ticks }
}
