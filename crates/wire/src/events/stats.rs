//! Statistics of rooms: what edges count, and what the store adds up by the minute.
//!
//! Every figure is a sum, so shares of any edges and times can be added in any order.

use base::Protocol;
use serde::{Deserialize, Serialize};

use super::BoundedText;

/// Length of a row of statistics.
pub const MINUTE_MS: u64 = 60_000;
/// Protocols whose watch time has a field, and a column in the store, because released builds read it there.
const FIELD_PROTOCOLS: u8 = 5;
/// The protocols with this number or a higher one share one sum.
const LAST_PROTOCOL: u8 = 15;
const _: () = assert!(Protocol::ALL.len() <= LAST_PROTOCOL as usize);

macro_rules! room_counts {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Sums of a room over a span of time.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct RoomCounts {
            $($(#[$doc])* pub $name: u64,)*
            /// Watch time over the protocols without a field. It is serialized separately: see [`Self::rows`].
            #[serde(skip)]
            pub rows_ms: [u64; (LAST_PROTOCOL - FIELD_PROTOCOLS + 1) as usize],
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
        other.rows().for_each(|(protocol, ms)| self.watch(protocol, ms));
    }

    /// Adds watch time.
    pub fn watch(&mut self, protocol: Protocol, ms: u64) {
        let sum = match protocol {
            Protocol::HLS => &mut self.hls_ms,
            Protocol::LLHLS => &mut self.llhls_ms,
            Protocol::FLV => &mut self.flv_ms,
            Protocol::WSFLV => &mut self.wsflv_ms,
            Protocol::RTMP => &mut self.rtmp_ms,
            Protocol(later) => {
                &mut self.rows_ms[usize::from(later.min(LAST_PROTOCOL) - FIELD_PROTOCOLS)]
            }
        };
        *sum = sum.saturating_add(ms);
    }

    /// Watch time of the protocols without a field, where it is not zero.
    pub fn rows(self) -> impl Iterator<Item = (Protocol, u64)> {
        (FIELD_PROTOCOLS..).map(Protocol).zip(self.rows_ms).filter(|(_, ms)| *ms > 0)
    }

    /// Watch time of each protocol that this build knows, then that of all others in one sum unless it is zero.
    pub fn by_protocol(self) -> impl Iterator<Item = (Protocol, u64)> {
        let fields = [self.hls_ms, self.llhls_ms, self.flv_ms, self.wsflv_ms, self.rtmp_ms];
        let all = fields.into_iter().chain(self.rows_ms);
        let unknown_ms = all.clone().skip(Protocol::ALL.len()).fold(0, u64::saturating_add);
        let unknown = (unknown_ms > 0).then_some((Protocol(LAST_PROTOCOL), unknown_ms));
        Protocol::ALL.into_iter().zip(all).chain(unknown)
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
    /// The [`RoomCounts::rows`] of the sums.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protocols: Vec<(Protocol, u64)>,
    /// The broadcast that was watched. Edges of released builds name none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broadcast: Option<u64>,
}

/// Watch time over a protocol that has no field in [`RoomCounts`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchTime {
    /// Start of the minute; none for the total of the span.
    pub at_ms: Option<u64>,
    /// The protocol.
    pub protocol: Protocol,
    /// The watch time.
    pub ms: u64,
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

impl RoomStats {
    /// Adds `rows` to their minutes and to the totals.
    #[must_use]
    pub fn with_rows(mut self, rows: &[WatchTime]) -> Self {
        for &WatchTime { at_ms, protocol, ms } in rows {
            match at_ms.map(|at_ms| self.minutes.binary_search_by_key(&at_ms, |minute| minute.0)) {
                None => self.totals.watch(protocol, ms),
                Some(Ok(index)) => self.minutes[index].1.watch(protocol, ms),
                Some(Err(_)) => {}
            }
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_protocol_loses_its_watch_time() {
        let (mut share, mut sum) = (RoomCounts::default(), RoomCounts::default());
        (0..=u8::MAX).for_each(|number| share.watch(Protocol(number), 1));
        sum.add(share);
        assert_eq!(sum.watched_ms(), 256);
        let named = Vec::from_iter(sum.by_protocol().map(|(protocol, ms)| (protocol.name(), ms)));
        let known = Protocol::ALL.map(|protocol| (protocol.name(), 1));
        assert_eq!(named, [&known[..], &[("other", 256 - known.len() as u64)]].concat());
    }

    #[test]
    fn counts_keep_their_released_encoding() {
        let mut counts = RoomCounts { joins: 1, errors: 2, ..RoomCounts::default() };
        counts.watch(Protocol(9), 3);
        assert_eq!(postcard::to_vec(&counts).unwrap(), [&[1][..], &[0; 17], &[2]].concat());
    }
}
