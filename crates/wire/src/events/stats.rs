//! Statistics of rooms: what edges count, and what the store adds up by the minute.
//!
//! Every figure is a sum, so shares of any edges and times can be added in any order.

use base::Protocol;
use serde::{Deserialize, Serialize};

use super::BoundedText;

/// Length of a row of statistics.
pub const MINUTE_MS: u64 = 60_000;

macro_rules! room_counts {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Sums of a room over a span of time.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct RoomCounts {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl RoomCounts {
            /// Names of the fields, which are those of the store's columns.
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];

            /// The fields, in the order of [`Self::NAMES`].
            pub fn values(self) -> impl Iterator<Item = u64> {
                [$(self.$name),*].into_iter()
            }

            /// The same, to be changed.
            pub fn values_mut(&mut self) -> impl Iterator<Item = &mut u64> {
                [$(&mut self.$name),*].into_iter()
            }
        }
    };
}

room_counts! {
    /// Viewers that began to watch.
    joins,
    /// Viewers that stopped.
    leaves,
    /// Chat messages.
    messages,
    /// Likes.
    likes,
    /// Gifts.
    gifts,
    /// Price paid for them.
    gift_value,
    /// Watch time over HLS.
    hls_ms,
    /// Watch time over LL-HLS.
    llhls_ms,
    /// Watch time over HTTP-FLV.
    flv_ms,
    /// Watch time over WS-FLV.
    wsflv_ms,
    /// Watch time over RTMP.
    rtmp_ms,
    /// Starts of playback. This and all that follows is reported by players.
    starts,
    /// Time that the starts took.
    startup_ms,
    /// Time with a moving picture.
    played_ms,
    /// Stalls.
    stalls,
    /// Time in stalls.
    stalled_ms,
    /// Measurements of latency.
    latency_samples,
    /// Their sum.
    latency_ms,
    /// Fatal errors.
    errors,
}

impl RoomCounts {
    /// Adds another share.
    pub fn add(&mut self, other: Self) {
        for (sum, value) in self.values_mut().zip(other.values()) {
            *sum = sum.saturating_add(value);
        }
    }

    /// Adds watch time.
    pub fn watch(&mut self, protocol: Protocol, ms: u64) {
        let Self { hls_ms, llhls_ms, flv_ms, wsflv_ms, rtmp_ms, .. } = self;
        if let Some(sum) =
            [hls_ms, llhls_ms, flv_ms, wsflv_ms, rtmp_ms].get_mut(usize::from(protocol.0))
        {
            **sum += ms;
        }
    }

    /// Watch time of each protocol.
    pub fn by_protocol(self) -> impl Iterator<Item = (Protocol, u64)> {
        Protocol::ALL.into_iter().zip([
            self.hls_ms,
            self.llhls_ms,
            self.flv_ms,
            self.wsflv_ms,
            self.rtmp_ms,
        ])
    }

    /// Watch time of all protocols.
    #[must_use]
    pub fn watched_ms(self) -> u64 {
        self.by_protocol().fold(0, |sum, (_, ms)| sum.saturating_add(ms))
    }
}

/// Place of a viewer. What is not known is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Location {
    /// Code of ISO 3166-1.
    pub country: BoundedText<2>,
    /// English name of the province or state.
    pub province: BoundedText<64>,
}

/// Detail of a `stats` event: what one edge has counted since its last one, all in the minute of the event.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatsShare {
    /// The sums.
    #[serde(flatten)]
    pub counts: RoomCounts,
    /// Joins by location.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locations: Vec<(Location, u64)>,
}

/// Statistics of a room in a span.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomStats {
    /// A page of the minutes with activity, each with its start in milliseconds since the Unix epoch.
    pub minutes: Vec<(u64, RoomCounts)>,
    /// Sums of the whole span.
    pub totals: RoomCounts,
    /// Joins by location in the hours that the span touches, most first; at most [`super::MAX_PAGE`].
    pub locations: Vec<(Location, u64)>,
}
