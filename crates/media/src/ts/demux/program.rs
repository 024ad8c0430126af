//! The tracks of a transport stream's first program, from its PAT and PMT (ISO/IEC 13818-1, 2.4.4).

use super::super::tables::{PAT_PID, crc};
use super::Payload;
use crate::codec::Codec;
use crate::track::TrackId;

/// A video or audio track in a PMT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Declared {
    pub(super) pid: u16,
    pub(super) kind: TrackId,
    /// Its codec, or the name of one that cannot be read.
    pub(super) codec: Result<Codec, &'static str>,
}

impl Declared {
    /// Lower for codecs that more players take.
    pub(super) fn rank(&self) -> u8 {
        self.codec.map_or(2, |codec| u8::from(!codec.is_carried()))
    }

    pub(super) fn name(&self) -> &'static str {
        self.codec.map_or_else(|name| name, Codec::title)
    }
}

#[derive(Debug, Default)]
pub(super) struct Tables {
    pat: Sections,
    pmt: Sections,
    /// Number of the first program, and the PID of its PMT.
    program: Option<(u16, u16)>,
}

impl Tables {
    /// Returns the tracks if `payload` completes the program's PMT.
    pub(super) fn take(&mut self, payload: Payload<'_>) -> Option<Vec<Declared>> {
        if payload.pid == PAT_PID {
            let mut tables = self.pat.take(payload).into_iter();
            self.program =
                tables.find_map(|table| first_program(body(&table, 0)?.1)).or(self.program);
            return None;
        }
        let (number, _) = self.program.filter(|(_, pid)| *pid == payload.pid)?;
        let mut tables = self.pmt.take(payload).into_iter();
        tables.find_map(|table| tracks(body(&table, 2).filter(|(id, _)| *id == number)?.1))
    }
}

/// Joins the sections of one PID. Their length field bounds the buffer to about 4 KiB.
#[derive(Debug, Default)]
struct Sections(Option<Vec<u8>>);

impl Sections {
    fn take(&mut self, payload: Payload<'_>) -> Vec<Vec<u8>> {
        let mut whole = Vec::new();
        if !payload.is_start {
            self.append(payload.bytes, &mut whole);
        } else if let Some((pointer, rest)) = payload.bytes.split_first()
            && let Some((end, start)) = rest.split_at_checked((*pointer).into())
        {
            self.append(end, &mut whole);
            self.0 = Some(Vec::new());
            self.append(start, &mut whole);
        }
        whole
    }

    fn append(&mut self, bytes: &[u8], whole: &mut Vec<Vec<u8>>) {
        let Some(buffer) = &mut self.0 else { return };
        buffer.extend_from_slice(bytes);
        while let [0..=0xfe, high, low, ..] = buffer[..] {
            let length = 3 + usize::from(u16::from_be_bytes([high & 15, low]));
            if buffer.len() < length {
                return;
            }
            whole.push(buffer.drain(..length).collect());
        }
        // Stuffing follows the last section.
        if matches!(buffer.first(), None | Some(0xff)) {
            self.0 = None;
        }
    }
}

/// The id and content of an intact, current section of this table.
fn body(section: &[u8], table: u8) -> Option<(u16, &[u8])> {
    let [kind, _, _, high, low, version, _, _, body @ .., _, _, _, _] = section else {
        return None;
    };
    let is_valid = *kind == table && version & 1 == 1 && crc(section) == 0;
    is_valid.then(|| (u16::from_be_bytes([*high, *low]), body))
}

fn first_program(pat: &[u8]) -> Option<(u16, u16)> {
    let entry =
        |&[a, b, c, d]: &[u8; 4]| (u16::from_be_bytes([a, b]), u16::from_be_bytes([c & 0x1f, d]));
    // Number 0 is the network information table.
    pat.as_chunks().0.iter().map(entry).find(|(number, _)| *number != 0)
}

fn tracks(pmt: &[u8]) -> Option<Vec<Declared>> {
    let (_, mut rest) = descriptors(pmt.get(2..)?)?;
    let mut tracks = Vec::new();
    while let [stream_type, high, low, after @ ..] = rest {
        let own;
        (own, rest) = descriptors(after)?;
        let pid = u16::from_be_bytes([high & 0x1f, *low]);
        tracks.extend(codec(*stream_type, own).map(|(kind, codec)| Declared { pid, kind, codec }));
    }
    Some(tracks)
}

/// Splits a list of descriptors, which begins with its length, from what follows.
fn descriptors(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let ([high, low], rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u16::from_be_bytes([high & 15, *low]).into())
}

/// None for data, such as subtitles, SCTE-35 and KLV (table 2-34; ATSC A/52).
fn codec(stream_type: u8, descriptors: &[u8]) -> Option<(TrackId, Result<Codec, &'static str>)> {
    use TrackId::{Audio, Video};
    Some(match stream_type {
        0x1b => (Video, Ok(Codec::Avc)),
        0x24 => (Video, Ok(Codec::Hevc)),
        0x01 | 0x02 => (Video, Err("MPEG-2 video")),
        0x10 => (Video, Err("MPEG-4 Visual")),
        0x33 => (Video, Err("H.266")),
        0x0f => (Audio, Ok(Codec::Aac)),
        0x03 | 0x04 => (Audio, Ok(Codec::Mp3)),
        0x11 => (Audio, Err("AAC in LATM")),
        0x81 | 0x87 => (Audio, Err("AC-3 in MPEG-TS")),
        0x06 => return private_codec(descriptors),
        _ => return None,
    })
}

/// The codec of private data, by a registration descriptor or one of DVB (EN 300 468, annex D).
fn private_codec(mut descriptors: &[u8]) -> Option<(TrackId, Result<Codec, &'static str>)> {
    while let [tag, length, rest @ ..] = descriptors {
        let content;
        (content, descriptors) = rest.split_at_checked((*length).into())?;
        let (kind, name) = match (tag, content.get(..4).unwrap_or_default()) {
            (0x05, b"Opus") => (TrackId::Audio, "Opus in MPEG-TS"),
            (0x05, b"BSSD") => (TrackId::Audio, "PCM"),
            (0x05, b"AV01") => (TrackId::Video, "AV1 in MPEG-TS"),
            (0x05, b"AC-3" | b"EAC3") | (0x6a | 0x7a, _) => (TrackId::Audio, "AC-3 in MPEG-TS"),
            _ => continue,
        };
        return Some((kind, Err(name)));
    }
    None
}
