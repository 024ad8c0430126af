//! Media messages as encoders send them → tracks and access units in one clean form. Pure.
//!
//! In: FLV tag bodies, out of RTMP or a contribution link, with the time. Out: checked codec
//! configurations and samples for [`media::segmenter`]: H.264 and H.265 with four-byte lengths and whole pictures,
//! raw AAC, other codecs as MP4 has them. A payload is copied only where it changes. Timestamps pass through
//! untouched; the timeline is the segmenter's.
//!
//! `picture` and `sound` read one track each, with `frames` where a codec needs no repair; `health` judges whether what
//! comes can be served. One bad message or track does not end a push.

mod audio;
mod frames;
mod health;
mod other_tracks;
mod video;

use std::borrow::Cow;

use media::amf0::{self, Amf0};
use media::flv::{self, Body};
use media::manifest::{MORE_CODECS_SINCE, RENDER_VERSION};
use media::segmenter::Sample;
use media::track::{Track, TrackId};
use media::{Error, Warning};

use self::audio::Audio;
use self::health::{Fault, Health};
pub use self::health::{KEY_FRAME_PATIENCE_MS, PATIENCE_MS};
pub use self::other_tracks::OtherTracks;
use self::video::Video;
use crate::ingest::IngestMessage as Message;

/// Frame rates a publisher may hint at; anything else is noise.
const FRAME_RATES: std::ops::RangeInclusive<f64> = 1.0..=240.0;

/// Results of a message.
#[derive(Debug)]
pub enum Event {
    /// A codec configuration. The same one may come again.
    Track {
        /// The track it configures.
        track: Track,
        /// Frames per second as the stream or its metadata claim.
        frame_rate: Option<f64>,
    },
    /// An access unit.
    Sample(Sample),
    /// Of no use; the text says why.
    Ignored(Cow<'static, str>),
}

/// Time and number of a message in its push.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// Milliseconds of the room's clock.
    pub now_ms: u64,
    /// The number of the message. A sample made of several has the last one's.
    pub message_number: u64,
}

/// Reads the messages of one push.
#[derive(Debug)]
pub struct Ingest {
    /// Version of the rendered bytes, which not all codecs are in.
    render_version: u16,
    video: Video,
    audio: Audio,
    health: Health,
}

impl Default for Ingest {
    fn default() -> Self {
        Self::new(RENDER_VERSION)
    }
}

impl Ingest {
    /// For a push whose stream is rendered in this version: only codecs of it are taken.
    #[must_use]
    pub fn new(render_version: u16) -> Self {
        Self {
            render_version,
            video: Video::new(render_version >= MORE_CODECS_SINCE),
            audio: Audio::default(),
            health: Health::default(),
        }
    }

    /// Goes on with a push that another home has read so far, by the tracks that it had: the push may never
    /// tell its configurations again.
    #[must_use]
    pub fn go_on(render_version: u16, tracks: &[Track]) -> Self {
        let mut ingest = Self { health: Health::go_on(), ..Self::new(render_version) };
        for track in tracks {
            match track.id {
                TrackId::Video => ingest.video.go_on(track),
                TrackId::Audio => ingest.audio = Audio::go_on(track),
            }
        }
        ingest
    }

    /// Reads the next message and says what it makes known, in order.
    ///
    /// # Errors
    /// When nothing that can be served has come for [`PATIENCE_MS`], or no key frame for
    /// [`KEY_FRAME_PATIENCE_MS`]. The error names what came instead; the push ends.
    pub fn take(
        &mut self,
        at: Arrival,
        message: Message,
        out: &mut Vec<Event>,
    ) -> Result<(), Error> {
        let known = out.len();
        let (track, result) = match message {
            Message::Metadata { payload, .. } => {
                // Hints only: metadata that cannot be read hints at nothing.
                for value in amf0::read_all(&payload).unwrap_or_default() {
                    self.note(&value);
                }
                return Ok(());
            }
            Message::Numbered { .. } => return Ok(()),
            // An empty one says nothing, or silence (E-RTMP v2, "Enhanced Audio").
            Message::Video { payload, .. } | Message::Audio { payload, .. }
                if payload.is_empty() =>
            {
                out.push(Event::Ignored("an empty message".into()));
                return Ok(());
            }
            Message::Video { timestamp_ms, payload } => {
                let body = self.known(flv::video::parse(&payload));
                (TrackId::Video, body.and_then(|body| self.video.take(at, timestamp_ms, body, out)))
            }
            Message::Audio { timestamp_ms, payload } => {
                // A fault of a picture that had waited shows with the next one, too.
                let _ = self.video.expire(at.now_ms, out);
                let body = self.known(flv::audio::parse(&payload));
                (TrackId::Audio, body.and_then(|body| self.audio.take(at, timestamp_ms, body, out)))
            }
        };
        let verdict = result.or_else(|fault| {
            out.push(Event::Ignored(fault.to_string().into()));
            self.health.bad(at.now_ms, track, fault)
        });
        for event in &out[known..] {
            if let Event::Sample(sample) = event {
                self.health.good(at.now_ms, sample.track, sample.key)?;
            }
        }
        verdict
    }

    /// Faults of a push that is served nevertheless; each kind once.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        self.health.warnings(&mut warnings);
        warnings.extend(self.video.rare_format().map(Warning::RareFormat));
        let codecs = [self.video.codec(), self.audio.codec()];
        warnings.extend(codecs.into_iter().flatten().filter_map(Warning::of_codec));
        if self.video.has_equal_stamps() {
            warnings.push(Warning::EqualTimestamps);
        }
        if self.audio.is_made() {
            warnings.push(Warning::AacConfiguration);
        }
        warnings
    }

    /// A body whose codec all nodes can render.
    fn known(&self, body: Result<Body, Error>) -> Result<Body, Fault> {
        let body = body?;
        match &body {
            Body::SequenceHeader { codec, .. } | Body::Frame { codec, .. }
                if codec.since().is_none_or(|since| since > self.render_version) =>
            {
                Err(Fault::Unsupported(format!("{} before all nodes are upgraded", codec.name())))
            }
            _ => Ok(body),
        }
    }

    fn note(&mut self, values: &Amf0) {
        let claimed = values.get("framerate").or_else(|| values.get("videoframerate"));
        let claimed = claimed.and_then(Amf0::as_f64);
        if let Some(rate) = claimed.filter(|rate| FRAME_RATES.contains(rate)) {
            self.video.frame_rate = Some(rate);
        }
        let claimed = values.get("audiosamplerate").and_then(Amf0::as_f64);
        self.audio.sample_rate = claimed.or(self.audio.sample_rate);
    }
}

#[cfg(test)]
mod tests;
