//! The tracks of a transport stream's programs, from its PAT and PMT (ISO/IEC 13818-1, 2.4.4).

use std::collections::BTreeMap;

use super::super::tables::{PAT_PID, crc};
use super::Payload;
use super::audio::Framing;
use super::opus;
use crate::codec::Codec;
use crate::track::TrackId;

/// Programs that are looked at; a satellite's multiplex has fewer.
const MAX_PROGRAMS: usize = 64;

/// A video or audio track in a PMT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Declared {
    pub(super) pid: u16,
    pub(super) kind: TrackId,
    /// Its codec, or the name of one that cannot be read.
    pub(super) codec: Result<Codec, &'static str>,
    pub(super) framing: Option<Framing>,
}

impl Declared {
    /// Lower for codecs that more players take.
    pub(super) fn rank(&self) -> u8 {
        match (self.codec, self.framing) {
            (Ok(_), Some(Framing::Latm)) => 1,
            (Ok(Codec::Avc | Codec::Hevc | Codec::Aac), _) => 0,
            (Ok(Codec::Mp3), _) => 2,
            (Ok(_), _) => 3,
            (Err(_), _) => 4,
        }
    }

    pub(super) fn name(&self) -> &'static str {
        self.codec.map_or_else(|name| name, Codec::title)
    }
}

#[derive(Debug)]
pub(super) struct Program {
    pub(super) number: u16,
    pmt_pid: u16,
    /// None until its PMT has arrived.
    pub(super) tracks: Option<Vec<Declared>>,
}

impl Program {
    /// Lower for usable video, then for usable audio.
    fn rank(&self) -> Option<(bool, bool)> {
        let tracks = self.tracks.as_ref()?;
        let lacks = |kind| !tracks.iter().any(|it| it.kind == kind && it.codec.is_ok());
        Some((lacks(TrackId::Video), lacks(TrackId::Video) && lacks(TrackId::Audio)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Tables {
    pat: Sections,
    pmts: BTreeMap<u16, Sections>,
    pub(super) programs: Vec<Program>,
    /// Whether a PMT has been repeated. Those that are still missing then are not waited for.
    has_repeated: bool,
}

impl Tables {
    /// Returns whether `payload` completes a PMT.
    pub(super) fn take(&mut self, payload: Payload<'_>) -> bool {
        if payload.pid == PAT_PID {
            let mut tables = self.pat.take(payload).into_iter();
            let listed = tables.find_map(|table| Some(programs(body(&table, 0)?.1)));
            listed.into_iter().filter(|it| !it.is_empty()).for_each(|it| self.list(&it));
            return false;
        }
        let Some(sections) = self.pmts.get_mut(&payload.pid) else { return false };
        let mut is_complete = false;
        for table in sections.take(payload) {
            if let Some((number, pmt)) = body(&table, 2)
                && let Some(program) = self.programs.iter_mut().find(|it| it.number == number)
                && let Some(tracks) = tracks(pmt)
            {
                self.has_repeated |= program.tracks.replace(tracks).is_some();
                is_complete = true;
            }
        }
        is_complete
    }

    /// The program of this number. Without one, the first with usable video, or else with usable audio.
    pub(super) fn choose(&self, number: Option<u16>) -> Option<&Program> {
        let known = self.programs.iter().filter(|it| it.tracks.is_some());
        match number {
            Some(number) => known.clone().find(|it| it.number == number),
            None if self.has_repeated || known.clone().count() == self.programs.len() => {
                known.min_by_key(|it| it.rank())
            }
            None => None,
        }
    }

    fn list(&mut self, listed: &[(u16, u16)]) {
        if self.programs.iter().map(|it| (it.number, it.pmt_pid)).eq(listed.iter().copied()) {
            return;
        }
        let program = |&(number, pmt_pid)| Program { number, pmt_pid, tracks: None };
        self.programs = listed.iter().map(program).collect();
        self.pmts = listed.iter().map(|(_, pid)| (*pid, Sections::default())).collect();
        self.has_repeated = false;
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

/// The numbers of the programs, and the PIDs of their PMTs.
fn programs(pat: &[u8]) -> Vec<(u16, u16)> {
    let entry =
        |&[a, b, c, d]: &[u8; 4]| (u16::from_be_bytes([a, b]), u16::from_be_bytes([c & 0x1f, d]));
    // Number 0 is the network information table.
    pat.as_chunks()
        .0
        .iter()
        .map(entry)
        .filter(|(number, _)| *number != 0)
        .take(MAX_PROGRAMS)
        .collect()
}

fn tracks(pmt: &[u8]) -> Option<Vec<Declared>> {
    let (_, mut rest) = descriptors(pmt.get(2..)?)?;
    let mut tracks = Vec::new();
    while let [stream_type, high, low, after @ ..] = rest {
        let own;
        (own, rest) = descriptors(after)?;
        let pid = u16::from_be_bytes([high & 0x1f, *low]);
        let declared = |(kind, codec, framing)| Declared { pid, kind, codec, framing };
        tracks.extend(format(*stream_type, own).map(declared));
    }
    Some(tracks)
}

/// Splits a list of descriptors, which begins with its length, from what follows.
fn descriptors(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let ([high, low], rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u16::from_be_bytes([high & 15, *low]).into())
}

type Format = (TrackId, Result<Codec, &'static str>, Option<Framing>);

/// None for data, such as subtitles, SCTE-35 and KLV (table 2-34; ATSC A/52).
fn format(stream_type: u8, descriptors: &[u8]) -> Option<Format> {
    use TrackId::{Audio, Video};
    Some(match stream_type {
        0x1b => (Video, Ok(Codec::Avc), None),
        0x24 => (Video, Ok(Codec::Hevc), None),
        0x01 | 0x02 => (Video, Err("MPEG-2 video"), None),
        0x10 => (Video, Err("MPEG-4 Visual"), None),
        0x33 => (Video, Err("H.266"), None),
        0x0f => (Audio, Ok(Codec::Aac), Some(Framing::Adts)),
        0x11 => (Audio, Ok(Codec::Aac), Some(Framing::Latm)),
        0x03 | 0x04 => (Audio, Ok(Codec::Mp3), None),
        0x81 => (Audio, Ok(Codec::Ac3), Some(Framing::Ac3)),
        0x87 => (Audio, Ok(Codec::Eac3), Some(Framing::Ac3)),
        0x06 => return private_format(descriptors),
        _ => return None,
    })
}

/// The format of private data, by a registration descriptor or one of DVB (EN 300 468, annex D).
fn private_format(descriptors: &[u8]) -> Option<Format> {
    use TrackId::{Audio, Video};
    each(descriptors).find_map(|(tag, content)| {
        Some(match (tag, content.get(..4).unwrap_or_default()) {
            (0x05, b"Opus") => opus_format(descriptors),
            (0x05, b"BSSD") => (Audio, Err("PCM"), None),
            (0x05, b"AV01") => (Video, Err("AV1 in MPEG-TS"), None),
            (0x05, b"AC-3") | (0x6a, _) => (Audio, Ok(Codec::Ac3), Some(Framing::Ac3)),
            (0x05, b"EAC3") | (0x7a, _) => (Audio, Ok(Codec::Eac3), Some(Framing::Ac3)),
            _ => return None,
        })
    })
}

fn opus_format(descriptors: &[u8]) -> Format {
    let layout = each(descriptors).find_map(|descriptor| match descriptor {
        (0x7f, [0x80, code, ..]) => Some(*code),
        _ => None,
    });
    match layout.unwrap_or(2) {
        channels @ 1..=opus::MAX_CHANNELS => {
            (TrackId::Audio, Ok(Codec::Opus), Some(Framing::Opus { channels }))
        }
        _ => (TrackId::Audio, Err("Opus with a custom channel layout"), None),
    }
}

/// The tags and contents of descriptors.
fn each(mut descriptors: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let ([tag, length], rest) = descriptors.split_first_chunk()?;
        let content;
        (content, descriptors) = rest.split_at_checked((*length).into())?;
        Some((*tag, content))
    })
}
