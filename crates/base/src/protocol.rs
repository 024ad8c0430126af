//! Playback protocols. A number rather than an enum, so that a node can pass on one that it does not know.

use serde::{Deserialize, Serialize};

/// Protocol of a viewer. Append-only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Protocol(pub u8);

#[expect(missing_docs, reason = "the names say what it is")]
impl Protocol {
    pub const HLS: Self = Self(0);
    pub const LLHLS: Self = Self(1);
    pub const FLV: Self = Self(2);
    pub const WSFLV: Self = Self(3);
    pub const RTMP: Self = Self(4);

    /// All that this build knows, in the order of their numbers.
    pub const ALL: [Self; 5] = [Self::HLS, Self::LLHLS, Self::FLV, Self::WSFLV, Self::RTMP];

    const NAMES: [&'static str; 5] = ["hls", "llhls", "flv", "wsflv", "rtmp"];

    /// Its name; `other` for one this build does not know.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::NAMES.get(usize::from(self.0)).copied().unwrap_or("other")
    }
}
