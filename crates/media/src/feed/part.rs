//! A published part: its frames, and its rendered forms, each rendered once on first demand.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::error::Error;
use crate::fmp4;
use crate::frame::Frame;
use crate::manifest::{Config, Epoch, PartMeta, TrackTimes};
use crate::track::{TrackId, Tracks};
use crate::ts;

/// A part whose bytes are all here. Shared by all readers of an edge.
#[derive(Debug, Clone)]
pub struct Part {
    /// The epoch its name carries.
    pub epoch: Epoch,
    /// Its entry in the manifest.
    pub meta: PartMeta,
    /// Its start on each track's clock.
    pub start: TrackTimes,
    /// The configuration of its samples.
    pub config: Arc<Config>,
    /// Its frames in arrival order.
    pub frames: Vec<Frame>,
    fmp4: OnceLock<Result<Bytes, Error>>,
    audio: OnceLock<Result<Bytes, Error>>,
    /// The segment that ends with this part, as MPEG-TS.
    ts: OnceLock<Result<Bytes, Error>>,
    /// Whether the payloads of `frames` lie in `fmp4`.
    is_compact: bool,
}

impl Part {
    pub(super) fn new(
        epoch: Epoch,
        meta: PartMeta,
        start: TrackTimes,
        config: Arc<Config>,
        frames: Vec<Frame>,
    ) -> Self {
        let (fmp4, audio, ts) = Default::default();
        Self { epoch, meta, start, config, frames, fmp4, audio, ts, is_compact: false }
    }

    pub(super) fn is_rendered(&self) -> bool {
        self.fmp4.get().is_some()
    }

    /// An equal part that holds its media once, if this one holds it both as frames and rendered.
    pub(super) fn compacted(&self) -> Option<Self> {
        let rendered = self.fmp4.get().filter(|_| !self.is_compact)?.as_ref().ok()?;
        let mut part = Self { is_compact: true, ..self.clone() };
        fmp4::share_payloads(&self.config, rendered, &mut part.frames);
        Some(part)
    }

    /// The MPEG-TS form of the segment that consists of `parts`; rendered at most once.
    ///
    /// # Errors
    /// As [`ts::segment`].
    pub fn ts_segment(parts: &[Arc<Self>]) -> Result<Bytes, Error> {
        let last = parts.last().ok_or_else(|| Error::invalid("MPEG-TS", "no parts"))?;
        let frames = parts.iter().flat_map(|part| &part.frames);
        last.ts.get_or_init(|| ts::segment(&last.config, last.meta.msn, frames)).clone()
    }

    /// The CMAF chunk (`moof` and `mdat`) of this part; rendered at most once.
    ///
    /// # Errors
    /// When the frames cannot be expressed; the home's segmenter never produces such.
    pub fn fmp4(&self) -> Result<Bytes, Error> {
        self.fmp4
            .get_or_init(|| {
                fmp4::part(&self.config, self.meta.part, self.start, self.meta.end, &self.frames)
            })
            .clone()
    }

    /// The same with `tracks` alone: a part of the rendition that shows them.
    ///
    /// # Errors
    /// As [`Self::fmp4`]; also when it has none of these tracks.
    pub fn rendition(&self, tracks: Tracks) -> Result<Bytes, Error> {
        match tracks {
            Tracks::All => self.fmp4(),
            Tracks::Audio => self.audio.get_or_init(|| self.render_audio()).clone(),
        }
    }

    fn render_audio(&self) -> Result<Bytes, Error> {
        let config = self.config.select(Tracks::Audio);
        let is_audio = |frame: &&Frame| frame.track == TrackId::Audio;
        let frames: Vec<Frame> = self.frames.iter().filter(is_audio).cloned().collect();
        match frames.is_empty() {
            true => fmp4::empty_part(&config, self.meta.part, self.start),
            false => fmp4::part(&config, self.meta.part, self.start, self.meta.end, &frames),
        }
    }
}

impl PartialEq for Part {
    fn eq(&self, other: &Self) -> bool {
        self.epoch == other.epoch && self.meta == other.meta && self.frames == other.frames
    }
}
impl Eq for Part {}
