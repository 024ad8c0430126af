//! A rate limit by whole seconds.

/// Requests of one kind in the current second.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SecondCount {
    second: u64,
    count: u32,
}

impl SecondCount {
    /// Counts a request, unless this second has had `limit` of them.
    pub(crate) fn take(&mut self, limit: u32, now_ms: u64) -> bool {
        if self.second != now_ms / 1000 {
            *self = Self { second: now_ms / 1000, count: 0 };
        }
        let is_free = self.count < limit;
        self.count += u32::from(is_free);
        is_free
    }
}
