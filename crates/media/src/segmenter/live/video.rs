//! The held picture: where video stops and audio goes on, the last key frame is shown again and again.
//!
//! So the video track never lacks data, segments begin with a key frame, and new viewers can join. Each
//! showing lasts until the next one. Video that returns goes on at its next key frame, since no other
//! frame can be decoded after one that is out of its order.
//!
//! Without a publisher, skip frames keep up the frame rate of H.264 between two showings: VLC and GStreamer fail at one
//! frame a second. A publisher's video may lag its audio, and could not return behind them.

use bytes::Bytes;

use super::super::cutter::Item;
use super::super::{Frame, Now, Output, Phase, Sample, Segmenter};
use super::{Boundary, LastVideo};
use crate::codec::nal::{NalCodec, avc::SkipFrames};
use crate::manifest::TrackMark;
use crate::track::TrackId;

/// Time for which video must have stopped, unless this push has shown longer breaks.
const WAIT_MS: u64 = 2_000;

/// The longest break after which video is still waited for.
const MAX_WAIT_MS: u64 = 10_000;

/// Time for which a picture is shown before it is repeated: a segment, within these bounds.
const SHOWN_MS: std::ops::RangeInclusive<u32> = 1_000..=2_000;

/// Interval of skip frames: that of the stream, within these bounds.
const SKIP_TICKS: std::ops::RangeInclusive<u64> = 3_000..=9_000;

/// Time for which returning frames wait for a key frame. Pictures after that may be broken, and are better than one
/// that stands for ever.
const MAX_KEY_WAIT_MS: u64 = 10_000;

/// The largest key frame that is kept. A larger one is not shown again: segments are then cut without.
const MAX_KEY_BYTES: usize = 4 << 20;

/// Interval of requests for a key frame after a take-over, until there is one.
const REQUEST_INTERVAL_MS: u64 = 500;

/// Time for which the picture stands before a warning is given.
const WARN_MS: u64 = 4_000;

/// State of a room's picture.
#[derive(Debug, Default)]
pub(in crate::segmenter) struct VideoState {
    /// The last key frame and its composition offset in ticks.
    key: Option<(Bytes, i32)>,
    /// The last frame that the publisher sent.
    last: Option<TrackMark>,
    /// Whether the picture is held: it waits for a key frame.
    held: bool,
    /// Declared end of the last frame when nothing followed it, in ticks of the video track.
    until: Option<u64>,
    /// Arrival of the publisher's last frame.
    arrived_ms: u64,
    /// For how long a push was seen to send no picture and go on.
    longest_break_ms: u64,
    /// First and last position at which it was held, in ticks of the video track.
    since: u64,
    shown: u64,
    /// Time at which frames of the publisher returned.
    returned_ms: Option<u64>,
    /// Whether a key frame is asked for, and when it was asked for last.
    is_wanted: bool,
    requested_ms: Option<u64>,
    /// The frames that follow the held picture, and the position of its next showing.
    skips: Option<(Box<SkipFrames>, u64)>,
}

impl VideoState {
    /// The picture of an earlier home, which said that it lasts `until`.
    pub(in crate::segmenter) fn take_over(last: Option<TrackMark>, until: u64) -> Self {
        // A frame that was not sent lies later than the stamp of the one before it says.
        let held = last.is_none_or(|last| {
            let stamped = u64::try_from(last.position).unwrap_or(0);
            last.dts > stamped + WAIT_MS * 45
        });
        Self { last, held, since: until, until: held.then_some(until), ..Self::default() }
    }

    /// The same room, another publish.
    pub(in crate::segmenter) fn begin(&mut self) {
        let key = self.key.take();
        *self = Self { key, ..Self::default() };
    }

    /// Holds another picture at the times of the last key frame.
    pub(in crate::segmenter) fn replace_key(&mut self, picture: Bytes) {
        if let Some((payload, _)) = &mut self.key {
            *payload = picture;
        }
    }

    pub(in crate::segmenter) fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Whether the picture has been held for some seconds.
    pub(in crate::segmenter) fn is_missing(&self) -> bool {
        self.held && self.until.is_some_and(|until| until - self.since >= WARN_MS * 90)
    }

    pub(super) fn is_held(&self) -> bool {
        self.held
    }

    /// Time by the publisher's clock since its last frame; a step back is a very long one.
    pub(super) fn step_ticks(&self, timestamp_ms: u32) -> u64 {
        self.last.map_or(0, |last| u64::from(timestamp_ms.wrapping_sub(last.stamp_ms)) * 90)
    }

    /// A frame of the publisher came, shown or not. One that is no key frame goes on after a break: there is
    /// nothing wrong with the camera, it sends seldom.
    fn note_arrival(&mut self, now: Now, key: bool) {
        let break_ms = now.mono_ms.saturating_sub(self.arrived_ms);
        if !key && self.arrived_ms > 0 && break_ms <= MAX_WAIT_MS {
            self.longest_break_ms = self.longest_break_ms.max(break_ms);
        }
        self.arrived_ms = now.mono_ms;
    }

    /// The push goes on at another home, with audio first.
    pub(super) fn awaited(&mut self, now: Now) {
        self.arrived_ms = now.mono_ms;
    }

    /// A frame of the publisher is passed on.
    pub(super) fn note_passed(&mut self, now: Now, mark: TrackMark, key: Option<(&Bytes, i32)>) {
        if let Some((payload, cts)) = key {
            self.key = (payload.len() <= MAX_KEY_BYTES).then(|| (payload.clone(), cts));
        }
        self.note_arrival(now, key.is_some());
        self.last = Some(mark);
        (self.held, self.until, self.returned_ms, self.is_wanted) = (false, None, None, false);
    }

    /// Whether video has stopped for so long that the picture is held.
    pub(super) fn has_stopped(&self, now: Now) -> bool {
        let ago_ms = now.mono_ms.saturating_sub(self.arrived_ms);
        self.held || ago_ms >= self.wait_ms()
    }

    fn wait_ms(&self) -> u64 {
        (2 * self.longest_break_ms).clamp(WAIT_MS, MAX_WAIT_MS)
    }

    /// End of the last frame, expected to end at `end`, if its part must be ended before another comes: where the
    /// picture would be shown again. A frame that comes earlier is no harm, see [`Boundary::Resumed`].
    pub(super) fn stands_until(&mut self, end: u64) -> u64 {
        let wait_ms = if self.has_key() { self.wait_ms() } else { 0 };
        *self.until.get_or_insert(end + wait_ms * 90)
    }
}

impl Segmenter {
    /// Whether the picture should be held and the segmenter has none: after a take-over.
    #[must_use]
    pub fn wants_key_frame(&self) -> bool {
        let is_due = self.video_state.is_wanted || !matches!(self.phase, Phase::Live);
        is_due && !self.video_state.has_key() && self.has(TrackId::Video)
    }

    /// Gives the segmenter the last key frame of the video track in force, see [`Self::wants_key_frame`], or
    /// tells it that there is none yet.
    pub fn provide_key_frame(&mut self, frame: Option<&Frame>) {
        self.video_state.is_wanted = false;
        let key = frame.filter(|f| f.track == TrackId::Video && f.key);
        if let Some(frame) = key.filter(|f| f.payload.len() <= MAX_KEY_BYTES) {
            self.video_state.key = Some((frame.payload.clone(), frame.cts));
        }
    }

    /// Whether a new configuration of the sound can come with the held picture, as no other key frame does.
    pub(super) fn may_switch_held(&self, now: Now) -> bool {
        self.video_state.has_key() && self.video_state.has_stopped(now)
    }

    /// Whether a video frame ends the held picture. One that does not shows at least that time passes.
    pub(super) fn returns(&mut self, now: Now, sample: &Sample, out: &mut Vec<Output>) -> bool {
        let (position, jumped) = self.timeline.pass_video(sample.timestamp_ms, self.latest());
        self.note_jump(jumped);
        let position = u64::try_from(position).unwrap_or(0);
        let returned_ms = *self.video_state.returned_ms.get_or_insert(now.mono_ms);
        let is_late = now.mono_ms.saturating_sub(returned_ms) >= MAX_KEY_WAIT_MS;
        if position > self.video_state.shown && (sample.key || is_late) {
            return true;
        }
        self.video_state.note_arrival(now, sample.key);
        self.follow_with_silence(now, position, sample.message_number, false, out);
        let next = self.timeline.audio().map_or(0, |a| a.next());
        self.repeat_key_frame(now, next, sample.message_number, out);
        false
    }

    /// Shows the picture again if it is due before an audio frame at `dts`. `message_number` is the number of the
    /// publisher's message with that frame.
    pub(super) fn repeat_key_frame(
        &mut self,
        now: Now,
        dts: u64,
        message_number: u64,
        out: &mut Vec<Output>,
    ) {
        if !self.has(TrackId::Video) {
            return;
        }
        let Some(start) = self.timeline.audio().map(|a| a.ticks(dts)) else { return };
        self.add_skip_frames(start, out);
        let Some(from) = self.picture_due(now, start) else { return };
        let Some((payload, cts)) = self.video_state.key.clone() else {
            let is_requested = self
                .video_state
                .requested_ms
                .is_some_and(|at| now.mono_ms < at + REQUEST_INTERVAL_MS);
            if !is_requested {
                (self.video_state.is_wanted, self.video_state.requested_ms) =
                    (true, Some(now.mono_ms));
            }
            return;
        };
        let codec = self.tracks().iter().find_map(|track| NalCodec::of(track.codec));
        let payload = codec.map(|codec| codec.without_timed_data(&payload)).unwrap_or(payload);
        let video = self.timeline.put_video(from);
        let time = match self.clock.video {
            Some(last) => self.clock.after(last.time_of(start)),
            None => self.clock.time(video, self.starts_anew()),
        };
        self.cutter.video_ends(video);
        self.turn_at(now, Boundary::Key, time, Some(video), Some(dts), out);
        let segment_ms = self.settings.segment_ms.clamp(*SHOWN_MS.start(), *SHOWN_MS.end());
        let shown = (u64::from(segment_ms) * 90).min(self.listing.longest());
        let until = if video + shown > start { video + shown } else { start + shown };
        // mpegts.js leaves a gap where the configuration changes, and browsers bridge only gaps of twice the longest
        // frame. So the first showing is one frame, and for later viewers each key frame lasts two intervals.
        let has_skips =
            self.filler.is_some() && self.video_state.held && codec == Some(NalCodec::Avc);
        let skips = has_skips.then(|| SkipFrames::after(&payload)).flatten();
        self.video_state.skips = skips.map(|skips| (Box::new(skips), until));
        let until = self.skip_after(video).and_then(|next| self.skip_after(next)).unwrap_or(until);
        if !std::mem::replace(&mut self.video_state.held, true) {
            self.video_state.since = video;
        }
        (self.video_state.shown, self.video_state.until) = (video, Some(until));
        let interval = self.timeline.video().interval().min(self.cutter.target());
        self.clock.now = Some(time);
        self.clock.tail = time + interval;
        let (mono_ms, audio) = (self.video_state.arrived_ms, Some(start));
        let end = video + interval;
        self.clock.video = Some(LastVideo { time, end, interval, mono_ms, audio });
        // All messages before this one are dealt with; a home that goes on wants none of them again.
        let mark = self.video_state.last.map(|last| {
            let message_number = message_number.saturating_sub(1);
            TrackMark { message_number, dts: video, ..last }
        });
        let item = Item { track: TrackId::Video, time, end: until, key: true, mark };
        let frame = Frame { track: TrackId::Video, dts: video, cts, key: true, payload };
        self.cutter.add(item, frame, out);
        self.counters.held_frames += 1;
    }

    /// Position of the frame after one at `dts`, while there are skip frames.
    fn skip_after(&self, dts: u64) -> Option<u64> {
        let (_, key_at) = self.video_state.skips.as_ref()?;
        let interval =
            self.timeline.video().interval().clamp(*SKIP_TICKS.start(), *SKIP_TICKS.end());
        Some(if dts + interval * 3 / 2 > *key_at { *key_at } else { dts + interval })
    }

    /// Adds the skip frames that are due before audio that starts at `start`.
    fn add_skip_frames(&mut self, start: u64, out: &mut Vec<Output>) {
        while !self.discontinuity_due
            && let VideoState {
                skips: Some((skips, key_at)),
                until: Some(due),
                key: Some((_, cts)),
                ..
            } = &mut self.video_state
            && let (due, cts) = (*due, *cts)
            && due <= start
            && due < *key_at
            && let Some(payload) = skips.next()
            && let Some(mut last) = self.clock.video
        {
            let dts = self.timeline.put_video(due);
            let end = self.skip_after(dts).unwrap_or(dts).max(dts + 1);
            let time = self.clock.after(last.time_of(start));
            last.end = end;
            (self.clock.now, self.clock.video) = (Some(time), Some(last));
            (self.video_state.shown, self.video_state.until) = (dts, Some(end));
            let item = Item { track: TrackId::Video, time, end, key: false, mark: None };
            self.cutter.add(
                item,
                Frame { track: TrackId::Video, dts, cts, key: false, payload },
                out,
            );
            self.counters.skip_frames += 1;
        }
    }

    /// Position at which the picture is to be repeated before audio that starts at `start`, if it is.
    fn picture_due(&self, now: Now, start: u64) -> Option<u64> {
        if !self.cutter.is_open() && self.continues_at().is_none() {
            return Some(self.timeline.video().end());
        }
        let until = match self.video_state.until {
            _ if !self.video_state.has_stopped(now) => return None,
            None if self.discontinuity_due => self.timeline.video().end(),
            until => until?,
        };
        (start >= until || self.discontinuity_due).then_some(until.min(start))
    }
}
