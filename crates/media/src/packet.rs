//! Demultiplexed input of a publisher: the form in which every ingest protocol delivers media.
//!
//! Packets are unchecked. H.264 and H.265 may use start codes or length prefixes, with parameter sets in band or in a
//! [`Packet::Config`]; AAC may be raw or ADTS. The room's home normalises them.
//!
//! Packets travel between nodes in their serde form, so variants are append-only. `data` is sent beside it, uncopied.

use std::borrow::Cow;
use std::num::NonZeroU32;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::Codec;
use crate::error::Error;
use crate::track::TrackId;

/// One unit of a publisher's stream. `track` is 0 for the main video and audio; further video tracks become renditions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Packet {
    /// The decoder configuration of the frames that follow, as MP4 stores it.
    Config {
        track: u8,
        codec: Codec,
        #[serde(skip)]
        data: Bytes,
    },
    /// An access unit, or some slices of one. `key` marks the points from which a new home can start without a past;
    /// the normaliser finds key frames by their bytes.
    Frame {
        track: u8,
        codec: Codec,
        timing: Timing,
        key: bool,
        #[serde(skip)]
        data: Bytes,
    },
    /// The end of a coded sequence. A new configuration may follow.
    EndOfSequence { kind: TrackId, track: u8 },
    /// Input without usable media. The home counts it, warns of it, and ends a push that has nothing else.
    Unusable { kind: TrackId, track: u8, reason: Unusable },
    /// Properties that the publisher announces.
    Hints(Hints),
    /// Timed data for FLV viewers: the body of a script tag. It travels with the next video frame.
    Data {
        #[serde(skip)]
        data: Bytes,
    },
    /// The audio that follows is silence, because its conversion has failed for this reason.
    Unconverted(String),
    /// Statistics of the publisher's connection.
    Uplink(Uplink),
}

/// The audio track on which a push repeats the Opus that was converted to AAC, for WebRTC viewers.
pub const ORIGINAL_OPUS_TRACK: u8 = u8::MAX;

/// Quality of a publisher's connection, from protocols that measure it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uplink {
    /// Round-trip time, once it is measured.
    pub rtt_ms: Option<u32>,
    /// Packets of 1,000 that were lost in the last seconds, before retransmission.
    pub loss_permille: u16,
    /// Losses of this push that retransmission did not repair in time.
    pub unrecovered: u64,
    /// Time for which the receiver waits for retransmissions, if it is fixed.
    pub latency_ms: Option<u32>,
}

/// Timestamps of a frame on the publisher's clock, which may start anywhere but must be common to all tracks.
///
/// A protocol unwraps its timestamps; only a wrap at 2^32 ms is seamless otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// Decode time in ticks.
    pub dts: i64,
    /// Presentation time in ticks.
    pub pts: i64,
    /// Ticks per second.
    pub timescale: NonZeroU32,
}

/// Reasons why input is unusable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unusable {
    /// It is valid but not needed; the text describes it.
    Ignored(Cow<'static, str>),
    /// Its codec, named here, is not supported.
    Unsupported(Cow<'static, str>),
    /// It violates its format.
    Malformed(String),
}

/// Announced properties of a stream, unchecked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Hints {
    /// Video frames per second.
    pub frame_rate: Option<f64>,
    /// Video bit rate in kbit/s.
    pub video_kbps: Option<f64>,
    /// Audio bit rate in kbit/s.
    pub audio_kbps: Option<f64>,
    /// Audio samples per second.
    pub sample_rate: Option<f64>,
}

impl Packet {
    /// The kind and number of its track; none for what belongs to no track.
    #[must_use]
    pub fn track(&self) -> Option<(TrackId, u8)> {
        match *self {
            Self::Config { track, codec, .. } | Self::Frame { track, codec, .. } => {
                Some((if codec.is_video() { TrackId::Video } else { TrackId::Audio }, track))
            }
            Self::EndOfSequence { kind, track } | Self::Unusable { kind, track, .. } => {
                Some((kind, track))
            }
            Self::Hints(_) | Self::Data { .. } | Self::Unconverted(_) | Self::Uplink(_) => None,
        }
    }

    /// The decode time of a frame, in microseconds.
    #[must_use]
    pub fn time_us(&self) -> Option<i64> {
        let Self::Frame { timing, .. } = self else { return None };
        Some(timing.microseconds(timing.dts))
    }

    /// Moves a frame in time.
    pub fn shift(&mut self, by_us: i64) {
        if let Self::Frame { timing, .. } = self {
            let [dts, pts] =
                [timing.dts, timing.pts].map(|it| timing.microseconds(it).saturating_add(by_us));
            *timing = Timing { dts, pts, timescale: MICROSECONDS };
        }
    }

    /// Its coded bytes, if it has any.
    #[must_use]
    pub fn data(&self) -> Option<&Bytes> {
        let (Self::Config { data, .. } | Self::Frame { data, .. } | Self::Data { data }) = self
        else {
            return None;
        };
        Some(data)
    }
}

impl Timing {
    /// From a decode time and a composition offset in milliseconds.
    #[must_use]
    pub fn from_ms(dts_ms: u32, cts_ms: i32) -> Self {
        let dts = i64::from(dts_ms);
        Self { dts, pts: dts + i64::from(cts_ms), timescale: MILLISECONDS }
    }

    /// The decode time as the timeline takes it: milliseconds modulo 2^32. The timeline restores the exact times of
    /// constant frame rates, and counts audio in samples.
    #[must_use]
    pub fn dts_ms(&self) -> u32 {
        self.milliseconds(self.dts) as u32
    }

    /// Presentation minus decode time in milliseconds, within the 24 bits for which the timeline is made.
    #[must_use]
    pub fn cts_ms(&self) -> i32 {
        self.milliseconds(self.pts.saturating_sub(self.dts)).clamp(-0x80_0000, 0x7f_ffff) as i32
    }

    /// Limited, so that sums and differences of times do not overflow.
    fn microseconds(&self, ticks: i64) -> i64 {
        (i128::from(ticks) * 1_000_000 / i128::from(self.timescale.get())).clamp(-1 << 58, 1 << 58)
            as i64
    }

    fn milliseconds(&self, ticks: i64) -> i128 {
        let (ticks, timescale) = (i128::from(ticks), i128::from(self.timescale.get()));
        match self.timescale {
            MILLISECONDS => ticks,
            _ => (ticks * 1000 + timescale / 2).div_euclid(timescale),
        }
    }
}

const MICROSECONDS: NonZeroU32 = NonZeroU32::new(1_000_000).expect("not zero");
const MILLISECONDS: NonZeroU32 = NonZeroU32::new(1000).expect("not zero");

impl Hints {
    /// The frame rate, unless it is implausible.
    #[must_use]
    pub fn plausible_frame_rate(&self) -> Option<f64> {
        self.frame_rate.filter(|rate| (1.0..=240.0).contains(rate))
    }

    /// The bit rate of video and audio together in kbit/s, if that of the video is announced and believable.
    #[must_use]
    pub fn plausible_kbps(&self) -> Option<u64> {
        let video = self.video_kbps.filter(|kbps| (16.0..=1_000_000.0).contains(kbps))?;
        let audio = self.audio_kbps.filter(|kbps| (0.0..=10_000.0).contains(kbps));
        Some((video + audio.unwrap_or_default()) as u64)
    }
}

impl From<Error> for Unusable {
    fn from(error: Error) -> Self {
        match error {
            Error::Unsupported { name, .. } => Self::Unsupported(name.into()),
            error => Self::Malformed(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_round_to_milliseconds() {
        for (dts, pts, timescale, expected) in [
            (3_003, 9_009, 90_000, (33, 67)),
            (6_006, 3_003, 90_000, (67, -33)),
            (-90, -90, 90_000, (u32::MAX, 0)),
            (90 << 32, 90 << 32, 90_000, (0, 0)),
            (1_024, 1_024, 44_100, (23, 0)),
            (i64::MIN, i64::MAX, 1, (0, 0x7f_ffff)),
        ] {
            let timing = Timing { dts, pts, timescale: NonZeroU32::new(timescale).unwrap() };
            assert_eq!((timing.dts_ms(), timing.cts_ms()), expected, "{timing:?}");
        }
    }
}
