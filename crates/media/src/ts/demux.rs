//! Reads a live transport stream (ISO/IEC 13818-1) into packets.
//!
//! In: bytes in chunks of any size, starting anywhere, with losses. Out: [`Packet`]s of one program's video and audio
//! track, on one unwrapped 90 kHz clock. Damage costs the frames up to the next key frame, never the stream.

mod audio;
mod opus;
mod pes;
mod program;
mod stream;
#[cfg(test)]
mod tests;
mod video;

use self::pes::Clock;
use self::program::{Declared, Tables};
use self::stream::Stream;
use super::packets::PACKET_BYTES;
use crate::packet::Packet;
use crate::track::TrackId;

const SYNC: u8 = 0x47;

/// The demultiplexer of one stream.
#[derive(Debug, Default)]
pub struct Demuxer {
    /// Less than two packets.
    unread: Vec<u8>,
    is_synchronized: bool,
    tables: Tables,
    /// The number of the program that was asked for.
    wanted: Option<u16>,
    /// The program's tracks as its last table declared them.
    declared: Option<Vec<Declared>>,
    /// The tracks that are read: at most one of each kind.
    streams: Vec<Stream>,
    clock: Clock,
}

/// The payload of a transport packet.
#[derive(Debug, Clone, Copy)]
struct Payload<'a> {
    pid: u16,
    /// Whether a PES packet or a section starts in it.
    is_start: bool,
    /// The continuity counter, unless the packet announces a discontinuity.
    counter: Option<u8>,
    is_scrambled: bool,
    /// Whether its adaptation field ends with stuffing.
    is_stuffed: bool,
    bytes: &'a [u8],
}

/// A video or audio track that is not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skipped {
    /// The number of its program.
    pub program: u16,
    /// Its packet identifier.
    pub pid: u16,
    /// The name of its codec.
    pub codec: &'static str,
}

impl Demuxer {
    /// Reads the program of this number. Without one, it reads the first with usable video, or else with usable audio.
    #[must_use]
    pub fn of_program(number: Option<u16>) -> Self {
        Self { wanted: number, ..Self::default() }
    }

    /// The numbers of the stream's programs.
    pub fn programs(&self) -> impl Iterator<Item = u16> {
        self.tables.programs.iter().map(|program| program.number)
    }

    /// Reads the next bytes and appends the packets that they complete to `out`.
    pub fn push(&mut self, bytes: &[u8], out: &mut Vec<Packet>) {
        let mut unread = std::mem::take(&mut self.unread);
        if unread.is_empty() {
            unread.extend_from_slice(self.read(bytes, out));
        } else {
            unread.extend_from_slice(bytes);
            let left = self.read(&unread, out).len();
            unread.drain(..unread.len() - left);
        }
        self.unread = unread;
    }

    /// The stream has ended: appends the frames that waited for their successors.
    pub fn finish(&mut self, out: &mut Vec<Packet>) {
        self.streams.iter_mut().for_each(|stream| stream.finish(&mut self.clock, out));
    }

    /// Whether the table of a program has been read.
    #[must_use]
    pub fn has_program(&self) -> bool {
        self.declared.is_some()
    }

    /// The tracks of all programs that are not read.
    pub fn skipped(&self) -> impl Iterator<Item = Skipped> {
        self.tables.programs.iter().flat_map(|program| {
            let is_read = |track: &Declared| self.streams.iter().any(|it| it.declared == *track);
            let skipped = program.tracks.iter().flatten().filter(move |track| !is_read(track));
            skipped.map(|it| Skipped { program: program.number, pid: it.pid, codec: it.name() })
        })
    }

    /// Reads whole packets, and returns the rest.
    fn read<'a>(&mut self, mut bytes: &'a [u8], out: &mut Vec<Packet>) -> &'a [u8] {
        // A start is trusted once the next packet confirms it.
        while bytes.len() >= PACKET_BYTES + usize::from(!self.is_synchronized) {
            self.is_synchronized =
                bytes[0] == SYNC && (self.is_synchronized || bytes[PACKET_BYTES] == SYNC);
            if !self.is_synchronized {
                bytes =
                    &bytes[memchr::memchr(SYNC, &bytes[1..]).map_or(bytes.len(), |at| at + 1)..];
                continue;
            }
            let packet;
            (packet, bytes) = bytes.split_at(PACKET_BYTES);
            if let Some(payload) = Payload::of(packet) {
                self.take(payload, out);
            }
        }
        bytes
    }

    fn take(&mut self, payload: Payload<'_>, out: &mut Vec<Packet>) {
        if let Some(stream) = self.streams.iter_mut().find(|it| it.declared.pid == payload.pid) {
            stream.take(payload, &mut self.clock, out);
        } else if self.tables.take(payload)
            && let Some(declared) = self.tables.choose(self.wanted).and_then(|it| it.tracks.clone())
            // Some encoders change the table without a new version, so its content decides.
            && self.declared.as_ref() != Some(&declared)
        {
            self.select(&declared, out);
            self.declared = Some(declared);
        }
    }

    /// Of each kind, reads the first track with the most usable codec, or else reports the first.
    fn select(&mut self, declared: &[Declared], out: &mut Vec<Packet>) {
        let mut earlier = std::mem::take(&mut self.streams);
        for kind in [TrackId::Video, TrackId::Audio] {
            let of_kind = declared.iter().filter(|track| track.kind == kind);
            let Some(track) = of_kind.min_by_key(|track| track.rank()) else { continue };
            let known = earlier.iter().position(|stream| stream.declared == *track);
            if known.is_none() && kind == TrackId::Video && track.codec.is_ok() {
                // A sequence will follow, so the room does not start without video.
                out.push(Packet::EndOfSequence { kind, track: 0 });
            }
            self.streams
                .push(known.map_or_else(|| Stream::new(*track), |at| earlier.swap_remove(at)));
        }
    }
}

impl<'a> Payload<'a> {
    /// None for a packet that is damaged or has no payload (2.4.3.2).
    fn of(packet: &'a [u8]) -> Option<Self> {
        let ([_, flags, low, control], body) = packet.split_first_chunk()?;
        if flags & 0x80 != 0 || control & 0x10 == 0 {
            return None;
        }
        let (adaptation, bytes) = match control & 0x20 {
            0 => (&[][..], body),
            _ => body[1..].split_at_checked(body[0].into())?,
        };
        let is_discontinuous = adaptation.first().is_some_and(|flags| flags & 0x80 != 0);
        Some(Self {
            pid: u16::from_be_bytes([flags & 0x1f, *low]),
            is_start: flags & 0x40 != 0,
            counter: (!is_discontinuous).then_some(control & 15),
            is_scrambled: control & 0xc0 != 0,
            is_stuffed: control & 0x20 != 0 && matches!(adaptation, [] | [0] | [.., 0xff]),
            bytes,
        })
    }
}
