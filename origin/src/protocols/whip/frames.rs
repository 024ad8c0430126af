//! The frames of a WebRTC publisher as packets. Pure.

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use bytes::Bytes;
use media::codec::Codec;
use media::packet::{Packet, Timing, Unusable, Uplink};
use media::track::TrackId;
use rtc::{Frame, Kind};

use super::key_frames::KeyFrames;
use super::layers::{Choice, Layers};
use super::order::DecodeTimes;
use super::simulcast::Simulcast;
use super::sync::Synchronizer;

/// Pause of the video after which the room may hold its picture. Only a key frame that is later than the held picture
/// ends that.
const HELD_AFTER: Duration = Duration::from_millis(1_900);
/// The identification header for stereo (RFC 7845, 5.1). RTP has none, and packets may be mono or stereo.
const OPUS_HEADER: &[u8] = b"OpusHead\x01\x02\0\0\x80\xbb\0\0\0\0\0";
const MICROSECONDS: NonZeroU32 = NonZeroU32::new(1_000_000).expect("not zero");

#[derive(Debug, Default)]
pub(super) struct Frames {
    synchronizer: Synchronizer,
    layers: Layers,
    /// None if only the largest layer is wanted.
    simulcast: Option<Simulcast>,
    decode_times: DecodeTimes,
    pub(super) key_frames: KeyFrames,
    /// The time of the newest audio.
    audio_us: Option<i64>,
    /// Whether all video since a key frame is whole; none before the first frame.
    is_whole: Option<bool>,
    /// When video was last passed on, and whether it has paused since the last key frame.
    passed: Option<(Instant, bool)>,
    unrecovered: u64,
}

impl Frames {
    pub(super) fn new(keeps_layers: bool) -> Self {
        Self { simulcast: keeps_layers.then(Simulcast::default), ..Self::default() }
    }

    /// Appends the packets for a frame that is complete at `now`. Returns whether video was lost before it.
    pub(super) fn take(&mut self, frame: Frame, now: Instant, out: &mut Vec<Packet>) -> bool {
        if frame.kind == Kind::Audio {
            self.take_audio(frame, out);
            return false;
        }
        match self.layers.choose(&frame) {
            Choice::Use => return self.take_video(frame, now, out),
            // The first frame of a source follows none.
            Choice::Switch => {
                return self.take_video(Frame { follows_loss: false, ..frame }, now, out);
            }
            Choice::NeedKey => self.key_frames.need(),
            Choice::Skip => {
                if let Some(simulcast) = &mut self.simulcast {
                    simulcast.take(frame, out);
                }
            }
        }
        false
    }

    fn take_audio(&mut self, frame: Frame, out: &mut Vec<Packet>) {
        let time = self.synchronizer.time_us(&frame);
        if self.audio_us.replace(time).is_none() {
            out.push(Packet::Config { track: 0, codec: Codec::Opus, data: OPUS_HEADER.into() });
        }
        let timing = Timing { dts: time, pts: time, timescale: MICROSECONDS };
        let data = Bytes::from_owner(frame.data);
        out.push(Packet::Frame { track: 0, codec: Codec::Opus, timing, key: true, data });
    }

    fn take_video(&mut self, frame: Frame, now: Instant, out: &mut Vec<Packet>) -> bool {
        let time_us = self.synchronizer.time_us(&frame);
        let Frame { ref data, arrived, is_key, follows_loss, .. } = frame;
        let is_lost = self.is_whole.is_some() && follows_loss;
        let is_whole = is_key || !is_lost && self.is_whole == Some(true);
        self.unrecovered += u64::from(is_lost);
        self.is_whole = Some(is_whole);
        let has_paused = self.passed.is_some_and(|(at, paused)| paused || now >= at + HELD_AFTER);
        if is_key {
            self.key_frames.arrived(arrived, now);
        } else if !is_whole || has_paused {
            self.key_frames.need();
        }
        // Some encoders send their parameter sets apart from the key frame, and only once.
        if !is_whole && !matches!(data.get(4).map(|header| header & 0x1f), Some(7 | 8)) {
            let reason = Unusable::Ignored("a frame that depends on lost data".into());
            out.push(Packet::Unusable { kind: TrackId::Video, track: 0, reason });
            return is_lost;
        }
        self.passed = Some((now, has_paused && !is_key));
        let earliest_us = self.audio_us.filter(|_| has_paused && is_key).unwrap_or(i64::MIN);
        let (dts, pts) = self.decode_times.next(time_us, earliest_us);
        let (timing, data) =
            (Timing { dts, pts, timescale: MICROSECONDS }, Bytes::from_owner(data.clone()));
        out.push(Packet::Frame { track: 0, codec: Codec::Avc, timing, key: is_key, data });
        if let Some(simulcast) = &mut self.simulcast {
            simulcast.follow(&frame, timing, out);
        }
        is_lost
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

    /// SPS and PPS of 320 × 180, and of 1280 × 720.
    const SMALL: &[u8] = b"\0\0\0\x01\x67\x42\xc0\x0c\xda\x05\x06\x7e\x7c\x04\x40\0\0\x03\0\x40\0\0\x0c\x83\xc5\x0a\xa8\
        \0\0\0\x01\x68\xce\x0f\xc8";
    const LARGE: &[u8] = b"\0\0\0\x01\x67\x42\xc0\x1f\xda\x01\x40\x16\xec\x04\x40\0\0\x03\0\x40\0\0\x0c\x83\xc6\x0c\xa8\
        \0\0\0\x01\x68\xce\x0f\xc8";

    struct Publisher(Frames, Instant);

    impl Publisher {
        fn new() -> Self {
            Self(Frames::new(true), Instant::now())
        }

        /// A frame that is captured at `ms`. One with parameter sets is a key frame.
        fn frame(&self, kind: Kind, source: u32, ms: u64, sets: &[u8]) -> Frame {
            let slice = if sets.is_empty() { b"\0\0\0\x01\x41\x80" } else { b"\0\0\0\x01\x65\x80" };
            Frame {
                kind,
                source,
                data: [sets, slice].concat().into(),
                time: (u64::from(source) * 1_000_000 + ms) * u64::from(kind.clock_rate()) / 1_000,
                arrived: self.1 + Duration::from_millis(ms),
                report: None,
                is_key: !sets.is_empty(),
                follows_loss: false,
            }
        }

        /// The milliseconds that the room is given for a frame which is complete at `ms`; none if it gets no frame.
        fn send(&mut self, frame: Frame, ms: u64) -> Option<i64> {
            let mut out = Vec::new();
            self.0.take(frame, self.1 + Duration::from_millis(ms), &mut out);
            let Some(Packet::Frame { track: 0, timing, .. }) = out.first() else { return None };
            Some(timing.dts / 1_000)
        }

        fn video(&mut self, source: u32, ms: u64, sets: &[u8]) -> Option<i64> {
            self.send(self.frame(Kind::Video, source, ms, sets), ms)
        }

        fn is_asked(&mut self, ms: u64) -> bool {
            self.0.key_frames.is_due(self.1 + Duration::from_millis(ms), false)
        }
    }

    #[test]
    fn video_waits_for_a_key_frame_at_the_start_and_after_loss() {
        let mut it = Publisher::new();
        assert_eq!([it.video(1, 0, &[]), it.video(1, 100, SMALL)], [None, Some(100)]);
        assert!(it.video(1, 200, &[]).is_some() && !it.is_asked(200));
        let after_loss = Frame { follows_loss: true, ..it.frame(Kind::Video, 1, 400, &[]) };
        assert_eq!([it.send(after_loss, 400), it.video(1, 500, &[])], [None, None]);
        assert!(it.is_asked(500) && it.video(1, 600, SMALL).is_some());
    }

    #[test]
    fn key_frame_that_took_seconds_follows_the_held_picture() {
        let mut it = Publisher::new();
        it.send(it.frame(Kind::Audio, 9, 0, &[]), 0);
        it.video(1, 0, SMALL);
        it.send(it.frame(Kind::Audio, 9, 3_500, &[]), 3_500);
        assert_eq!(it.send(it.frame(Kind::Video, 1, 500, SMALL), 3_500), Some(3_500));
        assert_eq!(it.send(it.frame(Kind::Video, 1, 1_000, &[]), 3_510), Some(3_502));
        assert_eq!(it.video(1, 4_000, &[]), Some(4_000));
    }

    #[test]
    fn smaller_layer_gets_the_times_of_the_largest_whenever_it_arrives() {
        let (mut it, mut out) = (Publisher::new(), Vec::new());
        for (source, ms, sets, late_ms, follows_loss) in [
            (2, 0, LARGE, 0, false),
            (1, 0, SMALL, 90, false),
            (1, 40, &[], 60, false),
            (1, 80, &[], 30, false),
            (2, 80, &[], 50, false),
            (1, 160, &[], 0, true),
            (2, 160, &[], 0, false),
            (1, 2_000, SMALL, 0, false),
            (2, 2_000, LARGE, 200, false),
        ] {
            let frame = it.frame(Kind::Video, source, ms, sets);
            let arrived = frame.arrived + Duration::from_millis(late_ms);
            it.0.take(Frame { arrived, follows_loss, ..frame }, arrived, &mut out);
        }
        let times_ms = |track| {
            let own = out.iter().filter(|it| it.track() == Some((TrackId::Video, track)));
            Vec::from_iter(own.filter_map(|it| Some((it.time_us()? + 500) / 1_000)))
        };
        assert_eq!([times_ms(0), times_ms(1)], [[0, 80, 160, 2_000], [0, 40, 80, 2_000]]);
    }

    #[test]
    fn smaller_layer_is_dropped_unless_it_is_wanted() {
        for (keeps_layers, tracks) in [(false, &[0][..]), (true, &[0, 1])] {
            let (mut it, mut out) = (Publisher(Frames::new(keeps_layers), Instant::now()), vec![]);
            for (source, sets) in [(2, LARGE), (1, SMALL)] {
                it.0.take(it.frame(Kind::Video, source, 0, sets), it.1, &mut out);
            }
            assert_eq!(Vec::from_iter(out.iter().filter_map(|it| Some(it.track()?.1))), tracks);
        }
    }

    #[test]
    fn largest_layer_is_used_while_it_is_sent() {
        let mut it = Publisher::new();
        assert_eq!([it.video(1, 0, SMALL), it.video(2, 10, LARGE)], [Some(0), Some(10)]);
        assert_eq!([it.video(1, 40, SMALL), it.video(2, 50, &[])], [None, Some(50)]);
        assert_eq!([it.video(1, 80, &[]), it.video(1, 1_600, &[])], [None, None]);
        assert!(it.is_asked(1_600));
        assert_eq!([it.video(1, 1_700, SMALL), it.video(2, 1_800, &[])], [Some(1_700), None]);
    }
}
