//! The configuration record taken apart and written, and the one that parameter sets in band make.
//!
//! In: an `AVCDecoderConfigurationRecord` (ISO/IEC 14496-15, 5.3.3.1) or a clean access unit. Out:
//! [`Record`], whose sets are views into either. The SPS itself is read in `sps`.

use bytes::{BufMut, Bytes, BytesMut};

use super::sps::{self, Picture};
use super::{MAX_PARAMETER_SET_BYTES, MAX_RECORD_BYTES, RECORD, nal_type};
use crate::codec::bits::BitReader;
use crate::codec::nal::{nal_units, without_start_code};
use crate::error::Error;

/// Profiles whose record ends in an [`Extension`] (ISO/IEC 14496-15, 5.3.3.1.2).
const HIGH_PROFILES: [u8; 4] = [100, 110, 122, 144];

/// A record taken apart, its limits checked.
pub(super) struct Record<'a> {
    pub(super) length_size: u8,
    /// At least one, each of them readable.
    sps: Vec<&'a [u8]>,
    /// Content of the first SPS.
    pub(super) picture: Picture,
    /// At least one.
    pps: Vec<&'a [u8]>,
    extension: Extension<'a>,
}

/// Chroma format, bit depths and SPS extensions of the high profiles.
enum Extension<'a> {
    Absent,
    Read(&'a [u8]),
    /// Made from the SPS.
    Made([u8; 4]),
}

impl<'a> Record<'a> {
    pub(super) fn split(record: &'a [u8]) -> Result<Self, Error> {
        if record.len() > MAX_RECORD_BYTES {
            return Err(Error::TooLarge {
                what: "AVC configuration record bytes",
                found: record.len() as u64,
                limit: MAX_RECORD_BYTES as u64,
            });
        }
        let [version, _, _, _, length, sps_count, rest @ ..] = record else {
            return Err(Error::Truncated { what: RECORD });
        };
        if *version != 1 {
            return Err(Error::invalid(RECORD, format!("version {version}, not 1")));
        }
        let length_size = (length & 3) + 1;
        if length_size == 3 {
            return Err(Error::invalid(RECORD, "NAL unit lengths of 3 bytes"));
        }
        let mut rest = rest;
        let sps = parameter_sets(&mut rest, sps_count & 0x1f, nal_type::SPS)?;
        let (pps_count, mut rest) =
            rest.split_first().ok_or(Error::Truncated { what: "AVC PPS count" })?;
        let pps = parameter_sets(&mut rest, *pps_count, nal_type::PPS)?;
        let (sps, picture) = readable(sps)?;
        let extension = extension(sps[0][1], rest).map_or(Extension::Absent, Extension::Read);
        Ok(Self { length_size, sps, picture, pps, extension })
    }

    pub(super) fn into_sets(self) -> Vec<&'a [u8]> {
        [self.sps, self.pps].concat()
    }

    /// The record that the parameter sets within an access unit make, `known` being the one in force.
    /// `None` when they say nothing new.
    pub(super) fn in_band(
        payload: &'a [u8],
        known: Option<&'a [u8]>,
    ) -> Result<Option<Self>, Error> {
        let known = known.map(Self::split).transpose()?;
        let (known_sps, known_pps) = known.map_or_else(Default::default, |k| (k.sps, k.pps));
        let (mut sps, mut pps): (Vec<&[u8]>, Vec<&[u8]>) = (Vec::new(), Vec::new());
        for nal in nal_units(payload, 4) {
            let nal = nal?;
            let sets = match nal.first().map(|header| header & 0x1f) {
                Some(nal_type::SPS) => &mut sps,
                Some(nal_type::PPS) => &mut pps,
                _ => continue,
            };
            if !sets.contains(&nal) {
                sets.push(checked(nal)?);
            }
        }
        let is_known = sps.iter().all(|set| known_sps.contains(set))
            && pps.iter().all(|set| known_pps.contains(set));
        if is_known {
            return Ok(None);
        }
        if sps.is_empty() {
            sps = known_sps;
        }
        // A set replaces the one of its id; the rest stays while there is an SPS that they refer to.
        let announced: Vec<_> =
            pps.iter().filter_map(|set| pps_ids(set)).map(|(id, _)| id).collect();
        let held: Vec<_> = sps.iter().filter_map(|set| sps_id(set)).collect();
        pps.extend(known_pps.into_iter().filter(|set| {
            pps_ids(set).is_some_and(|(id, of)| !announced.contains(&id) && held.contains(&of))
        }));
        if sps.len() > 0x1f || pps.len() > 0xff {
            return Err(Error::invalid(RECORD, "more parameter sets than it has room for"));
        }
        if pps.is_empty() {
            return Err(Error::invalid(RECORD, "has no PPS"));
        }
        let (sps, picture) = readable(sps)?;
        let extension = match HIGH_PROFILES.contains(&sps[0][1]) {
            true => Extension::Made([
                picture.chroma,
                picture.luma_depth - 8,
                picture.chroma_depth - 8,
                0,
            ]),
            false => Extension::Absent,
        };
        Ok(Some(Self { length_size: 4, sps, picture, pps, extension }))
    }

    /// The record with four-byte lengths, reserved bits set and the profile of its first SPS.
    pub(super) fn normalised(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(MAX_RECORD_BYTES.min(256));
        out.put_u8(1);
        // Profile, compatibility and level. Some encoders leave them 0 in the record.
        out.put_slice(&self.sps[0][1..4]);
        out.put_u8(0xfc | 3);
        for (sets, reserved) in [(&self.sps, 0xe0), (&self.pps, 0)] {
            // Both counts fit the record's own fields of 5 and 8 bits.
            out.put_u8(reserved | sets.len() as u8);
            for set in sets {
                out.put_u16(set.len() as u16);
                out.put_slice(set);
            }
        }
        let extension = match &self.extension {
            Extension::Absent => &[][..],
            Extension::Read(bytes) => bytes,
            Extension::Made(bytes) => bytes,
        };
        if let [chroma, luma_depth, chroma_depth, sets @ ..] = extension {
            out.put_slice(&[chroma | 0xfc, luma_depth | 0xf8, chroma_depth | 0xf8]);
            out.put_slice(sets);
        }
        out.freeze()
    }
}

/// The SPSs that can be read, and what the first of them says.
fn readable(sets: Vec<&[u8]>) -> Result<(Vec<&[u8]>, Picture), Error> {
    let mut first = Err(Error::invalid(RECORD, "has no SPS"));
    let mut readable = Vec::with_capacity(sets.len());
    for set in sets {
        match sps::parse(set) {
            Ok(picture) if readable.is_empty() => {
                first = Ok(picture);
                readable.push(set);
            }
            Ok(_) => readable.push(set),
            Err(error) if readable.is_empty() => first = Err(error),
            Err(_) => {}
        }
    }
    first.map(|picture| (readable, picture))
}

/// Reads `count` sets and leaves out the empty ones.
fn parameter_sets<'a>(rest: &mut &'a [u8], count: u8, kind: u8) -> Result<Vec<&'a [u8]>, Error> {
    let what = if kind == nal_type::SPS { "AVC SPS" } else { "AVC PPS" };
    let mut sets = Vec::new();
    let mut refused = None;
    for _ in 0..count {
        let set = length_16(rest).ok_or(Error::Truncated { what })?;
        // Some encoders leave the start code in front.
        let set = without_start_code(checked(set)?);
        match set.first().map(|header| header & 0x1f) {
            Some(found) if found == kind => sets.push(set),
            Some(found) => refused = Some(format!("is NAL unit type {found}")),
            None => refused = Some("is empty".to_owned()),
        }
    }
    match refused {
        Some(why) if sets.is_empty() => Err(Error::invalid(what, why)),
        None if sets.is_empty() => {
            let why = if kind == nal_type::SPS { "has no SPS" } else { "has no PPS" };
            Err(Error::invalid(RECORD, why))
        }
        _ => Ok(sets),
    }
}

fn checked(set: &[u8]) -> Result<&[u8], Error> {
    if set.len() <= MAX_PARAMETER_SET_BYTES {
        return Ok(set);
    }
    Err(Error::TooLarge {
        what: "AVC parameter set bytes",
        found: set.len() as u64,
        limit: MAX_PARAMETER_SET_BYTES as u64,
    })
}

fn length_16<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, body) = rest.split_first_chunk::<2>()?;
    let (set, after) = body.split_at_checked(usize::from(u16::from_be_bytes(*len)))?;
    *rest = after;
    Some(set)
}

/// The extension of profiles with chroma information (ISO/IEC 14496-15, 5.3.3.1.2). Many encoders
/// leave it out and some write stray bytes there: what is not whole counts as absent.
fn extension(profile: u8, rest: &[u8]) -> Option<&[u8]> {
    if !HIGH_PROFILES.contains(&profile) {
        return None;
    }
    let [_, _, _, count, sets @ ..] = rest else { return None };
    let mut left = sets;
    for _ in 0..*count {
        length_16(&mut left)?;
    }
    Some(&rest[..rest.len() - left.len()])
}

/// `seq_parameter_set_id`, behind the header, profile, flags and level (7.3.2.1.1).
fn sps_id(set: &[u8]) -> Option<u32> {
    BitReader::new(set.get(4..)?, "AVC SPS id").exp_golomb().ok()
}

/// `pic_parameter_set_id` and the id of the SPS it refers to (7.3.2.2). Both are too short for emulation
/// prevention to stand in them.
fn pps_ids(set: &[u8]) -> Option<(u32, u32)> {
    let mut r = BitReader::new(set.get(1..)?, "AVC PPS ids");
    Some((r.exp_golomb().ok()?, r.exp_golomb().ok()?))
}
