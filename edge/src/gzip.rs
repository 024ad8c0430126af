//! gzip (RFC 1952) that says nothing of when and where, so that equal input gives equal bytes on
//! every edge.

mod deflate;
pub(crate) mod template;

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, GzBuilder};

/// The operating system field of the header (RFC 1952, 2.3.1): unknown.
const OS_UNKNOWN: u8 = 255;

/// Compresses `text`, which many are sent.
pub(crate) fn gzip(text: &[u8]) -> Bytes {
    compress(text, Compression::default())
}

/// Compresses `text`, which is sent once: quickly.
pub(crate) fn gzip_once(text: &[u8]) -> Bytes {
    compress(text, Compression::fast())
}

fn compress(text: &[u8], level: Compression) -> Bytes {
    let mut encoder = GzBuilder::new()
        .mtime(0)
        .operating_system(OS_UNKNOWN)
        .write(Vec::with_capacity(text.len() / 4), level);
    encoder.write_all(text).expect("a Vec takes any bytes");
    Bytes::from(encoder.finish().expect("a Vec takes any bytes"))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn gzip_is_deterministic() {
        let text = b"#EXTM3U\n".repeat(100);
        let packed = gzip(&text);
        assert_eq!(packed[..10], [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255]);
        assert_eq!(packed, gzip(&text));
        assert_eq!(gunzip(&packed), text);
    }

    pub(super) fn gunzip(file: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        flate2::read::GzDecoder::new(file).read_to_end(&mut text).unwrap();
        text
    }
}
