//! Samples of a running publish: placed on the timeline, then cut.
//!
//! The segmenting clock is the video track's decode time, or the audio track's where there is no
//! video. While video stalls and audio runs on, the clock runs on with the audio.

pub(super) mod audio;
pub(super) mod video;

use bytes::Bytes;

use super::cutter::Item;
use super::listing::CUT_SLACK;
use super::{ABSENCE_MS, Frame, Now, Output, Sample, Segmenter, audio_layout, index};
use crate::manifest::{Entry, SegmentOpen, TrackMark, TrackTimes};
use crate::timeline::audio::AudioPlace;
use crate::timeline::rate::Rate;
use crate::track::{Track, TrackId};

/// Distance of audio past the expected end of the last video frame, and age of that frame, from which on audio
/// alone cuts parts and segments.
pub(super) const STALL_MS: u64 = 500;

/// Age of the last video frame at which the open segment cannot last longer: with an audio frame it fits between
/// the cut and the longest EXTINF.
const LATE_MS: u64 = 80;

/// Declared time that a segment may lose before players are told of a discontinuity.
const LOSS_MS: u64 = 500;

/// Step by which a segment's program date follows the wall clock, in milliseconds.
const PDT_STEP_MS: u64 = 20;

/// Time between steps. Shaka drops the rest of a segment at a step of any size, so they are rare. One a minute follows
/// encoders' clocks, which run up to a hundred parts per million fast or slow.
const PDT_STEP_EVERY_TICKS: u64 = 60 * 90_000;

/// Lateness from which every segment takes a step: a publisher was away.
const PDT_LATE_MS: u64 = 200;

/// Jump of the wall clock from which program dates follow it at once, behind a discontinuity, in milliseconds.
const CLOCK_JUMP_MS: u64 = 2_000;

/// Time for which such a jump must last: a clock that is corrected sooner leaves the stream as it is.
const CLOCK_JUMP_LASTS_MS: u64 = 10_000;

/// Distance from the wall clock at which the dates of an earlier home are taken for those of a wrong clock.
const INHERITED_OFFSET_MS: u64 = 600_000;

/// Greatest difference of the tracks' lengths where a publish ends, for the last segment to last as long.
const UNEVEN_END_TICKS: u64 = 9_000;

/// Length of a segment from which its successor's program date follows the wall clock.
const PDT_FOLLOWS_TICKS: u64 = 45_000;

/// Segments ended by key frames after which a forced cut is forgotten.
const FORGET_FORCED: u32 = 10;

/// Time between two frames, beyond the expected, that counts as an outage: 200 ms.
const OUTAGE_TICKS: u64 = 18_000;

/// The segmenting clock, in 90 kHz ticks of the room.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The latest time of the clock.
    now: Option<u64>,
    /// By how much the clock is ahead of the track it follows: of video that joined behind audio,
    /// or of a publish that follows one whose audio ran on alone.
    ahead: u64,
    /// Expected end of what was passed on.
    pub(super) tail: u64,
    video: Option<LastVideo>,
    anchor: Anchor,
    last_pdt_ms: u64,
    last_open: u64,
    /// Time at which program dates last followed the wall clock.
    last_step: u64,
    /// The wall clock less the monotonic one, as program dates have it.
    offset_ms: Option<i64>,
    /// The monotonic time since which the wall clock has had another offset.
    jumped_ms: Option<u64>,
}

/// The wall time of a time of the clock.
#[derive(Debug, Default, Clone, Copy)]
struct Anchor {
    unix_ms: u64,
    time: u64,
}

impl Anchor {
    fn at(self, time: u64) -> u64 {
        self.unix_ms + time.saturating_sub(self.time) / 90
    }
}

#[derive(Debug, Clone, Copy)]
struct LastVideo {
    /// Its start on the clock.
    time: u64,
    /// Its expected end on the video track.
    end: u64,
    interval: u64,
    mono_ms: u64,
    /// Position of the audio at that time, in 90 kHz ticks of its own positions.
    audio: Option<u64>,
}

impl LastVideo {
    /// Time on the clock of audio that starts at `start`: as far after this frame as audio has come.
    fn time_of(&self, start: u64) -> u64 {
        self.time + start.saturating_sub(self.audio.unwrap_or(start))
    }
}

impl Clock {
    /// The clock of an earlier home that ended its last segment, which began at `opened` with this
    /// wall time, after `length` ticks; the next frame is due at `next` on the track's clock.
    pub(super) fn take_over(next: u64, length: u64, pdt_ms: u64) -> Self {
        // Whatever lay between the clock and the track is over with the segment.
        let opened = next.saturating_sub(length);
        let end = opened + length;
        Self {
            now: Some(end.saturating_sub(1)),
            ahead: end - next,
            tail: end,
            video: None,
            anchor: Anchor { unix_ms: pdt_ms, time: opened },
            last_pdt_ms: pdt_ms,
            last_open: opened,
            last_step: opened,
            offset_ms: None,
            jumped_ms: None,
        }
    }

    /// The time of a frame that starts at `ticks`: later than all before it. `anew` is set where
    /// declared time need not fit what came before.
    fn time(&mut self, ticks: u64, anew: bool) -> u64 {
        if anew {
            self.ahead = self.after(ticks) - ticks;
        }
        self.after(ticks + self.ahead)
    }

    fn after(&self, time: u64) -> u64 {
        self.now.map_or(time, |now| time.max(now + 1))
    }

    /// Whether a publish that begins at `start` on the tracks goes on where the last segment ended, with program dates
    /// less than [`ABSENCE_MS`] off.
    pub(super) fn goes_on(&self, now: Now, start: u64) -> bool {
        let time = self.now.unwrap_or(0);
        let is_next = (start + self.ahead).saturating_sub(time) <= 1;
        is_next && now.unix_ms.abs_diff(self.anchor.at(time)) < ABSENCE_MS
    }

    pub(super) fn forget_tracks(&mut self) {
        self.video = None;
    }

    /// Whether program dates begin anew at `time`, because the wall clock has jumped either way. They wait for a
    /// segment that `is_key`.
    fn follow_jump(&mut self, time: u64, now: Now, is_key: bool) -> bool {
        let offset_ms = now.unix_ms.wrapping_sub(now.mono_ms).cast_signed();
        let inherited_ms = self.anchor.at(time).wrapping_sub(now.unix_ms).cast_signed();
        let is_wrong = self.last_pdt_ms != 0 && inherited_ms.unsigned_abs() > INHERITED_OFFSET_MS;
        let known_ms = *self.offset_ms.get_or_insert(offset_ms.wrapping_add(if is_wrong {
            inherited_ms
        } else {
            0
        }));
        if known_ms.abs_diff(offset_ms) < CLOCK_JUMP_MS {
            (self.offset_ms, self.jumped_ms) = (Some(offset_ms), None);
            return false;
        }
        let since_ms = *self.jumped_ms.get_or_insert(now.mono_ms);
        let follows = is_key && now.mono_ms.saturating_sub(since_ms) >= CLOCK_JUMP_LASTS_MS;
        if follows {
            (self.offset_ms, self.jumped_ms, self.last_pdt_ms) = (Some(offset_ms), None, 0);
        }
        follows
    }

    /// The wall time at `time`, `now` as the frame there arrives. A new anchor is set where a publish
    /// begins `anew`; otherwise it follows the clock by [`PDT_STEP_MS`] at most. Goes back only after a jump.
    fn pdt_ms(&mut self, time: u64, now: Now, anew: bool) -> u64 {
        let earliest = self.last_pdt_ms + time.saturating_sub(self.last_open) / 90;
        if anew {
            let before = if self.last_pdt_ms == 0 { 0 } else { earliest };
            self.anchor = Anchor { unix_ms: now.unix_ms.max(before), time };
        } else if time.saturating_sub(self.last_open) >= PDT_FOLLOWS_TICKS {
            let estimated = self.anchor.at(time);
            let is_late = now.unix_ms > estimated + PDT_LATE_MS;
            let is_due = now.unix_ms.abs_diff(estimated) >= PDT_STEP_MS
                && time.saturating_sub(self.last_step.max(self.anchor.time))
                    >= PDT_STEP_EVERY_TICKS;
            if is_late || is_due {
                let followed = now
                    .unix_ms
                    .clamp(estimated.saturating_sub(PDT_STEP_MS), estimated + PDT_STEP_MS);
                self.anchor.unix_ms = (self.anchor.unix_ms + followed).saturating_sub(estimated);
                self.last_step = time;
            }
        }
        self.last_pdt_ms = self.anchor.at(time);
        self.last_open = time;
        self.last_pdt_ms
    }
}

/// Reasons why a segment ends and another begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Boundary {
    /// A frame that can be decoded from.
    Key,
    /// The segment became too long, or too large, without one.
    Forced,
    /// Video stopped and goes on earlier than its last frame was said to end.
    Resumed,
}

impl Segmenter {
    pub(super) fn push_live(&mut self, now: Now, sample: Sample, out: &mut Vec<Output>) {
        let slot = index(sample.track);
        let in_force = self.active.as_ref().and_then(|c| c.track(sample.track));
        let pending = in_force != self.configured[slot].as_ref();
        match sample.track {
            TrackId::Video if pending && !sample.key => self.counters.dropped_switching += 1,
            TrackId::Video if self.video_state.is_held() && !self.returns(now, &sample, out) => {
                self.counters.dropped_held += 1;
            }
            TrackId::Video => {
                self.seen_pending[slot] |= pending;
                self.push_video(now, sample, out);
            }
            TrackId::Audio if pending && self.has(TrackId::Video) && !self.may_switch_held(now) => {
                self.seen_pending[slot] = true;
                self.counters.dropped_switching += 1;
            }
            TrackId::Audio => {
                self.seen_pending[slot] |= pending;
                self.push_audio(now, sample, out);
            }
        }
    }

    /// Puts configurations in force whose frames have come; that of video only with its key frame, `at_key`.
    /// Returns whether anything changed.
    fn switch(&mut self, start: u64, at_key: bool) -> bool {
        let mut tracks = Vec::with_capacity(2);
        let mut changed = false;
        for (slot, id) in [(0, TrackId::Video), (1, TrackId::Audio)] {
            let old = self.active.as_ref().and_then(|c| c.track(id)).cloned();
            // A track that is new needs frames to count; one that has changed is known to have them.
            let new = self.configured[slot].clone().filter(|_| id == TrackId::Audio || at_key);
            let new = new.filter(|_| old.is_some() || self.seen_pending[slot]);
            if let Some(track) = new.as_ref().filter(|new| old.as_ref() != Some(*new)) {
                changed = true;
                if id == TrackId::Audio {
                    let (rate, frame_samples) = audio_layout(track);
                    self.timeline.shape_audio(rate, frame_samples, start);
                } else {
                    self.timeline.video_mut().relearn();
                }
            }
            tracks.extend(new.or(old));
        }
        if !changed {
            return false;
        }
        self.activate(tracks);
        self.discontinuity_due = true;
        true
    }

    fn push_video(&mut self, now: Now, sample: Sample, out: &mut Vec<Output>) {
        let limit = self.latest();
        let (place, jumped) = self.timeline.place_video(sample.timestamp_ms, sample.cts_ms, limit);
        self.note_jump(jumped);
        self.counters.lost_grid += u64::from(place.lost_grid);
        let interval = self.timeline.video().interval();
        // A new configuration of the sound comes with this key frame, and the old one ends here.
        let next = self.configured[1].as_ref();
        let is_last = sample.key && next.is_some() && next != self.audio_in_force();
        self.follow_with_silence(now, place.dts, sample.message_number, is_last, out);
        self.cutter.video_ends(place.dts);
        let returns = self.video_state.is_held();
        let switched = (sample.key && self.switch(place.dts, true)) || returns;
        let time = self.clock.time(place.dts, sample.key && self.starts_anew());
        let boundary = self.boundary(sample.key, switched, time, interval);
        // An outage lengthens a segment too, and may take a key frame with it.
        let is_outage = self.video_state.step_ticks(sample.timestamp_ms) > interval + OUTAGE_TICKS;
        self.has_lost_video = !sample.key && (self.has_lost_video || is_outage || returns);
        if boundary == Some(Boundary::Forced) && !self.has_lost_video {
            self.forced_recently = FORGET_FORCED;
        }
        let resumed = || self.cutter.is_video_said(place.dts).then_some(Boundary::Resumed);
        match boundary.or_else(resumed) {
            Some(boundary) => {
                let audio = self.timeline.audio().map(|a| a.next());
                self.turn_at(now, boundary, time, Some(place.dts), audio, out);
            }
            None => self.cutter.advance(time, interval, &mut self.counters, out),
        }
        // If nothing follows it, a frame lasts no longer than a part can.
        let interval = interval.min(self.cutter.target());
        let end = place.dts + interval;
        self.clock.now = Some(time);
        self.clock.tail = time + interval;
        let audio = self.clock.video.and_then(|v| v.audio).and(self.timeline.audio());
        self.clock.video = Some(LastVideo {
            time,
            end,
            interval,
            mono_ms: now.mono_ms,
            audio: audio.map(|a| a.ticks(a.next())),
        });
        self.cutter.set_grid(self.timeline.video().grid());
        let mark = self.mark(&sample, place.dts);
        self.video_state.note_passed(now, mark, sample.key.then_some((&sample.payload, place.cts)));
        let item = Item { track: TrackId::Video, time, end, key: sample.key, mark: Some(mark) };
        let frame = Frame {
            track: TrackId::Video,
            dts: place.dts,
            cts: place.cts,
            key: sample.key,
            payload: sample.payload,
        };
        self.cutter.add(item, frame, out);
        self.counters.emitted += 1;
    }

    fn push_audio(&mut self, now: Now, sample: Sample, out: &mut Vec<Output>) {
        // Alone, every frame is a place to change; beside video that has stopped, the held picture is.
        let alone = !self.has(TrackId::Video);
        let may_switch = alone || self.may_switch_held(now);
        if may_switch && self.switch(self.timeline.end(), alone) && !alone {
            let next = self.timeline.audio().map_or(0, |a| a.next());
            self.repeat_key_frame(now, next, sample.message_number, out);
        }
        let expected = self.timeline.audio().map_or(0, |a| a.next());
        let (mut place, jumped) = self.timeline.place_audio(sample.timestamp_ms, self.latest());
        self.note_jump(jumped);
        if !self.audio_state.note_arrival(&self.timeline) && place == AudioPlace::Overlap {
            place = self.timeline.rejoin_audio(sample.timestamp_ms);
        }
        let dts = match place {
            AudioPlace::At(dts) => dts,
            AudioPlace::AfterGap(dts) => {
                self.counters.audio_gaps += 1;
                dts
            }
            AudioPlace::Overlap => {
                self.counters.dropped_overlap += 1;
                return;
            }
            AudioPlace::Early => {
                self.counters.dropped_early += 1;
                return;
            }
        };
        if expected < dts && !self.cutter.is_open() {
            // A publish without video begins with a gap; its silence needs the segment that the held picture opens.
            self.repeat_key_frame(now, expected, sample.message_number, out);
        }
        let end = self.fill_gap(now, expected, dts, sample.message_number, out);
        self.repeat_key_frame(now, dts, sample.message_number, out);
        let mark = self.mark(&sample, dts);
        self.audio_state.note_passed(mark);
        self.add_audio(now, end, dts, sample.payload, Some(mark), out);
        self.counters.emitted += 1;
    }

    /// Passes on an audio frame at `dts`; the one before it ended at `after`.
    fn add_audio(
        &mut self,
        now: Now,
        after: u64,
        dts: u64,
        payload: Bytes,
        mark: Option<TrackMark>,
        out: &mut Vec<Output>,
    ) {
        let Some(clock) = self.timeline.audio() else { return };
        let (start, end) = (clock.ticks(dts), dts + clock.frame_samples());
        let length = clock.ticks(end) - start;
        let gap = start.saturating_sub(clock.ticks(after));
        let time = if self.has(TrackId::Video) {
            self.open_for_audio(now, dts, out);
            self.run_on(now, start, length, gap, dts, out)
        } else {
            let time = self.clock.time(start, self.starts_anew());
            match self.boundary(true, false, time, length) {
                Some(boundary) => self.turn_at(now, boundary, time, None, Some(dts), out),
                None => self.cutter.advance(time, length, &mut self.counters, out),
            }
            self.clock.now = Some(time);
            self.clock.tail = time + length;
            time
        };
        let item = Item { track: TrackId::Audio, time, end, key: true, mark };
        let frame = Frame { track: TrackId::Audio, dts, cts: 0, key: true, payload };
        self.cutter.add(item, frame, out);
    }

    /// Opens the segment after a take-over for an audio frame that comes before video goes on.
    fn open_for_audio(&mut self, now: Now, dts: u64, out: &mut Vec<Output>) {
        let Some(next) = self.continues_at().filter(|_| !self.cutter.is_open()) else { return };
        // The segment says that video starts where the earlier home ended it; the next stamp may be earlier.
        self.timeline.video_mut().not_before(next);
        let time = self.clock.after(next + self.clock.ahead);
        self.turn_at(now, Boundary::Key, time, Some(next), Some(dts), out);
        self.clock.now = Some(time);
        let interval = self.timeline.video().interval();
        let audio = self.timeline.audio().map(|a| a.ticks(dts));
        let before = time.saturating_sub(interval);
        let mono_ms = now.mono_ms;
        self.clock.video = Some(LastVideo { time: before, end: next, interval, mono_ms, audio });
        self.video_state.awaited(now);
    }

    /// Time on the clock of an audio frame beside video: as far after the last video frame as audio has come since.
    /// Where video has stalled, audio drives the clock.
    fn run_on(
        &mut self,
        now: Now,
        start: u64,
        length: u64,
        gap: u64,
        dts: u64,
        out: &mut Vec<Output>,
    ) -> u64 {
        let Some(video) = &mut self.clock.video else { return start };
        // A gap in the audio shows no time passing and moves its reference along, unless audio alone
        // tells the time.
        let held = self.video_state.is_held();
        video.audio = Some(video.audio.map_or(start, |a| if held { a } else { a + gap }));
        let video = *video;
        let time = video.time_of(start);
        let ago_ms = now.mono_ms.saturating_sub(video.mono_ms);
        let overdue = time.saturating_sub(video.time + video.interval);
        let stalled = held || (ago_ms >= STALL_MS && overdue > STALL_MS * 90);
        // A segment that has reached its end waits less.
        let full = self.cutter.length(time) + length > self.listing.cut_length();
        let stalled = stalled || (full && ago_ms >= LATE_MS && overdue > 0);
        if !stalled && !self.cutter.is_full() {
            return time;
        }
        let time = self.clock.after(time);
        let until = self.video_state.stands_until(video.end);
        self.cutter.video_ends(until);
        self.timeline.video_mut().not_before(video.end);
        match self.boundary(false, false, time, length) {
            Some(boundary) => self.turn_at(now, boundary, time, Some(video.end), Some(dts), out),
            None => self.cutter.advance(time, length, &mut self.counters, out),
        }
        self.clock.now = Some(time);
        self.clock.tail = self.clock.tail.max(time + length);
        time
    }

    /// The latest time that the open segment can last to without exceeding TARGETDURATION. A hole
    /// that reaches further cannot be said in a playlist; the timeline leaves it out.
    fn latest(&self) -> Option<u64> {
        let start = self.cutter.start()?.saturating_sub(self.clock.ahead);
        Some(start + self.listing.longest())
    }

    /// Whether a frame that can be decoded from begins a publish or follows a discontinuity.
    fn starts_anew(&self) -> bool {
        self.discontinuity_due || !self.cutter.is_open()
    }

    fn note_jump(&mut self, jumped: bool) {
        self.counters.reanchored += u64::from(jumped);
        self.discontinuity_due |= jumped;
    }

    pub(super) fn audio_in_force(&self) -> Option<&Track> {
        self.active.as_ref()?.track(TrackId::Audio)
    }

    fn mark(&self, sample: &Sample, dts: u64) -> TrackMark {
        TrackMark {
            message_number: sample.message_number,
            stamp_ms: sample.timestamp_ms,
            position: self.timeline.located(sample.track),
            dts,
        }
    }

    /// Whether a segment begins with a frame at `time` that is expected to last `expected` ticks.
    fn boundary(&self, key: bool, switched: bool, time: u64, expected: u64) -> Option<Boundary> {
        let length = self.cutter.length(time);
        let enough = u64::from(self.settings.segment_ms - super::KEY_EARLY_MS) * 90;
        // A longer remainder and the next group of pictures might exceed the target duration.
        let enough = if self.is_remainder { enough.min(CUT_SLACK / 2) } else { enough };
        if !self.cutter.is_open()
            || (key && (switched || self.discontinuity_due || length >= enough))
        {
            return Some(Boundary::Key);
        }
        let over = length + expected > self.listing.cut_length();
        (over || self.cutter.is_full()).then_some(Boundary::Forced)
    }

    /// Closes the open segment, if there is one, and opens the next.
    fn turn_at(
        &mut self,
        now: Now,
        boundary: Boundary,
        time: u64,
        video: Option<u64>,
        audio: Option<u64>,
        out: &mut Vec<Output>,
    ) {
        self.is_remainder =
            boundary == Boundary::Resumed || (!self.cutter.is_open() && self.previous.is_some());
        if self.cutter.is_open() {
            match boundary {
                Boundary::Forced | Boundary::Resumed => self.counters.forced_cuts += 1,
                Boundary::Key => self.forced_recently = self.forced_recently.saturating_sub(1),
            }
        }
        let rate = self.timeline.video().rate().map(Rate::milli);
        self.listing.set_frame_rate(rate.filter(|_| self.has(TrackId::Video)));
        self.close(time, out);
        let has_jumped = self.clock.follow_jump(time, now, boundary == Boundary::Key);
        let discontinuity = boundary == Boundary::Key && (self.discontinuity_due || has_jumped);
        let first = self.clock.last_pdt_ms == 0;
        let Some(config) = &self.active else { return };
        out.extend(self.listing.changed_header().map(Output::Entry));
        if !std::mem::replace(&mut self.active_said, true) {
            out.push(Output::Entry(Entry::Config(config.clone())));
        }
        let open = SegmentOpen {
            msn: self.next_msn,
            epoch: self.epoch,
            config: config.id,
            discontinuity,
            pdt_ms: self.clock.pdt_ms(time, now, discontinuity || first),
            start: TrackTimes {
                video: video.filter(|_| config.track(TrackId::Video).is_some()),
                audio: audio.filter(|_| config.track(TrackId::Audio).is_some()),
            },
            first_part: self.cutter.next_part(),
        };
        self.next_msn = self.next_msn.next();
        if discontinuity {
            self.discontinuity_due = false;
            self.counters.discontinuities += 1;
        }
        let audio_only = config.track(TrackId::Video).is_none();
        self.cutter.open(&open, time, audio_only);
        out.push(Output::Entry(Entry::Open(open)));
    }

    /// Closes the open segment at `time`; the constants freeze when it is the first.
    fn close(&mut self, time: u64, out: &mut Vec<Output>) {
        if !self.cutter.is_open() {
            return;
        }
        let length = self.cutter.length(time);
        if !self.listing.is_frozen() {
            self.listing.freeze(length.max(self.key_interval), self.part_target_ms);
        }
        let longest = self.listing.longest();
        if length > longest + LOSS_MS * 90 {
            self.discontinuity_due = true;
        }
        let mut entries = Vec::new();
        let closed = self.cutter.close(time, longest, &mut self.counters, &mut entries);
        let Some(closed) = closed else { return };
        self.listing.measure(closed);
        // Constants come before the first part they hold for.
        out.extend(self.listing.changed_header().map(Output::Entry));
        out.append(&mut entries);
        out.extend(self.listing.list(closed).map(|w| Output::Entry(Entry::Window(w))));
    }

    /// Closes the open segment where what came is expected to end: the next publish begins where both tracks do.
    pub(super) fn seal(&mut self, out: &mut Vec<Output>) {
        if !self.cutter.is_open() {
            return;
        }
        self.timeline.video_mut().end_within(self.cutter.target());
        let (tail, end) = (self.clock.tail, self.timeline.end() + self.clock.ahead);
        let end = if end <= tail + UNEVEN_END_TICKS { end.max(tail) } else { tail };
        let time = self.clock.after(end);
        self.close(time, out);
        self.clock.now = Some(time);
    }
}
