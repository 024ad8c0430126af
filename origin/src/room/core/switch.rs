//! What a change between the encoders of a room needs of its core.

use super::{Core, Monitor, PublishId, State, clock};

impl Core {
    /// Puts the push of this name on air at once. No push may be contending.
    pub(in crate::room) fn switch(&mut self, now_ms: u64, name: u64, priority: u64) -> PublishId {
        self.vacate(now_ms, 0);
        self.request_publish(now_ms, name, priority, &mut Vec::new())
    }

    /// Frees the room for a push of another role and at least this `priority`, which does not count as a reconnect.
    pub(in crate::room) fn vacate(&mut self, now_ms: u64, priority: u64) {
        if self.state() == State::Live {
            self.close_segment();
            self.life.left(now_ms, &mut self.verdicts);
        }
        self.health = Monitor::default();
        self.life.set_priority(priority);
    }

    /// The name of the push that could continue the stream without a seam.
    pub(in crate::room) fn awaited(&self) -> Option<u64> {
        self.segmenter.wants().map(|(name, _)| name)
    }

    /// Time by which the end of the stream is ahead of the clock.
    pub(in crate::room) fn lead_ms(&self, now_ms: u64) -> i64 {
        self.feed.announced().last().map_or(0, |last| {
            let ticks: u64 = last.parts.iter().map(|part| u64::from(part.duration)).sum();
            (last.open.pdt_ms + ticks / 90).wrapping_sub(clock(now_ms).unix_ms).cast_signed()
        })
    }
}
