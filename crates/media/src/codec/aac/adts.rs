//! AAC with ADTS headers, or with no configuration at all.
//!
//! In: the payloads of audio messages. Out: raw access units, and an `AudioSpecificConfig` made from the
//! headers ([`split`]) or from what the frames themselves show ([`Guess`]). [`Header`] writes the headers.

use bytes::{Buf, Bytes};

use super::{AudioConfig, BitReader, CONFIG, RATES, object_type, sample_rate, silence};
use crate::error::Error;

/// The most frames read from one message; the rest of it is dropped.
pub const MAX_FRAMES: usize = 64;

/// Stamps span so much of a stream before its sample rate is guessed from them, in milliseconds.
const GUESS_MS: u32 = 400;

/// Frames seen at least before a guess.
const GUESS_FRAMES: u32 = 4;

/// A frame without its ADTS header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdtsFrame {
    /// The configuration that the header stands for.
    pub config: [u8; 2],
    /// The access unit; a view into the message.
    pub payload: Bytes,
}

impl AdtsFrame {
    /// Whether its channels are those of a program configuration element in the stream.
    #[must_use]
    pub fn has_custom_layout(&self) -> bool {
        self.config[1] >> 3 & 15 == 0
    }
}

/// Takes the next frame off a payload; `None` when it does not begin with an ADTS header
/// (ISO/IEC 13818-7, 6.2). No raw access unit begins like one: it would be empty.
pub fn split(payload: &mut Bytes) -> Option<AdtsFrame> {
    let [0xff, second, third, fourth, fifth, sixth, _, ..] = payload[..] else { return None };
    // The sync word goes on, and the layer is 0.
    if second & 0xf6 != 0xf0 {
        return None;
    }
    let header = if second & 1 == 1 { 7 } else { 9 };
    let (object_type, rate) = ((third >> 6) + 1, third >> 2 & 15);
    let layout = (third & 1) << 2 | fourth >> 6;
    let len = usize::from(fourth & 3) << 11 | usize::from(fifth) << 3 | usize::from(sixth >> 5);
    // A length that cannot be right leaves the whole message to this frame.
    let len = if (header..=payload.len()).contains(&len) { len } else { payload.len() };
    let mut frame = payload.split_to(len);
    frame.advance(header.min(len));
    Some(AdtsFrame { config: config(object_type, rate, layout), payload: frame })
}

/// The ADTS header of a configuration. HE-AAC is announced as its core; decoders find the rest in the frames.
#[derive(Debug, Clone, Copy)]
pub struct Header {
    profile: u8,
    rate_index: u8,
    layout: u8,
}

impl Header {
    /// The header for an `AudioSpecificConfig`.
    ///
    /// # Errors
    /// [`Error::Unsupported`] names what a header cannot express.
    pub fn of(config: &Bytes) -> Result<Self, Error> {
        let parsed = AudioConfig::parse(config)?;
        let unfit = |what| Error::Unsupported { what: "ADTS", name: format!("AAC with {what}") };
        let mut reader = BitReader::new(config, CONFIG);
        object_type(&mut reader)?;
        let core_rate = sample_rate(&mut reader)?;
        let rate_index = RATES.iter().position(|rate| *rate == core_rate);
        let rate_index = rate_index.ok_or_else(|| unfit("an unusual sample rate"))? as u8;
        match reader.bits(4)? as u8 {
            _ if !parsed.frame_samples.is_multiple_of(1024) => Err(unfit("frames of 960 samples")),
            layout @ 1..=7 => Ok(Self { profile: parsed.core_object_type - 1, rate_index, layout }),
            _ => Err(unfit("an unusual channel layout")),
        }
    }

    /// The bytes before an access unit of `len` bytes.
    ///
    /// # Errors
    /// When it is too large for the header's length field.
    pub fn before(self, len: usize) -> Result<[u8; 7], Error> {
        const MAX_BYTES: usize = (1 << 13) - 1;
        let (Self { profile, rate_index, layout }, len) = (self, len + 7);
        if len > MAX_BYTES {
            let (found, limit) = (len as u64, MAX_BYTES as u64);
            return Err(Error::TooLarge { what: "ADTS frame bytes", found, limit });
        }
        let third = profile << 6 | rate_index << 2 | layout >> 2;
        let fourth = layout << 6 | (len >> 11) as u8;
        Ok([0xff, 0xf1, third, fourth, (len >> 3) as u8, (len << 5) as u8 | 0x1f, 0xfc])
    }
}

/// An `AudioSpecificConfig` of frames with 1024 samples (ISO/IEC 14496-3, 1.6.2.1).
fn config(object_type: u8, rate_index: u8, layout: u8) -> [u8; 2] {
    [object_type << 3 | rate_index >> 1, (rate_index & 1) << 7 | layout << 3]
}

/// Finds out the configuration of AAC-LC whose encoder never tells it.
#[derive(Debug, Clone, Default)]
pub struct Guess {
    first_ms: Option<u32>,
    last_ms: u32,
    frames: u32,
    layout: Option<u8>,
}

impl Guess {
    /// Notes a frame; returns the configuration once it shows. `hint` is the sample rate that metadata
    /// claims: it counts where the stamps do not contradict it.
    pub fn note(
        &mut self,
        timestamp_ms: u32,
        payload: &[u8],
        hint: Option<f64>,
    ) -> Option<[u8; 2]> {
        // `id_syn_ele` of the first element: one channel or a pair (ISO/IEC 14496-3, Table 4.85).
        match payload.first().map(|first| first >> 5) {
            Some(0) => self.layout = self.layout.or(Some(1)),
            Some(1) => self.layout = self.layout.or(Some(2)),
            _ => {}
        }
        let first_ms = *self.first_ms.get_or_insert(timestamp_ms);
        let span_ms = timestamp_ms.wrapping_sub(first_ms);
        if span_ms < self.last_ms || span_ms > 10 * GUESS_MS {
            *self = Self { first_ms: Some(timestamp_ms), layout: self.layout, ..Self::default() };
            return None;
        }
        self.last_ms = span_ms;
        self.frames += 1;
        let spans = self.frames - 1;
        if span_ms < GUESS_MS || spans < GUESS_FRAMES {
            return None;
        }
        let measured = f64::from(spans) * 1_024_000.0 / f64::from(span_ms);
        let distance = |rate: f64| (rate / measured).ln().abs();
        // Neighbours in the table are 8 % apart at least.
        let claimed = hint.filter(|rate| distance(*rate) < 0.06).unwrap_or(measured);
        let off = |rate: u32| (f64::from(rate) / claimed).ln().abs();
        let nearest = (0..RATES.len()).min_by(|a, b| off(RATES[*a]).total_cmp(&off(RATES[*b])))?;
        let layout = self.layout.unwrap_or(2);
        debug_assert!(!silence::elements(usize::from(layout)).is_empty());
        Some(config(object_type::LC, nearest as u8, layout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::aac::AudioConfig;

    /// A header for a frame of `len` bytes, of 48 kHz stereo AAC-LC.
    fn header(len: usize, has_crc: bool) -> Vec<u8> {
        let len = len + if has_crc { 9 } else { 7 };
        let mut header = vec![0xff, 0xf1, 0x4c, 0x80 | (len >> 11) as u8, (len >> 3) as u8];
        header.extend([(len << 5) as u8 | 0x1f, 0xfc]);
        if has_crc {
            header[1] = 0xf0;
            header.extend([1, 2]);
        }
        header
    }

    #[test]
    fn adts_headers_are_removed() {
        let mut message =
            Bytes::from([&header(3, false)[..], b"one", &header(3, true), b"two"].concat());
        for expected in [&b"one"[..], b"two"] {
            let frame = split(&mut message).unwrap();
            assert_eq!((frame.config, &frame.payload[..]), ([0x11, 0x90], expected));
        }
        assert_eq!(split(&mut message), None);
        let mut raw = Bytes::from_static(&[0x21, 0x10, 4, 0, 0, 0, 0, 0]);
        assert_eq!(split(&mut raw), None);
        // A length past the end, and one too small for the header.
        for len in [900, 0] {
            let mut wrong = Bytes::from([&header(len, false)[..], b"all"].concat());
            if len == 0 {
                wrong =
                    Bytes::from([&[0xff, 0xf1, 0x4c, 0x80, 0, 0x1f, 0xfc][..], b"all"].concat());
            }
            assert_eq!(split(&mut wrong).unwrap().payload, &b"all"[..]);
        }
    }

    #[test]
    fn missing_configuration_is_estimated() {
        // Sample rate, first byte of each frame, metadata's claim; rate and channels found.
        for (rate, first, hint, found) in [
            (48_000, 0x21, None, (48_000, 2)),
            (44_100, 0x01, None, (44_100, 1)),
            (44_100, 0x21, Some(48_000.0), (44_100, 2)),
            (8_000, 0x01, Some(8_000.0), (8_000, 1)),
            (24_000, 0xc1, Some(48_000.0), (24_000, 2)),
        ] {
            let mut guess = Guess::default();
            let frames = (0_u32..).map(|n| u32::MAX.wrapping_add(n * 1_024_000 / rate));
            let config = frames.take(60).find_map(|at| guess.note(at, &[first, 0], hint)).unwrap();
            let config = AudioConfig::parse(&Bytes::copy_from_slice(&config)).unwrap();
            assert_eq!((config.sample_rate, config.channels), found, "{rate}");
        }
        let mut still = Guess::default();
        assert!((0..1_000).all(|_| still.note(5, &[0x21], None).is_none()));
    }
}
