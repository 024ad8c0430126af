//! A text with placeholders that is compressed once, for any value in their place. Pure.
//!
//! The search for repetitions, which is the expensive part of compression, treats a placeholder as one symbol. A value
//! then only shifts the matches, so filling it in takes a checksum and one pass of [`deflate`](super::deflate).

use std::sync::OnceLock;

use bytes::Bytes;

use super::deflate::Encoder;

/// Marks the places of the value.
pub(crate) const PLACEHOLDER: &str = "\0";

/// Bytes by which matches are found, and so the shortest one.
const KEY_BYTES: usize = 4;
const TABLE_BITS: u32 = 11;
/// Placeholders that a match may reach back over, for short and for long values. It must stay within the 32 KiB window
/// of DEFLATE, or the value would be stored again.
const REACH: [usize; 2] = [16, 1];
/// Length from which a value is long.
const LONG_BYTES: usize = 1_536;

/// A text with placeholders.
#[derive(Debug)]
pub(crate) struct Template {
    text: Vec<u8>,
    /// Offsets of the placeholders.
    places: Vec<usize>,
    /// For each [`REACH`].
    matches: [OnceLock<Vec<Match>>; 2],
}

/// The text from `start` to `end` repeats that at `source`.
#[derive(Debug)]
struct Match {
    source: Position,
    start: Position,
    end: Position,
}

/// A position in the text, by what precedes it.
#[derive(Debug, Clone, Copy)]
struct Position {
    bytes: usize,
    placeholders: usize,
}

impl Template {
    pub(crate) fn new(text: String) -> Self {
        let places = memchr::memchr_iter(PLACEHOLDER.as_bytes()[0], text.as_bytes()).collect();
        Self { text: text.into_bytes(), places, matches: Default::default() }
    }

    /// The text with `value` in every place.
    pub(crate) fn fill(&self, value: &str) -> Vec<u8> {
        let mut filled = Vec::with_capacity(self.text.len() + self.places.len() * value.len());
        let mut done = 0;
        for &place in &self.places {
            filled.extend_from_slice(&self.text[done..place]);
            filled.extend_from_slice(value.as_bytes());
            done = place + 1;
        }
        filled.extend_from_slice(&self.text[done..]);
        filled
    }

    /// The same as a gzip file.
    pub(crate) fn gzip(&self, value: &str) -> Bytes {
        let filled = self.fill(value);
        let offset = |at: Position| at.bytes + at.placeholders * value.len();
        let mut encoder = Encoder::new(&filled, self.text.len() / 2 + value.len());
        let class = usize::from(value.len() >= LONG_BYTES);
        for found in self.matches[class].get_or_init(|| self.search(REACH[class])) {
            encoder.repeat(offset(found.source), offset(found.start)..offset(found.end));
        }
        encoder.finish().into()
    }

    /// Greedy LZ77 with one candidate for each position: the lines of a playlist resemble those just before them.
    fn search(&self, reach: usize) -> Vec<Match> {
        let (mut latest, mut matches, mut done) = (vec![0; 1 << TABLE_BITS], Vec::new(), 0);
        for (at, key) in self.text.array_windows::<KEY_BYTES>().enumerate() {
            let hash = u32::from_le_bytes(*key).wrapping_mul(0x9e37_79b1) >> (32 - TABLE_BITS);
            let candidate = std::mem::replace(&mut latest[hash as usize], at);
            if at >= done
                && let Some(found) = self.match_at(at, candidate, reach)
            {
                done = found.end.bytes + found.end.placeholders;
                matches.push(found);
            }
        }
        matches
    }

    fn match_at(&self, at: usize, candidate: usize, reach: usize) -> Option<Match> {
        let start = self.position(at);
        let is_repeated = candidate < at
            && self.text[candidate..].starts_with(&self.text[at..at + KEY_BYTES])
            && start.placeholders - self.position(candidate).placeholders <= reach;
        let source = match self.places.get(start.placeholders) {
            _ if is_repeated => candidate,
            Some(place) if *place == at => self.places[start.placeholders.checked_sub(1)?],
            _ => return None,
        };
        let pairs = self.text[source..].iter().zip(&self.text[at..]);
        let end = at + pairs.take_while(|(earlier, byte)| earlier == byte).count();
        Some(Match { source: self.position(source), start, end: self.position(end) })
    }

    fn position(&self, offset: usize) -> Position {
        let placeholders = self.places.partition_point(|place| *place < offset);
        Position { bytes: offset - placeholders, placeholders }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::gzip::tests::gunzip;

    fn playlist(segments: usize) -> String {
        (0..segments).map(|n| format!("#EXTINF:2.000,\nmain/s{}-7.m4s\0\n", 990 + n)).collect()
    }

    /// A value that does not compress by itself.
    fn token(length: usize) -> String {
        let states = std::iter::successors(Some(1_u64), |x| Some(x * 48_271 % 0x7fff_ffff));
        states.take(length).map(|x| char::from(b'0' + (x % 75) as u8)).collect()
    }

    #[test]
    fn values_of_any_length_are_restored() {
        let text = playlist(20);
        let template = Template::new(text.clone());
        for length in (0..600).chain([4_096, 16_000, 32_768, 40_000]) {
            let value = token(length);
            let expected = text.replace(PLACEHOLDER, &value).into_bytes();
            assert!(gunzip(&template.gzip(&value)) == expected, "{length}");
        }
    }

    #[test]
    fn value_is_stored_once_in_a_long_playlist() {
        let compressed = Template::new(playlist(36_000)).gzip(&token(300));
        assert!(compressed.len() < 12 * 36_000, "{}", compressed.len());
    }

    #[test]
    fn long_value_is_stored_once() {
        let template = Template::new(playlist(150));
        for length in [LONG_BYTES - 1, LONG_BYTES, 3_300, 4_096, 16_000] {
            let compressed = template.gzip(&token(length)).len();
            assert!(compressed < 4 * length, "{compressed} bytes for a value of {length}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_restored(text in "([ab\0é]{0,9}|\0\0|a{250,270}|.){0,40}", value in ".{0,9}") {
            let expected = text.replace(PLACEHOLDER, &value).into_bytes();
            prop_assert_eq!(gunzip(&Template::new(text).gzip(&value)), expected);
        }
    }
}
