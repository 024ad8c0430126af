//! Access units of H.264 and H.265: which kinds of NAL units one holds, and its one clean form.
//!
//! In: the payloads of video messages, as encoders write them. Out: NAL units behind four-byte lengths,
//! none of them empty or filler. A payload that has this form already is shared, not copied. Slices are
//! never decoded.

use bytes::{BufMut, Bytes, BytesMut};
use memchr::memmem;

use super::NalCodec;
use crate::error::Error;

const PAYLOAD: &str = "access unit";

/// The start code of a NAL unit (ISO/IEC 14496-10, B.1.1); a zero byte may stand before it.
const START_CODE: [u8; 3] = [0, 0, 1];

/// Kinds of NAL units in an access unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessUnit {
    codec: NalCodec,
    /// Bit n is set when a NAL unit of type n is present.
    types: u64,
    /// The first slice is not the first of its picture.
    continues: bool,
    has_recovery_point: bool,
}

impl AccessUnit {
    /// Walks an access unit with four-byte lengths. Empty NAL units are passed over.
    ///
    /// # Errors
    /// When a length runs past the end.
    pub fn inspect(codec: NalCodec, payload: &[u8]) -> Result<Self, Error> {
        let mut unit = Self::new(codec);
        for nal in nal_units(payload, 4) {
            unit.note(nal?);
        }
        Ok(unit)
    }

    /// Walks an access unit with start codes, as far as it tells whether decoding can start there.
    pub(crate) fn up_to_first_slice(codec: NalCodec, bytes: &[u8]) -> Self {
        let mut unit = Self::new(codec);
        for at in memmem::find_iter(bytes, &START_CODE) {
            let rest = &bytes[at + START_CODE.len()..];
            if codec.is_slice(rest) {
                unit.note(rest);
                break;
            }
            split(rest).take(1).for_each(|nal| unit.note(nal));
        }
        unit
    }

    fn new(codec: NalCodec) -> Self {
        Self { codec, types: 0, continues: false, has_recovery_point: false }
    }

    fn note(&mut self, nal: &[u8]) {
        let Some(kind) = self.codec.nal_type(nal) else { return };
        if !self.has_picture() {
            self.continues = self.codec.continues_picture(nal);
        }
        self.types |= 1 << kind;
        self.has_recovery_point |= self.codec.is_recovery_point(nal);
    }

    /// Whether a NAL unit of this `nal_unit_type` is present.
    #[must_use]
    pub fn has(self, nal_unit_type: u8) -> bool {
        nal_unit_type < 64 && self.types >> nal_unit_type & 1 == 1
    }

    /// Whether decoding can start here: it is a key frame, or has a recovery point of H.264. Open GOPs and intra refresh
    /// have those instead.
    #[must_use]
    pub fn can_start(self) -> bool {
        self.is_key() || (self.has_recovery_point && self.has_picture())
    }

    /// Whether it is a key frame by the type of its slices.
    #[must_use]
    pub fn is_key(self) -> bool {
        self.types & self.codec.key_types() != 0
    }

    /// Whether it holds any part of a picture; one that does not is no frame.
    #[must_use]
    pub fn has_picture(self) -> bool {
        self.types & self.codec.picture_types() != 0
    }

    /// Whether it only goes on with a picture whose first slice came before.
    #[must_use]
    pub fn continues_picture(self) -> bool {
        self.continues
    }

    /// Whether parameter sets are present.
    #[must_use]
    pub fn has_parameter_sets(self) -> bool {
        self.types & self.codec.parameter_set_types() != 0
    }

    /// The kinds of both, this one first.
    #[must_use]
    pub fn joined(self, next: Self) -> Self {
        let continues = if self.has_picture() { self.continues } else { next.continues };
        let has_recovery_point = self.has_recovery_point || next.has_recovery_point;
        Self { types: self.types | next.types, continues, has_recovery_point, ..self }
    }
}

/// The NAL units of an access unit, each after a big-endian length of `length_size` bytes. Zero bytes too
/// few for another length are padding. After an error the walk is over.
pub fn nal_units(payload: &[u8], length_size: u8) -> impl Iterator<Item = Result<&[u8], Error>> {
    let length_size = usize::from(length_size);
    let mut rest = payload;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let Some((prefix, body)) = rest.split_at_checked(length_size) else {
            let is_padding = rest.iter().all(|byte| *byte == 0);
            rest = &[];
            return (!is_padding).then_some(Err(Error::Truncated { what: "NAL unit length" }));
        };
        let len = prefix.iter().fold(0, |len, byte| len << 8 | usize::from(*byte));
        let Some((nal, after)) = body.split_at_checked(len) else {
            let left = body.len();
            rest = &[];
            let why = format!("a NAL unit of {len} bytes where {left} are left");
            return Some(Err(Error::invalid(PAYLOAD, why)));
        };
        rest = after;
        Some(Ok(nal))
    })
}

/// Ways in which a publisher separates the NAL units of an access unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    /// By a length of so many bytes before each: 1, 2 or 4. What FLV asks for.
    Lengths(u8),
    /// By start codes (ISO/IEC 14496-10, annex B).
    StartCodes,
}

impl Default for Framing {
    fn default() -> Self {
        Self::Lengths(4)
    }
}

impl Framing {
    /// The clean form of an access unit. When the payload turns out to be framed in another way, that is
    /// what later ones are read by.
    ///
    /// # Errors
    /// When the payload can be read in no way.
    pub fn clean(
        &mut self,
        codec: NalCodec,
        payload: &Bytes,
    ) -> Result<(Bytes, AccessUnit), Error> {
        let has_start_code = begins_with_start_code(payload);
        if let Self::StartCodes = self {
            if has_start_code {
                return rewritten(codec, payload.len(), split(payload).map(Ok));
            }
            *self = Self::default();
        }
        let Self::Lengths(size) = *self else { return Err(Error::Truncated { what: PAYLOAD }) };
        match clean_lengths(codec, payload, size) {
            Err(_) if has_start_code => {
                *self = Self::StartCodes;
                rewritten(codec, payload.len(), split(payload).map(Ok))
            }
            Err(error) if size != 4 => {
                let clean = clean_lengths(codec, payload, 4).map_err(|_| error)?;
                *self = Self::Lengths(4);
                Ok(clean)
            }
            clean => clean,
        }
    }
}

fn begins_with_start_code(bytes: &[u8]) -> bool {
    without_start_code(bytes).len() < bytes.len()
}

pub(in crate::codec) fn without_start_code(bytes: &[u8]) -> &[u8] {
    let zero_cut = bytes.strip_prefix(&[0]).unwrap_or(bytes);
    zero_cut.strip_prefix(&START_CODE).or(bytes.strip_prefix(&START_CODE)).unwrap_or(bytes)
}

fn clean_lengths(codec: NalCodec, payload: &Bytes, size: u8) -> Result<(Bytes, AccessUnit), Error> {
    let mut unit = AccessUnit::new(codec);
    let (mut at, mut kept, mut is_clean) = (0, 0, size == 4);
    for nal in nal_units(payload, size) {
        let nal = nal?;
        at += usize::from(size) + nal.len();
        if codec.is_idle(nal) {
            continue;
        }
        unit.note(nal);
        // Only what lies behind the last NAL unit can be cut off.
        is_clean &= kept + usize::from(size) + nal.len() == at && !codec.is_compound(nal);
        kept = at;
    }
    if !is_clean {
        return rewritten(codec, payload.len(), nal_units(payload, size));
    }
    let clean = match kept {
        len if len == payload.len() => payload.clone(),
        // Filler can be nearly all of a message: its bytes are not kept for the sake of a few.
        len if len < payload.len() / 2 => Bytes::copy_from_slice(&payload[..len]),
        len => payload.slice(..len),
    };
    Ok((clean, unit))
}

impl NalCodec {
    /// Whether a NAL unit tells a decoder nothing: it is empty, or filler.
    fn is_idle(self, nal: &[u8]) -> bool {
        self.nal_type(nal).is_none_or(|kind| kind == self.filler_type())
    }

    /// Whether there are start codes within what a length announces as one NAL unit. Slices are not searched.
    fn is_compound(self, nal: &[u8]) -> bool {
        !self.is_slice(nal) && memmem::find(nal, &START_CODE).is_some()
    }
}

/// The NAL units between start codes, without the zeros that may surround them.
fn split(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(bytes);
    std::iter::from_fn(move || {
        let bytes = rest?;
        let (nal, after) = match memmem::find(bytes, &START_CODE) {
            Some(at) => (&bytes[..at], Some(&bytes[at + START_CODE.len()..])),
            None => (bytes, None),
        };
        rest = after;
        // No NAL unit ends in a zero byte (ISO/IEC 14496-10, 7.4.1).
        let used = nal.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        Some(&nal[..used])
    })
}

fn rewritten<'a>(
    codec: NalCodec,
    len: usize,
    nals: impl Iterator<Item = Result<&'a [u8], Error>>,
) -> Result<(Bytes, AccessUnit), Error> {
    // A kept NAL unit has at least one byte, so the result is at most 2.5 times the input.
    let mut out = BytesMut::with_capacity(len + len / 8 + 64);
    let mut unit = AccessUnit::new(codec);
    let mut put = |nal: &[u8]| {
        if codec.is_idle(nal) {
            return Ok(());
        }
        unit.note(nal);
        out.put_u32(u32::try_from(nal.len()).map_err(|_| Error::TooLarge {
            what: PAYLOAD,
            found: nal.len() as u64,
            limit: u64::from(u32::MAX),
        })?);
        out.put_slice(nal);
        Ok(())
    };
    for nal in nals {
        let nal = nal?;
        if codec.is_compound(nal) { split(nal).try_for_each(&mut put)? } else { put(nal)? }
    }
    Ok((out.freeze(), unit))
}
