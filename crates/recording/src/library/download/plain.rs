//! The head of a plain MP4 file, whose `mdat` is the stored segments, byte for byte. Pure.
//!
//! Its sample tables point past the boxes of the fragments. Time starts at 0 and closes up at discontinuities.

use mp4_atom::{
    Ctts, CttsEntry, Decode, Encode as _, Ftyp, Moof, Moov, Stco, StscEntry, Stss, StszSamples,
    SttsEntry, Traf, Trak,
};

use crate::pack::Segment;

/// `sample_is_non_sync_sample` (ISO/IEC 14496-12, 8.8.3.1).
const NON_SYNC: u32 = 0x1_0000;
/// Ticks a second of the movie, and of segment durations.
const TIMESCALE: i128 = 90_000;

/// The sample tables of segments with less than 4 GiB that share an init segment.
pub(super) struct Movie {
    moov: Moov,
    tracks: Vec<Track>,
    previous: Option<Segment>,
    mdat_bytes: u32,
    /// From the time of the stream to that of the movie; none at a discontinuity.
    shift: Option<i128>,
}

#[derive(Default)]
struct Track {
    id: u32,
    timescale: i128,
    samples: Vec<Sample>,
    /// Offset in `mdat` and number of samples.
    chunks: Vec<(u32, u32)>,
    /// Sum of the samples' durations.
    end: i128,
}

struct Sample {
    duration: u32,
    size: u32,
    cts: i64,
    is_key: bool,
}

impl Movie {
    pub(super) fn new(mut init: &[u8]) -> Option<Self> {
        Ftyp::decode(&mut init).ok()?;
        let moov = Moov { mvex: None, ..Moov::decode(&mut init).ok()? };
        let track = |trak: &Trak| Track {
            id: trak.tkhd.track_id,
            timescale: trak.mdia.mdhd.timescale.max(1).into(),
            ..Track::default()
        };
        let tracks = moov.trak.iter().map(track).collect();
        Some(Self { moov, tracks, previous: None, mdat_bytes: 0, shift: None })
    }

    /// Takes the next segment; none if it is not what [`media::fmp4`] writes.
    pub(super) fn add(&mut self, segment: &Segment, mut bytes: &[u8]) -> Option<()> {
        if segment.discontinuity || self.previous.is_none_or(|previous| !segment.follows(&previous))
        {
            self.shift = None;
        }
        self.previous = Some(*segment);
        while !bytes.is_empty() {
            bytes = self.add_fragment(bytes)?;
        }
        Some(())
    }

    /// Takes the `moof` and `mdat` at the start of `bytes`; returns the rest.
    fn add_fragment<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let mut rest = bytes;
        let moof = Moof::decode(&mut rest).ok()?;
        let start = |traf: &Traf| {
            let track = self.tracks.iter().find(|track| track.id == traf.tfhd.track_id)?;
            Some(decode_time(traf)? * TIMESCALE / track.timescale)
        };
        let shift =
            self.shift.unwrap_or(self.duration() - moof.traf.iter().filter_map(start).min()?);
        self.shift = Some(shift);
        for traf in &moof.traf {
            let track = self.tracks.iter_mut().find(|track| track.id == traf.tfhd.track_id)?;
            let offset = u32::try_from(traf.trun.first()?.data_offset?).ok()?;
            let size = track.add_chunk(traf, shift, self.mdat_bytes.checked_add(offset)?)?;
            bytes.get(..offset.checked_add(size)? as usize)?;
        }
        let rest = rest.get(u32::from_be_bytes(*rest.first_chunk()?) as usize..)?;
        self.mdat_bytes =
            self.mdat_bytes.checked_add((bytes.len() - rest.len()).try_into().ok()?)?;
        Some(rest)
    }

    fn duration(&self) -> i128 {
        self.tracks.iter().map(Track::duration).max().unwrap_or(0)
    }

    /// All bytes before the first segment.
    pub(super) fn finish(mut self) -> Option<Vec<u8>> {
        // The length of the head does not depend on the offsets in it.
        let head_len = self.head(0)?.len().try_into().ok()?;
        self.head(head_len)
    }

    /// The head for segments that start at `base`.
    fn head(&mut self, base: u32) -> Option<Vec<u8>> {
        self.moov.mvhd.duration = self.duration().try_into().ok()?;
        for (trak, track) in self.moov.trak.iter_mut().zip(&self.tracks) {
            track.describe(trak, base)?;
        }
        let compatible_brands = vec![b"isom".into(), b"mp41".into()];
        let mut out = Vec::new();
        Ftyp { major_brand: b"isom".into(), minor_version: 0, compatible_brands }
            .encode(&mut out)
            .ok()?;
        self.moov.encode(&mut out).ok()?;
        out.extend(self.mdat_bytes.checked_add(8)?.to_be_bytes());
        out.extend(b"mdat");
        Some(out)
    }
}

impl Track {
    /// Returns the size of the samples.
    fn add_chunk(&mut self, traf: &Traf, shift: i128, offset: u32) -> Option<u32> {
        let gap = decode_time(traf)? + shift * self.timescale / TIMESCALE - self.end;
        let first = self.samples.len();
        let mut bytes = 0_u32;
        for entry in traf.trun.first()?.samples.iter() {
            let (duration, size) = (entry.duration?, entry.size?);
            let is_key = entry.flags.unwrap_or(0) & NON_SYNC == 0;
            self.samples.push(Sample { duration, size, cts: entry.cts.unwrap_or(0), is_key });
            self.end += i128::from(duration);
            bytes = bytes.checked_add(size)?;
        }
        // The sample before lasts until this chunk starts, so that the tracks stay in step.
        let before = self.samples.get_mut(first.saturating_sub(1))?;
        let duration = (i128::from(before.duration) + gap).max(1);
        self.end += duration - i128::from(before.duration);
        before.duration = duration.try_into().ok()?;
        self.chunks.push((offset, (self.samples.len() - first).try_into().ok()?));
        Some(bytes)
    }

    fn duration(&self) -> i128 {
        self.end * TIMESCALE / self.timescale
    }

    fn describe(&self, trak: &mut Trak, base: u32) -> Option<()> {
        trak.tkhd.duration = self.duration().try_into().ok()?;
        trak.mdia.mdhd.duration = self.end.try_into().ok()?;
        let (table, samples) = (&mut trak.mdia.minf.stbl, &self.samples);
        let durations = samples.chunk_by(|a, b| a.duration == b.duration);
        let duration = |run: &[Sample]| SttsEntry {
            sample_count: run.len() as u32,
            sample_delta: run[0].duration,
        };
        table.stts.entries = durations.map(duration).collect();
        let offset = |run: &[Sample]| CttsEntry {
            sample_count: run.len() as u32,
            sample_offset: run[0].cts,
        };
        let entries = samples.chunk_by(|a, b| a.cts == b.cts).map(offset).collect();
        table.ctts = samples.iter().any(|sample| sample.cts != 0).then_some(Ctts { entries });
        let keys = (1..).zip(samples).filter(|(_, sample)| sample.is_key);
        let entries: Vec<_> = keys.map(|(number, _)| number).collect();
        table.stss = (entries.len() < samples.len()).then_some(Stss { entries });
        table.stsz.samples =
            StszSamples::Different { sizes: samples.iter().map(|sample| sample.size).collect() };
        let chunks = (1..).zip(&self.chunks).map(|(first_chunk, &(_, samples_per_chunk))| {
            StscEntry { first_chunk, samples_per_chunk, sample_description_index: 1 }
        });
        table.stsc.entries = chunks.collect();
        let offsets = self.chunks.iter().map(|(offset, _)| offset.checked_add(base));
        table.stco = Some(Stco { entries: offsets.collect::<Option<_>>()? });
        Some(())
    }
}

fn decode_time(traf: &Traf) -> Option<i128> {
    Some(traf.tfdt.as_ref()?.base_media_decode_time.into())
}
