//! Collects frames into chunks. Pure: time comes in as an argument.
//!
//! In: frames in the order of the feed. Out: [`Chunk`]s, closed where a key frame or another
//! configuration begins, where one is full, and where the caller says so.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use media::feed::Timed;
use media::flv::writer::{self, TagForm};
use media::manifest::{Config, TrackTimes};
use media::track::TrackId;
use tokio::time::Instant;

use super::headers::{FlvHeaders, TsHeaders};
use crate::protocols::push::chunk::{Chunk, FrameBuffer, Headers, Preamble};

/// A chunk goes out when it has this many bytes, whatever the flush interval: at 25 Mbit/s after
/// 80 ms. It holds at least one frame, however large.
const FULL_BYTES: usize = 256 * 1024;

/// Reasons why the stream cannot go on in one FLV response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Broken {
    /// There are other tracks than before, or another codec in one: players fix both at the start.
    Tracks,
    /// Time went back: the room began anew without its past.
    Timeline,
    /// A frame or configuration has no FLV form.
    Unwritable(media::Error),
}

/// The format of chunks.
#[derive(Debug, Clone, Copy)]
pub(super) enum Container {
    Flv(TagForm),
    Ts,
}

impl From<TagForm> for Container {
    fn from(form: TagForm) -> Self {
        Self::Flv(form)
    }
}

/// The chunk being collected, and what it follows.
#[derive(Debug)]
pub(super) struct Chunker {
    finished: VecDeque<Chunk>,
    open: Option<Open>,
    preamble: Option<Arc<Preamble>>,
    container: Container,
    ts: media::ts::Muxer,
    last: TrackTimes,
    /// Frames are passed over until decoding can start.
    needs_key: bool,
    /// Bytes of the tags that were announced and are not pushed yet.
    expected_bytes: usize,
    end_ms: u64,
    sequence: u64,
    offset: u64,
}

#[derive(Debug)]
struct Open {
    buffer: FrameBuffer,
    key: bool,
    /// From its first frame to just after its last picture.
    span: Range<u64>,
}

impl Chunker {
    pub(super) fn new(container: impl Into<Container>) -> Self {
        Self {
            finished: VecDeque::new(),
            open: None,
            preamble: None,
            container: container.into(),
            ts: media::ts::Muxer::default(),
            last: TrackTimes::default(),
            needs_key: true,
            expected_bytes: 0,
            end_ms: 0,
            sequence: 0,
            offset: 0,
        }
    }

    /// Announces the frames that are pushed next, so that their chunk is allocated once.
    pub(super) fn announce(&mut self, frames: &[Timed]) {
        self.expected_bytes = frames.iter().map(|timed| self.tag_len(timed)).sum();
    }

    fn tag_len(&self, timed: &Timed) -> usize {
        match (self.container, timed.config.track(timed.frame.track)) {
            (Container::Flv(form), Some(track)) => form.tag_len(track, &timed.frame),
            _ => 0,
        }
    }

    /// Adds a frame.
    ///
    /// # Errors
    /// When no viewer's response can go on with it. What came before stays as it is.
    pub(super) fn push(
        &mut self,
        timed: &Timed,
        frame_rate_milli: Option<u32>,
        now: Instant,
    ) -> Result<(), Broken> {
        let (frame, tag_len) = (&timed.frame, self.tag_len(timed));
        let capacity = self.expected_bytes.min(FULL_BYTES).max(tag_len);
        self.expected_bytes = self.expected_bytes.saturating_sub(tag_len);
        let preamble = self.preamble_for(&timed.config, frame_rate_milli, now)?;
        if self.last.get(frame.track).is_some_and(|last| frame.dts < last) {
            return Err(Broken::Timeline);
        }
        self.last.set(frame.track, frame.dts);
        let has_video = timed.config.track(TrackId::Video).is_some();
        let key = frame.key && (frame.track == TrackId::Video || !has_video);
        if self.needs_key && !key {
            return Ok(());
        }
        self.needs_key = false;
        let Some(track) = timed.config.track(frame.track) else { return Ok(()) };
        // Without video every frame is a key frame, and a chunk may hold many.
        if (key && has_video) || self.open.as_ref().is_some_and(|o| o.buffer.len() >= FULL_BYTES) {
            self.seal(now);
        }
        let time_ms = writer::time_ms(track, frame.dts);
        let is_start = key && self.open.is_none();
        let open = self.open.get_or_insert_with(|| Open {
            buffer: FrameBuffer::with_capacity(capacity),
            key,
            span: time_ms..self.end_ms,
        });
        if frame.track == TrackId::Video || !has_video {
            self.end_ms = time_ms + 1;
            open.span.end = self.end_ms;
        }
        debug_assert!(Arc::ptr_eq(self.preamble.as_ref().unwrap_or(&preamble), &preamble));
        let out = open.buffer.tags();
        let written = match self.container {
            Container::Flv(form) => {
                out.reserve(tag_len);
                form.write_frame(out, track, frame)
            }
            Container::Ts => {
                self.ts.frame(&timed.config, frame, is_start).map(|it| out.extend_from_slice(&it))
            }
        };
        written.map_err(Broken::Unwritable)
    }

    /// The frames that follow come after a gap: passes over what cannot be decoded.
    pub(super) fn jump(&mut self) {
        self.needs_key = true;
    }

    /// Whether no frame waits in the open chunk.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_none()
    }

    /// Closes the open chunk, if there is one.
    pub(super) fn seal(&mut self, now: Instant) {
        let (Some(open), Some(preamble)) = (self.open.take(), &self.preamble) else { return };
        let chunk = Chunk::new(
            self.sequence,
            self.offset,
            open.key,
            open.span,
            Arc::clone(preamble),
            now,
            open.buffer.finish(),
        );
        self.sequence += 1;
        self.offset += chunk.len() as u64;
        self.finished.push_back(chunk);
    }

    /// Takes the closed chunks.
    pub(super) fn finished(&mut self) -> impl Iterator<Item = Chunk> + '_ {
        self.finished.drain(..)
    }

    /// The preamble for frames of `config`; another one closes the open chunk.
    fn preamble_for(
        &mut self,
        config: &Arc<Config>,
        frame_rate_milli: Option<u32>,
        now: Instant,
    ) -> Result<Arc<Preamble>, Broken> {
        let generation = match &self.preamble {
            None => 0,
            Some(now) if Arc::ptr_eq(&now.config, config) || now.config.tracks == config.tracks => {
                return Ok(Arc::clone(now));
            }
            Some(now) if kinds(&now.config) != kinds(config) => return Err(Broken::Tracks),
            Some(now) => now.generation + 1,
        };
        self.seal(now);
        let config = Arc::clone(config);
        let headers: Box<dyn Headers> = match self.container {
            Container::Flv(form) => {
                let headers = FlvHeaders::new(Arc::clone(&config), form, frame_rate_milli);
                Box::new(headers.map_err(Broken::Unwritable)?)
            }
            Container::Ts => Box::new(TsHeaders),
        };
        let preamble = Arc::new(Preamble { generation, config, headers });
        self.preamble = Some(Arc::clone(&preamble));
        Ok(preamble)
    }
}

/// Properties that a player cannot change after its start.
fn kinds(config: &Config) -> Vec<(TrackId, media::codec::Codec)> {
    config.tracks.iter().map(|t| (t.id, t.codec)).collect()
}
