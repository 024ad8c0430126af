//! A plain MP4 file of segments, with its index in front, as editors and upload forms take it. Pure.
//!
//! Samples are neither decoded nor copied. Time starts at 0 and closes up at discontinuities.

use bytes::Bytes;
use mp4_atom::{
    Ctts, CttsEntry, Decode, Encode as _, Ftyp, Moof, Moov, Stco, StscEntry, Stss, StszSamples,
    SttsEntry, Traf, Trak,
};

use crate::pack::Segment;
use crate::{Error, Result};

/// `sample_is_non_sync_sample` (ISO/IEC 14496-12, 8.8.3.1).
const NON_SYNC: u32 = 0x1_0000;
/// Ticks a second of the movie, and of segment durations.
const TIMESCALE: i128 = 90_000;

/// Makes the file, in pieces, of segments with less than 4 GiB that share `init`.
///
/// # Errors
/// [`Error::Damaged`] if they are not the fragments that [`media::fmp4`] writes.
pub fn remux(init: &[u8], segments: &[(Segment, Bytes)]) -> Result<Vec<Bytes>> {
    let file = || {
        let mut movie = Movie::new(init)?;
        let mut previous: Option<&Segment> = None;
        for (segment, bytes) in segments {
            if segment.discontinuity || previous.is_none_or(|previous| !segment.follows(previous)) {
                movie.shift = None;
            }
            let mut rest = bytes.clone();
            while !rest.is_empty() {
                rest = movie.add_fragment(&rest)?;
            }
            previous = Some(segment);
        }
        movie.finish()
    };
    file().ok_or(Error::Damaged("segment"))
}

struct Movie {
    moov: Moov,
    tracks: Vec<Track>,
    chunks: Vec<Bytes>,
    chunk_bytes: u32,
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
    fn new(mut init: &[u8]) -> Option<Self> {
        Ftyp::decode(&mut init).ok()?;
        let moov = Moov { mvex: None, ..Moov::decode(&mut init).ok()? };
        let track = |trak: &Trak| Track {
            id: trak.tkhd.track_id,
            timescale: trak.mdia.mdhd.timescale.max(1).into(),
            ..Track::default()
        };
        let tracks = moov.trak.iter().map(track).collect();
        Some(Self { moov, tracks, chunks: Vec::new(), chunk_bytes: 0, shift: None })
    }

    /// Takes the `moof` and `mdat` at the start of `bytes`; returns the rest.
    fn add_fragment(&mut self, bytes: &Bytes) -> Option<Bytes> {
        let mut rest = &bytes[..];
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
            let offset = usize::try_from(traf.trun.first()?.data_offset?).ok()?;
            let size = track.add_chunk(traf, shift, self.chunk_bytes)?;
            self.chunks.push(bytes.slice_ref(bytes.get(offset..offset + size as usize)?));
            self.chunk_bytes = self.chunk_bytes.checked_add(size)?;
        }
        let mdat_len = u32::from_be_bytes(*rest.first_chunk()?);
        Some(bytes.slice_ref(rest.get(mdat_len as usize..)?))
    }

    fn duration(&self) -> i128 {
        self.tracks.iter().map(Track::duration).max().unwrap_or(0)
    }

    fn finish(mut self) -> Option<Vec<Bytes>> {
        // The length of the head does not depend on the offsets in it.
        let head_len = self.head(0)?.len().try_into().ok()?;
        Some([self.head(head_len)?.into()].into_iter().chain(self.chunks).collect())
    }

    /// All bytes before the first sample, which lies at `base`.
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
        out.extend(self.chunk_bytes.checked_add(8)?.to_be_bytes());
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
