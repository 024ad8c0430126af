//! Playback protocols. A number rather than an enum, so that a node can pass on one that it does not know.

use serde::{Deserialize, Serialize};

/// Protocol of a viewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Protocol(pub u8);

macro_rules! protocols {
    ($($constant:ident = $number:literal $name:literal,)*) => {
        impl Protocol {
            $(#[doc = concat!("The protocol `", $name, "`.")] pub const $constant: Self = Self($number);)*

            /// All that this build knows, in the order of their numbers.
            pub const ALL: [Self; [$($number),*].len()] = [$(Self::$constant),*];

            /// The name in metrics, events, webhooks and the API; `other` for one that this build does not know.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self.0 {
                    $($number => $name,)*
                    _ => "other",
                }
            }
        }
    };
}

// Append only, with consecutive numbers: they are stored and sent to other nodes.
protocols! {
    HLS = 0 "hls",
    LLHLS = 1 "llhls",
    FLV = 2 "flv",
    WSFLV = 3 "wsflv",
    RTMP = 4 "rtmp",
    WEBRTC = 5 "webrtc",
    STREAM = 6 "stream",
    TS = 7 "ts",
    SRT = 8 "srt",
}
