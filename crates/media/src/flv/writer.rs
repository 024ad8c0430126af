//! Writes what FLV viewers read: header, metadata, sequence headers and tags.
//!
//! In: a [`Config`] and [`Frame`]s on the room's timeline. Out: bytes appended to a buffer the caller
//! sized with [`TagForm::tag_len`] and [`TagForm::preamble_len`], so that a chunk of many tags is one buffer. H.264 is
//! always written as codec 7 and AAC as sound format 10: players that know no FourCC read them too.
//! Nothing here is per viewer, so equal input gives equal bytes on every edge.

use bytes::{BufMut, BytesMut};

use super::{MAX_BODY_BYTES, TagKind, is_timed_data};
use crate::amf0::{self, Amf0};
use crate::codec::nal::NalCodec;
use crate::codec::{Codec, flac};
use crate::error::Error;
use crate::frame::Frame;
use crate::manifest::Config;
use crate::track::{Params, Track, TrackId};

/// Tag header, FLV E.4.1.
const TAG_HEADER_LEN: usize = 11;
/// The size of the tag, repeated behind it.
const PREVIOUS_TAG_SIZE_LEN: usize = 4;
/// File header and the first previous-tag size, FLV E.2 and E.3.
const FILE_HEADER_LEN: usize = 13;
/// Frame type and codec, packet type, composition time (FLV, E.4.3.1).
const LEGACY_VIDEO_HEADER_LEN: usize = 5;
/// Sound format and packet type (FLV, E.4.2.1).
const AAC_HEADER_LEN: usize = 2;
/// Packet type and FourCC (E-RTMP v2).
const ENHANCED_HEADER_LEN: usize = 5;
/// The composition time behind it, of HEVC alone.
const COMPOSITION_TIME_LEN: usize = 3;

/// `SoundFormat` 10; AAC always says 44 kHz, 16 bits, stereo and means its own configuration.
const AAC_BYTE: u8 = 0xaf;
const CODEC_AVC: u8 = 7;
const CODEC_AAC: u8 = 10;
/// The number that Chinese CDNs and players use for HEVC.
const CODEC_HEVC: u8 = 12;

/// `IsExHeader` of video, and `SoundFormat` 9 of audio.
const ENHANCED_VIDEO: u8 = 0x80;
const ENHANCED_AUDIO: u8 = 0x90;

/// TagForm of HEVC in the tags. Other codecs have one form each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TagForm {
    /// By its FourCC, as Enhanced RTMP says.
    #[default]
    FourCc,
    /// As codec 12, for players that know no FourCC.
    HevcAsCodec12,
}

/// Names of a codec in FLV.
pub(super) enum Syntax {
    Legacy(u8),
    Enhanced(&'static [u8; 4]),
}

impl Syntax {
    /// `videocodecid` or `audiocodecid`: a FourCC counts as a number.
    fn number(&self) -> u32 {
        match self {
            Self::Legacy(id) => u32::from(*id),
            Self::Enhanced(four_cc) => u32::from_be_bytes(**four_cc),
        }
    }
}

/// The timestamp of a tick on a track's clock: milliseconds, rounded to the nearest, modulo 2^32 as FLV
/// and RTMP carry them.
#[must_use]
pub fn timestamp_ms(track: &Track, ticks: u64) -> u32 {
    time_ms(track, ticks) as u32
}

/// The same before it wraps.
#[must_use]
pub fn time_ms(track: &Track, ticks: u64) -> u64 {
    milliseconds(ticks, track.timescale)
}

impl TagForm {
    pub(super) fn syntax(self, codec: Codec) -> Result<Syntax, Error> {
        Ok(match codec {
            Codec::Avc => Syntax::Legacy(CODEC_AVC),
            Codec::Aac => Syntax::Legacy(CODEC_AAC),
            Codec::Hevc if self == Self::HevcAsCodec12 => Syntax::Legacy(CODEC_HEVC),
            Codec::Hevc => Syntax::Enhanced(b"hvc1"),
            Codec::Av1 => Syntax::Enhanced(b"av01"),
            Codec::Vp9 => Syntax::Enhanced(b"vp09"),
            Codec::Opus => Syntax::Enhanced(b"Opus"),
            Codec::Flac => Syntax::Enhanced(b"fLaC"),
            Codec::Ac3 => Syntax::Enhanced(b"ac-3"),
            Codec::Eac3 => Syntax::Enhanced(b"ec-3"),
            Codec::Mp3 | Codec::Alaw | Codec::Mulaw => {
                return Err(Error::Unsupported { what: "FLV track", name: codec.name().into() });
            }
        })
    }

    /// Bytes of a frame's body before its payload.
    fn frame_header_len(self, codec: Codec) -> usize {
        match codec {
            Codec::Avc => LEGACY_VIDEO_HEADER_LEN,
            Codec::Aac => AAC_HEADER_LEN,
            Codec::Hevc if self == Self::HevcAsCodec12 => LEGACY_VIDEO_HEADER_LEN,
            Codec::Hevc => ENHANCED_HEADER_LEN + COMPOSITION_TIME_LEN,
            _ => ENHANCED_HEADER_LEN,
        }
    }

    /// The bytes [`Self::write_tag`] appends for this frame.
    #[must_use]
    pub fn tag_len(self, track: &Track, frame: &Frame) -> usize {
        framed(frame.payload.len() + self.frame_header_len(track.codec))
    }

    /// As [`Self::write_tag`], with the frame's AMF data as script tags before it.
    ///
    /// # Errors
    /// As [`Self::write_tag`].
    pub fn write_frame(
        self,
        out: &mut BytesMut,
        track: &Track,
        frame: &Frame,
    ) -> Result<(), Error> {
        let split = NalCodec::of(track.codec).and_then(|codec| codec.split_amf(&frame.payload));
        let Some((bodies, payload)) = split else { return self.write_tag(out, track, frame) };
        for body in bodies.iter().filter(|body| is_timed_data(body)) {
            begin(out, TagKind::Script, timestamp_ms(track, frame.dts), body.len())?;
            out.put_slice(body);
            finish(out, framed(body.len()));
        }
        self.write_tag(out, track, &Frame { payload, ..frame.clone() })
    }

    /// Appends one tag: header, body, previous-tag size.
    ///
    /// # Errors
    /// [`Error::TooLarge`] when the body is over [`MAX_BODY_BYTES`]; nothing is written then.
    pub fn write_tag(self, out: &mut BytesMut, track: &Track, frame: &Frame) -> Result<(), Error> {
        debug_assert_eq!(track.id, frame.track);
        let syntax = self.syntax(track.codec)?;
        let dts_ms = milliseconds(frame.dts, track.timescale);
        let body_len = self.frame_header_len(track.codec) + frame.payload.len();
        let frame_type = if frame.key { 1 << 4 } else { 2 << 4 };
        match frame.track {
            TrackId::Video => {
                begin(out, TagKind::Video, dts_ms as u32, body_len)?;
                match syntax {
                    Syntax::Legacy(codec) => out.put_slice(&[frame_type | codec, 1]),
                    Syntax::Enhanced(four_cc) => {
                        out.put_u8(ENHANCED_VIDEO | frame_type | 1);
                        out.put_slice(four_cc);
                    }
                }
                if matches!(track.codec, Codec::Avc | Codec::Hevc) {
                    let pts = frame.dts.saturating_add_signed(i64::from(frame.cts));
                    put_si24(out, milliseconds(pts, track.timescale) as i64 - dts_ms as i64);
                }
            }
            TrackId::Audio => {
                begin(out, TagKind::Audio, dts_ms as u32, body_len)?;
                match syntax {
                    Syntax::Legacy(_) => out.put_slice(&[AAC_BYTE, 1]),
                    Syntax::Enhanced(four_cc) => {
                        out.put_u8(ENHANCED_AUDIO | 1);
                        out.put_slice(four_cc);
                    }
                }
            }
        }
        out.put_slice(&frame.payload);
        finish(out, framed(body_len));
        Ok(())
    }

    /// The bytes [`Self::write_preamble`] appends.
    #[must_use]
    pub fn preamble_len(self, config: &Config, frame_rate_milli: Option<u32>) -> usize {
        FILE_HEADER_LEN
            + framed(self.metadata(config, frame_rate_milli).len())
            + self.sequence_headers_len(config)
    }

    /// Appends what a stream begins with: file header with truthful flags, `onMetaData`, and the sequence
    /// headers. `timestamp_ms` is that of the first media tag to follow; the sequence headers carry it.
    ///
    /// # Errors
    /// As [`Self::write_sequence_headers`].
    pub fn write_preamble(
        self,
        out: &mut BytesMut,
        config: &Config,
        frame_rate_milli: Option<u32>,
        timestamp_ms: u32,
    ) -> Result<(), Error> {
        let audio = config.track(TrackId::Audio).is_some();
        let video = config.track(TrackId::Video).is_some();
        out.put_slice(b"FLV\x01");
        out.put_u8(u8::from(audio) << 2 | u8::from(video));
        out.put_u32(9);
        out.put_u32(0);
        let script = self.metadata(config, frame_rate_milli);
        // FFmpeg takes metadata at any other time than 0 for a subtitle stream.
        begin(out, TagKind::Script, 0, script.len())?;
        out.put_slice(&script);
        finish(out, framed(script.len()));
        self.write_sequence_headers(out, config, timestamp_ms)
    }

    /// The bytes [`Self::write_sequence_headers`] appends.
    #[must_use]
    pub fn sequence_headers_len(self, config: &Config) -> usize {
        config.tracks.iter().map(|track| framed(self.sequence_header_body_len(track))).sum()
    }

    fn sequence_header_body_len(self, track: &Track) -> usize {
        let head = match track.codec {
            Codec::Hevc if self == Self::FourCc => ENHANCED_HEADER_LEN,
            Codec::Flac => ENHANCED_HEADER_LEN + flac::PREFIX.len(),
            // These have no configuration.
            Codec::Ac3 | Codec::Eac3 => return ENHANCED_HEADER_LEN,
            codec => self.frame_header_len(codec),
        };
        head + track.config.len()
    }

    /// Appends the sequence header of every track: at the start, and again where a configuration changes.
    ///
    /// # Errors
    /// When a track's codec has no FLV form here, or its record is over [`MAX_BODY_BYTES`].
    pub fn write_sequence_headers(
        self,
        out: &mut BytesMut,
        config: &Config,
        timestamp_ms: u32,
    ) -> Result<(), Error> {
        for track in &config.tracks {
            let body_len = self.sequence_header_body_len(track);
            let syntax = self.syntax(track.codec)?;
            match track.id {
                TrackId::Video => {
                    begin(out, TagKind::Video, timestamp_ms, body_len)?;
                    match syntax {
                        Syntax::Legacy(codec) => out.put_slice(&[1 << 4 | codec, 0, 0, 0, 0]),
                        Syntax::Enhanced(four_cc) => {
                            out.put_u8(ENHANCED_VIDEO | 1 << 4);
                            out.put_slice(four_cc);
                        }
                    }
                }
                TrackId::Audio => {
                    begin(out, TagKind::Audio, timestamp_ms, body_len)?;
                    match syntax {
                        Syntax::Legacy(_) => out.put_slice(&[AAC_BYTE, 0]),
                        Syntax::Enhanced(four_cc) => {
                            out.put_u8(ENHANCED_AUDIO);
                            out.put_slice(four_cc);
                        }
                    }
                }
            }
            match track.codec {
                Codec::Ac3 | Codec::Eac3 => {}
                Codec::Flac => {
                    out.put_slice(&flac::PREFIX);
                    out.put_slice(&track.config);
                }
                _ => out.put_slice(&track.config),
            }
            finish(out, framed(body_len));
        }
        Ok(())
    }

    /// `onMetaData` (FLV, E.5): what is there and how it is laid out; no duration and no file size, for the
    /// stream has neither.
    fn metadata(self, config: &Config, frame_rate_milli: Option<u32>) -> Vec<u8> {
        let mut members: Vec<(String, Amf0)> = Vec::new();
        let mut put = |name: &str, value: Amf0| members.push((name.into(), value));
        let number = |value: u32| Amf0::Number(f64::from(value));
        let codec_id = |track: Option<&Track>| {
            let syntax = track.and_then(|track| self.syntax(track.codec).ok());
            number(syntax.map_or(0, |syntax| syntax.number()))
        };
        let video = config.track(TrackId::Video);
        let audio = config.track(TrackId::Audio);
        put("hasVideo", Amf0::Boolean(video.is_some()));
        put("hasAudio", Amf0::Boolean(audio.is_some()));
        put("hasMetadata", Amf0::Boolean(true));
        if let Some(Params::Video { width, height }) = video.map(|t| t.params) {
            put("width", number(u32::from(width)));
            put("height", number(u32::from(height)));
            put("videocodecid", codec_id(video));
            if let Some(milli) = frame_rate_milli {
                put("framerate", Amf0::Number(f64::from(milli) / 1000.0));
            }
        }
        if let Some(Params::Audio { sample_rate, channels, .. }) = audio.map(|t| t.params) {
            put("audiocodecid", codec_id(audio));
            put("audiosamplerate", number(sample_rate));
            put("audiosamplesize", number(16));
            put("stereo", Amf0::Boolean(channels > 1));
        }
        let mut out = Vec::with_capacity(256);
        amf0::write(&mut out, &Amf0::String("onMetaData".into()));
        amf0::write(&mut out, &Amf0::EcmaArray(members));
        out
    }
}

/// Appends `tags`, which [`TagForm::write_frame`] wrote, with `bytes` of filler data in their first video frame. Decoders
/// discard it, as they do that of encoders with a constant bit rate. Returns false, and appends nothing, without such a
/// frame.
pub fn write_filled(out: &mut BytesMut, tags: &[u8], codec: NalCodec, bytes: usize) -> bool {
    let mut rest = tags;
    while let [kind, a, b, c, ..] = *rest {
        let body_len = u32::from_be_bytes([0, a, b, c]) as usize;
        let Some((tag, behind)) = rest.split_at_checked(framed(body_len)) else { break };
        let unit_len = codec.filler_header().len() + bytes + 1;
        let filled_len = body_len + 4 + unit_len;
        if kind == TagKind::Video as u8 && filled_len <= MAX_BODY_BYTES {
            out.put_slice(&tags[..=tags.len() - rest.len()]);
            out.put_uint(filled_len as u64, 3);
            out.put_slice(&tag[4..TAG_HEADER_LEN + body_len]);
            out.put_u32(unit_len as u32);
            out.put_slice(codec.filler_header());
            out.put_bytes(0xff, bytes);
            out.put_u8(0x80);
            finish(out, framed(filled_len));
            out.put_slice(behind);
            return true;
        }
        rest = behind;
    }
    false
}

/// Appends the first of `tags` with another timestamp. Returns false, and appends nothing, unless that is video.
pub fn write_retimed(out: &mut BytesMut, tags: &[u8], timestamp: u32) -> bool {
    let [kind, a, b, c, ..] = *tags else { return false };
    let body_len = u32::from_be_bytes([0, a, b, c]) as usize;
    let rest = tags.get(TAG_HEADER_LEN..framed(body_len)).filter(|_| kind == TagKind::Video as u8);
    rest.filter(|_| begin(out, TagKind::Video, timestamp, body_len).is_ok())
        .map(|rest| out.put_slice(rest))
        .is_some()
}

fn framed(body_len: usize) -> usize {
    TAG_HEADER_LEN + body_len + PREVIOUS_TAG_SIZE_LEN
}

/// Writes a tag header. The timestamp's high byte stands behind its low three.
fn begin(out: &mut BytesMut, kind: TagKind, timestamp: u32, body_len: usize) -> Result<(), Error> {
    if body_len > MAX_BODY_BYTES {
        return Err(Error::TooLarge {
            what: "FLV tag body bytes",
            found: body_len as u64,
            limit: MAX_BODY_BYTES as u64,
        });
    }
    out.put_u8(kind as u8);
    out.put_uint(body_len as u64, 3);
    out.put_uint(u64::from(timestamp & 0xff_ffff), 3);
    out.put_u8((timestamp >> 24) as u8);
    out.put_uint(0, 3); // stream id
    Ok(())
}

/// Writes the previous-tag size of a tag that took `framed_len` bytes with it.
fn finish(out: &mut BytesMut, framed_len: usize) {
    out.put_u32((framed_len - PREVIOUS_TAG_SIZE_LEN) as u32);
}

/// A composition time beyond 24 bits (over two hours) cannot be said; the nearest that can is.
pub(super) fn put_si24(out: &mut BytesMut, value: i64) {
    let value = value.clamp(-0x80_0000, 0x7f_ffff);
    out.put_uint((value & 0xff_ffff) as u64, 3);
}

/// Ticks to the nearest millisecond, without overflow over the whole range of ticks.
fn milliseconds(ticks: u64, timescale: u32) -> u64 {
    let timescale = u64::from(timescale.max(1));
    let (seconds, rest) = (ticks / timescale, ticks % timescale);
    seconds.wrapping_mul(1000).wrapping_add((rest * 1000 + timescale / 2) / timescale)
}
