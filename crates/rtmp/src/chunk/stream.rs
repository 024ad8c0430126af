//! A chunk stream as its reader remembers it.

use super::{WHAT, header::Header};
use crate::Error;

/// State of a chunk stream: the last header, for those that leave parts out, and the incomplete message.
#[derive(Debug, Default)]
pub(super) struct ChunkStream {
    pub(super) id: u32,
    /// Time of the current message.
    pub(super) timestamp_ms: u32,
    /// The last time field, absolute or delta: a header that has none repeats it.
    pub(super) field: u32,
    /// Whether that field was an extended one, so that headers without a field repeat it too.
    pub(super) extended: bool,
    pub(super) length: usize,
    pub(super) kind: u8,
    pub(super) stream_id: u32,
    /// `Some` while a message is incomplete.
    pub(super) partial: Option<Vec<u8>>,
    /// Payload bytes of that message received so far.
    pub(super) received: usize,
    /// Number of its bytes that are kept: all, or none if it is skipped.
    pub(super) kept: usize,
}

impl ChunkStream {
    /// Takes over what the first header of a message says.
    pub(super) fn start(&mut self, header: Header) {
        self.received = 0;
        if let Some((field, extended)) = header.time {
            self.field = field;
            self.extended = extended;
        }
        if let Some((length, kind)) = header.shape {
            self.length = length;
            self.kind = kind;
        }
        match header.stream_id {
            Some(stream_id) => {
                self.stream_id = stream_id;
                self.timestamp_ms = self.field;
            }
            // Also after a header of type 0: its time is then the delta (section 5.3.1.2.4).
            None => self.timestamp_ms = self.timestamp_ms.wrapping_add(self.field),
        }
    }

    /// Inside a message the header should be of type 3, but some encoders repeat a fuller one. It
    /// must then be about the same message.
    pub(super) fn check_continues(&self, header: Header) -> Result<(), Error> {
        match header.shape {
            Some(shape) if shape != (self.length, self.kind) => Err(Error::protocol(
                WHAT,
                format!("{} starts a message inside another one", self.id),
            )),
            _ => Ok(()),
        }
    }
}
