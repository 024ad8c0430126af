//! A chunk: a run of media in one buffer, as every viewer of a room is sent it.
//!
//! The buffer of FLV tags has room for a WebSocket frame header before them, so that HTTP-FLV and WS-FLV viewers are sent
//! slices of the same bytes. The first RTMP player has them made into messages, for all such players. Viewers join,
//! skip, and change configuration or rendition at chunk boundaries.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use media::codec::nal::NalCodec;
use media::flv::writer::{write_filled, write_retimed};
use media::manifest::Config;
use media::track::TrackId;
use rtmp::playback::messages;
use tokio::time::Instant;

use transport::websocket::frame::{self, MAX_HEADER_BYTES, Opcode};

/// Length, header and end of a NAL unit with filler data.
const FILLER_OVERHEAD_BYTES: usize = 7;

/// Time from a viewer's last picture to that of a [bridge](Chunk::bridge): a frame at 25 fps.
const BRIDGE_AFTER_MS: u64 = 40;
/// Shorter gaps need none.
const MIN_BRIDGED_MS: u64 = 100;

/// Framing of a chunk for a viewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// As they are: HTTP-FLV.
    Plain,
    /// In binary WebSocket frames.
    WebSocket,
    /// As RTMP messages.
    Rtmp,
    /// As they are, being WebSocket messages: the pushed stream.
    Messages,
    /// As they are, being MPEG-TS.
    Ts,
}

impl Framing {
    pub(super) fn is_websocket(self) -> bool {
        matches!(self, Self::WebSocket | Self::Messages)
    }
}

/// A run of media.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// Counts the chunks of a broadcast.
    pub(crate) sequence: u64,
    /// Whether decoding can start at its first frame.
    pub(crate) key: bool,
    /// Headers that its tags need; viewers at another generation are sent them first.
    pub(crate) preamble: Arc<Preamble>,
    /// Its media time in milliseconds, which is the same in all renditions.
    pub(crate) span: Range<u64>,
    pub(crate) made: Instant,
    /// Bytes of all chunks of the broadcast up to the start of this one.
    pub(crate) offset: u64,
    framed: Framed,
    // Boxed, because few chunks have them.
    head: OnceLock<Box<Framed>>,
    headers: OnceLock<Box<Framed>>,
}

impl Chunk {
    pub(crate) fn new(
        sequence: u64,
        offset: u64,
        key: bool,
        span: Range<u64>,
        preamble: Arc<Preamble>,
        made: Instant,
        framed: Framed,
    ) -> Self {
        Self {
            sequence,
            key,
            preamble,
            span,
            made,
            offset,
            framed,
            head: OnceLock::new(),
            headers: OnceLock::new(),
        }
    }

    /// The middle of its span, which rounding cannot move into that of another chunk.
    pub(super) fn middle_ms(&self) -> u64 {
        self.span.start.midpoint(self.span.end)
    }

    /// Length of its media.
    pub(crate) fn len(&self) -> usize {
        self.framed.len
    }

    /// Its media.
    pub(crate) fn bytes(&self, framing: Framing) -> &Bytes {
        self.framed.get(framing)
    }

    /// Its FLV tags with `bytes` of filler data; none if they have no place for it.
    pub(super) fn filled(&self, framing: Framing, bytes: usize) -> Option<Bytes> {
        let codec = NalCodec::of(self.preamble.config.track(TrackId::Video)?.codec)?;
        let mut buffer = FrameBuffer::with_capacity(self.len() + bytes + FILLER_OVERHEAD_BYTES);
        write_filled(buffer.tags(), &self.framed.plain, codec, bytes)
            .then(|| buffer.finish().get(framing).clone())
    }

    /// [`Self::headers`] for an FLV viewer whose pictures end at `from_ms`, well before this key chunk: they are followed
    /// by its first picture at that time. mpegts.js stops for good at a gap that coincides with new headers.
    pub(crate) fn bridge(&self, framing: Framing, from_ms: u64) -> Option<Bytes> {
        let time_ms = from_ms + BRIDGE_AFTER_MS;
        if framing == Framing::Messages || !self.key || self.span.start < time_ms + MIN_BRIDGED_MS {
            return None;
        }
        let headers = self.preamble.headers.change(time_ms);
        let mut buffer = FrameBuffer::with_capacity(headers.len + self.len());
        buffer.tags().put_slice(&headers.plain);
        write_retimed(buffer.tags(), &self.framed.plain, time_ms as u32)
            .then(|| buffer.finish().get(framing).clone())
    }

    /// Bytes in front of this chunk for a viewer that starts with it.
    pub(crate) fn head(&self, framing: Framing) -> &Bytes {
        self.head.get_or_init(|| self.preamble.headers.head(self.span.start).into()).get(framing)
    }

    /// The same for a viewer that had another configuration.
    pub(crate) fn headers(&self, framing: Framing) -> &Bytes {
        self.headers
            .get_or_init(|| self.preamble.headers.change(self.span.start).into())
            .get(framing)
    }
}

/// What players need before frames of a configuration.
#[derive(Debug)]
pub(crate) struct Preamble {
    /// Counts the configurations of a broadcast.
    pub(crate) generation: u64,
    pub(crate) config: Arc<Config>,
    pub(crate) headers: Box<dyn Headers>,
}

/// A configuration in one format.
pub(crate) trait Headers: Debug + Send + Sync {
    /// For a viewer that starts at this media time.
    fn head(&self, time_ms: u64) -> Framed;

    /// For a viewer that had another configuration until this media time.
    fn change(&self, time_ms: u64) -> Framed;
}

/// Tags being written, with room before them.
#[derive(Debug)]
pub(crate) struct FrameBuffer(BytesMut);

impl FrameBuffer {
    /// For this many bytes of tags.
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        let mut buffer = BytesMut::with_capacity(MAX_HEADER_BYTES + capacity);
        buffer.put_bytes(0, MAX_HEADER_BYTES);
        Self(buffer)
    }

    /// Buffer to which tags are appended.
    pub(crate) fn tags(&mut self) -> &mut BytesMut {
        &mut self.0
    }

    /// Bytes of tags written.
    pub(crate) fn len(&self) -> usize {
        self.0.len() - MAX_HEADER_BYTES
    }

    /// Puts the WebSocket header right before the tags.
    pub(crate) fn finish(self) -> Framed {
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

/// The same media for all kinds of viewers.
#[derive(Debug)]
pub(crate) struct Framed {
    len: usize,
    plain: Bytes,
    websocket: Bytes,
    rtmp: OnceLock<Bytes>,
}

impl Framed {
    /// For [`Framing::Messages`] and [`Framing::Ts`] alone.
    pub(crate) fn messages(plain: Bytes) -> Self {
        Self { len: plain.len(), plain, websocket: Bytes::new(), rtmp: OnceLock::new() }
    }

    pub(super) fn get(&self, framing: Framing) -> &Bytes {
        match framing {
            Framing::Plain | Framing::Messages | Framing::Ts => &self.plain,
            Framing::WebSocket => &self.websocket,
            Framing::Rtmp => self.rtmp.get_or_init(|| messages(&self.plain)),
        }
    }
}
