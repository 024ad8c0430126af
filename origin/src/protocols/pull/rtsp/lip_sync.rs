//! Puts the audio and video of RTP on one clock: at first by their arrival, then by sender reports. Pure.
//!
//! Only audio is corrected, because the room fills its holes with silence.

/// If the first timestamps disagree with their arrival by more, the camera's `RTP-Info` is wrong.
const MAX_SKEW_US: u64 = 2_000_000;
/// Errors that are corrected. Smaller ones are jitter; with larger ones, the reports do not share a clock.
const CORRECTED_US: std::ops::Range<u64> = 40_000..3_000_000;

/// Each array has audio, then video.
#[derive(Default)]
pub(super) struct LipSync {
    /// The time of the first frame less its arrival.
    start_us: Option<i64>,
    shifts_us: [Option<i64>; 2],
    /// The camera's wall clock less the track's time, by a report that has not been used.
    reported_us: [Option<i64>; 2],
    /// Audio that a correction would repeat.
    repeated_us: std::ops::Range<i64>,
    last_audio_us: i64,
}

impl LipSync {
    /// What to add to the time of a frame; none if it is dropped.
    pub(super) fn shift_us(&mut self, is_video: bool, time_us: i64, now_us: i64) -> Option<i64> {
        let skew_us = *self.start_us.get_or_insert(time_us - now_us) + now_us - time_us;
        let first_us = if skew_us.unsigned_abs() > MAX_SKEW_US { skew_us } else { 0 };
        let shift_us = *self.shifts_us[usize::from(is_video)].get_or_insert(first_us);
        if !is_video {
            self.last_audio_us = time_us;
        }
        (is_video || !self.repeated_us.contains(&time_us)).then_some(shift_us)
    }

    /// A sender report says that a track was at `time_us` at this NTP time (RFC 3550, 6.4.1).
    pub(super) fn report(&mut self, is_video: bool, time_us: i64, ntp: u64) {
        let wall_us = ((u128::from(ntp) * 1_000_000) >> 32) as i64;
        // A camera without a clock sends 0.
        self.reported_us[usize::from(is_video)] = (ntp != 0).then_some(wall_us - time_us);
        let [Some(audio_us), Some(video_us)] = self.reported_us else { return };
        let [Some(audio_shift_us), Some(video_shift_us)] = &mut self.shifts_us else { return };
        let error_us = *video_shift_us + audio_us - video_us - *audio_shift_us;
        if CORRECTED_US.contains(&error_us.unsigned_abs()) {
            *audio_shift_us += error_us;
            self.repeated_us = self.last_audio_us..self.last_audio_us - error_us;
        }
        self.reported_us = [None; 2];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audio_follows_plausible_reports_and_never_repeats() {
        for (late_us, shifts) in [
            (400_000, [Some(400_000); 2]),
            (-700_000, [None, Some(-700_000)]),
            (20_000, [Some(0); 2]),
            (60_000_000, [Some(0); 2]),
        ] {
            let mut sync = LipSync::default();
            assert_eq!([true, false].map(|is_video| sync.shift_us(is_video, 0, 0)), [Some(0); 2]);
            sync.report(true, late_us, 9 << 32);
            sync.report(false, 0, 9 << 32);
            assert_eq!([20_000, 800_000].map(|us| sync.shift_us(false, us, us)), shifts);
            assert_eq!(sync.shift_us(true, 40_000, 40_000), Some(0));
        }
    }
}
