//! Decodes the chunked transfer coding (RFC 9112, 7.1).

use bytes::{Buf, BytesMut};

use super::Error;

#[derive(Debug, Default)]
pub(super) struct Chunked {
    /// Bytes of the chunk still to come, its line end included.
    left: usize,
    last: bool,
}

impl Chunked {
    /// Moves what is there of the body from `from` to `into`; says whether it was the end.
    pub(super) fn take(&mut self, from: &mut BytesMut, into: &mut BytesMut) -> Result<bool, Error> {
        loop {
            if self.left > 2 {
                let data = (self.left - 2).min(from.len());
                into.extend_from_slice(&from.split_to(data));
                self.left -= data;
            }
            if self.left > 2 || from.len() < self.left {
                return Ok(false);
            }
            from.advance(self.left);
            self.left = 0;
            if self.last {
                return Ok(true);
            }
            match httparse::parse_chunk_size(from) {
                Ok(httparse::Status::Partial) => return Ok(false),
                Ok(httparse::Status::Complete((line, size))) => {
                    from.advance(line);
                    self.last = size == 0;
                    let size = usize::try_from(size).unwrap_or(usize::MAX);
                    self.left = size.saturating_add(2);
                }
                Err(_) => return Err(Error::Malformed("chunk size")),
            }
        }
    }
}
