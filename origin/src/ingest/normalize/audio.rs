//! The audio track: AAC, whatever way its configuration comes, and other codecs as they are.
//!
//! In: packets of the audio track. Out: raw access units, after a configuration out of a sequence header, out
//! of ADTS headers, or guessed from the frames.

use bytes::Bytes;
use media::Error;
use media::codec::Codec;
use media::codec::aac::AudioConfig;
use media::codec::aac::adts::{self, Guess};
use media::packet::Packet;
use media::segmenter::Sample;
use media::track::{Track, TrackId};

use super::frames::Frames;
use super::health::Fault;
use super::{Arrival, Event};

/// Reads the audio messages of one push.
#[derive(Debug, Default)]
pub(super) struct Audio {
    /// Samples per second as metadata claims.
    pub(super) sample_rate: Option<f64>,
    config: Option<AudioConfig>,
    has_header: bool,
    /// The configuration of the last frame was made here, for want of a sequence header.
    is_made: bool,
    guess: Guess,
    /// Set while the codec is another one than AAC.
    other: Option<Frames>,
}

impl Audio {
    pub(super) fn resume(track: &Track) -> Self {
        if track.codec != Codec::Aac {
            return Self { other: Some(Frames::resume(track)), ..Self::default() };
        }
        Self { config: AudioConfig::parse(&track.config).ok(), ..Self::default() }
    }

    pub(super) fn codec(&self) -> Option<Codec> {
        let aac = self.config.as_ref().map(|_| Codec::Aac);
        self.other.as_ref().map(Frames::codec).or(aac)
    }

    /// The reader of a codec other than AAC.
    fn other(&mut self, codec: Codec) -> &mut Frames {
        if self.other.as_ref().is_none_or(|other| other.codec() != codec) {
            *self = Self { sample_rate: self.sample_rate, ..Self::default() };
        }
        self.other.get_or_insert_with(|| Frames::new(codec))
    }

    /// Whether the encoder leaves its configuration to be found out.
    pub(super) fn is_made(&self) -> bool {
        self.is_made
    }

    pub(super) fn take(
        &mut self,
        at: Arrival,
        packet: Packet,
        out: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        match packet {
            Packet::Config { codec: Codec::Aac, data: config, .. } => {
                let told = match adts::split(&mut config.clone()) {
                    Some(frame) => Bytes::copy_from_slice(&frame.config),
                    None => config,
                };
                self.other = None;
                self.configure(&told, out)?;
                (self.has_header, self.is_made) = (true, false);
                Ok(())
            }
            Packet::Frame { codec: Codec::Aac, timing, data, .. } => {
                self.other = None;
                self.frames(at, timing.dts_ms(), data, out)
            }
            Packet::Config { codec, data, .. } => self.other(codec).configure(data, out),
            Packet::Frame { codec, timing, data, .. } => {
                self.other(codec).take(at, timing.dts_ms(), &data, out)
            }
            _ => Ok(()),
        }
    }

    /// Puts a configuration in force. One that says the same in other words changes nothing.
    fn configure(&mut self, told: &Bytes, out: &mut Vec<Event>) -> Result<(), Error> {
        let told = AudioConfig::parse(told)?;
        let config = self.config.take().filter(|known| known.means(&told)).unwrap_or(told);
        out.push(Event::Track { track: config.track(), frame_rate: None });
        self.config = Some(config);
        Ok(())
    }

    fn frames(
        &mut self,
        at: Arrival,
        timestamp_ms: u32,
        mut payload: Bytes,
        out: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let sample = |timestamp_ms, payload| {
            let track = TrackId::Audio;
            Event::Sample(Sample {
                track,
                timestamp_ms,
                cts_ms: 0,
                key: true,
                payload,
                message_number: at.message_number,
            })
        };
        let Some(mut frame) = adts::split(&mut payload) else {
            if self.config.is_none() {
                let guess = self.guess.note(timestamp_ms, &payload, self.sample_rate);
                let Some(config) = guess else {
                    return Err(Fault::Undecodable("AAC without its configuration".into()));
                };
                self.configure(&Bytes::copy_from_slice(&config), out)?;
            }
            self.is_made = !self.has_header;
            out.push(sample(timestamp_ms, payload));
            return Ok(());
        };
        let mut count = 0;
        loop {
            if !self.has_header {
                self.follow(frame.config, out)?;
            }
            if !frame.payload.is_empty() {
                let later_ms = self.config.as_ref().map_or(0, |config| {
                    count * u32::from(config.frame_samples) * 1_000 / config.sample_rate.max(1)
                });
                out.push(sample(timestamp_ms.wrapping_add(later_ms), frame.payload));
            }
            count += 1;
            match adts::split(&mut payload) {
                Some(next) if (count as usize) < adts::MAX_FRAMES => frame = next,
                _ => return Ok(()),
            }
        }
    }

    /// The configuration is what ADTS headers say.
    fn follow(&mut self, told: [u8; 2], out: &mut Vec<Event>) -> Result<(), Error> {
        self.is_made = true;
        if self.config.as_ref().is_some_and(|config| config.config[..] == told) {
            return Ok(());
        }
        self.configure(&Bytes::copy_from_slice(&told), out)
    }
}
