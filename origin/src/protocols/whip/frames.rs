//! The frames of a WebRTC publisher as packets, and the moments at which to ask it for a key frame. Pure.
//!
//! Browsers send a key frame only on request, and segments need one regularly. Viewers' requests are never passed on.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use bytes::Bytes;
use media::codec::Codec;
use media::packet::{Packet, Timing, Unusable, Uplink};
use media::track::TrackId;
use rtc::{Frame, Kind};

use super::sync::Synchronizer;

/// Age of the last key frame at which the next is requested. Encoders with a GOP of 2 s of their own are not asked.
const KEY_INTERVAL: Duration = Duration::from_millis(2_100);
/// Interval at which a request is repeated.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// The identification header for stereo (RFC 7845, 5.1). RTP has none, and packets may be mono or stereo.
const OPUS_HEADER: &[u8] = b"OpusHead\x01\x02\0\0\x80\xbb\0\0\0\0\0";
const MICROSECONDS: NonZeroU32 = NonZeroU32::new(1_000_000).expect("not zero");

#[derive(Debug, Default)]
pub(super) struct Frames {
    synchronizer: Synchronizer,
    has_audio: bool,
    /// Arrival of the last key frame, if all frames since are whole.
    key_frame: Option<Instant>,
    has_video: bool,
    requested: Option<Instant>,
    unrecovered: u64,
}

impl Frames {
    /// Appends the packets for `frame`. Returns whether video was lost before it.
    pub(super) fn take(&mut self, frame: Frame, out: &mut Vec<Packet>) -> bool {
        let time = self.synchronizer.time_us(&frame);
        let timing = Timing { dts: time, pts: time, timescale: MICROSECONDS };
        let Frame { kind, data, arrived, is_key, follows_loss, .. } = frame;
        let data = Bytes::from_owner(data);
        if kind == Kind::Audio {
            if !std::mem::replace(&mut self.has_audio, true) {
                out.push(Packet::Config { track: 0, codec: Codec::Opus, data: OPUS_HEADER.into() });
            }
            out.push(Packet::Frame { track: 0, codec: Codec::Opus, timing, key: true, data });
            return false;
        }
        let is_lost = std::mem::replace(&mut self.has_video, true) && follows_loss;
        self.unrecovered += u64::from(is_lost);
        self.key_frame = if is_key { Some(arrived) } else { self.key_frame.filter(|_| !is_lost) };
        // Some encoders send their parameter sets apart from the key frame, and only once.
        let has_parameter_sets = matches!(data.get(4).map(|header| header & 0x1f), Some(7 | 8));
        out.push(match self.key_frame.is_some() || has_parameter_sets {
            true => Packet::Frame { track: 0, codec: Codec::Avc, timing, key: is_key, data },
            false => {
                let reason = Unusable::Ignored("a frame that depends on lost data".into());
                Packet::Unusable { kind: TrackId::Video, track: 0, reason }
            }
        });
        is_lost
    }

    /// Whether to request a key frame now. A lost first one leaves no trace, so requests do not wait for video.
    pub(super) fn wants_key_frame(&mut self, now: Instant) -> bool {
        let is_due = self.key_frame.is_none_or(|at| now >= at + KEY_INTERVAL);
        let requested = self.requested.get_or_insert(now);
        let wants = is_due && now >= *requested + REQUEST_INTERVAL;
        if wants {
            *requested = now;
        }
        wants
    }

    pub(super) fn uplink(&self, rtt: Option<Duration>, loss: f32) -> Packet {
        Packet::Uplink(Uplink {
            rtt_ms: rtt.and_then(|rtt| rtt.as_millis().try_into().ok()),
            loss_permille: (loss.clamp(0.0, 1.0) * 1000.0) as u16,
            unrecovered: self.unrecovered,
            latency_ms: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs video at 10 frames a second. Returns the indexes of the frames that are skipped, and of the requests.
    fn run(keys: &[u64], losses: &[u64]) -> (Vec<u64>, Vec<u64>) {
        let (mut frames, start) = (Frames::default(), Instant::now());
        let (mut skipped, mut requests) = (Vec::new(), Vec::new());
        for index in 0..40 {
            let (arrived, mut out) = (start + Duration::from_millis(index * 100), Vec::new());
            let (is_key, follows_loss) = (keys.contains(&index), losses.contains(&index));
            let data = b"\0\0\0\x01\x41"[..].into();
            frames.take(
                Frame {
                    kind: Kind::Video,
                    data,
                    time: index * 9_000,
                    arrived,
                    report: None,
                    is_key,
                    follows_loss,
                },
                &mut out,
            );
            skipped.extend(matches!(out[..], [Packet::Unusable { .. }]).then_some(index));
            requests.extend(frames.wants_key_frame(arrived).then_some(index));
        }
        (skipped, requests)
    }

    #[test]
    fn key_frames_are_requested_only_when_overdue() {
        assert_eq!(run(&[0, 20], &[]), (vec![], vec![]));
        assert_eq!(run(&[0, 28], &[]), (vec![], vec![21, 26]));
        assert_eq!(run(&[0, 15, 37], &[]), (vec![], vec![36]));
    }

    #[test]
    fn video_waits_for_a_key_frame_at_the_start_and_after_loss() {
        assert_eq!(run(&[2, 12, 30], &[10, 30]), (vec![0, 1, 10, 11], vec![10]));
    }
}
