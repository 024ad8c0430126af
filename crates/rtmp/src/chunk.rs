//! The chunk stream: bytes of a connection to whole messages, for a peer that is not trusted.
//!
//! In: bytes as they arrive, split anywhere. Out: [`Message`]s, each copied once into a buffer of
//! its own. Set Chunk Size and Abort concern this layer only and are applied here; all other
//! messages go to the [session](super::session). [`Writer`] is the way back.
//!
//! Every chunk stream reassembles for itself, so messages may interleave. Buffers grow by what was
//! received, never by what was declared. Metadata over its limit is counted and passed over without
//! being held.
//! Source: Adobe "RTMP 1.0" (2012) section 5.3.

mod header;
mod stream;
mod writer;

use bytes::Bytes;

pub use writer::Writer;

use self::{
    header::{EXTENDED, Header, MAX_HEADER_BYTES},
    stream::ChunkStream,
};
use crate::{
    Error,
    message::{Limits, Message, Use, kind},
};

/// The chunk size both sides start with (section 5.4.1).
pub const INITIAL_CHUNK_BYTES: usize = 128;
/// The largest chunk size a peer may set (section 5.4.1). Publishers announce 128 MiB; what one chunk
/// holds is bounded by the limit of its message.
pub const MAX_CHUNK_BYTES: usize = 0x7fff_ffff;
/// Most chunk streams of a peer: encoders use up to 8, one more per additional track.
pub const MAX_CHUNK_STREAMS: usize = 16;
/// Most messages that may be incomplete at a time.
pub const MAX_PARTIAL_MESSAGES: usize = 4;

/// The name used in errors.
const WHAT: &str = "chunk stream";

/// Reassembles messages.
#[derive(Debug)]
pub struct Reader {
    limits: Limits,
    chunk_bytes: usize,
    streams: Vec<ChunkStream>,
    /// Sum of the capacities of all partial messages.
    partial_bytes: usize,
    /// Bytes that were received but are not yet understood: the start of a header.
    stash: [u8; MAX_HEADER_BYTES],
    stashed: usize,
    /// The chunk whose payload is being received.
    open: Option<OpenChunk>,
    /// Messages passed over.
    skipped: u64,
}

#[derive(Debug, Clone, Copy)]
struct OpenChunk {
    /// Index into `streams`.
    stream: usize,
    /// Payload bytes still to come.
    left: usize,
}

impl Reader {
    /// A reader for a connection that just finished its handshake.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            chunk_bytes: INITIAL_CHUNK_BYTES,
            streams: Vec::new(),
            partial_bytes: 0,
            stash: [0; MAX_HEADER_BYTES],
            stashed: 0,
            open: None,
            skipped: 0,
        }
    }

    /// Changes the limits for messages that start from now on.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Bytes held for incomplete messages.
    #[must_use]
    pub fn partial_bytes(&self) -> usize {
        self.partial_bytes
    }

    /// Number of messages that were skipped for their size.
    #[must_use]
    pub fn skipped_messages(&self) -> u64 {
        self.skipped
    }

    /// Takes bytes off the front of `input` until a message is whole or `input` is used up.
    ///
    /// # Errors
    /// [`Error::Protocol`] or [`Error::TooLarge`]; the connection is then of no more use.
    pub fn next(&mut self, input: &mut &[u8]) -> Result<Option<Message>, Error> {
        loop {
            let index = match self.open.take() {
                Some(open) => {
                    let Some(index) = self.payload(open, input)? else { return Ok(None) };
                    index
                }
                None => {
                    let Some(header) = self.header(input)? else { return Ok(None) };
                    self.begin(header)?
                }
            };
            let stream = &self.streams[index];
            if self.open.is_some() || stream.received < stream.length {
                continue;
            }
            let is_whole = stream.kept == stream.length;
            let message = self.complete(index);
            if !is_whole {
                self.skipped += 1;
                continue;
            }
            match message.kind {
                kind::SET_CHUNK_SIZE => self.set_chunk_size(&message.payload)?,
                kind::ABORT => self.abort(&message.payload),
                _ => return Ok(Some(message)),
            }
        }
    }

    /// Reads a header off the stash and the input, or stashes what there is of it.
    fn header(&mut self, input: &mut &[u8]) -> Result<Option<Header>, Error> {
        let before = self.stashed;
        let taken = input.len().min(MAX_HEADER_BYTES - before);
        self.stash[before..before + taken].copy_from_slice(&input[..taken]);
        let available = before + taken;
        let Some((header, used)) = Header::read(&self.stash[..available], &self.streams)? else {
            self.stashed = available;
            *input = &input[taken..];
            return Ok(None);
        };
        // A header may turn out shorter than what was stashed for it (see `repeats_time`): the rest
        // of the stash is then payload.
        if used < before {
            self.stash.copy_within(used..before, 0);
        }
        self.stashed = before.saturating_sub(used);
        *input = &input[used.saturating_sub(before)..];
        Ok(Some(header))
    }

    /// Applies a header and opens its chunk. Returns the index of the stream.
    fn begin(&mut self, header: Header) -> Result<usize, Error> {
        let index = match self.streams.iter().position(|s| s.id == header.chunk_stream) {
            Some(index) => index,
            None => self.add_stream(header)?,
        };
        let incomplete = self.streams.iter().filter(|stream| stream.partial.is_some()).count();
        let stream = &mut self.streams[index];
        if stream.partial.is_some() {
            stream.check_continues(header)?;
        } else {
            stream.start(header);
            stream.kept = match self.limits.of(stream.kind) {
                Use::Needed { what, limit } if stream.length > limit => {
                    return Err(Error::too_large(what, stream.length, limit));
                }
                Use::None { limit } if stream.length > limit => {
                    return Err(Error::NotFlv { kind: stream.kind, bytes: stream.length });
                }
                Use::Optional { limit } if stream.length > limit => 0,
                _ => stream.length,
            };
            if incomplete >= MAX_PARTIAL_MESSAGES {
                return Err(Error::too_large(
                    "incomplete messages",
                    incomplete + 1,
                    MAX_PARTIAL_MESSAGES,
                ));
            }
            stream.partial = Some(Vec::new());
        }
        let left = self.chunk_bytes.min(stream.length - stream.received);
        if left > 0 {
            self.open = Some(OpenChunk { stream: index, left });
        }
        Ok(index)
    }

    /// The first header on a chunk stream must be whole; librtmp begins one with type 1, which can
    /// only mean stream 0 and a time counted from 0.
    fn add_stream(&mut self, header: Header) -> Result<usize, Error> {
        if header.shape.is_none() {
            return Err(Error::protocol(
                WHAT,
                format!("{} starts with a header of type 2", header.chunk_stream),
            ));
        }
        let found = self.streams.len() + 1;
        if found > MAX_CHUNK_STREAMS {
            return Err(Error::too_large("chunk streams", found, MAX_CHUNK_STREAMS));
        }
        self.streams.push(ChunkStream { id: header.chunk_stream, ..ChunkStream::default() });
        Ok(found - 1)
    }

    /// Moves payload into the message. Returns the stream once the chunk is whole.
    fn payload(&mut self, open: OpenChunk, input: &mut &[u8]) -> Result<Option<usize>, Error> {
        let OpenChunk { stream: index, mut left } = open;
        if self.stashed > 0 {
            let taken = left.min(self.stashed);
            let stash = self.stash;
            self.append(index, &stash[..taken], input.len())?;
            self.stash.copy_within(taken..self.stashed, 0);
            self.stashed -= taken;
            left -= taken;
        }
        let taken = left.min(input.len());
        self.append(index, &input[..taken], input.len() - taken)?;
        *input = &input[taken..];
        left -= taken;
        if left > 0 {
            self.open = Some(OpenChunk { stream: index, left });
            return Ok(None);
        }
        Ok(Some(index))
    }

    /// Adds `bytes` to a message; `following` more have been received behind them.
    fn append(&mut self, index: usize, bytes: &[u8], following: usize) -> Result<(), Error> {
        let stream = &mut self.streams[index];
        stream.received += bytes.len();
        let kept = stream.kept;
        let Some(partial) = stream.partial.as_mut() else { return Ok(()) };
        let bytes = &bytes[..bytes.len().min(kept - partial.len())];
        if bytes.is_empty() {
            return Ok(());
        }
        let needed = partial.len() + bytes.len();
        let before = partial.capacity();
        if needed > before {
            // Double what was received, but never beyond the message: what is frozen in the end
            // has no slack.
            let target = (2 * partial.len()).max(needed).min(kept);
            let held = self.partial_bytes - before + target;
            if held > self.limits.partial_bytes {
                return Err(Error::too_large(
                    "bytes of incomplete messages",
                    held,
                    self.limits.partial_bytes,
                ));
            }
            // What follows is mostly the rest of this message, which then needs no second buffer. Half the limit
            // stays free for messages in between.
            let spare = (self.limits.partial_bytes / 2).saturating_sub(held);
            let target = (needed + following.min(spare)).clamp(target, kept);
            partial.reserve_exact(target - partial.len());
            self.partial_bytes += partial.capacity() - before;
        }
        partial.extend_from_slice(bytes);
        Ok(())
    }

    fn complete(&mut self, index: usize) -> Message {
        let stream = &mut self.streams[index];
        let payload = stream.partial.take().unwrap_or_default();
        self.partial_bytes -= payload.capacity();
        Message {
            timestamp_ms: stream.timestamp_ms,
            kind: stream.kind,
            stream_id: stream.stream_id,
            payload: Bytes::from(payload),
        }
    }

    fn set_chunk_size(&mut self, payload: &[u8]) -> Result<(), Error> {
        let size = first_u32("set chunk size", payload)? as usize;
        if size == 0 {
            return Err(Error::protocol("set chunk size", "0 bytes; at least 1 is needed"));
        }
        if size > MAX_CHUNK_BYTES {
            return Err(Error::too_large("chunk size", size, MAX_CHUNK_BYTES));
        }
        self.chunk_bytes = size;
        Ok(())
    }

    fn abort(&mut self, payload: &[u8]) {
        let Ok(id) = first_u32("abort", payload) else {
            self.skipped += 1;
            return;
        };
        let stream = self.streams.iter_mut().find(|stream| stream.id == id);
        if let Some(partial) = stream.and_then(|stream| stream.partial.take()) {
            self.partial_bytes -= partial.capacity();
        }
    }
}

/// The 32-bit field that a control message starts with.
pub(super) fn first_u32(what: &'static str, payload: &[u8]) -> Result<u32, Error> {
    match payload.first_chunk() {
        Some(bytes) => Ok(u32::from_be_bytes(*bytes)),
        None => Err(Error::protocol(what, format!("{} bytes; 4 are needed", payload.len()))),
    }
}

#[cfg(test)]
mod tests;
