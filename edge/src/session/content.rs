//! What a viewer can request of a room, and the rights that it takes. Pure.

use auth::Capability::{self, Download, Live, Replay};

/// Content of a room, as access is decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// The running stream.
    Live,
    /// A segment, whose URL is the same live and recorded.
    Segment,
    /// The running stream with its recorded past.
    Dvr,
    /// A recording's playlist or chat.
    Replay,
    /// A recording as a file.
    Download,
    /// The cover, and which recordings exist.
    Summary,
}

impl Content {
    /// A right that a viewer lacks for it.
    pub(crate) fn missing(self, has: impl Fn(Capability) -> bool) -> Option<Capability> {
        let needed: &[Capability] = match self {
            Self::Segment if has(Replay) => &[],
            Self::Live | Self::Segment => &[Live],
            Self::Dvr => &[Live, Replay],
            Self::Replay => &[Replay],
            Self::Download => &[Download],
            Self::Summary => &[],
        };
        needed.iter().copied().find(|right| !has(*right))
    }
}
