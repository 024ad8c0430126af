//! Writes a gzip file from matches that are already known, which flate2 has no interface for. Pure.
//!
//! The file has one DEFLATE block with the fixed Huffman codes (RFC 1951, 3.2.6).

use std::ops::Range;

use super::OS_UNKNOWN;

/// Method DEFLATE, no flags, no time (RFC 1952, 2.3).
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, OS_UNKNOWN];
/// BFINAL and BTYPE (RFC 1951, 3.2.3).
const LAST_FIXED_BLOCK: Code = (0b011, 3);
const END_OF_BLOCK: usize = 256;
const MIN_LENGTH: usize = 3;
const MAX_LENGTH: usize = 258;
const MAX_DISTANCE: usize = 32_768;

/// Bits in the order in which they are written, and their number.
type Code = (u16, u8);

/// The codes of literals and lengths.
const CODES: [Code; 286] = {
    let (mut codes, mut symbol) = ([(0, 0); 286], 0);
    while symbol < 286 {
        codes[symbol as usize] = match symbol {
            0..144 => huffman(0x30 + symbol, 8),
            144..256 => huffman(0x190 + symbol - 144, 9),
            256..280 => huffman(symbol - 256, 7),
            _ => huffman(0xc0 + symbol - 280, 8),
        };
        symbol += 1;
    }
    codes
};

/// Huffman codes begin with their most significant bit (RFC 1951, 3.1.1).
const fn huffman(code: u16, bits: u8) -> Code {
    (code.reverse_bits() >> (16 - bits), bits)
}

/// Compresses one text.
pub(super) struct Encoder<'a> {
    text: &'a [u8],
    /// Bytes of `text` that are encoded.
    done: usize,
    file: Vec<u8>,
    pending: u64,
    pending_bits: u8,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(text: &'a [u8], capacity: usize) -> Self {
        let mut file = Vec::with_capacity(capacity);
        file.extend_from_slice(&HEADER);
        let mut encoder = Self { text, done: 0, file, pending: 0, pending_bits: 0 };
        encoder.put(LAST_FIXED_BLOCK);
        encoder
    }

    /// Encodes `range` as a copy from `source`, as far as DEFLATE can express it. Ranges must ascend.
    pub(super) fn repeat(&mut self, source: usize, range: Range<usize>) {
        let distance = range.start - source;
        if !(1..=MAX_DISTANCE).contains(&distance) {
            return;
        }
        self.literals(range.start);
        let (distance_symbol, distance_bits) = split(distance - 1, 1);
        while let length @ MIN_LENGTH.. = (range.end - self.done).min(MAX_LENGTH) {
            let (symbol, bits) =
                if length == MAX_LENGTH { (28, (0, 0)) } else { split(length - MIN_LENGTH, 2) };
            self.put(CODES[END_OF_BLOCK + 1 + symbol]);
            self.put(bits);
            self.put(huffman(distance_symbol as u16, 5));
            self.put(distance_bits);
            self.done += length;
        }
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.literals(self.text.len());
        self.put(CODES[END_OF_BLOCK]);
        self.file.extend(&self.pending.to_le_bytes()[..self.pending_bits.div_ceil(8).into()]);
        self.file.extend(crc32fast::hash(self.text).to_le_bytes());
        self.file.extend((self.text.len() as u32).to_le_bytes());
        self.file
    }

    fn literals(&mut self, end: usize) {
        for byte in &self.text[self.done..end] {
            self.put(CODES[usize::from(*byte)]);
        }
        self.done = end;
    }

    #[inline]
    fn put(&mut self, (code, bits): Code) {
        self.pending |= u64::from(code) << self.pending_bits;
        self.pending_bits += bits;
        if self.pending_bits >= 32 {
            self.file.extend_from_slice(&(self.pending as u32).to_le_bytes());
            self.pending >>= 32;
            self.pending_bits -= 32;
        }
    }
}

/// The symbol and the extra bits of a length or distance, counted from its minimum. Each doubling has 2^`precision`
/// symbols (RFC 1951, 3.2.5).
fn split(value: usize, precision: u32) -> (usize, Code) {
    let bits = (value | 1).ilog2().saturating_sub(precision);
    let symbol = ((bits as usize) << precision) + (value >> bits);
    (symbol, ((value & ((1 << bits) - 1)) as u16, bits as u8))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gzip::tests::gunzip;

    #[test]
    fn lengths_and_distances_are_decoded_by_flate2() {
        let bounds = (1..=15).flat_map(|bits| [1 << bits, 3 << (bits - 1)]);
        let distances = bounds.flat_map(|bound| [bound - 1, bound, bound + 1]).map(|it| (it, 9));
        for (distance, length) in distances.chain((0..530).map(|length| (300, length))) {
            let text: Vec<_> = (0..distance + length).map(|at| (at % distance) as u8).collect();
            let mut encoder = Encoder::new(&text, 0);
            encoder.repeat(0, distance..text.len());
            assert!(gunzip(&encoder.finish()) == text, "{length} bytes from {distance} back");
        }
    }
}
