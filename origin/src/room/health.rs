//! Health of a room's stream: faults in the arrival and order of frames, and the severity of all warnings. Pure.
//!
//! In: pushes and their frames, with the time. Out: warnings. Rates are judged by [`super::pace`], the content of
//! frames by the ingest, missing tracks by the segmenter.

use std::cmp::Reverse;

use media::Warning;
use media::packet::Uplink;
use media::segmenter::Sample;
use media::track::TrackId;
use wire::health::Severity;
use wire::node_api::{self, MAX_WARNINGS, clip};

/// Time without a message after which a stream is starved; longer than a move to another home takes.
const STARVED_MS: u64 = 3_000;
/// Longest key-frame interval without a warning: 4 s, and the rounding of frame rates.
pub(super) const MAX_KEY_INTERVAL_MS: i64 = 4_100;
/// Least step of a timestamp that is a jump.
const JUMP_MS: i64 = 1_000;
/// Time for which a fault of single frames is shown: until a long GOP has shown it again.
const FRAME_FAULT_MS: u64 = 15_000;
/// Share of lost packets, of 1,000, that explains missing video although no frame is known to be lost.
const HEAVY_LOSS_PERMILLE: u16 = 50;
/// Time for which reconnects are shown after the last one.
const RECONNECT_MS: u64 = 60_000;

/// Warnings as users are told them, the most severe first.
#[must_use]
pub fn describe_warnings(warnings: &[Warning]) -> Vec<node_api::Warning> {
    let describe = |warning: &Warning| node_api::Warning {
        code: warning.code().to_owned(),
        text: clip(&warning.to_string()),
        severity: severity(warning),
    };
    let mut described: Vec<_> = warnings.iter().map(describe).collect();
    described.sort_by_key(|warning| Reverse(warning.severity));
    described.truncate(MAX_WARNINGS);
    described
}

fn severity(warning: &Warning) -> Severity {
    match warning {
        Warning::Starved
        | Warning::Disconnected
        | Warning::SlowerThanRealTime { .. }
        | Warning::FasterThanRealTime
        | Warning::UnsupportedTrack { .. }
        | Warning::Unconverted { .. }
        | Warning::MislabelledHevc
        | Warning::Undecodable { .. }
        | Warning::EqualTimestamps
        | Warning::NoKeyFrame
        | Warning::VideoLost
        | Warning::NoPicture => Severity::Error,
        Warning::AacConfiguration => Severity::Info,
        _ => Severity::Warning,
    }
}

/// Warnings that stay for a while after their cause, so that they do not flicker.
#[derive(Debug, Default)]
pub(super) struct Lingering(Vec<(Warning, u64)>);

impl Lingering {
    /// Shows a warning until a time. One that is shown already keeps its figures.
    pub(super) fn raise(&mut self, warning: Warning, until_ms: u64) {
        match self.0.iter_mut().find(|(known, _)| known.code() == warning.code()) {
            Some((_, until)) => *until = until_ms,
            None => self.0.push((warning, until_ms)),
        }
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|(_, until_ms)| now_ms < *until_ms);
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = Warning> {
        self.0.iter().map(|(warning, _)| warning.clone())
    }
}

/// Watches the pushes of one room.
#[derive(Debug, Default)]
pub(super) struct Monitor {
    /// Name of the last push.
    push: Option<u64>,
    reconnects: u32,
    connected_ms: u64,
    heard_ms: u64,
    is_starved: bool,
    /// Timestamp and arrival of the last frame of each track.
    last: [Option<(u32, u64)>; 2],
    /// Timestamp and composition offset of the last key frame.
    key_frame: Option<(u32, i32)>,
    faults: Lingering,
    uplink: Option<Uplink>,
}

impl Monitor {
    /// A push begins. One with the same name has only lost its way between two nodes.
    pub(super) fn begin(&mut self, now_ms: u64, push: u64) {
        let reconnects = self.reconnects + u32::from(self.push.is_some_and(|last| last != push));
        *self = Self {
            push: Some(push),
            reconnects,
            connected_ms: now_ms,
            heard_ms: now_ms,
            ..Self::default()
        };
    }

    /// A message has arrived.
    pub(super) fn heard(&mut self, now_ms: u64) {
        self.heard_ms = now_ms;
        self.poll(now_ms);
    }

    /// No message can arrive before `at_ms`.
    pub(super) fn expect_media(&mut self, at_ms: u64) {
        self.heard_ms = at_ms;
    }

    /// Time of the next call of [`Self::poll`].
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        (!self.is_starved).then_some(self.heard_ms + STARVED_MS)
    }

    pub(super) fn poll(&mut self, now_ms: u64) {
        self.is_starved = now_ms >= self.heard_ms + STARVED_MS;
        self.faults.expire(now_ms);
        if now_ms >= self.connected_ms + RECONNECT_MS {
            self.reconnects = 0;
        }
    }

    /// Takes statistics of the publisher's connection.
    pub(super) fn note_uplink(&mut self, now_ms: u64, uplink: Uplink) {
        if self.uplink.replace(uplink).is_some_and(|last| uplink.unrecovered > last.unrecovered) {
            self.faults.raise(Warning::PacketLoss, now_ms + FRAME_FAULT_MS);
        }
    }

    pub(super) fn uplink(&self) -> Option<Uplink> {
        self.uplink
    }

    /// Looks at a frame.
    pub(super) fn note(&mut self, now_ms: u64, sample: &Sample) {
        let until_ms = now_ms + FRAME_FAULT_MS;
        let since =
            |earlier: u32| i64::from(sample.timestamp_ms.wrapping_sub(earlier).cast_signed());
        let step = self.last[sample.track as usize].map_or(0, |(stamp, _)| since(stamp));
        if step.abs() > JUMP_MS {
            // A track that has paused is neither ahead of the clock nor of the other track.
            let is_ahead = |&(stamp, at_ms): &(u32, u64)| {
                since(stamp) > JUMP_MS + now_ms.saturating_sub(at_ms).cast_signed()
            };
            if step < 0 || self.last.iter().flatten().all(is_ahead) {
                // WebRTC gives up on lost packets late, and then skips ahead.
                let is_loss = step > 0 && self.is_webrtc();
                let fault = if is_loss { Warning::PacketLoss } else { Warning::TimestampJump };
                self.faults.raise(fault, until_ms);
            }
            // The step is no part of the GOP, and what follows it is no leading picture.
            if let (TrackId::Video, Some((stamp, _))) = (sample.track, self.key_frame) {
                self.key_frame = Some((stamp.wrapping_add_signed(step as i32), i32::MIN));
            }
        }
        self.last[sample.track as usize] = Some((sample.timestamp_ms, now_ms));
        match (sample.track, self.key_frame) {
            (TrackId::Video, _) if sample.key => {
                self.key_frame = Some((sample.timestamp_ms, sample.cts_ms));
            }
            (TrackId::Video, Some((stamp, cts_ms))) => {
                if since(stamp) > MAX_KEY_INTERVAL_MS {
                    self.faults.raise(Warning::KeyFrameInterval, until_ms);
                }
                // Decoded after the key frame and shown before it: a leading picture.
                if since(stamp) > 0 && since(stamp) + i64::from(sample.cts_ms) < i64::from(cts_ms) {
                    self.faults.raise(Warning::OpenGop, until_ms);
                }
            }
            _ => {}
        }
    }

    /// Adds the warnings that `out` lacks.
    pub(super) fn warnings(&self, is_connected: bool, out: &mut Vec<Warning>) {
        let starved = if is_connected { Warning::Starved } else { Warning::Disconnected };
        out.extend(self.is_starved.then_some(starved));
        out.extend((self.reconnects > 0).then_some(Warning::Reconnects(self.reconnects)));
        for fault in self.faults.warnings() {
            if !out.contains(&fault) {
                out.push(fault);
            }
        }
        self.blame_uplink(out);
    }

    /// Replaces advice about the encoder where the connection is the cause.
    fn blame_uplink(&self, out: &mut Vec<Warning>) {
        use Warning::{FrameRate, KeyFrameInterval, NoKeyFrame, NoPicture, PacketLoss};
        let Some(uplink) = self.uplink else { return };
        let has_loss = out.contains(&PacketLoss);
        let lacks_video = out.iter().any(|it| matches!(it, NoPicture | NoKeyFrame));
        if has_loss || lacks_video && uplink.loss_permille >= HEAVY_LOSS_PERMILLE {
            out.retain(|it| {
                !matches!(
                    it,
                    NoPicture | NoKeyFrame | KeyFrameInterval | FrameRate { .. } | PacketLoss
                )
            });
            out.extend(lacks_video.then_some(Warning::VideoLost).into_iter().chain([PacketLoss]));
        }
        if !self.is_webrtc() {
            return;
        }
        // On a slow uplink, one key frame of a shared screen takes longer than the room waits for video.
        if out.contains(&NoPicture) {
            out.retain(|it| *it != NoKeyFrame);
        }
        for warning in out {
            match warning {
                NoPicture => *warning = Warning::VideoLost,
                KeyFrameInterval => *warning = Warning::RareKeyFrames,
                PacketLoss => *warning = Warning::WebRtcLoss,
                _ => {}
            }
        }
    }

    /// Only WebRTC has no fixed latency.
    fn is_webrtc(&self) -> bool {
        self.uplink.is_some_and(|uplink| uplink.latency_ms.is_none())
    }
}

#[cfg(test)]
mod tests {
    use TrackId::{Audio, Video};

    use super::*;

    fn codes(monitor: &Monitor) -> Vec<&'static str> {
        let mut warnings = Vec::new();
        monitor.warnings(true, &mut warnings);
        warnings.iter().map(Warning::code).collect()
    }

    /// Frames as arrival, track, timestamp and composition offset; the first is a key frame.
    fn judge(frames: impl IntoIterator<Item = (u64, TrackId, u32, i32)>) -> Vec<&'static str> {
        let mut monitor = Monitor::default();
        for (message_number, (now_ms, track, timestamp_ms, cts_ms)) in (0..).zip(frames) {
            let (key, payload) = (message_number == 0, bytes::Bytes::new());
            monitor.heard(now_ms);
            monitor.note(
                now_ms,
                &Sample { track, timestamp_ms, cts_ms, key, payload, message_number },
            );
        }
        codes(&monitor)
    }

    #[test]
    fn pauses_and_wraps_are_not_jumps() {
        assert!(judge([(0, Video, u32::MAX - 9, 0), (40, Video, 30, 0)]).is_empty());
        assert!(judge([(0, Video, 0, 0), (9_000, Video, 9_000, 0)]).is_empty());
        assert!(judge([(0, Audio, 0, 0), (0, Video, 2_000, 0), (0, Audio, 2_000, 0)]).is_empty());
        assert_eq!(judge([(0, Video, 0, 0), (40, Video, 9_000, 0)]), ["timestamp_jump"]);
        assert_eq!(judge([(0, Video, 9_000, 0), (40, Video, 0, 0)]), ["timestamp_jump"]);
    }

    #[test]
    fn long_and_open_gops_are_found() {
        let gop = |frames: u32| judge((0..frames).map(|n| (u64::from(n) * 40, Video, n * 40, 0)));
        assert!(gop(100).is_empty());
        assert_eq!(gop(110), ["key_frame_interval"]);
        let slides = [0, 2_000, 3_000, 4_000, 5_000, 6_000, 7_000];
        assert_eq!(judge(slides.map(|ms| (ms.into(), Video, ms, 0))), ["key_frame_interval"]);
        assert!(judge([(0, Video, 0, 40), (40, Video, 40, 80), (80, Video, 80, 0)]).is_empty());
        assert_eq!(judge([(0, Video, 0, 80), (40, Video, 40, 0)]), ["open_gop"]);
    }

    #[test]
    fn only_new_unrecovered_losses_are_warned_of() {
        let mut monitor = Monitor::default();
        for (now_ms, unrecovered, is_warned) in
            [(0, 7, false), (1, 7, false), (2, 8, true), (FRAME_FAULT_MS + 2, 8, false)]
        {
            monitor.heard(now_ms);
            monitor.note_uplink(
                now_ms,
                Uplink { loss_permille: 100, unrecovered, ..Uplink::default() },
            );
            assert_eq!(codes(&monitor) == ["packet_loss"], is_warned, "{now_ms}");
        }
    }

    #[test]
    fn packet_loss_is_named_instead_of_the_camera() {
        use Warning::{KeyFrameInterval, NoPicture, RareKeyFrames, VideoLost, WebRtcLoss};
        for (loss_permille, unrecovered, found, expected) in [
            (10, 0, NoPicture, &[VideoLost][..]),
            (10, 1, NoPicture, &[VideoLost, WebRtcLoss]),
            (200, 0, NoPicture, &[VideoLost, WebRtcLoss]),
            (10, 1, KeyFrameInterval, &[WebRtcLoss]),
            (0, 0, KeyFrameInterval, &[RareKeyFrames]),
        ] {
            let (mut monitor, mut warnings) = (Monitor::default(), vec![found]);
            monitor.note_uplink(0, Uplink::default());
            monitor.note_uplink(1, Uplink { loss_permille, unrecovered, ..Uplink::default() });
            monitor.warnings(true, &mut warnings);
            assert_eq!(warnings, expected);
        }
        assert_eq!(VideoLost.code(), NoPicture.code(), "alerts on missing video still fire");
    }

    #[test]
    fn gap_in_a_webrtc_stream_is_loss() {
        let mut monitor = Monitor::default();
        monitor.note_uplink(0, Uplink::default());
        for timestamp_ms in [0, 2_000] {
            let (track, payload) = (Audio, bytes::Bytes::new());
            let sample =
                Sample { track, timestamp_ms, cts_ms: 0, key: true, payload, message_number: 0 };
            monitor.note(0, &sample);
        }
        assert_eq!(codes(&monitor), ["packet_loss"]);
    }

    #[test]
    fn starvation_and_reconnects_end() {
        let mut monitor = Monitor::default();
        monitor.begin(0, 7);
        monitor.begin(0, 7);
        monitor.poll(monitor.deadline_ms().unwrap());
        assert_eq!((codes(&monitor), monitor.deadline_ms()), (vec!["starved"], None));
        monitor.begin(4_000, 8);
        assert_eq!(codes(&monitor), ["reconnects"]);
        monitor.heard(4_000 + RECONNECT_MS);
        assert!(codes(&monitor).is_empty());
    }
}
