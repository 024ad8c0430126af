//! Video messages that carry other tracks than the first (E-RTMP v2, "Multitrack"), as OBS sends renditions.
//!
//! In: the body of a video message. Out: a message for each of those tracks as it would be if the track were alone, for
//! [`super::video::parse`]. The first track is read from the message as it came.

use bytes::{BufMut, Bytes, BytesMut};

use super::enhanced::{self, Medium, Tracks};
use crate::error::Error;

const TAG: &str = "multitrack video tag";

/// Tracks of one message at most, besides the first; more are passed over.
pub const MAX_TRACKS: usize = 16;

/// Tracks of a multitrack message.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Multitrack {
    /// Whether the first one is among them.
    pub has_first: bool,
    /// The others, each with its id and a message of its own.
    pub others: Vec<(u8, Bytes)>,
}

/// Takes a message apart; none if it is of the first track alone.
///
/// # Errors
/// When the body ends within its headers, or they contradict the format.
pub fn split(body: &Bytes) -> Result<Option<Multitrack>, Error> {
    let mut rest = body.clone();
    let first = enhanced::u8_of(&mut rest, TAG)?;
    if first & 0x80 == 0 {
        return Ok(None);
    }
    let packet_type = enhanced::skip_mod_ex(Medium::Video, first & 0x0f, &mut rest)?;
    if packet_type != Medium::Video.multitrack() {
        return Ok(None);
    }
    let mut tracks = Tracks::read(Medium::Video, rest)?;
    let mut found = Multitrack::default();
    while let Some((track, packet)) = tracks.next_track()? {
        if track == 0 {
            found.has_first = true;
        } else if found.others.len() < MAX_TRACKS {
            let mut message = BytesMut::with_capacity(5 + packet.body.len());
            message.put_u8(first & 0xf0 | packet.packet_type);
            message.put_slice(&packet.four_cc);
            message.put_slice(&packet.body);
            found.others.push((track, message.freeze()));
        }
    }
    Ok(Some(found))
}

#[cfg(test)]
mod tests {
    use super::super::{Body, video};
    use super::*;
    use crate::codec::Codec;

    fn bytes(text: &'static [u8]) -> Bytes {
        Bytes::from_static(text)
    }

    #[test]
    fn message_of_one_track_is_as_if_alone() {
        // As OBS sends a key frame of track 2.
        let found = split(&bytes(b"\x96\x01avc1\x02\x00\x00\x21\x00\x00\x00\x01\x65")).unwrap();
        let found = found.unwrap();
        assert!(!found.has_first);
        let [(2, message)] = &found.others[..] else { panic!("{found:?}") };
        let payload = bytes(b"\x00\x00\x00\x01\x65");
        let frame = Body::Frame { codec: Codec::Avc, key_flag: true, cts_ms: 33, payload };
        assert_eq!(video::parse(message).unwrap(), frame);
    }

    #[test]
    fn message_of_many_tracks_is_taken_apart() {
        let body = bytes(b"\x96\x10avc1\x00\x00\x00\x01A\x01\x00\x00\x02BC\x05\x00\x00\x00");
        let found = split(&body).unwrap().unwrap();
        assert!(found.has_first);
        let expected = [(1, bytes(b"\x90avc1BC")), (5, bytes(b"\x90avc1"))];
        assert_eq!(found.others, expected);
        let own = Body::SequenceHeader { codec: Codec::Avc, config: bytes(b"A") };
        assert_eq!(video::parse(&body).unwrap(), own);
    }

    #[test]
    fn messages_of_first_track_stay_whole() {
        for body in [&b"\x17\x01\x00\x00\x00A"[..], b"\x91avc1\x00\x00\x00A"] {
            assert_eq!(split(&Bytes::from_static(body)), Ok(None));
        }
        assert!(split(&bytes(b"\x96\x10avc1\x01\x00\x00\x02B")).is_err(), "it ends early");
    }
}
