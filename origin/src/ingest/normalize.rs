//! Turns packets as publishers send them into tracks and access units in one clean form. Pure.
//!
//! Out: checked codec configurations and samples for [`media::segmenter`]: H.264 and H.265 with four-byte lengths and
//! whole frames, raw AAC, other codecs as MP4 stores them. A payload is copied only where it changes.
//!
//! `video` and `audio` read one track each, with `frames` for codecs that need no repair; `health` decides whether the
//! push can be served. One bad packet or track does not end a push.

mod audio;
mod frames;
mod health;
mod other_tracks;
mod video;

use std::borrow::Cow;

use base::text::clip;
use media::manifest::{MORE_CODECS_SINCE, RENDER_VERSION};
use media::packet::{Packet, Unusable};
use media::segmenter::Sample;
use media::track::{Track, TrackId};
use media::{Error, Warning};

use self::audio::Audio;
use self::health::{Fault, Health};
pub use self::health::{KEY_FRAME_PATIENCE_MS, PATIENCE_MS};
pub use self::other_tracks::{MAX_OTHER_TRACKS, OtherTracks};
use self::video::Video;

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
    /// Video will follow but has no configuration yet; with the timestamp of a frame that is skipped for that.
    VideoExpected(Option<u32>),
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
    pub fn resume(render_version: u16, tracks: &[Track]) -> Self {
        let mut ingest = Self { health: Health::resume(), ..Self::new(render_version) };
        for track in tracks {
            match track.id {
                TrackId::Video => ingest.video.resume(track),
                TrackId::Audio => ingest.audio = Audio::resume(track),
            }
        }
        ingest
    }

    /// Reads the next packet of a main track, or hints, and appends the results to `out`.
    ///
    /// # Errors
    /// When nothing that can be served has come for [`PATIENCE_MS`], or no key frame for
    /// [`KEY_FRAME_PATIENCE_MS`]. The error names what came instead; the push ends.
    pub fn take(&mut self, at: Arrival, packet: Packet, out: &mut Vec<Event>) -> Result<(), Error> {
        let known = out.len();
        let track = match (&packet, packet.track()) {
            (Packet::Hints(hints), _) => {
                self.video.frame_rate = hints.plausible_frame_rate().or(self.video.frame_rate);
                self.audio.sample_rate = hints.sample_rate.or(self.audio.sample_rate);
                return Ok(());
            }
            (Packet::Data { data }, _) => {
                self.video.attach(data, out);
                return Ok(());
            }
            (Packet::Unconverted(why), _) => {
                self.health.unconverted(at.now_ms, clip(why));
                return Ok(());
            }
            (_, Some((track, 0))) => track,
            _ => return Ok(()),
        };
        if track == TrackId::Audio {
            // A fault of the held video frame shows with the next one, too.
            let _ = self.video.expire(at.now_ms, out);
        }
        let result = usable(packet, self.render_version, out).and_then(|packet| match packet {
            Some(packet) if track == TrackId::Video => self.video.take(at, packet, out),
            Some(packet) => self.audio.take(at, packet, out),
            None => Ok(()),
        });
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
        warnings.extend(self.video.has_open_gops().then_some(Warning::OpenGop));
        warnings.extend(self.video.is_interlaced().then_some(Warning::Interlaced));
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
}

/// `packet`, unless it is to be ignored or nodes of `render_version` cannot render its codec.
fn usable(
    packet: Packet,
    render_version: u16,
    out: &mut Vec<Event>,
) -> Result<Option<Packet>, Fault> {
    let ignored = match packet {
        Packet::Config { codec, ref data, .. } | Packet::Frame { codec, ref data, .. } => {
            match codec.since() {
                None => return Err(Fault::Unsupported(codec.name().into())),
                Some(_) if data.is_empty() => "an empty packet".into(),
                Some(since) if since <= render_version => return Ok(Some(packet)),
                Some(_) => {
                    let name = format!("{} before all nodes are upgraded", codec.name());
                    return Err(Fault::Unsupported(name));
                }
            }
        }
        Packet::Unusable { reason: Unusable::Ignored(what), .. } => what,
        Packet::Unusable { reason: Unusable::Unsupported(name), .. } => {
            return Err(Fault::Unsupported(clip(&name)));
        }
        Packet::Unusable { reason: Unusable::Malformed(why), .. } => {
            return Err(Fault::Undecodable(clip(&why).into()));
        }
        Packet::EndOfSequence { .. }
        | Packet::Hints(_)
        | Packet::Data { .. }
        | Packet::Uplink(_)
        | Packet::Unconverted(_) => return Ok(Some(packet)),
    };
    out.push(Event::Ignored(ignored));
    Ok(None)
}

#[cfg(test)]
pub(crate) mod tests;
