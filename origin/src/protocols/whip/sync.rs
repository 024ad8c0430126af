//! Puts the two tracks of a WebRTC publisher on one clock. Pure.
//!
//! Their RTP timestamps start anywhere. Sender reports relate them, but may take many seconds to arrive, so each track
//! starts at its arrival. Audio then keeps its own clock, and video is moved towards it without a step.

use std::time::{Instant, SystemTime};

use rtc::{Frame, Kind};

/// Share of a frame interval by which video is moved at most: one in so many.
const SLEW_DIVISOR: i64 = 20;
/// Error that is left alone, because reports jitter.
const TOLERANCE_US: i64 = 5_000;
/// Error beyond which the reports are taken to be wrong, such as those of separate clocks.
const MAX_ERROR_US: i64 = 5_000_000;

#[derive(Debug, Default)]
pub(super) struct Synchronizer {
    start: Option<Instant>,
    video: Option<Track>,
    audio: Option<Track>,
}

#[derive(Debug, Clone, Copy)]
struct Track {
    source: u32,
    /// The time given to a frame, less its RTP time.
    offset_us: i64,
    last_us: i64,
    /// The publisher's clock at a frame's capture, less the time given to it. Equal for tracks that are in sync.
    lead_us: Option<i64>,
}

impl Synchronizer {
    /// The time of a frame since the start of the push.
    pub(super) fn time_us(&mut self, frame: &Frame) -> i64 {
        let rate = i128::from(frame.kind.clock_rate());
        let microseconds = |ticks: i128| (ticks * 1_000_000 / rate) as i64;
        let rtp_us = microseconds(frame.time.into());
        let arrived_us = frame
            .arrived
            .saturating_duration_since(*self.start.get_or_insert(frame.arrived))
            .as_micros();
        let (slot, aim_us) = match frame.kind {
            Kind::Video => (&mut self.video, self.audio.and_then(|audio| audio.lead_us)),
            Kind::Audio => (&mut self.audio, None),
        };
        slot.take_if(|track| track.source != frame.source);
        let track = slot.get_or_insert(Track {
            source: frame.source,
            offset_us: arrived_us as i64 - rtp_us,
            last_us: rtp_us,
            lead_us: None,
        });
        let error_us = track.lead_us.zip(aim_us).map_or(0, |(lead, aim)| lead - aim);
        if (TOLERANCE_US..MAX_ERROR_US).contains(&error_us.abs()) {
            let most_us = (rtp_us - track.last_us).max(0) / SLEW_DIVISOR;
            track.offset_us += error_us.clamp(-most_us, most_us);
        }
        let time_us = rtp_us + track.offset_us;
        track.last_us = rtp_us.max(track.last_us);
        track.lead_us = frame.report.and_then(|(reported, clock)| {
            let clock_us =
                i64::try_from(clock.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_micros())
                    .ok()?;
            // Frames and reports wrap at different moments.
            Some(
                clock_us
                    + microseconds((frame.time as u32).wrapping_sub(reported).cast_signed().into())
                    - time_us,
            )
        });
        time_us
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// How much later video is placed than audio of the same moment, in each second. Audio arrives 200 ms late, its
    /// clock runs fast by `ppm`, both timestamps wrap, and reports begin after 3 s.
    fn errors_ms(seconds: u64, ppm: u64, video_clock_s: u64) -> Vec<i64> {
        let (mut synchronizer, start) = (Synchronizer::default(), Instant::now());
        let (mut errors, mut last_video) = (Vec::new(), -1);
        for ms in (0..seconds * 1000).step_by(20) {
            let mut time = |kind: Kind, ppm, late_ms, clock_s| {
                let ticks = |ms| {
                    u64::from(u32::MAX) - 200_000
                        + ms * u64::from(kind.clock_rate()) * (1_000_000 + ppm) / 1_000_000_000
                };
                let reported_ms = ms / 3_000 * 3_000;
                let clock =
                    SystemTime::UNIX_EPOCH + Duration::from_millis(clock_s * 1000 + reported_ms);
                let (arrived, report) = (
                    start + Duration::from_millis(ms + late_ms),
                    (ms >= 3_000).then(|| (ticks(reported_ms) as u32, clock)),
                );
                synchronizer.time_us(&Frame {
                    kind,
                    source: 1,
                    data: [].into(),
                    time: ticks(ms),
                    arrived,
                    report,
                    is_key: false,
                    follows_loss: false,
                })
            };
            let (video, audio) =
                (time(Kind::Video, 0, 0, video_clock_s), time(Kind::Audio, ppm, 200, 100));
            assert!(std::mem::replace(&mut last_video, video) < video);
            errors.extend((ms % 1000 == 0).then_some((video - audio) / 1000));
        }
        errors
    }

    #[test]
    fn video_follows_audio_through_wraps_and_drift() {
        let errors = errors_ms(1_800, 300, 100);
        assert_eq!(errors[0], -200);
        assert!(errors[8..].iter().all(|error| error.abs() <= 10), "{errors:?}");
    }

    #[test]
    fn reports_of_separate_clocks_are_ignored() {
        assert_eq!(errors_ms(10, 0, 200), [-200; 10]);
    }
}
