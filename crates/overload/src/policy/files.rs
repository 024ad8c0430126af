//! Admission by file descriptors, and the reserve that clients never get. Pure.
//!
//! The kernel gives each new file the lowest free number (POSIX, "File Descriptor Allocation"), so the number of an
//! accepted socket proves that so many files are open. The reserve is the highest numbers.

use super::Verdict;

/// Least and greatest reserve; between them it is an eighth of the limit.
const RESERVE: (u64, u64) = (48, 1024);

/// The use of a process's file descriptors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileLimits {
    /// The soft limit.
    pub(crate) limit: u64,
}

/// What a descriptor may be used for, by its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Descriptor {
    /// Anything.
    Plentiful,
    /// Connections of admitted clients, but no new work and no caches.
    Scarce,
    /// A short refusal.
    Last,
    /// The admin listener, storage and outgoing requests; a client's connection must be closed at once.
    Reserved,
}

impl FileLimits {
    pub(crate) const UNLIMITED: Self = Self { limit: u64::MAX };

    /// The soft limit of open files.
    #[must_use]
    pub fn limit(self) -> u64 {
        self.limit
    }

    /// Open files from which new work is refused.
    #[must_use]
    pub fn for_new_work(self) -> u64 {
        self.limit.saturating_sub(self.reserve() * 3 / 2)
    }

    pub(crate) fn classify(self, number: u64) -> Descriptor {
        match self.limit.saturating_sub(number) {
            left if left <= self.reserve() * 3 / 4 => Descriptor::Reserved,
            left if left <= self.reserve() => Descriptor::Last,
            _ if number >= self.for_new_work() => Descriptor::Scarce,
            _ => Descriptor::Plentiful,
        }
    }

    fn reserve(self) -> u64 {
        (self.limit / 8).clamp(RESERVE.0, RESERVE.1)
    }
}

/// Whether descriptors are short.
#[derive(Debug)]
pub(crate) struct Files {
    limits: FileLimits,
    is_short: bool,
}

impl Files {
    pub(super) fn new(limits: FileLimits) -> Self {
        Self { limits, is_short: false }
    }

    /// At least `open` files are open.
    pub(crate) fn sample(&mut self, open: u64) {
        let hysteresis = if self.is_short { self.limits.reserve() / 8 } else { 0 };
        self.is_short = open + hysteresis >= self.limits.for_new_work();
    }

    pub(super) fn verdict(&self) -> Verdict {
        if self.is_short { Verdict::Refuse } else { Verdict::Admit }
    }
}
