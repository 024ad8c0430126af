//! Chunk headers (Adobe "RTMP 1.0" (2012) section 5.3.1): bytes to fields, as they were sent.

use super::{WHAT, stream::ChunkStream};
use crate::Error;

/// The longest chunk header: basic 3, message 11, extended timestamp 4 (section 5.3.1).
pub(super) const MAX_HEADER_BYTES: usize = 18;
/// In the 24-bit field of a header: the time follows in 32 bits (section 5.3.1.3).
pub(super) const EXTENDED: u32 = 0xff_ffff;

/// A chunk header as it was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) chunk_stream: u32,
    /// The time field and whether it was extended; `None` in a header of type 3 without.
    pub(super) time: Option<(u32, bool)>,
    /// Length and type, in headers of type 0 and 1.
    pub(super) shape: Option<(usize, u8)>,
    /// Message stream id, in headers of type 0.
    pub(super) stream_id: Option<u32>,
}

impl Header {
    /// Reads the header at the start of `bytes` and says how long it is; `None` if more is needed.
    pub(super) fn read(
        bytes: &[u8],
        streams: &[ChunkStream],
    ) -> Result<Option<(Self, usize)>, Error> {
        let mut cursor = Cursor { bytes, at: 0 };
        Ok(Self::read_from(&mut cursor, streams)?.map(|header| (header, cursor.at)))
    }

    fn read_from(cursor: &mut Cursor<'_>, streams: &[ChunkStream]) -> Result<Option<Self>, Error> {
        let Some([first]) = cursor.take() else { return Ok(None) };
        let chunk_stream = match first & 0x3f {
            0 => {
                let Some([low]) = cursor.take() else { return Ok(None) };
                u32::from(low) + 64
            }
            1 => {
                let Some(bytes) = cursor.take() else { return Ok(None) };
                u32::from(u16::from_le_bytes(bytes)) + 64
            }
            id => u32::from(id),
        };
        let mut header = Self { chunk_stream, time: None, shape: None, stream_id: None };
        let format = first >> 6;
        if format == 3 {
            return header.read_time_of_type_3(cursor, streams);
        }
        let Some(time) = cursor.take_u24() else { return Ok(None) };
        if format <= 1 {
            let Some(length) = cursor.take_u24() else { return Ok(None) };
            let Some([kind]) = cursor.take() else { return Ok(None) };
            header.shape = Some((length as usize, kind));
        }
        if format == 0 {
            // The only little-endian field of RTMP (section 5.3.1.2.1).
            let Some(id) = cursor.take() else { return Ok(None) };
            header.stream_id = Some(u32::from_le_bytes(id));
        }
        header.time = Some((time, false));
        if time == EXTENDED {
            let Some(time) = cursor.take() else { return Ok(None) };
            header.time = Some((u32::from_be_bytes(time), true));
        }
        Ok(Some(header))
    }

    /// A header of type 3 repeats an extended time field (section 5.3.1.3), but some encoders leave
    /// it out of chunks that go on with a message. Inside a message the field can only be the
    /// repetition, so four other bytes there are payload.
    fn read_time_of_type_3(
        mut self,
        cursor: &mut Cursor<'_>,
        streams: &[ChunkStream],
    ) -> Result<Option<Self>, Error> {
        let Some(stream) = streams.iter().find(|stream| stream.id == self.chunk_stream) else {
            let why = format!("{} starts with a header of type 3", self.chunk_stream);
            return Err(Error::protocol(WHAT, why));
        };
        if stream.extended {
            let start = cursor.at;
            let Some(time) = cursor.take() else { return Ok(None) };
            let time = u32::from_be_bytes(time);
            if stream.partial.is_some() && time != stream.field {
                cursor.at = start;
            } else {
                self.time = Some((time, true));
            }
        }
        Ok(Some(self))
    }
}

/// Reads a header piece by piece; every read says whether the bytes are there yet.
struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Cursor<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let bytes = self.bytes.get(self.at..)?.first_chunk()?;
        self.at += N;
        Some(*bytes)
    }

    fn take_u24(&mut self) -> Option<u32> {
        let [high, middle, low] = self.take()?;
        Some(u32::from_be_bytes([0, high, middle, low]))
    }
}
