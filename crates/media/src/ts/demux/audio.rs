//! Splits the payloads of PES packets into audio frames, each with its own time.
//!
//! Encoders pack up to a third of a second into one payload, and some let a frame span two.

use bytes::Bytes;

use super::opus;
use crate::codec::aac::{AudioConfig, adts, latm};
use crate::codec::{Codec, ac3};
use crate::packet::{Packet, Timing, Unusable};
use crate::track::{Params, Track, TrackId, VIDEO_TIMESCALE};

const ADTS_HEADER_BYTES: usize = 7;

/// The way in which a transport stream delimits the frames of a codec.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    Adts,
    Latm,
    /// Also E-AC-3.
    Ac3,
    Opus {
        channels: u8,
    },
}

impl Framing {
    /// The length of the frame that `bytes` begins with, or more than it has while the header is incomplete.
    fn frame_bytes(self, bytes: &[u8]) -> Option<usize> {
        match self {
            Self::Adts => adts_frame_bytes(bytes),
            Self::Latm => latm::frame_bytes(bytes),
            Self::Ac3 => ac3::frame_bytes(bytes),
            Self::Opus { .. } => opus::unit(bytes).map(|packet| packet.end),
        }
    }

    fn damage(self) -> Unusable {
        Unusable::Malformed(
            match self {
                Self::Adts => "AAC without valid ADTS headers or timestamps",
                Self::Latm => "AAC without valid LATM headers or timestamps",
                Self::Ac3 => "AC-3 without valid headers or timestamps",
                Self::Opus { .. } => "Opus without valid headers or timestamps",
            }
            .into(),
        )
    }
}

#[derive(Debug)]
pub(super) struct Splitter {
    framing: Framing,
    /// The start of a frame; at most 64 KiB by its length field.
    partial: Vec<u8>,
    clock: Option<Clock>,
    /// The configuration in force, with the sample rate and the frame length of AAC.
    config: Option<(Bytes, u32, u16)>,
    latm: latm::Reader,
}

/// The last timestamp, and what has followed it.
#[derive(Debug)]
struct Clock {
    start: Timing,
    samples: i64,
    /// Frames whose length is not known before the configuration.
    unread: i64,
}

impl Splitter {
    pub(super) fn new(framing: Framing) -> Self {
        let latm = latm::Reader::default();
        Self { framing, partial: Vec::new(), clock: None, config: None, latm }
    }

    /// `timing` belongs to the first frame that starts in `payload`.
    pub(super) fn split(
        &mut self,
        mut timing: Option<Timing>,
        payload: &Bytes,
        out: &mut Vec<Packet>,
    ) {
        let mut rest = match self.partial.is_empty() {
            true => payload.clone(),
            false => [&self.partial[..], payload].concat().into(),
        };
        let (mut fault, mut is_damaged) = (None, false);
        while !rest.is_empty() {
            let Some(length) = self.framing.frame_bytes(&rest) else {
                (is_damaged, rest) = (true, rest.slice(1..));
                continue;
            };
            if rest.len() <= payload.len()
                && let Some(start) = timing.take()
            {
                self.clock = Some(Clock { start, samples: 0, unread: 0 });
            }
            if length > rest.len() {
                break;
            }
            fault = self.frame(rest.split_to(length), out).err().or(fault);
        }
        self.partial = rest.into();
        let reason = fault.or_else(|| is_damaged.then(|| self.framing.damage()));
        out.extend(reason.map(|reason| Packet::Unusable {
            kind: TrackId::Audio,
            track: 0,
            reason,
        }));
    }

    pub(super) fn forget_partial(&mut self) {
        self.partial.clear();
    }

    fn frame(&mut self, mut bytes: Bytes, out: &mut Vec<Packet>) -> Result<(), Unusable> {
        let framing = self.framing;
        match framing {
            Framing::Adts => {
                let frame = adts::split(&mut bytes).ok_or_else(|| framing.damage())?;
                // Browsers refuse a stream with such audio, and its video with it.
                if frame.has_custom_layout() {
                    let name = "AAC with a custom channel layout, such as 5.1(side) or quad";
                    return Err(Unusable::Unsupported(name.into()));
                }
                self.aac(&frame.config, frame.payload, out)
            }
            Framing::Latm => {
                let Some((config, units)) = self.latm.read(&bytes)? else {
                    self.clock.iter_mut().for_each(|clock| clock.unread += 1);
                    return Ok(());
                };
                units.into_iter().try_for_each(|unit| self.aac(&config, unit, out))
            }
            Framing::Ac3 if !ac3::is_main(&bytes) => Ok(()),
            Framing::Ac3 => {
                let track = ac3::track(&bytes)?;
                self.emit(track.codec, length_of(&track), bytes, out)
            }
            Framing::Opus { channels } => {
                let packet = bytes.slice(opus::unit(&bytes).ok_or_else(|| framing.damage())?);
                let length =
                    (crate::codec::opus::SAMPLE_RATE, crate::codec::opus::samples(&packet)?);
                if self.config.is_none() {
                    let data = self.config.insert((opus::header(channels), 0, 0)).0.clone();
                    out.push(Packet::Config { track: 0, codec: Codec::Opus, data });
                }
                self.emit(Codec::Opus, length, packet, out)
            }
        }
    }

    fn aac(&mut self, config: &[u8], unit: Bytes, out: &mut Vec<Packet>) -> Result<(), Unusable> {
        let length = match &self.config {
            Some((known, rate, samples)) if known == config => (*rate, *samples),
            _ => {
                let data = Bytes::copy_from_slice(config);

                let (rate, samples) = length_of(&AudioConfig::parse(&data)?.track());
                self.config = Some((data.clone(), rate, samples));
                out.push(Packet::Config { track: 0, codec: Codec::Aac, data });
                (rate, samples)
            }
        };
        self.emit(Codec::Aac, length, unit, out)
    }

    fn emit(
        &mut self,
        codec: Codec,
        (rate, samples): (u32, u16),
        data: Bytes,
        out: &mut Vec<Packet>,
    ) -> Result<(), Unusable> {
        let clock = self.clock.as_mut().ok_or_else(|| self.framing.damage())?;
        clock.samples += std::mem::take(&mut clock.unread) * i64::from(samples);
        let later = clock.samples * i64::from(VIDEO_TIMESCALE) / i64::from(rate.max(1));
        clock.samples += i64::from(samples);
        let pts = clock.start.pts.wrapping_add(later);
        let timing = Timing { dts: pts, pts, ..clock.start };
        out.push(Packet::Frame { track: 0, codec, timing, key: true, data });
        Ok(())
    }
}

/// The sample rate, and the samples of a frame.
fn length_of(track: &Track) -> (u32, u16) {
    match track.params {
        Params::Audio { sample_rate, frame_samples, .. } => (sample_rate, frame_samples),
        Params::Video { .. } => (0, 0),
    }
}

/// ISO/IEC 13818-7, 6.2.
fn adts_frame_bytes(bytes: &[u8]) -> Option<usize> {
    let [0xff, second, _, fourth, fifth, sixth, ..] = *bytes else {
        return (bytes.first() == Some(&0xff)).then_some(ADTS_HEADER_BYTES);
    };
    let length = usize::from(fourth & 3) << 11 | usize::from(fifth) << 3 | usize::from(sixth >> 5);
    (second & 0xf6 == 0xf0 && length > ADTS_HEADER_BYTES).then_some(length)
}
