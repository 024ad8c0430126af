//! Kinds of streams between nodes. The content of a stream after its first byte is defined by the module with its
//! messages.

/// What a stream is for: its first byte. Append-only; a number is never given to another use.
///
/// | kind | opened by | way | carries |
/// |---|---|---|---|
/// | 0 Hello | dialler | both | one [`crate::hello::Hello`] each way, first of all streams |
/// | 1 Control | dialler | both | requests to the control plane and their answers |
/// | 2 Watch | dialler | both | a request, then changes of placement as they happen |
/// | 3 Subscribe | edge | both | a request, then a room's manifest entries, for as long as it lasts |
/// | 4 Fetch | edge | both | a request for one segment or part, then its bytes |
/// | 5 Contribute | ingest | both | a publisher's frames to the room's home |
/// | 6 Raft | voter | both | Raft messages |
/// | 7 Segment | home | one | the bytes of one segment for one subscription |
/// | 8 RoomEvents | edge | both | a room's interaction |
/// | 9 Events | any | both | gifts for the ledger and events to keep, and their answers |
/// | 10 Donate | home | both | a request for what a subscriber has of an earlier home, then that |
/// | 11 NodeRequest | any | both | a request of the HTTP API to another node, and its response |
/// | 12 Relay | edge | both | as Subscribe, asked of the relay of a region instead of the home |
/// | 13 Transcode | home | both | a room's video to a transcoder, and one rendition back |
/// | 14 LedgerCopy | next ledger node | both | a request to seal the SQLite ledger, then a copy of it |
/// | 15 ConvertAudio | ingest | both | a push's audio to a transcoder, and AAC back |
/// | 16 Credentials | any | both | a request for a certificate to a control node, and its response |
/// | 17 EncodeOpus | home | both | a room's audio to a transcoder, and Opus back |
/// | 18 Opus | edge | both | a request, then a room's audio as Opus, for WebRTC viewers |
/// | 19 Signal | edge | both | a WHIP or WHEP request to the node with the media port, and its response |
/// | 20 Bypass | dialler | both | a request to forward a path to a third node, for as long as the stream is open |
/// | 21 Padding | dialler | one | bytes that are not read, after a change of path |
/// | 22 Api | any | both | a call of the HTTP API to a control node, and its response |
/// | 23 LedgerBackup | control node | both | the ID of the SQLite ledger, then a copy of it while it stays open |
/// | 24 Gauge | edge | both | a number of bytes, then that much padding |
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
#[expect(missing_docs, reason = "the table above says what each is")]
pub enum StreamKind {
    Hello = 0,
    Control = 1,
    Watch = 2,
    Subscribe = 3,
    Fetch = 4,
    Contribute = 5,
    Raft = 6,
    Segment = 7,
    RoomEvents = 8,
    Events = 9,
    Donate = 10,
    NodeRequest = 11,
    Relay = 12,
    Transcode = 13,
    LedgerCopy = 14,
    ConvertAudio = 15,
    Credentials = 16,
    EncodeOpus = 17,
    Opus = 18,
    Signal = 19,
    Bypass = 20,
    Padding = 21,
    Api = 22,
    LedgerBackup = 23,
    Gauge = 24,
}

impl StreamKind {
    /// Every kind, in the order of their numbers.
    pub const ALL: [Self; 25] = [
        Self::Hello,
        Self::Control,
        Self::Watch,
        Self::Subscribe,
        Self::Fetch,
        Self::Contribute,
        Self::Raft,
        Self::Segment,
        Self::RoomEvents,
        Self::Events,
        Self::Donate,
        Self::NodeRequest,
        Self::Relay,
        Self::Transcode,
        Self::LedgerCopy,
        Self::ConvertAudio,
        Self::Credentials,
        Self::EncodeOpus,
        Self::Opus,
        Self::Signal,
        Self::Bypass,
        Self::Padding,
        Self::Api,
        Self::LedgerBackup,
        Self::Gauge,
    ];

    /// The byte on the wire.
    #[must_use]
    pub fn byte(self) -> u8 {
        self as u8
    }

    /// The kind of a byte on the wire, if this build knows it.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.get(usize::from(byte)).copied()
    }

    /// Whether only its opener sends on it.
    #[must_use]
    pub fn is_one_way(self) -> bool {
        matches!(self, Self::Segment | Self::Padding)
    }

    /// A closed-set label for metrics and logs.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Hello => "hello",
            Self::Control => "control",
            Self::Watch => "watch",
            Self::Subscribe => "subscribe",
            Self::Fetch => "fetch",
            Self::Contribute => "contribute",
            Self::Raft => "raft",
            Self::Segment => "segment",
            Self::RoomEvents => "room_events",
            Self::Events => "events",
            Self::Donate => "donate",
            Self::NodeRequest => "node_request",
            Self::Relay => "relay",
            Self::Transcode => "transcode",
            Self::LedgerCopy => "ledger_copy",
            Self::ConvertAudio => "convert_audio",
            Self::Credentials => "credentials",
            Self::EncodeOpus => "encode_opus",
            Self::Opus => "opus",
            Self::Signal => "signal",
            Self::Bypass => "bypass",
            Self::Padding => "padding",
            Self::Api => "api",
            Self::LedgerBackup => "ledger_backup",
            Self::Gauge => "gauge",
        }
    }
}

impl std::fmt::Display for StreamKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.label())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_kinds_round_trip() {
        for (byte, kind) in StreamKind::ALL.into_iter().enumerate() {
            assert_eq!(usize::from(kind.byte()), byte, "the list is dense and in order");
            assert_eq!(StreamKind::from_byte(kind.byte()), Some(kind));
        }
        assert_eq!(StreamKind::from_byte(25), None);
        assert_eq!(StreamKind::from_byte(255), None);
    }
}
