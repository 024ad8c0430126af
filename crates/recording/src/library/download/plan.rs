//! The division of segments into MP4 files, and the layout of each. It needs the index and no media. Pure.
//!
//! A file takes a change of resolution of H.264 or H.265, and a track that comes or goes. Any other change of codec
//! settings begins the next file.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::{BufMut as _, Bytes};
use mp4_atom::{Codec, Decode as _, Encode as _, Ftyp, Mehd, Moov, Mvex, Trak, Trex};

use super::fragments::VIDEO;
use crate::index::Located;
use crate::pack::Segment;

/// Ticks a second of the movie, and of segment durations.
pub(super) const TIMESCALE: u32 = 90_000;
/// Time between two runs of segments. Their tracks start and end apart, and must not overlap.
const RUN_GAP: u64 = TIMESCALE as u64 / 5;
/// Segments that a file with an index has at most, in two `sidx` boxes. Beyond that, chunks are joined.
const MAX_CHUNKS: usize = 2 * u16::MAX as usize;

/// An init segment.
pub(super) struct Init {
    pub(super) bytes: Bytes,
    tracks: Vec<Trak>,
    /// Its parameter sets as NAL units of a sample; empty unless it has H.264 or H.265.
    sets: Vec<u8>,
}

/// One segment; in a file without an index, consecutive ones.
#[derive(Debug, Clone)]
pub(super) struct Chunk {
    pub(super) msns: RangeInclusive<u64>,
    /// The index of its run.
    pub(super) run: usize,
    /// Its size as stored, and that of its parameter sets.
    bytes: [u64; 2],
    ticks: u64,
    is_independent: bool,
}

/// Segments on one timeline.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    pub(super) first_msn: u64,
    /// Its time in the file.
    pub(super) start: u64,
}

/// The layout of a file.
#[derive(Default)]
pub(super) struct Layout {
    pub(super) chunks: Vec<Chunk>,
    pub(super) runs: Vec<Run>,
    /// The parameter sets of its init segments, by hash.
    pub(super) inits: BTreeMap<u64, Vec<u8>>,
    tracks: Vec<Trak>,
    /// Its video changes its settings, so parameter sets are in the samples.
    pub(super) is_in_band: bool,
    pub(super) ticks: u64,
    /// Number of times that its chunks were joined in pairs.
    joins: u32,
    /// Its first and last segment.
    pub(super) ends: Option<(Segment, Segment)>,
}

/// Divides segments, given in order, into files.
#[derive(Default)]
pub(super) struct Planner {
    pub(super) files: Vec<Layout>,
}

impl Init {
    pub(super) fn parse(bytes: Bytes) -> Option<Self> {
        let mut rest = &bytes[..];
        Ftyp::decode(&mut rest).ok()?;
        let tracks = Moov::decode(&mut rest).ok()?.trak;
        let units: Vec<&Vec<u8>> =
            match tracks.iter().find(|it| it.tkhd.track_id == VIDEO).and_then(codec) {
                Some(Codec::Avc1(avc)) => avc
                    .avcc
                    .sequence_parameter_sets
                    .iter()
                    .chain(&avc.avcc.picture_parameter_sets)
                    .collect(),
                Some(Codec::Hvc1(hevc)) => {
                    hevc.hvcc.arrays.iter().flat_map(|array| &array.nalus).collect()
                }
                _ => Vec::new(),
            };
        let sets = units
            .iter()
            .flat_map(|unit| [&(unit.len() as u32).to_be_bytes()[..], unit].concat())
            .collect();
        Some(Self { bytes, tracks, sets })
    }
}

impl Planner {
    pub(super) fn add(&mut self, located: &Located, init: &Init) {
        let segment = located.segment;
        if !self.files.last_mut().is_some_and(|file| file.takes(segment.init, init)) {
            let mut file = Layout::default();
            file.takes(segment.init, init);
            self.files.push(file);
        }
        let Some(file) = self.files.last_mut() else { return };
        let (first, previous) = file.ends.unzip();
        file.ends = Some((first.unwrap_or(segment), segment));
        let is_break =
            segment.discontinuity || previous.is_none_or(|previous| !segment.follows(&previous));
        if is_break {
            if let Some(last) = file.chunks.last_mut() {
                last.ticks += RUN_GAP;
                file.ticks += RUN_GAP;
            }
            file.runs.push(Run { first_msn: segment.msn, start: file.ticks });
        }
        let is_full = |chunk: &Chunk| (chunk.msns.end() - chunk.msns.start() + 1) >> file.joins > 0;
        if is_break || file.chunks.last().is_none_or(is_full) {
            if file.chunks.len() >= MAX_CHUNKS + file.runs.len() * usize::from(file.joins > 0) {
                file.join_chunks();
            }
            let (msns, is_independent) = (segment.msn..=segment.msn, segment.independent);
            file.chunks.push(Chunk {
                msns,
                run: file.runs.len() - 1,
                bytes: [0, 0],
                ticks: 0,
                is_independent,
            });
        }
        let Some(chunk) = file.chunks.last_mut() else { return };
        chunk.msns = *chunk.msns.start()..=segment.msn;
        chunk.bytes[0] += located.size();
        chunk.bytes[1] += if segment.independent { init.sets.len() as u64 } else { 0 };
        chunk.ticks += u64::from(segment.duration);
        file.ticks += u64::from(segment.duration);
    }
}

impl Layout {
    /// Adds the tracks of an init segment, if they fit those that the file has.
    fn takes(&mut self, hash: u64, init: &Init) -> bool {
        if self.inits.contains_key(&hash) {
            return true;
        }
        let known = |track: &Trak| {
            self.tracks.iter().position(|it| it.tkhd.track_id == track.tkhd.track_id)
        };
        let pairs = Vec::from_iter(init.tracks.iter().map(|track| (known(track), track)));
        let mut is_in_band = self.is_in_band;
        for (known, track) in &pairs {
            match known.map(|at| (codec(&self.tracks[at]), codec(track))) {
                Some((old, new)) if old == new => {}
                Some(
                    (Some(Codec::Avc1(_)), Some(Codec::Avc1(_)))
                    | (Some(Codec::Hvc1(_)), Some(Codec::Hvc1(_))),
                ) => {
                    is_in_band = true;
                }
                Some(_) => return false,
                None => {}
            }
        }
        self.tracks.extend(
            pairs.into_iter().filter(|(known, _)| known.is_none()).map(|(_, track)| track.clone()),
        );
        self.tracks.sort_by_key(|track| track.tkhd.track_id);
        self.inits.insert(hash, init.sets.clone());
        self.is_in_band = is_in_band;
        true
    }

    fn join_chunks(&mut self) {
        self.joins += 1;
        let mut is_second = false;
        self.chunks.dedup_by(|next, chunk| {
            is_second = !is_second && next.run == chunk.run;
            if is_second {
                chunk.msns = *chunk.msns.start()..=*next.msns.end();
                chunk.bytes = [0, 1].map(|at| chunk.bytes[at] + next.bytes[at]);
                chunk.ticks += next.ticks;
            }
            is_second
        });
    }

    /// The size of a chunk in the file.
    pub(super) fn size(&self, chunk: &Chunk) -> u64 {
        chunk.bytes[0] + if self.is_in_band { chunk.bytes[1] } else { 0 }
    }

    /// The parameter sets that go into a segment.
    pub(super) fn sets(&self, segment: &Segment) -> &[u8] {
        self.inits
            .get(&segment.init)
            .filter(|_| self.is_in_band && segment.independent)
            .map_or(&[], Vec::as_slice)
    }

    pub(super) fn timescale(&self, track_id: u32) -> u32 {
        let track = self.tracks.iter().find(|track| track.tkhd.track_id == track_id);
        track.map_or(TIMESCALE, |track| track.mdia.mdhd.timescale.max(1))
    }

    /// All bytes of a fragmented file before its first segment.
    pub(super) fn head(&self) -> Option<Vec<u8>> {
        let trex = |track: &Trak| Trex {
            track_id: track.tkhd.track_id,
            default_sample_description_index: 1,
            ..Trex::default()
        };
        let mvex = Mvex {
            mehd: Some(Mehd { fragment_duration: self.ticks }),
            trex: self.tracks.iter().map(trex).collect(),
        };
        let mut moov = Moov { mvex: Some(mvex), trak: self.tracks.clone(), ..Moov::default() };
        moov.mvhd.timescale = TIMESCALE;
        moov.mvhd.next_track_id = self.tracks.last()?.tkhd.track_id + 1;
        (moov.mvhd.rate, moov.mvhd.volume) =
            (mp4_atom::FixedPoint::new(1, 0), mp4_atom::FixedPoint::new(1, 0));
        let mut out = Vec::new();
        let compatible_brands = vec![b"iso6".into(), b"mp41".into()];
        Ftyp { major_brand: b"iso6".into(), minor_version: 0, compatible_brands }
            .encode(&mut out)
            .ok()?;
        moov.encode(&mut out).ok()?;
        if self.is_in_band {
            // The sample entries that allow parameter sets in samples (ISO/IEC 14496-15, 5.4.2 and 8.4.1).
            let entry = out.windows(4).position(|kind| kind == b"stsd")? + 16;
            let kind: &mut [u8; 4] = out.get_mut(entry..)?.first_chunk_mut()?;
            *kind = if kind == b"avc1" { *b"avc3" } else { *b"hev1" };
        }
        self.write_index(&mut out);
        Some(out)
    }

    /// Writes the `sidx` (ISO/IEC 14496-12, 8.16.3), by which players seek without reading the file.
    fn write_index(&self, out: &mut Vec<u8>) {
        const STARTS_WITH_SAP: u32 = 1 << 31;
        const BOX_BYTES: u64 = 40;
        let Some(track) = self.tracks.first().filter(|_| self.joins == 0) else { return };
        let boxes = self.chunks.chunks(u16::MAX.into());
        // From the end of each box to its first chunk.
        let mut offset = boxes.len() as u64 * BOX_BYTES + self.chunks.len() as u64 * 12;
        let mut time = 0;
        for chunks in boxes {
            let len = BOX_BYTES + chunks.len() as u64 * 12;
            offset -= len;
            out.put_u32(len as u32);
            out.put_slice(b"sidx\x01\0\0\0");
            out.put_u32(track.tkhd.track_id);
            out.put_u32(TIMESCALE);
            out.put_u64(time);
            out.put_u64(offset);
            out.put_u32(chunks.len() as u32);
            for chunk in chunks {
                out.put_u32(self.size(chunk) as u32);
                out.put_u32(chunk.ticks as u32);
                out.put_u32(if chunk.is_independent { STARTS_WITH_SAP } else { 0 });
                (time, offset) = (time + chunk.ticks, offset + self.size(chunk));
            }
        }
    }
}

fn codec(track: &Trak) -> Option<&Codec> {
    track.mdia.minf.stbl.stsd.codecs.first()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::Place;

    #[test]
    fn plan_of_a_long_recording_is_bounded() {
        let (mut planner, count) = (Planner::default(), 600_000);
        let init = Init { bytes: Bytes::new(), tracks: vec![Trak::default()], sets: Vec::new() };
        for msn in (0..=count).filter(|msn| *msn != 77) {
            let segment = Segment { msn, duration: TIMESCALE, ..Segment::default() };
            planner
                .add(&Located { segment, place: Place::Live(Bytes::from_static(b"abc")) }, &init);
            if let (70_000 | 140_000, [file]) = (msn, &planner.files[..]) {
                let mut index = Vec::new();
                file.write_index(&mut index);
                assert_eq!(index.len(), if msn == 70_000 { 2 * 40 + 70_000 * 12 } else { 0 });
            }
        }
        let file = &planner.files[0];
        assert!(file.chunks.len() <= MAX_CHUNKS + 2 && file.runs.len() == 2);
        assert_eq!(
            file.chunks.iter().map(|chunk| chunk.msns.clone().count() as u64).sum::<u64>(),
            count
        );
        assert_eq!(file.chunks.iter().map(|chunk| file.size(chunk)).sum::<u64>(), 3 * count);
    }
}
