//! Text of files that people write: configuration, keys, word lists.
//!
//! In: the bytes of a file. Out: its text. Editors mark some encodings by a byte order mark, which is no part
//! of the text: UTF-8 and UTF-16 are told by it. Without one the file is UTF-8. Line ends stay as they are.

use std::borrow::Cow;

/// The file is in an encoding that is not known here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// It has no byte order mark and is not UTF-8.
    #[error("it is not UTF-8 (invalid byte at {0}); save it as UTF-8")]
    NotUtf8(usize),
    /// Its byte order mark names UTF-16, and it is not that.
    #[error("it starts as UTF-16 but is not valid UTF-16; save it as UTF-8")]
    NotUtf16,
}

/// The text of a file.
///
/// # Errors
/// If it is neither UTF-8 nor UTF-16 with a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    match bytes {
        [0xFF, 0xFE, text @ ..] => utf16(text, u16::from_le_bytes).map(Cow::Owned),
        [0xFE, 0xFF, text @ ..] => utf16(text, u16::from_be_bytes).map(Cow::Owned),
        [0xEF, 0xBB, 0xBF, text @ ..] => utf8(text, 3),
        text => utf8(text, 0),
    }
}

/// The same for PEM (RFC 7468), whose blocks may stand among text of any encoding: what cannot be decoded stays.
#[must_use]
pub fn pem(bytes: Vec<u8>) -> Vec<u8> {
    match decode(&bytes) {
        Ok(Cow::Borrowed(text)) if text.len() == bytes.len() => bytes,
        Ok(text) => text.into_owned().into_bytes(),
        Err(_) => bytes,
    }
}

fn utf8(text: &[u8], skipped: usize) -> Result<Cow<'_, str>, EncodingError> {
    let bad = |at| EncodingError::NotUtf8(skipped + at);
    let text = std::str::from_utf8(text).map_err(|error| bad(error.valid_up_to()))?;
    // UTF-16 without a mark is UTF-8 full of NULs, which no text has.
    text.find('\0').map_or(Ok(Cow::Borrowed(text)), |at| Err(bad(at)))
}

fn utf16(text: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, rest) = text.as_chunks::<2>();
    let text = char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect::<Result<_, _>>();
    text.ok().filter(|_| rest.is_empty()).ok_or(EncodingError::NotUtf16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_follows_the_byte_order_mark() {
        let text = "坏词\r\nbad 😀\r\n";
        let marked = format!("\u{feff}{text}");
        let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn pem_is_returned_without_its_mark() {
        let pem_of = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(pem(b"-----BEGIN".to_vec()), b"-----BEGIN");
        assert_eq!(pem("\u{feff}-----BEGIN".into()), b"-----BEGIN");
        assert_eq!(pem(pem_of("\u{feff}-----BEGIN")), b"-----BEGIN");
        assert_eq!(pem(b"M\xFCller\n-----BEGIN".to_vec()), b"M\xFCller\n-----BEGIN", "Latin-1");
    }

    #[test]
    fn unknown_encodings_are_rejected() {
        // "坏词" in GBK.
        let gbk = [0x6F, 0x6B, 0x0A, 0xBB, 0xB5, 0xB4, 0xCA];
        assert_eq!(decode(&gbk), Err(EncodingError::NotUtf8(3)));
        assert_eq!(decode(b"a\0b\0"), Err(EncodingError::NotUtf8(1)), "UTF-16 without a mark");
        assert_eq!(decode(&[0xFF, 0xFE, 0x61]), Err(EncodingError::NotUtf16), "half a unit");
        assert_eq!(decode(&[0xFF, 0xFE, 0x00, 0xD8]), Err(EncodingError::NotUtf16), "half a pair");
    }
}
