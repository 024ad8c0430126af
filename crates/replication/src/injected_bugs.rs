//! Bugs of a receiver that can be injected, to show that the simulation finds them.
//!
//! In a build without the `sim` feature, none is ever injected. With it, a simulation injects at most one, on its own
//! thread.

/// A bug that can be injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// Frames go into the segment of their number, whichever home opened it.
    IgnoreSegmentEpoch,
    /// The next subscription begins one frame too late.
    SkipFrameOnResume,
}

#[cfg(feature = "sim")]
impl Bug {
    /// All of them.
    pub const ALL: [Self; 2] = [Self::IgnoreSegmentEpoch, Self::SkipFrameOnResume];
}

#[cfg(feature = "sim")]
thread_local! {
    static INJECTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Injects a bug on this thread, or none.
#[cfg(feature = "sim")]
pub fn inject(bug: Option<Bug>) {
    INJECTED.set(bug);
}

/// Whether the bug is injected.
#[cfg(feature = "sim")]
pub(crate) fn is_injected(bug: Bug) -> bool {
    INJECTED.get() == Some(bug)
}

/// Whether the bug is injected: never.
#[cfg(not(feature = "sim"))]
pub(crate) const fn is_injected(_: Bug) -> bool {
    false
}
