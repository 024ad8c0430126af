//! Takes an FLV stream apart into tags (FLV, E.2 to E.4.1).
//!
//! In: the bytes of an FLV stream in any split, from our own edges (the load generator, tests), from other
//! servers or from files. Out: the stream's flags and its tags. Bodies are views into the bytes given.

use bytes::{Buf, Bytes, BytesMut};

use super::TagKind;
use crate::error::Error;

/// The largest tag accepted: as the largest RTMP message.
pub const MAX_TAG_BYTES: usize = 8 * 1024 * 1024;

const STREAM: &str = "FLV stream";

/// File header and the first previous-tag size.
const FILE_HEADER_LEN: usize = 13;
const TAG_HEADER_LEN: usize = 11;
const PREVIOUS_TAG_SIZE_LEN: usize = 4;

/// One tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tag {
    /// Its content.
    pub kind: TagKind,
    /// Its time in milliseconds, modulo 2^32.
    pub timestamp_ms: u32,
    /// Its body, for [`super::video::parse`], [`super::audio::parse`] or [`crate::amf0`].
    pub body: Bytes,
}

/// Tracks that the file header claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileHeader {
    /// Audio tags are present.
    pub audio: bool,
    /// Video tags are present.
    pub video: bool,
}

/// Reads a stream incrementally. It holds at most one unfinished tag.
#[derive(Debug, Default)]
pub struct Reader {
    buffer: BytesMut,
    header: Option<FileHeader>,
    is_tolerant: bool,
}

impl Reader {
    /// A reader at the start of a stream.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A reader for other servers. As players do, it ignores previous-tag sizes and skips tags of unknown types.
    #[must_use]
    pub fn tolerant() -> Self {
        Self { is_tolerant: true, ..Self::default() }
    }

    /// Appends bytes of the stream. Take all tags out with [`Self::next_tag`] before the next push:
    /// only then is the buffer bounded.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The file header, once it was read.
    #[must_use]
    pub fn header(&self) -> Option<FileHeader> {
        self.header
    }

    /// The next whole tag; `None` when more bytes are needed.
    ///
    /// # Errors
    /// When the bytes are no FLV, a tag is over [`MAX_TAG_BYTES`], or a previous-tag size is wrong.
    /// The stream cannot be read on then.
    pub fn next_tag(&mut self) -> Result<Option<Tag>, Error> {
        if self.header.is_none() && !self.read_header()? {
            return Ok(None);
        }
        while let Some(head) = self.buffer.first_chunk::<TAG_HEADER_LEN>() {
            let [type_byte, s0, s1, s2, t0, t1, t2, t3, ..] = *head;
            let kind = TagKind::from_byte(type_byte);
            let unknown = || Error::invalid(STREAM, format!("tag type {type_byte}"));
            if kind.is_none() && !self.is_tolerant {
                return Err(unknown());
            }
            let len = u32::from_be_bytes([0, s0, s1, s2]) as usize;
            if len > MAX_TAG_BYTES {
                return Err(Error::TooLarge {
                    what: "FLV tag bytes",
                    found: len as u64,
                    limit: MAX_TAG_BYTES as u64,
                });
            }
            if self.buffer.len() < TAG_HEADER_LEN + len + PREVIOUS_TAG_SIZE_LEN {
                break;
            }
            self.buffer.advance(TAG_HEADER_LEN);
            let body = self.buffer.split_to(len).freeze();
            let previous = self.buffer.get_u32() as usize;
            if previous != TAG_HEADER_LEN + len && !self.is_tolerant {
                let why = format!("previous tag size {previous} behind a tag of {len} bytes");
                return Err(Error::invalid(STREAM, why));
            }
            let timestamp_ms = u32::from_be_bytes([t3, t0, t1, t2]);
            match kind {
                Some(kind) => return Ok(Some(Tag { kind, timestamp_ms, body })),
                // Only its size tells a tag of an unknown type from a stream that has lost its framing.
                None if [len, TAG_HEADER_LEN + len].contains(&previous) => {}
                None => return Err(unknown()),
            }
        }
        Ok(None)
    }

    fn read_header(&mut self) -> Result<bool, Error> {
        let Some(head) = self.buffer.first_chunk::<FILE_HEADER_LEN>() else {
            return Ok(false);
        };
        let flags = match *head {
            [b'F', b'L', b'V', 1, flags, 0, 0, 0, 9, ref previous @ ..]
                if self.is_tolerant || *previous == [0; 4] =>
            {
                flags
            }
            _ => return Err(Error::invalid(STREAM, "no FLV version 1 header")),
        };
        self.header = Some(FileHeader { audio: flags & 4 != 0, video: flags & 1 != 0 });
        self.buffer.advance(FILE_HEADER_LEN);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bodies in a stream of tags, each given by its type and its previous-tag size.
    fn read(mut reader: Reader, tags: &[(u8, u8)]) -> Result<Vec<u8>, Error> {
        reader.push(b"FLV\x01\x05\0\0\0\x09\0\0\0\0");
        for (body, &(kind, previous)) in (0..).zip(tags) {
            reader.push(&[kind, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, body, 0, 0, 0, previous]);
        }
        std::iter::from_fn(|| reader.next_tag().transpose()).map(|tag| Ok(tag?.body[0])).collect()
    }

    #[test]
    fn tolerant_reader_takes_what_players_take() {
        for (tags, bodies) in [
            (&[(9, 1), (8, 0), (18, 99)], &[0, 1, 2][..]),
            (&[(9, 12), (15, 12), (8, 12)], &[0, 2]),
            (&[(15, 1), (15, 12), (8, 12)], &[2]),
        ] {
            assert_eq!(read(Reader::tolerant(), tags).unwrap(), bodies);
            assert!(read(Reader::new(), tags).is_err(), "{tags:?}");
        }
        assert!(read(Reader::tolerant(), &[(9, 12), (77, 3)]).is_err(), "the framing is lost");
    }
}
