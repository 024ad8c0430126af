//! What players ask for, and media for them: FLV tags as RTMP messages.
//!
//! In: a run of tags, as HTTP-FLV viewers are sent it. Out: the same bodies in chunks. Every message has a full
//! header, so that the chunks do not depend on what a player was sent before, and any number of players can be sent the
//! same bytes. Pure.

use std::net::SocketAddr;

use bytes::Bytes;
use media::flv::TagKind;

use crate::address::Address;
use crate::chunk::Writer;

/// The message stream that media is sent on: the first that a session creates.
pub const STREAM_ID: u32 = 1;
/// Chunk size towards all peers. `ffmpeg` answers with the same one, and at this size most messages are one chunk.
pub(crate) const CHUNK_BYTES: u32 = 60_000;

/// File header and first previous-tag size (FLV, E.2 and E.3).
const FILE_HEADER_BYTES: usize = 13;
/// Tag header (FLV, E.4.1).
const TAG_HEADER_BYTES: usize = 11;
/// The size of a tag, repeated behind it.
const PREVIOUS_TAG_SIZE_BYTES: usize = 4;

/// A player that wants a stream.
#[derive(Debug, Clone)]
pub struct PlayRequest {
    /// The room, with the credentials it brought.
    pub address: Address,
    /// Its address.
    pub peer: SocketAddr,
    /// Its name for itself (`flashVer`), printable and short; empty if it gave none.
    pub player: String,
    /// Whether it has listed the FourCC of H.265. Older players know it as codec 12.
    pub knows_hevc: bool,
}

/// The tags of `flv` as messages; a file header before them is left out, and so is what follows a tag that is cut off.
#[must_use]
pub fn messages(flv: &[u8]) -> Bytes {
    let has_header = flv.starts_with(b"FLV");
    let mut rest = flv.get(if has_header { FILE_HEADER_BYTES } else { 0 }..).unwrap_or_default();
    let writer = Writer::with_chunk_size(CHUNK_BYTES);
    // A message header is shorter than that of a tag, unless its time takes four bytes more.
    let mut out = Vec::with_capacity(rest.len() + rest.len() / 64 + 64);
    while let Some((header, tail)) = rest.split_first_chunk::<TAG_HEADER_BYTES>() {
        let [kind, a, b, c, time @ ..] = *header;
        let [second, third, fourth, first, ..] = time;
        let timestamp_ms = u32::from_be_bytes([first, second, third, fourth]);
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        let Some((body, tail)) = tail.split_at_checked(length) else { break };
        writer.write(&mut out, chunk_stream(kind), timestamp_ms, kind, STREAM_ID, body);
        rest = tail.get(PREVIOUS_TAG_SIZE_BYTES..).unwrap_or_default();
    }
    out.into()
}

/// The chunk stream for tags of this kind; the session's answers have others. The kinds of tags are those of messages.
fn chunk_stream(kind: u8) -> u8 {
    match kind {
        kind if kind == TagKind::Audio as u8 => 4,
        kind if kind == TagKind::Video as u8 => 6,
        _ => 7,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk::Reader;
    use crate::message::{Limits, Message, kind};

    fn tag(kind: u8, timestamp_ms: u32, body: &[u8]) -> Vec<u8> {
        let [first, rest @ ..] = timestamp_ms.to_be_bytes();
        let length = &u32::try_from(body.len()).unwrap().to_be_bytes()[1..];
        let size = u32::try_from(TAG_HEADER_BYTES + body.len()).unwrap().to_be_bytes();
        [&[kind], length, &rest, &[first, 0, 0, 0], body, &size].concat()
    }

    /// The messages that a player reads.
    fn read(mut chunks: &[u8]) -> Vec<Message> {
        let mut reader = Reader::new(Limits::PUBLISHER);
        let mut size = Vec::new();
        Writer::default().set_chunk_size(&mut size, CHUNK_BYTES);
        assert_eq!(reader.next(&mut &size[..]).unwrap(), None);
        std::iter::from_fn(|| reader.next(&mut chunks).unwrap()).collect()
    }

    #[test]
    fn tags_become_messages() {
        let picture = vec![7; 3 * CHUNK_BYTES as usize + 1];
        // The second time takes the extended form (RTMP 1.0, 5.3.1.3), the last is the largest there is.
        let sent = [
            (kind::DATA_AMF0, 0, &b"\x02\0\x0aonMetaData\x05"[..]),
            (kind::VIDEO, 0x0100_0000, &picture),
            (kind::AUDIO, 0xff_fffe, b"\xaf\x01sound"),
            (kind::AUDIO, u32::MAX, b""),
        ];
        let tags = sent.iter().map(|(kind, time, body)| tag(*kind, *time, body));
        let tags = tags.collect::<Vec<_>>().concat();
        let file = [b"FLV\x01\x05\0\0\0\x09\0\0\0\0", &tags[..]].concat();
        for flv in [&tags, &file] {
            let found = read(&messages(flv));
            assert_eq!(found.len(), sent.len());
            for (message, (kind, timestamp_ms, body)) in found.iter().zip(sent) {
                assert_eq!((message.kind, message.timestamp_ms), (kind, timestamp_ms));
                assert_eq!((message.stream_id, &message.payload[..]), (STREAM_ID, body));
            }
        }
    }

    #[test]
    fn runs_follow_each_other_in_any_order() {
        let runs = [40, 80, 120].map(|time| messages(&tag(kind::VIDEO, time, &[1; 9])));
        let skipped = [&runs[0][..], &runs[2], &runs[1]].concat();
        let times = read(&skipped).iter().map(|message| message.timestamp_ms).collect::<Vec<_>>();
        assert_eq!(times, [40, 120, 80]);
    }

    #[test]
    fn cut_tags_are_left_out() {
        let whole = tag(kind::VIDEO, 40, &[1; 9]);
        for end in 0..whole.len() - PREVIOUS_TAG_SIZE_BYTES {
            assert!(messages(&whole[..end]).is_empty(), "{end}");
        }
        assert!(messages(b"FLV").is_empty());
    }
}
