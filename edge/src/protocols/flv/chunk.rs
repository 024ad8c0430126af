//! A chunk: a run of FLV tags in one buffer, as every viewer of a room is sent it.
//!
//! The buffer has room for a WebSocket frame header before the tags, so that HTTP-FLV and WS-FLV
//! viewers are sent slices of the same bytes. The first RTMP player has them made into messages, for all such players. A chunk starts at a key frame or contains none, and
//! never splits a tag: viewers join, skip and change configuration at chunk boundaries.

use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use media::Error;
use media::flv::writer::TagForm;
use media::manifest::Config;
use rtmp::playback::messages;
use tokio::time::Instant;

use transport::websocket::frame::{self, MAX_HEADER_BYTES, Opcode};

/// Framing of FLV bytes for a viewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// As they are: HTTP-FLV.
    Plain,
    /// In binary WebSocket frames.
    WebSocket,
    /// As RTMP messages.
    Rtmp,
}

/// A run of tags.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// Counts the chunks of a broadcast.
    pub(crate) sequence: u64,
    /// Whether decoding can start at its first frame.
    pub(crate) key: bool,
    /// Headers that its tags need; viewers at another generation are sent them first.
    pub(crate) preamble: Arc<Preamble>,
    /// Timestamp of its first tag.
    timestamp_ms: u32,
    pub(crate) made: Instant,
    /// Bytes of all chunks of the broadcast up to the start of this one.
    pub(crate) offset: u64,
    framed: Framed,
    head: OnceLock<Framed>,
    headers: OnceLock<Framed>,
}

impl Chunk {
    pub(super) fn new(
        sequence: u64,
        offset: u64,
        key: bool,
        timestamp_ms: u32,
        preamble: Arc<Preamble>,
        made: Instant,
        framed: Framed,
    ) -> Self {
        Self {
            sequence,
            key,
            preamble,
            timestamp_ms,
            made,
            offset,
            framed,
            head: OnceLock::new(),
            headers: OnceLock::new(),
        }
    }

    /// Length of its tags.
    pub(crate) fn len(&self) -> usize {
        self.framed.len
    }

    /// Its tags.
    pub(crate) fn bytes(&self, framing: Framing) -> &Bytes {
        self.framed.get(framing)
    }

    /// Bytes in front of this chunk for a viewer that starts with it: file header, metadata, sequence headers, at
    /// the chunk's timestamp.
    pub(crate) fn head(&self, framing: Framing) -> &Bytes {
        self.head.get_or_init(|| self.preamble.head(self.timestamp_ms)).get(framing)
    }

    /// The sequence headers alone, for a viewer with another configuration.
    pub(crate) fn headers(&self, framing: Framing) -> &Bytes {
        self.headers.get_or_init(|| self.preamble.headers(self.timestamp_ms)).get(framing)
    }
}

/// Headers that players need before frames of a configuration.
#[derive(Debug)]
pub(crate) struct Preamble {
    /// Counts the configurations of a broadcast.
    pub(crate) generation: u64,
    pub(super) config: Arc<Config>,
    form: TagForm,
    frame_rate_milli: Option<u32>,
}

impl Preamble {
    /// Checked here once, so that rendering it at any timestamp cannot fail.
    pub(super) fn new(
        generation: u64,
        config: Arc<Config>,
        form: TagForm,
        frame_rate_milli: Option<u32>,
    ) -> Result<Self, Error> {
        let preamble = Self { generation, config, form, frame_rate_milli };
        let mut buffer = FrameBuffer::with_capacity(1024);
        form.write_preamble(buffer.tags(), &preamble.config, frame_rate_milli, 0)?;
        Ok(preamble)
    }

    /// The head for a viewer that starts with the next chunk.
    pub(super) fn head(&self, timestamp_ms: u32) -> Framed {
        let capacity = self.form.preamble_len(&self.config, self.frame_rate_milli);
        let mut buffer = FrameBuffer::with_capacity(capacity);
        let written = self.form.write_preamble(
            buffer.tags(),
            &self.config,
            self.frame_rate_milli,
            timestamp_ms,
        );
        debug_assert!(written.is_ok(), "checked in new");
        buffer.finish()
    }

    fn headers(&self, timestamp_ms: u32) -> Framed {
        let mut buffer = FrameBuffer::with_capacity(self.form.sequence_headers_len(&self.config));
        let written = self.form.write_sequence_headers(buffer.tags(), &self.config, timestamp_ms);
        debug_assert!(written.is_ok(), "checked in new");
        buffer.finish()
    }
}

/// Tags being written, with room before them.
#[derive(Debug)]
pub(super) struct FrameBuffer(BytesMut);

impl FrameBuffer {
    /// For this many bytes of tags.
    pub(super) fn with_capacity(capacity: usize) -> Self {
        let mut buffer = BytesMut::with_capacity(MAX_HEADER_BYTES + capacity);
        buffer.put_bytes(0, MAX_HEADER_BYTES);
        Self(buffer)
    }

    /// Buffer to which tags are appended.
    pub(super) fn tags(&mut self) -> &mut BytesMut {
        &mut self.0
    }

    /// Bytes of tags written.
    pub(super) fn len(&self) -> usize {
        self.0.len() - MAX_HEADER_BYTES
    }

    /// Puts the WebSocket header right before the tags.
    pub(super) fn finish(self) -> Framed {
        let Self(mut buffer) = self;
        let len = buffer.len() - MAX_HEADER_BYTES;
        let (header, header_len) = frame::header(Opcode::Binary, len);
        let start = MAX_HEADER_BYTES - header_len;
        buffer[start..MAX_HEADER_BYTES].copy_from_slice(&header[..header_len]);
        // The buffer has grown by doubling, and a chunk is kept for seconds.
        let is_tight = buffer.capacity() - buffer.len() <= buffer.len() / 4;
        let buffer = if is_tight { buffer.freeze() } else { Bytes::copy_from_slice(&buffer) };
        Framed {
            len,
            plain: buffer.slice(MAX_HEADER_BYTES..),
            websocket: buffer.slice(start..),
            rtmp: OnceLock::new(),
        }
    }
}

/// The same tags for all kinds of viewers.
#[derive(Debug)]
pub(super) struct Framed {
    len: usize,
    plain: Bytes,
    websocket: Bytes,
    rtmp: OnceLock<Bytes>,
}

impl Framed {
    pub(super) fn get(&self, framing: Framing) -> &Bytes {
        match framing {
            Framing::Plain => &self.plain,
            Framing::WebSocket => &self.websocket,
            Framing::Rtmp => self.rtmp.get_or_init(|| messages(&self.plain)),
        }
    }
}
