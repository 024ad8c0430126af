//! Decodes playlists that may be gzipped (RFC 1952), with one inflater for all viewers of a thread.

use std::cell::RefCell;
use std::io::Read as _;

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use flate2::{Crc, Decompress, FlushDecompress, Status};

/// The magic number and the compression method (2.3.1).
const MAGIC: [u8; 3] = [0x1f, 0x8b, 8];
/// Length of a header without optional fields.
const HEADER_BYTES: usize = 10;
/// A longer playlist is an error.
const MAX_TEXT_BYTES: usize = 4 << 20;

thread_local! {
    static INFLATER: RefCell<(Decompress, Vec<u8>)> =
        RefCell::new((Decompress::new(false), vec![0; MAX_TEXT_BYTES]));
}

/// The text of a response body; none if it is corrupt or not UTF-8.
pub(super) fn text(body: Bytes) -> Option<String> {
    let bytes = match body.strip_prefix(&MAGIC) {
        None => body.into(),
        Some([0, ..]) => inflate(body.get(HEADER_BYTES..)?)?,
        Some(_) => {
            let mut bytes = Vec::new();
            GzDecoder::new(&body[..]).take(MAX_TEXT_BYTES as u64).read_to_end(&mut bytes).ok()?;
            (bytes.len() < MAX_TEXT_BYTES).then_some(bytes)?
        }
    };
    String::from_utf8(bytes).ok()
}

/// Inflates what follows the header, and verifies the trailer.
fn inflate(input: &[u8]) -> Option<Vec<u8>> {
    INFLATER.with_borrow_mut(|(inflater, output)| {
        inflater.reset(false);
        let status = inflater.decompress(input, output, FlushDecompress::Finish).ok()?;
        let output = output.get(..inflater.total_out() as usize)?;
        let mut crc = Crc::new();
        crc.update(output);
        let trailer = [crc.sum().to_le_bytes(), crc.amount().to_le_bytes()];
        let is_intact = input.get(inflater.total_in() as usize..)? == trailer.as_flattened();
        (status == Status::StreamEnd && is_intact).then(|| output.to_vec())
    })
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, GzBuilder};

    use super::*;

    const PLAYLIST: &str = "#EXTM3U\n#EXTINF:1,\na.m4s\n#EXTINF:1,\nb.m4s\n";

    fn gzip(builder: GzBuilder) -> Vec<u8> {
        let mut body = Vec::new();
        builder.read(PLAYLIST.as_bytes(), Compression::fast()).read_to_end(&mut body).unwrap();
        body
    }

    #[test]
    fn plain_and_gzipped_bodies_decode() {
        let (bare, named) = (gzip(GzBuilder::new()), gzip(GzBuilder::new().filename("a")));
        for body in [PLAYLIST.into(), bare.clone(), named, bare] {
            assert_eq!(text(body.into()).as_deref(), Some(PLAYLIST));
        }
    }

    #[test]
    fn truncated_bodies_and_wrong_checksums_are_rejected() {
        let mut body = gzip(GzBuilder::new());
        for length in 2..body.len() {
            assert_eq!(text(Bytes::copy_from_slice(&body[..length])), None, "{length}");
        }
        *body.iter_mut().nth_back(7).unwrap() ^= 1;
        assert_eq!(text(body.into()), None);
    }
}
