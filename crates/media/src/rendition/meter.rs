//! Bit rates of a rendition, as its segments are received: boxes included.

use crate::fmp4;
use crate::manifest::BitRate;
use crate::track::TrackId;

/// Growth of the peak that is worth another list of renditions, in percent.
const GROWTH_PERCENT: u64 = 10;

/// Ticks from which a segment tells a rate: shorter ones begin or end a push.
const FULL_TICKS: u32 = 45_000;

/// Measures one rendition.
#[derive(Debug)]
pub(super) struct Meter {
    /// Of the open segment.
    bytes: u64,
    total_bytes: u64,
    total_ticks: u64,
    rate: Option<BitRate>,
}

impl Meter {
    /// Goes on from what was measured before.
    pub(super) fn new(rate: Option<BitRate>) -> Self {
        Self { bytes: 0, total_bytes: 0, total_ticks: 0, rate }
    }

    /// A sample of so many bytes.
    pub(super) fn sample(&mut self, track: TrackId, bytes: usize) {
        self.bytes += bytes as u64 + fmp4::sample_overhead(track);
    }

    /// A part has ended.
    pub(super) fn part(&mut self) {
        self.bytes += fmp4::part_overhead(true);
    }

    /// A segment of so many ticks has ended.
    pub(super) fn close(&mut self, ticks: u32) {
        let bytes = std::mem::take(&mut self.bytes);
        self.total_bytes += bytes;
        self.total_ticks += u64::from(ticks);
        if self.rate.is_some() && ticks < FULL_TICKS || bytes == 0 {
            return;
        }
        let peak_bps = bits_per_second(bytes, u64::from(ticks));
        let known = self.rate.map_or(0, |rate| rate.peak_bps);
        if peak_bps > known + known * GROWTH_PERCENT / 100 {
            let average_bps = bits_per_second(self.total_bytes, self.total_ticks).min(peak_bps);
            self.rate = Some(BitRate { peak_bps, average_bps });
        }
    }

    /// The rate, once there was a segment.
    pub(super) fn rate(&self) -> Option<BitRate> {
        self.rate
    }
}

fn bits_per_second(bytes: u64, ticks: u64) -> u64 {
    (bytes.saturating_mul(8 * 90_000)).div_ceil(ticks.max(1))
}
