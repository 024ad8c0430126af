//! Splits the payloads of PES packets into AAC frames, each with its own time.
//!
//! Encoders pack up to a third of a second into one payload, and some let a frame span two.

use bytes::Bytes;

use crate::codec::Codec;
use crate::codec::aac::{AudioConfig, adts};
use crate::packet::{Packet, Timing, Unusable};
use crate::track::{TrackId, VIDEO_TIMESCALE};

const HEADER_BYTES: usize = 7;
const FRAME_SAMPLES: i64 = 1024;

#[derive(Debug, Default)]
pub(super) struct Splitter {
    /// The start of a frame; less than 8 KiB by its length field.
    partial: Vec<u8>,
    /// The last timestamp, and the frames since.
    clock: Option<(Timing, i64)>,
    /// The configuration in force, and its sample rate.
    config: Option<([u8; 2], u32)>,
}

impl Splitter {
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
        let mut is_damaged = false;
        while rest.len() >= HEADER_BYTES {
            let Some(length) = frame_bytes(&rest) else {
                is_damaged = true;
                rest =
                    rest.slice(memchr::memchr(0xff, &rest[1..]).map_or(rest.len(), |at| at + 1)..);
                continue;
            };
            if rest.len() <= payload.len()
                && let Some(timing) = timing.take()
            {
                self.clock = Some((timing, 0));
            }
            if length > rest.len() {
                break;
            }
            is_damaged |= self.frame(rest.split_to(length), out).is_none();
        }
        self.partial = rest.into();
        if is_damaged {
            let reason = Unusable::Malformed("AAC without valid ADTS headers or timestamps".into());
            out.push(Packet::Unusable { kind: TrackId::Audio, track: 0, reason });
        }
    }

    pub(super) fn forget_partial(&mut self) {
        self.partial.clear();
    }

    fn frame(&mut self, mut bytes: Bytes, out: &mut Vec<Packet>) -> Option<()> {
        let frame = adts::split(&mut bytes)?;
        let (start, count) = self.clock.as_mut()?;
        let rate = match self.config {
            Some((known, rate)) if known == frame.config => rate,
            _ => {
                let data = Bytes::copy_from_slice(&frame.config);
                let rate = AudioConfig::parse(&data).ok()?.sample_rate;
                out.push(Packet::Config { track: 0, codec: Codec::Aac, data });
                self.config.insert((frame.config, rate)).1
            }
        };
        let later = *count * FRAME_SAMPLES * i64::from(VIDEO_TIMESCALE) / i64::from(rate.max(1));
        let pts = start.pts.wrapping_add(later);
        let timing = Timing { dts: pts, pts, ..*start };
        *count += 1;
        out.push(Packet::Frame {
            track: 0,
            codec: Codec::Aac,
            timing,
            key: true,
            data: frame.payload,
        });
        Some(())
    }
}

/// The length of the frame that `bytes` begins with (ISO/IEC 13818-7, 6.2).
fn frame_bytes(bytes: &[u8]) -> Option<usize> {
    let [0xff, second, _, fourth, fifth, sixth, ..] = *bytes else { return None };
    let length = usize::from(fourth & 3) << 11 | usize::from(fifth) << 3 | usize::from(sixth >> 5);
    (second & 0xf6 == 0xf0 && length > HEADER_BYTES).then_some(length)
}
