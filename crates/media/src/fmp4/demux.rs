//! Reads fragmented MP4 into packets: recordings, and the segments of other servers.
//!
//! In: an init segment, then whole segments. Out: the first video and the first audio track, in decode order.
//!
//! The library decodes only the leaf boxes that are needed: some others, such as `sgpd`, take it unbounded memory.

use std::num::NonZeroU32;

use bytes::{BufMut as _, Bytes};
use mp4_atom::{Atom, Dops, Elst, Esds, Mdhd, Mvhd, Tfdt, Tfhd, Tkhd, Trex, Trun};

use crate::codec::Codec;
use crate::error::Error;
use crate::packet::{Packet, Timing, Unusable};
use crate::track::TrackId;

const WHAT: &str = "fragmented MP4";
/// Samples of one segment; one with more is refused.
const MAX_SAMPLES: usize = 65_536;
/// A larger leaf box is refused.
const MAX_LEAF_BYTES: usize = 1 << 20;
/// The library decodes its nested descriptors recursively.
const MAX_ESDS_BYTES: usize = 512;
/// Bytes before the child boxes of a sample description, and of its entries (ISO/IEC 14496-12, 12.1.3 and 12.2.3).
const STSD_BYTES: usize = 8;
const VIDEO_ENTRY_BYTES: usize = 78;
const AUDIO_ENTRY_BYTES: usize = 28;
/// ISO/IEC 14496-12, 8.8.3.1.
const NON_SYNC: u32 = 0x1_0000;

/// The tracks of an init segment.
#[derive(Debug)]
pub struct Demuxer {
    tracks: Vec<Track>,
    defaults: Vec<Trex>,
}

#[derive(Debug)]
struct Track {
    id: u32,
    kind: TrackId,
    timescale: NonZeroU32,
    /// What its edit list adds to its times.
    shift: i64,
    /// With its configuration record; none if it is not supported.
    codec: Option<(Codec, Bytes)>,
}

impl Demuxer {
    /// Reads an init segment.
    ///
    /// # Errors
    /// If it is malformed, or has neither video nor audio.
    pub fn new(init: &[u8]) -> Result<Self, Error> {
        let moov = find(init, "moov").ok_or_else(|| Error::invalid(WHAT, "no moov box"))?;
        let first = |(handler, kind): (&[u8; 4], TrackId)| {
            let is_of_kind = |trak: &&[u8]| {
                find(trak, "mdia/hdlr").and_then(|it| it.get(8..12)) == Some(handler)
            };
            Track::of(
                all(moov, "trak").find(is_of_kind)?,
                kind,
                leaf::<Mvhd>(moov, "mvhd")?.timescale,
            )
        };
        let kinds = [(b"vide", TrackId::Video), (b"soun", TrackId::Audio)];
        let tracks = Vec::from_iter(kinds.into_iter().filter_map(first));
        if tracks.is_empty() {
            return Err(Error::invalid(WHAT, "no video or audio track"));
        }
        let mut defaults = Vec::from_iter(
            all(find(moov, "mvex").unwrap_or_default(), "trex").filter_map(decode::<Trex>),
        );
        defaults.sort_by_key(|trex| trex.track_id);
        Ok(Self { tracks, defaults })
    }

    /// The configurations, and then the frames of a segment. They hold no reference to it.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn segment(&self, segment: &[u8]) -> Result<Vec<Packet>, Error> {
        let out = Vec::from_iter(self.tracks.iter().filter_map(Track::config));
        let mut reader = Reader {
            segment,
            position: 0,
            samples_left: MAX_SAMPLES,
            bytes_left: segment.len(),
            out,
        };
        for (start, _, moof) in boxes(segment).filter(|(_, kind, _)| *kind == b"moof") {
            reader.position = start;
            for traf in all(moof, "traf") {
                let read = reader.track_fragment(self, traf, start);
                read.ok_or_else(|| Error::invalid(WHAT, "a fragment is malformed or truncated"))?;
            }
        }
        reader.out.sort_by_key(Packet::time_us);
        Ok(reader.out)
    }
}

struct Reader<'a> {
    segment: &'a [u8],
    /// The end of the last sample.
    position: usize,
    samples_left: usize,
    /// Samples may overlap, so their sum is limited too.
    bytes_left: usize,
    out: Vec<Packet>,
}

impl Reader<'_> {
    fn track_fragment(&mut self, demuxer: &Demuxer, traf: &[u8], moof: usize) -> Option<()> {
        let (header, Demuxer { tracks, defaults }) = (leaf::<Tfhd>(traf, "tfhd")?, demuxer);
        let track = tracks.iter().find(|track| track.id == header.track_id);
        let found = defaults.binary_search_by_key(&header.track_id, |trex| trex.track_id);
        let trex = found.map(|at| defaults[at].clone()).unwrap_or_default();
        // HLS forbids absolute offsets (RFC 8216, 3.3).
        let base = if header.default_base_is_moof { moof } else { self.position };
        let start = leaf::<Tfdt>(traf, "tfdt")?.base_media_decode_time.cast_signed();
        let mut dts = start.checked_add(track.map_or(0, |track| track.shift))?;
        self.position = base;
        for run in all(traf, "trun") {
            let run = decode::<Trun>(run)?;
            if let Some(offset) = run.data_offset {
                self.position = base.checked_add_signed(offset as isize)?;
            }
            self.samples_left = self.samples_left.checked_sub(run.samples.len())?;
            for sample in &run.samples {
                let size =
                    sample.size.or(header.default_sample_size).unwrap_or(trex.default_sample_size);
                let data = self.segment.get(self.position..)?.get(..size as usize)?;
                self.bytes_left = self.bytes_left.checked_sub(data.len())?;
                self.position += data.len();
                if let Some(&Track { timescale, codec: Some((codec, _)), .. }) = track
                    && size > 0
                {
                    let flags = sample.flags.or(header.default_sample_flags);
                    let key = !codec.is_video()
                        || flags.unwrap_or(trex.default_sample_flags) & NON_SYNC == 0;
                    let timing =
                        Timing { dts, pts: dts.checked_add(sample.cts.unwrap_or(0))?, timescale };
                    let data = Bytes::copy_from_slice(data);
                    self.out.push(Packet::Frame { track: 0, codec, timing, key, data });
                }
                let duration = sample.duration.or(header.default_sample_duration);
                dts = dts.checked_add(duration.unwrap_or(trex.default_sample_duration).into())?;
            }
        }
        Some(())
    }
}

impl Track {
    fn of(trak: &[u8], kind: TrackId, movie_timescale: u32) -> Option<Self> {
        let (timescale, mut shift) =
            (NonZeroU32::new(leaf::<Mdhd>(trak, "mdia/mdhd")?.timescale)?, 0);
        for edit in leaf::<Elst>(trak, "edts/elst").into_iter().flat_map(|elst| elst.entries) {
            if let Some(start) = edit.media_time {
                shift -= i128::from(start);
                break;
            }
            shift += i128::from(edit.segment_duration) * i128::from(timescale.get())
                / i128::from(movie_timescale.max(1));
        }
        let codec = find(trak, "mdia/minf/stbl/stsd").and_then(codec_of);
        let id = leaf::<Tkhd>(trak, "tkhd")?.track_id;
        let codec = codec.map(|(codec, record)| (codec, record.into()));
        Some(Self { id, kind, timescale, shift: shift.try_into().ok()?, codec })
    }

    fn config(&self) -> Option<Packet> {
        let Some((codec, data)) = self.codec.clone() else {
            let reason = Unusable::Unsupported("this MP4 sample entry".into());
            return Some(Packet::Unusable { kind: self.kind, track: 0, reason });
        };
        (!data.is_empty()).then_some(Packet::Config { track: 0, codec, data })
    }
}

fn codec_of(stsd: &[u8]) -> Option<(Codec, Vec<u8>)> {
    let (_, kind, entry) = boxes(stsd.get(STSD_BYTES..)?).next()?;
    let record = |name| Some(find(entry.get(VIDEO_ENTRY_BYTES..)?, name)?.to_vec());
    let audio = entry.get(AUDIO_ENTRY_BYTES..)?;
    Some(match kind {
        b"avc1" | b"avc3" => (Codec::Avc, record("avcC")?),
        b"hvc1" | b"hev1" => (Codec::Hevc, record("hvcC")?),
        b"av01" => (Codec::Av1, record("av1C")?),
        b"vp09" => (Codec::Vp9, record("vpcC")?),
        b"mp4a" => {
            let esds: Esds = decode(find(audio, "esds").filter(|it| it.len() <= MAX_ESDS_BYTES)?)?;
            (Codec::Aac, esds.es_desc.dec_config.dec_specific?.raw)
        }
        b"Opus" => (Codec::Opus, opus_header(&leaf(audio, "dOps")?)),
        // Version, flags and the header of the block come first.
        b"fLaC" => (Codec::Flac, find(audio, "dfLa")?.get(8..)?.to_vec()),
        b"ac-3" => (Codec::Ac3, Vec::new()),
        b"ec-3" => (Codec::Eac3, Vec::new()),
        _ => return None,
    })
}

/// RFC 7845, 5.1.
fn opus_header(dops: &Dops) -> Vec<u8> {
    let mut out = [&b"OpusHead"[..], &[1, dops.output_channel_count]].concat();
    out.put_u16_le(dops.pre_skip);
    out.put_u32_le(dops.input_sample_rate);
    out.put_i16_le(dops.output_gain);
    match &dops.channel_mapping {
        Some(it) => out.extend(
            [it.family, it.stream_count, it.coupled_count].iter().chain(&it.channel_mapping),
        ),
        None => out.push(0),
    }
    out
}

/// The offset, type and content of each box, up to the first that is truncated.
fn boxes(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8], &[u8])> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let (header, size) = match u32::from_be_bytes(*rest.first_chunk()?) {
            1 => (16, u64::from_be_bytes(*rest.get(8..)?.first_chunk()?)),
            size => (8, size.into()),
        };
        let start = bytes.len() - rest.len();
        let whole = rest.split_off(..usize::try_from(size).ok()?)?;
        Some((start, whole.get(4..8)?, whole.get(header..)?))
    })
}

fn all<'a>(parent: &'a [u8], kind: &str) -> impl Iterator<Item = &'a [u8]> {
    boxes(parent)
        .filter_map(move |(_, found, content)| (found == kind.as_bytes()).then_some(content))
}

/// The content of the first box at a path of types.
fn find<'a>(parent: &'a [u8], path: &str) -> Option<&'a [u8]> {
    path.split('/').try_fold(parent, |parent, kind| all(parent, kind).next())
}

fn leaf<A: Atom>(parent: &[u8], path: &str) -> Option<A> {
    decode(find(parent, path)?)
}

fn decode<A: Atom>(mut content: &[u8]) -> Option<A> {
    (content.len() <= MAX_LEAF_BYTES).then(|| A::decode_body(&mut content).ok())?
}
