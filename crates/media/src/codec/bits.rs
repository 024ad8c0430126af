//! A bounds-checked reader of big-endian bit fields, for codec headers that are not byte-aligned.
//!
//! In: a header's bytes. Out: fields. It does not undo emulation prevention.

use crate::error::Error;

/// Reads bits from the most significant one on.
#[derive(Debug, Clone)]
pub(super) struct BitReader<'a> {
    bytes: &'a [u8],
    /// Bits already read.
    at: usize,
    /// Names the structure in errors.
    what: &'static str,
}

impl<'a> BitReader<'a> {
    pub(super) fn new(bytes: &'a [u8], what: &'static str) -> Self {
        Self { bytes, at: 0, what }
    }

    /// Reads `count` bits, at most 32.
    pub(super) fn bits(&mut self, count: u32) -> Result<u32, Error> {
        debug_assert!(count <= 32);
        if self.left() < count as usize {
            return Err(Error::Truncated { what: self.what });
        }
        let mut value = 0;
        for _ in 0..count {
            let byte = self.bytes[self.at / 8];
            value = value << 1 | u32::from(byte >> (7 - self.at % 8) & 1);
            self.at += 1;
        }
        Ok(value)
    }

    /// Reads an unsigned Exp-Golomb code, `ue(v)` of ISO/IEC 14496-10, 9.1, of at most 31 bits.
    pub(super) fn exp_golomb(&mut self) -> Result<u32, Error> {
        let mut zeros = 0;
        while !self.flag()? {
            zeros += 1;
            if zeros > 15 {
                return Err(Error::invalid(self.what, "an Exp-Golomb code of over 31 bits"));
            }
        }
        Ok((1 << zeros) - 1 + self.bits(zeros)?)
    }

    pub(super) fn flag(&mut self) -> Result<bool, Error> {
        Ok(self.bits(1)? == 1)
    }

    pub(super) fn skip(&mut self, count: usize) -> Result<(), Error> {
        if self.left() < count {
            return Err(Error::Truncated { what: self.what });
        }
        self.at += count;
        Ok(())
    }

    /// Reads `count` bits into bytes, the last of which is padded with zeros.
    pub(super) fn copy(&mut self, count: usize) -> Result<Vec<u8>, Error> {
        let (rest, shift) = (&self.bytes[self.at / 8..], self.at % 8);
        self.skip(count)?;
        let byte = |at: usize| {
            let pair = u16::from_be_bytes([rest[at], rest.get(at + 1).copied().unwrap_or(0)]);
            (pair << shift >> 8) as u8
        };
        let mut bytes = Vec::from_iter((0..count.div_ceil(8)).map(byte));
        if let Some(last) = bytes.last_mut() {
            *last &= 0xff << (count.next_multiple_of(8) - count);
        }
        Ok(bytes)
    }

    pub(super) fn align(&mut self) {
        self.at = self.at.next_multiple_of(8).min(self.bytes.len() * 8);
    }

    pub(super) fn left(&self) -> usize {
        self.bytes.len() * 8 - self.at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bit_fields_cross_bytes() {
        let mut r = BitReader::new(&[0b1010_0001, 0b1000_0000], "test");
        assert_eq!(r.bits(3), Ok(0b101));
        assert_eq!(r.bits(6), Ok(0b000_011));
        r.align();
        assert_eq!(r.left(), 0);
        assert_eq!(r.bits(1), Err(Error::Truncated { what: "test" }));
        assert_eq!(r.skip(1), Err(Error::Truncated { what: "test" }));
    }
}
