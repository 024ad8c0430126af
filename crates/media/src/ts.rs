//! MPEG-TS segments and streams (ISO/IEC 13818-1), for players that cannot play fragmented MP4.
//!
//! In: the frames of a complete segment. Out: a transport stream that decodes by itself. It depends on nothing else, so
//! all edges render the same bytes; a test holds their hash. Continuity counters still run on from one segment to the
//! next: each stream fills a multiple of 16 packets, and the tables count by the media sequence number.

pub mod demux;
mod packets;
mod tables;
#[cfg(test)]
mod tests;

use bytes::{BufMut as _, Bytes};

use self::packets::{PACKET_BYTES, Pes, Writer};
use crate::codec::aac::adts;
use crate::codec::nal::{NalCodec, nal_units};
use crate::error::Error;
use crate::frame::Frame;
use crate::manifest::{Config, Msn};
use crate::track::{Codec, Track, TrackId, VIDEO_TIMESCALE};

/// The media type of a segment.
pub const CONTENT_TYPE: &str = "video/mp2t";

/// Time by which the program clock precedes decode timestamps: 0.7 s for a decoder's buffers.
const DELAY: u64 = 63_000;

/// An elementary stream of the program.
struct Stream<'a> {
    track: &'a Track,
    pid: u16,
    /// Table 2-34.
    stream_type: u8,
    format: Format,
}

/// How frames are delimited in an elementary stream.
enum Format {
    ByteStream(NalCodec),
    Adts(adts::Header),
}

/// Checks that MPEG-TS can carry the tracks of a configuration.
///
/// # Errors
/// [`Error::Unsupported`] names the codec.
pub fn check(config: &Config) -> Result<(), Error> {
    config.tracks.iter().try_for_each(|track| Stream::of(track).map(drop))
}

/// Renders the segment `msn`.
///
/// # Errors
/// As [`check`]; also when a frame is malformed or of a track that `config` lacks.
pub fn segment<'a>(
    config: &Config,
    msn: Msn,
    frames: impl IntoIterator<Item = &'a Frame>,
) -> Result<Bytes, Error> {
    let program = Program::of(config)?;
    let mut units =
        frames.into_iter().map(|frame| program.pes(frame)).collect::<Result<Vec<_>, _>>()?;
    // Stable, so that each track keeps its order.
    units.sort_by_key(|unit| unit.dts);

    let mut writer = Writer::new(&units);
    program.write_tables(&mut writer, msn);
    units.iter().for_each(|unit| writer.pes(unit));
    Ok(writer.take())
}

/// Writes a continuous transport stream frame by frame.
#[derive(Debug, Default)]
pub struct Muxer {
    writer: Writer,
    tables: u64,
}

impl Muxer {
    /// A null packet, which decoders ignore.
    pub const PADDING: [u8; PACKET_BYTES] = {
        let mut packet = [0xff; PACKET_BYTES];
        (packet[0], packet[1], packet[3]) = (0x47, 0x1f, 0x10);
        packet
    };

    /// The packets of `frame`, after the tables if decoding may start here.
    ///
    /// # Errors
    /// As [`segment`].
    pub fn frame(
        &mut self,
        config: &Config,
        frame: &Frame,
        is_start: bool,
    ) -> Result<Bytes, Error> {
        let program = Program::of(config)?;
        let unit = program.pes(frame)?;
        if is_start {
            program.write_tables(&mut self.writer, Msn(self.tables));
            self.tables += 1;
        }
        self.writer.pes(&unit);
        Ok(self.writer.take())
    }
}

struct Program<'a> {
    streams: Vec<Stream<'a>>,
    clock_pid: u16,
}

impl<'a> Program<'a> {
    fn of(config: &'a Config) -> Result<Self, Error> {
        let streams = config.tracks.iter().map(Stream::of).collect::<Result<Vec<_>, _>>()?;
        // Video comes first, if there is any.
        let clock_pid = streams.first().ok_or_else(|| Error::invalid("MPEG-TS", "no tracks"))?.pid;
        Ok(Self { streams, clock_pid })
    }

    fn pes(&self, frame: &Frame) -> Result<Pes, Error> {
        let stream = self.streams.iter().find(|stream| stream.track.id == frame.track);
        let stream = stream.ok_or_else(|| Error::invalid("MPEG-TS", "a frame without a track"))?;
        stream.pes(frame, self.clock_pid)
    }

    /// `count` is that of the tables before them.
    fn write_tables(&self, writer: &mut Writer, count: Msn) {
        let streams = self.streams.iter().map(|stream| (stream.stream_type, stream.pid));
        writer.section(tables::PAT_PID, count, &tables::pat());
        writer.section(tables::PMT_PID, count, &tables::pmt(self.clock_pid, streams));
    }
}

impl<'a> Stream<'a> {
    fn of(track: &'a Track) -> Result<Self, Error> {
        let (stream_type, format) = match track.codec {
            Codec::Avc => (0x1b, Format::ByteStream(NalCodec::Avc)),
            Codec::Hevc => (0x24, Format::ByteStream(NalCodec::Hevc)),
            Codec::Aac => (0x0f, Format::Adts(adts::Header::of(&track.config)?)),
            other => {
                return Err(Error::Unsupported { what: "MPEG-TS", name: other.title().into() });
            }
        };
        let pid = if track.id == TrackId::Video { 0x100 } else { 0x101 };
        Ok(Self { track, pid, stream_type, format })
    }

    fn pes(&self, frame: &Frame, clock_pid: u16) -> Result<Pes, Error> {
        let ticks = u128::from(frame.dts) * u128::from(VIDEO_TIMESCALE)
            / u128::from(self.track.timescale.max(1));
        // Only the low 33 bits are written.
        let clock = ticks as u64;
        let dts = clock.wrapping_add(DELAY);
        let pts = dts.wrapping_add_signed(frame.cts.into());
        let mut pes = Pes::new(self.pid, frame.track, pts, dts);
        pes.clock = (self.pid == clock_pid).then_some(clock);
        pes.is_random_access = frame.key && self.pid == clock_pid;
        match &self.format {
            Format::ByteStream(codec) => self.byte_stream(*codec, frame, &mut pes.bytes)?,
            Format::Adts(header) => {
                pes.bytes.put_slice(&header.before(frame.payload.len())?);
                pes.bytes.put_slice(&frame.payload);
                pes.set_length();
            }
        }
        Ok(pes)
    }

    /// Writes an access unit with start codes, behind the delimiter that section 2.14.1 demands.
    fn byte_stream(&self, codec: NalCodec, frame: &Frame, out: &mut Vec<u8>) -> Result<(), Error> {
        // Homes of earlier releases do not repeat parameter sets.
        let payload = codec.with_parameter_sets(&self.track.config, &frame.payload)?;
        out.reserve(payload.len() + 8);
        let mut put = |nal: &[u8]| {
            out.put_u32(1);
            out.put_slice(nal);
        };
        put(codec.delimiter());
        for nal in nal_units(&payload, 4) {
            let nal = nal?;
            if !codec.is_delimiter(nal) {
                put(nal);
            }
        }
        Ok(())
    }
}
