//! PES packets, and the transport packets that carry them (ISO/IEC 13818-1, 2.4.3).

use std::collections::BTreeMap;

use bytes::{BufMut as _, Bytes};

use crate::manifest::Msn;
use crate::track::TrackId;

pub(super) const PACKET_BYTES: usize = 188;
/// What follows the header of a transport packet.
const PAYLOAD_BYTES: usize = PACKET_BYTES - 4;
/// An adaptation field with its length, its flags and a clock reference.
const CLOCK_BYTES: usize = 8;
/// Values of a continuity counter.
const COUNTS: usize = 16;

/// The PES packet of one frame.
pub(super) struct Pes {
    pid: u16,
    pub(super) dts: u64,
    /// The program clock at its start, on the stream that carries the clock.
    pub(super) clock: Option<u64>,
    /// Written only with a clock.
    pub(super) is_random_access: bool,
    /// Its header, to which the frame is appended.
    pub(super) bytes: Vec<u8>,
    header_len: usize,
}

impl Pes {
    /// A header with an open length, which only video may keep.
    pub(super) fn new(pid: u16, track: TrackId, pts: u64, dts: u64) -> Self {
        let stream_id = if track == TrackId::Video { 0xe0 } else { 0xc0 };
        // 0x84: the payload begins with an access unit.
        let mut bytes = vec![0, 0, 1, stream_id, 0, 0, 0x84];
        if pts == dts {
            bytes.put_slice(&[0x80, 5]);
            put_timestamp(&mut bytes, 2, pts);
        } else {
            bytes.put_slice(&[0xc0, 10]);
            put_timestamp(&mut bytes, 3, pts);
            put_timestamp(&mut bytes, 1, dts);
        }
        Self { pid, dts, clock: None, is_random_access: false, header_len: bytes.len(), bytes }
    }

    /// Enters the length of a complete packet; it stays open if it is too large for the field.
    pub(super) fn set_length(&mut self) {
        let length = u16::try_from(self.bytes.len() - 6).unwrap_or(0);
        self.bytes[4..6].copy_from_slice(&length.to_be_bytes());
    }

    /// The fewest transport packets that hold it.
    fn packets(&self) -> usize {
        (self.bytes.len() + self.clock.map_or(0, |_| CLOCK_BYTES)).div_ceil(PAYLOAD_BYTES)
    }
}

fn put_timestamp(out: &mut Vec<u8>, prefix: u8, ticks: u64) {
    out.put_u8(prefix << 4 | ((ticks >> 29) as u8 & 0x0e) | 1);
    out.put_u16((ticks >> 14) as u16 | 1);
    out.put_u16((ticks << 1) as u16 | 1);
}

/// Writes transport packets.
#[derive(Debug, Default)]
pub(super) struct Writer {
    out: Vec<u8>,
    streams: BTreeMap<u16, Counter>,
}

#[derive(Debug, Default)]
struct Counter {
    written: usize,
    /// Packets beyond the fewest that are still needed for a multiple of [`COUNTS`].
    extra: usize,
}

impl Writer {
    /// A writer for two sections and exactly `units`.
    pub(super) fn new(units: &[Pes]) -> Self {
        let mut fewest = BTreeMap::<u16, usize>::new();
        units.iter().for_each(|unit| *fewest.entry(unit.pid).or_default() += unit.packets());
        let packets: usize = fewest.values().map(|count| count.next_multiple_of(COUNTS)).sum();
        let counter =
            |count: usize| Counter { written: 0, extra: count.next_multiple_of(COUNTS) - count };
        Self {
            out: Vec::with_capacity((2 + packets) * PACKET_BYTES),
            streams: fewest.into_iter().map(|(pid, count)| (pid, counter(count))).collect(),
        }
    }

    /// Writes a table that fits one packet, and that each segment has once.
    pub(super) fn section(&mut self, pid: u16, msn: Msn, section: &[u8]) {
        let end = self.out.len() + PACKET_BYTES;
        put_header(&mut self.out, pid, true, false, (msn.0 % COUNTS as u64) as usize);
        self.out.put_u8(0);
        self.out.put_slice(section);
        self.out.resize(end, 0xff);
    }

    /// Writes a PES packet. Extra transport packets each take one of its last bytes, so its header stays whole.
    pub(super) fn pes(&mut self, unit: &Pes) {
        let counter = self.streams.entry(unit.pid).or_default();
        let spare = (unit.bytes.len() - unit.header_len).saturating_sub(unit.packets());
        let extra = counter.extra.min(spare);
        counter.extra -= extra;
        let (packets, mut rest) = (unit.packets() + extra, &unit.bytes[..]);
        for index in 0..packets {
            let clock = unit.clock.filter(|_| index == 0);
            let room = PAYLOAD_BYTES - clock.map_or(0, |_| CLOCK_BYTES);
            let (payload, after) = rest.split_at(room.min(rest.len() - (packets - 1 - index)));
            let field_len = PAYLOAD_BYTES - payload.len();
            put_header(&mut self.out, unit.pid, index == 0, field_len > 0, counter.written);
            put_adaptation(&mut self.out, field_len, clock, unit.is_random_access);
            self.out.put_slice(payload);
            (rest, counter.written) = (after, counter.written + 1);
        }
    }

    /// Takes the packets that were written so far.
    pub(super) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.out).into()
    }
}

fn put_header(out: &mut Vec<u8>, pid: u16, is_start: bool, has_field: bool, count: usize) {
    out.put_u8(0x47);
    out.put_u16(u16::from(is_start) << 14 | pid);
    out.put_u8(u8::from(has_field) << 5 | 0x10 | (count % COUNTS) as u8);
}

/// Writes an adaptation field of `len` bytes; what a clock leaves of them is stuffing.
fn put_adaptation(out: &mut Vec<u8>, len: usize, clock: Option<u64>, is_random_access: bool) {
    let end = out.len() + len;
    if len > 0 {
        out.put_u8((len - 1) as u8);
    }
    if let Some(clock) = clock {
        out.put_u8(u8::from(is_random_access) << 6 | 0x10);
        out.put_u32((clock >> 1) as u32);
        out.put_slice(&[(clock << 7) as u8 | 0x7e, 0]);
    } else if len > 1 {
        out.put_u8(0);
    }
    out.resize(end, 0xff);
}
