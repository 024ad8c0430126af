//! Rewrites a stored segment as one fragment of an MP4 file, whose size is known before the segment is read. Pure.
//!
//! The parts of a segment are joined, because ffmpeg skips the fragments that a `sidx` does not list when it seeks.

use std::collections::BTreeMap;

use bytes::BufMut as _;
use mp4_atom::{Decode as _, Moof};

/// The `track_ID` of video.
pub(super) const VIDEO: u32 = 1;
/// Flags of a sample that depends on no other, and of one that does (ISO/IEC 14496-12, 8.8.3.1).
const SYNC: u32 = 0x0200_0000;
const NON_SYNC: u32 = 0x0101_0000;

/// The samples of a segment, by track.
pub(super) struct Fragment<'a> {
    len: usize,
    sequence_number: u32,
    tracks: BTreeMap<u32, Track<'a>>,
}

struct Track<'a> {
    start: u64,
    end: u64,
    /// Duration, size, flags and composition offset.
    samples: Vec<[u32; 4]>,
    data: Vec<&'a [u8]>,
}

impl<'a> Fragment<'a> {
    /// Reads a segment; none if it is not what [`media::fmp4`] writes.
    pub(super) fn parse(mut bytes: &'a [u8]) -> Option<Self> {
        let mut fragment = Self { len: bytes.len(), sequence_number: 0, tracks: BTreeMap::new() };
        while !bytes.is_empty() {
            let mut rest = bytes;
            let moof = Moof::decode(&mut rest).ok()?;
            fragment.sequence_number = moof.mfhd.sequence_number;
            for (traf, run) in moof.traf.iter().filter_map(|traf| Some((traf, traf.trun.first()?)))
            {
                let start = traf.tfdt.as_ref()?.base_media_decode_time;
                let new = Track { start, end: start, samples: Vec::new(), data: Vec::new() };
                let track = fragment.tracks.entry(traf.tfhd.track_id).or_insert(new);
                // The sample before lasts until this part starts.
                if let Some([duration, ..]) = track.samples.last_mut() {
                    let until_start =
                        i128::from(*duration) + i128::from(start) - i128::from(track.end);
                    *duration = until_start.max(0).try_into().ok()?;
                }
                let (offset, mut size) = (usize::try_from(run.data_offset?).ok()?, 0_usize);
                track.end = start;
                for sample in run.samples.iter() {
                    let cts = i32::try_from(sample.cts.unwrap_or(0)).ok()?.cast_unsigned();
                    track.samples.push([
                        sample.duration?,
                        sample.size?,
                        sample.flags.unwrap_or(SYNC),
                        cts,
                    ]);
                    track.end = track.end.checked_add(sample.duration?.into())?;
                    size = size.checked_add(sample.size? as usize)?;
                }
                track.data.push(bytes.get(offset..)?.get(..size)?);
            }
            bytes = rest.get(u32::from_be_bytes(*rest.first_chunk()?) as usize..)?;
        }
        Some(fragment)
    }

    /// The decode time at which each track starts.
    pub(super) fn starts(&self) -> impl Iterator<Item = (u32, u64)> {
        self.tracks.iter().map(|(id, track)| (*id, track.start))
    }

    /// Puts parameter sets before the first video sample, and grows by their length. That sample becomes the only
    /// sync sample, because a player that started at another would lack them.
    pub(super) fn insert_parameter_sets(&mut self, sets: &'a [u8]) {
        self.len += sets.len();
        let Some(video) = self.tracks.get_mut(&VIDEO) else { return };
        let Some(([_, size, ..], rest)) = video.samples.split_first_mut() else { return };
        *size = size.saturating_add(sets.len() as u32);
        video.data.insert(0, sets);
        for [_, _, flags, _] in rest {
            *flags = NON_SYNC;
        }
    }

    /// Writes it, with the ticks of `shift` added to the time of each track. The end of `mdat` is padded.
    pub(super) fn write(&self, shift: impl Fn(u32) -> i128) -> Option<Vec<u8>> {
        // Audio has its flags in `tfhd`, and no composition offsets.
        let sizes = |id: u32| if id == VIDEO { (16, 4) } else { (20, 2) };
        let run_len = |id: u32, track: &Track<'_>| 20 + track.samples.len() * sizes(id).1 * 4;
        let traf_len = |id: u32, track: &Track<'_>| 8 + sizes(id).0 + 20 + run_len(id, track);
        let moof_len =
            24 + self.tracks.iter().map(|(id, track)| traf_len(*id, track)).sum::<usize>();
        let mut out = Vec::with_capacity(self.len);
        let begin = |out: &mut Vec<u8>, len: usize, kind: &[u8; 4], fields: &[u32]| {
            out.put_u32(len as u32);
            out.put_slice(kind);
            fields.iter().for_each(|field| out.put_u32(*field));
        };
        begin(&mut out, moof_len, b"moof", &[]);
        begin(&mut out, 16, b"mfhd", &[0, self.sequence_number]);
        let mut offset = moof_len + 8;
        for (&id, track) in &self.tracks {
            // Offsets count from the `moof`; a run has its offset and the fields of its samples (8.8.7.1, 8.8.8.1).
            let (header, run_flags): (&[u32], _) = if id == VIDEO {
                (&[0x02_0000, id], 1 << 24 | 0xf01)
            } else {
                (&[0x02_0020, id, SYNC], 0x301)
            };
            begin(&mut out, traf_len(id, track), b"traf", &[]);
            begin(&mut out, sizes(id).0, b"tfhd", header);
            begin(&mut out, 20, b"tfdt", &[1 << 24]);
            out.put_u64((i128::from(track.start) + shift(id)).max(0).try_into().ok()?);
            begin(
                &mut out,
                run_len(id, track),
                b"trun",
                &[run_flags, track.samples.len() as u32, offset as u32],
            );
            track
                .samples
                .iter()
                .flat_map(|sample| &sample[..sizes(id).1])
                .for_each(|field| out.put_u32(*field));
            offset += track.data.iter().map(|data| data.len()).sum::<usize>();
        }
        if offset > self.len {
            return None;
        }
        begin(&mut out, self.len - moof_len, b"mdat", &[]);
        self.tracks.values().flat_map(|track| &track.data).for_each(|data| out.put_slice(data));
        out.resize(self.len, 0);
        Some(out)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A part with one video sample of 10 ticks.
    fn part(start: u64, data: &[u8]) -> Vec<u8> {
        let track = Track {
            start,
            end: 0,
            samples: vec![[10, data.len() as u32, SYNC, 0]],
            data: vec![data],
        };
        Fragment { len: 112 + data.len(), sequence_number: 1, tracks: [(VIDEO, track)].into() }
            .write(|_| 0)
            .unwrap()
    }

    #[test]
    fn parts_become_one_fragment_behind_the_parameter_sets() {
        let segment = [part(7, b"ab"), part(20, b"c")].concat();
        let mut fragment = Fragment::parse(&segment).unwrap();
        fragment.insert_parameter_sets(b"sets");
        let written = fragment.write(|_| 5).unwrap();
        assert_eq!(written.len(), segment.len() + 4);
        let video = &Fragment::parse(&written).unwrap().tracks[&VIDEO];
        assert_eq!((video.start, &video.data[..]), (12, &[&b"setsabc"[..]][..]));
        assert_eq!(video.samples, [[13, 6, SYNC, 0], [10, 1, NON_SYNC, 0]]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]
        #[test]
        fn damaged_segment_is_refused_or_keeps_its_size(
            edits in prop::collection::vec((0..227_usize, any::<u8>()), 1..4),
        ) {
            let mut bytes = [part(7, b"ab"), part(20, b"c")].concat();
            for (at, value) in edits {
                bytes[at] = value;
            }
            if let Some(written) = Fragment::parse(&bytes).and_then(|fragment| fragment.write(|_| -9)) {
                prop_assert_eq!(written.len(), bytes.len());
            }
        }
    }
}
