//! The two tables that describe a program (ISO/IEC 13818-1, 2.4.4).

use bytes::BufMut as _;

pub(super) const PAT_PID: u16 = 0;
pub(super) const PMT_PID: u16 = 0x1000;
const PROGRAM: u16 = 1;

/// The program association table.
pub(super) fn pat() -> Vec<u8> {
    let mut body = Vec::new();
    body.put_u16(PROGRAM);
    body.put_u16(0xe000 | PMT_PID);
    section(0, 0, &body)
}

/// The program map table of `streams`, each by its type and PID.
pub(super) fn pmt(clock_pid: u16, streams: impl Iterator<Item = (u8, u16)>) -> Vec<u8> {
    let (mut body, mut version) = (Vec::new(), 0);
    body.put_u16(0xe000 | clock_pid);
    body.put_u16(0xf000);
    for (stream_type, pid) in streams {
        body.put_u8(stream_type);
        body.put_u16(0xe000 | pid);
        body.put_u16(0xf000);
        // A demultiplexer reads a table again only if its version differs. These five bits do for our three types.
        version ^= stream_type & 0x1f;
    }
    section(2, version, &body)
}

fn section(table: u8, version: u8, body: &[u8]) -> Vec<u8> {
    let mut out = vec![table];
    out.put_u16(0xb000 | (5 + body.len() + 4) as u16);
    out.put_u16(PROGRAM);
    // In force now, and the first of one section.
    out.put_slice(&[0xc1 | version << 1, 0, 0]);
    out.put_slice(body);
    out.put_u32(crc(&out));
    out
}

/// CRC-32/MPEG-2 (annex A).
pub(super) fn crc(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc << 1) ^ if crc >> 31 == 1 { 0x04c1_1db7 } else { 0 };
    bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ (u32::from(*byte) << 24), shift))
}
