//! AAC in LOAS and LATM (ISO/IEC 14496-3, 1.7), as DVB broadcasts carry it.
//!
//! In: frames of an `AudioSyncStream` with one program and layer. Out: raw access units and their configuration.

use bytes::Bytes;

use super::{BitReader, CONFIG, GaSpecific, MAX_CONFIG_BYTES, object_type, sample_rate};
use crate::error::Error;

const FRAME: &str = "LATM frame";
const HEADER_BYTES: usize = 3;

/// The length of the frame that `bytes` begins with, or more than it has while the header is incomplete.
#[must_use]
pub fn frame_bytes(bytes: &[u8]) -> Option<usize> {
    match *bytes {
        [0x56, high @ 0xe0..=0xff, low, ..] => {
            Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high & 0x1f, low])))
        }
        [0x56] | [0x56, 0xe0..=0xff] => Some(HEADER_BYTES),
        _ => None,
    }
}

/// Reads the frames of one stream, of which only some repeat the configuration.
#[derive(Debug, Default)]
pub struct Reader {
    /// The `AudioSpecificConfig`, and the access units in each frame.
    config: Option<(Bytes, u32)>,
}

impl Reader {
    /// The configuration and the access units of a frame; none before the first configuration.
    ///
    /// # Errors
    /// If the frame is truncated, or has several programs or layers.
    pub fn read(&mut self, frame: &[u8]) -> Result<Option<(Bytes, Vec<Bytes>)>, Error> {
        let mut r = BitReader::new(frame, FRAME);
        r.skip(HEADER_BYTES * 8)?;
        if !r.flag()? {
            self.config = None;
            self.config = Some(stream_mux_config(&mut r)?);
        }
        let Some((config, count)) = &self.config else { return Ok(None) };
        let units = (0..*count).map(|_| access_unit(&mut r)).collect::<Result<_, _>>()?;
        Ok(Some((config.clone(), units)))
    }
}

/// Table 1.42.
fn stream_mux_config(r: &mut BitReader<'_>) -> Result<(Bytes, u32), Error> {
    let unsupported =
        |what| Err(Error::Unsupported { what: FRAME, name: format!("AAC in LATM with {what}") });
    let has_lengths = r.flag()?;
    if has_lengths {
        if r.flag()? {
            return unsupported("a reserved version");
        }
        value(r)?; // taraBufferFullness
    }
    let (has_same_framing, count) = (r.flag()?, r.bits(6)? + 1);
    if !has_same_framing || r.bits(4 + 3)? != 0 {
        return unsupported("several programs or layers");
    }
    let bits = if has_lengths { value(r)? as usize } else { config_bits(r)? };
    let config = r.copy(bits)?;
    if r.bits(3)? != 0 {
        return unsupported("frames of fixed length");
    }
    r.skip(8)?; // latmBufferFullness
    match r.flag()? {
        true if has_lengths => drop(value(r)?),
        true => while r.bits(9)? >> 8 == 1 {},
        false => {}
    }
    if r.flag()? {
        r.skip(8)?; // crcCheckSum
    }
    Ok((config.into(), count))
}

/// The length of the `AudioSpecificConfig` that follows. Its alignment is relative to its own start.
fn config_bits(r: &BitReader<'_>) -> Result<usize, Error> {
    let ahead = r.clone().copy(r.left().min(MAX_CONFIG_BYTES * 8))?;
    let mut r = BitReader::new(&ahead, CONFIG);
    let outer = object_type(&mut r)?;
    sample_rate(&mut r)?;
    let layout = r.bits(4)? as usize;
    let core = match outer {
        object_type::SBR | object_type::PS => {
            sample_rate(&mut r).and_then(|_| object_type(&mut r))?
        }
        core => core,
    };
    if !(object_type::MAIN..=object_type::LTP).contains(&core) {
        return Err(super::unsupported(core));
    }
    GaSpecific::read(&mut r, layout)?;
    Ok(ahead.len() * 8 - r.left())
}

/// `LatmGetValue`, table 1.43.
fn value(r: &mut BitReader<'_>) -> Result<u32, Error> {
    let bytes = r.bits(2)? + 1;
    r.bits(bytes * 8)
}

/// Tables 1.44 and 1.45.
fn access_unit(r: &mut BitReader<'_>) -> Result<Bytes, Error> {
    let mut bytes = 0;
    loop {
        let more = r.bits(8)? as usize;
        bytes += more;
        if more < 0xff {
            return r.copy(bytes * 8).map(Bytes::from);
        }
    }
}
