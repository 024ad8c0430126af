//! What a rendition shows while the source's picture is held: its own last key frame, which has its own size.

use bytes::Bytes;

use crate::codec::nal::NalCodec;
use crate::codec::nal::avc::SkipFrames;
use crate::frame::Frame;
use crate::rendition::SourcePart;
use crate::track::TrackId;

/// Recognises the source's held picture, and follows its frames.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// The source's last key frame, and the timestamp of its publisher's last frame.
    source_key: Option<Bytes>,
    stamp_ms: Option<u32>,
    /// Whether the source repeats that key frame. A slate is not the source's picture.
    is_active: bool,
    skips: Option<Box<SkipFrames>>,
}

impl Held {
    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    /// Whether `part` has a frame of the publisher, before it is [seen](Self::see).
    pub(super) fn is_published(&self, part: &SourcePart) -> bool {
        part.last.is_some_and(|last| Some(last.stamp_ms) != self.stamp_ms)
    }

    /// Takes the next part of the source.
    pub(super) fn see(&mut self, part: &SourcePart, codec: Option<NalCodec>) {
        let key = part.frames.iter().rfind(|frame| frame.track == TrackId::Video && frame.key);
        if self.is_published(part) {
            (self.stamp_ms, self.is_active) = (part.last.map(|last| last.stamp_ms), false);
            self.source_key = key.map(|key| key.payload.clone()).or(self.source_key.take());
        } else if let Some((key, last)) = key.zip(self.source_key.as_ref()) {
            self.is_active = key.payload == repeated(last, codec);
        }
    }

    /// The source's pictures in `part` with those of a track whose last key frame is `key`. Without skip frames for it,
    /// the key frame fills the part: players stop at a gap in the video.
    pub(super) fn pictures(
        &mut self,
        part: &SourcePart,
        (key, cts): (&Bytes, i32),
        codec: Option<NalCodec>,
    ) -> Vec<Frame> {
        let mut pictures = Vec::new();
        for frame in part.frames.iter().filter(|frame| frame.track == TrackId::Video) {
            let skips = self.skips.as_mut().filter(|_| self.is_active && !frame.key);
            if let Some(payload) = skips.and_then(|skips| skips.next()) {
                pictures.push(Frame { cts, payload, ..frame.clone() });
            } else if pictures.is_empty() {
                let payload = repeated(key, codec);
                let has_skips = self.is_active && codec == Some(NalCodec::Avc);
                self.skips = has_skips.then(|| SkipFrames::after(&payload)).flatten().map(Box::new);
                pictures.push(Frame { key: true, cts, payload, ..frame.clone() });
            }
        }
        pictures
    }
}

/// A key frame without its captions and cues, which have been delivered.
pub(super) fn repeated(key: &Bytes, codec: Option<NalCodec>) -> Bytes {
    codec.map_or_else(|| key.clone(), |codec| codec.without_timed_data(key))
}
