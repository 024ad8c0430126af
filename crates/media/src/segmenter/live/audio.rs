//! Silence where a picture has no sound: players with Media Source Extensions stop where one of their
//! tracks has no data.
//!
//! In: how late each audio frame is, and how far video has come. Out: silent frames on the audio
//! track's sample grid. Sound that is only late, as it always is in this push, is waited for.

use bytes::Bytes;

use super::super::{Now, Output, Segmenter};
use super::Clock;
use crate::codec::aac::AudioConfig;
use crate::codec::{Codec, opus};
use crate::manifest::TrackMark;
use crate::timeline::Timeline;
use crate::timeline::audio::{AudioClock, TOLERANCE_MS};
use crate::track::{Params, Track, TrackId};

/// Lag of sound behind the picture beyond the lateness that its push has shown.
const WAIT_MS: u64 = 150;

/// The longest lateness that is waited for; sound that comes later is dropped.
const MAX_LATENESS_MS: u64 = 5_000;

/// Sound in which a lateness is remembered, at least.
const MEMORY_MS: u64 = 15_000;

/// Silence after which a warning is given.
const WARN_MS: u64 = 4_000;

/// Silent frames inserted at once; of a longer gap the first part stays open. Ten seconds at 96 kHz.
const MAX_FRAMES: u64 = 1_024;

/// State of a publish's sound.
#[derive(Debug, Default)]
pub(in crate::segmenter) struct AudioState {
    lateness: Lateness,
    /// A silent frame, with the configuration it is made for.
    silence: Option<(u32, Bytes)>,
    /// The last frame that the publisher sent.
    last: Option<TrackMark>,
    /// Position of video when sound went missing, and its advance since, in its ticks.
    missing: Option<(u64, u64)>,
}

/// The greatest lateness of the last frames, in ticks.
#[derive(Debug, Default)]
struct Lateness {
    recent: u64,
    before: u64,
    /// The position from which `recent` counts.
    since: i64,
}

impl Lateness {
    fn note(&mut self, ticks: u64, position: i64) {
        if position.abs_diff(self.since) > MEMORY_MS * 90 {
            (self.before, self.recent, self.since) = (self.recent, 0, position);
        }
        self.recent = self.recent.max(ticks);
    }

    fn greatest(&self) -> u64 {
        self.recent.max(self.before)
    }
}

impl AudioState {
    /// The sound of a publish whose first frames came so late.
    pub(in crate::segmenter) fn begin(lateness_ms: u64) -> Self {
        let recent = lateness_ms.min(MAX_LATENESS_MS) * 90;
        Self { lateness: Lateness { recent, ..Lateness::default() }, ..Self::default() }
    }

    /// The audio of a push that an earlier home had: the last frames of each track that it took, and its audio clock.
    pub(in crate::segmenter) fn take_over(
        video: Option<TrackMark>,
        audio: Option<TrackMark>,
        clock: Option<&AudioClock>,
    ) -> Self {
        let Some((video, clock)) = video.zip(clock) else {
            return Self { last: audio, ..Self::default() };
        };
        let lag_ms = |position: i64| u64::try_from((video.position - position) / 90).unwrap_or(0);
        let lateness_ms = match audio {
            Some(audio) if clock.next() <= audio.dts + clock.frame_samples() => {
                lag_ms(audio.position)
            }
            // The track ends with silence, which that home kept this far behind the lateness that it had seen.
            _ => {
                let end = clock.end() + clock.ticks(clock.frame_samples());
                lag_ms(end.cast_signed()).saturating_sub(WAIT_MS)
            }
        };
        Self { last: audio, ..Self::begin(lateness_ms) }
    }

    /// Whether there has been no sound for some seconds.
    pub(in crate::segmenter) fn is_missing(&self) -> bool {
        self.missing.is_some_and(|(since, now)| now - since >= WARN_MS * 90)
    }

    /// A frame of the publisher was located. Returns false if it lies further back than sound is late.
    pub(super) fn note_arrival(&mut self, timeline: &Timeline) -> bool {
        let lateness = timeline.audio_lateness();
        let is_late = lateness <= MAX_LATENESS_MS * 90;
        if is_late {
            self.lateness.note(lateness, timeline.located(TrackId::Audio));
        }
        is_late
    }

    /// A frame of the publisher was passed on.
    pub(super) fn note_passed(&mut self, mark: TrackMark) {
        self.last = Some(mark);
        self.missing = None;
    }
}

impl Clock {
    /// So much silence was inserted. It shows no time passing.
    fn pass_silence(&mut self, ticks: u64) {
        if let Some(audio) = self.video.as_mut().and_then(|v| v.audio.as_mut()) {
            *audio += ticks;
        }
    }
}

impl Segmenter {
    /// Position in the room of a publisher's timestamp near that of its last audio frame, in 90 kHz ticks.
    #[must_use]
    pub fn audio_position(&self, timestamp_ms: u32) -> Option<u64> {
        let last = self.audio_state.last?;
        let later_ms = i64::from(timestamp_ms.wrapping_sub(last.stamp_ms).cast_signed());
        let is_near = later_ms.unsigned_abs() <= MAX_LATENESS_MS;
        u64::try_from(last.position + later_ms * 90).ok().filter(|_| is_near)
    }

    /// Inserts silence where sound lags a video frame at `dts` for longer than it should. `message_number` is
    /// the publisher's message that shows it; with `all` set, silence reaches up to the frame.
    pub(super) fn follow_with_silence(
        &mut self,
        now: Now,
        dts: u64,
        message_number: u64,
        all: bool,
        out: &mut Vec<Output>,
    ) {
        if !self.cutter.is_open() || self.silence().is_none() {
            return;
        }
        let wait = self.audio_state.lateness.greatest() + WAIT_MS * 90;
        let until = if all { dts } else { dts.saturating_sub(wait) };
        let Some(clock) = self.timeline.audio_mut() else { return };
        let lag = until.saturating_sub(clock.end());
        let frames = (clock.samples(lag) / clock.frame_samples()).min(MAX_FRAMES);
        if frames == 0 {
            return;
        }
        let from = clock.append(frames);
        self.insert_silence(now, from, frames, message_number, out);
        let since = self.audio_state.missing.map_or(dts, |(since, _)| since);
        self.audio_state.missing = Some((since.min(dts), dts));
    }

    /// The publisher has gone. Where sound was missing, silence reaches as far as the picture.
    pub(in crate::segmenter) fn end_silence(&mut self, now: Now, out: &mut Vec<Output>) {
        if self.audio_state.missing.is_some() {
            self.follow_with_silence(now, self.timeline.video().end(), 0, true, out);
        }
    }

    /// A publish begins without a discontinuity, and the audio clock was `before` until now. The track continues on its
    /// sample grid, so that a gap is filled like any other.
    pub(in crate::segmenter) fn continue_audio(&mut self, mut before: AudioClock) {
        let Some(start) = self.timeline.audio().map(AudioClock::end) else { return };
        let gap_ms = start.saturating_sub(before.end()) / 90;
        let can_fill = self.silence().is_some();
        match self.timeline.audio_mut() {
            Some(clock) if can_fill && gap_ms <= MAX_LATENESS_MS + 2 * WAIT_MS => {
                before.append(0);
                *clock = before;
            }
            _ => self.discontinuity_due = gap_ms > TOLERANCE_MS.unsigned_abs(),
        }
    }

    /// Fills the gap between the end of the last audio frame and one placed at `dts`. Returns where the
    /// frame before it ends now.
    pub(super) fn fill_gap(
        &mut self,
        now: Now,
        end: u64,
        dts: u64,
        message_number: u64,
        out: &mut Vec<Output>,
    ) -> u64 {
        let length = self.timeline.audio().map_or(1, AudioClock::frame_samples);
        let frames = (dts.saturating_sub(end) / length).min(MAX_FRAMES);
        if frames == 0 || self.silence().is_none() {
            return end;
        }
        self.insert_silence(now, dts - frames * length, frames, message_number, out);
        dts
    }

    /// Inserts so many silent frames from a time on that is free for them.
    fn insert_silence(
        &mut self,
        now: Now,
        from: u64,
        frames: u64,
        message_number: u64,
        out: &mut Vec<Output>,
    ) {
        let Some(silence) = self.silence() else { return };
        let Some(length) = self.timeline.audio().map(AudioClock::frame_samples) else { return };
        // All messages before this one are dealt with; a home that goes on wants none of them again.
        let message_number = message_number.saturating_sub(1);
        let mark = self.audio_state.last.map(|last| TrackMark {
            message_number: message_number.max(last.message_number),
            ..last
        });
        for dts in (0..frames).map(|i| from + i * length) {
            self.add_audio(now, dts, dts, silence.clone(), mark, out);
            if !self.video_state.is_held() {
                self.clock.pass_silence(self.timeline.audio().map_or(0, |a| a.ticks(length)));
            }
            self.counters.silent_frames += 1;
        }
    }

    /// A silent frame of the audio track in force, if its codec has one.
    pub(in crate::segmenter) fn silence(&mut self) -> Option<Bytes> {
        let config = self.active.as_ref()?;
        if let Some((_, silence)) =
            self.audio_state.silence.as_ref().filter(|(id, _)| *id == config.id)
        {
            return Some(silence.clone());
        }
        let silence = silence_of(config.track(TrackId::Audio)?)?;
        self.audio_state.silence = Some((config.id, silence.clone()));
        Some(silence)
    }
}

fn silence_of(track: &Track) -> Option<Bytes> {
    match (track.codec, track.params) {
        (Codec::Aac, _) => Some(AudioConfig::parse(&track.config).ok()?.silence()),
        (Codec::Opus, Params::Audio { channels, frame_samples, .. }) => {
            opus::silence(channels, frame_samples)
        }
        _ => None,
    }
}
