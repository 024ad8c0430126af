//! Reads the packets of one Opus stream in Ogg (RFC 3533, RFC 7845). Pure.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes, BytesMut};
use media::Error;

const PAGE_HEADER_BYTES: usize = 27;
/// Longest packet; those of audio have some hundred bytes.
const MAX_PACKET_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Reader {
    unread: BytesMut,
    /// The start of a packet that continues on the next page.
    partial: BytesMut,
    packets: VecDeque<Bytes>,
    /// Header packets read; there are two.
    headers: u8,
    pre_skip: u16,
}

impl Reader {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// The encoder's delay in samples.
    pub(super) fn pre_skip(&self) -> u16 {
        self.pre_skip
    }

    /// The next audio packet that has arrived whole.
    pub(super) fn next_packet(&mut self) -> Result<Option<Bytes>, Error> {
        while self.packets.is_empty() && self.read_page()? {}
        Ok(self.packets.pop_front())
    }

    fn read_page(&mut self) -> Result<bool, Error> {
        let invalid = |why: &str| Error::Invalid { what: "Ogg", why: why.to_owned() };
        let Some(&count) = self.unread.get(PAGE_HEADER_BYTES - 1) else { return Ok(false) };
        if !self.unread.starts_with(b"OggS") {
            return Err(invalid("no page begins here"));
        }
        let head = PAGE_HEADER_BYTES + usize::from(count);
        let Some(lengths) = self.unread.get(PAGE_HEADER_BYTES..head) else { return Ok(false) };
        let lengths = Vec::from_iter(lengths.iter().copied().map(usize::from));
        if self.unread.len() < head + lengths.iter().sum::<usize>() {
            return Ok(false);
        }
        self.unread.advance(head);
        for length in lengths {
            self.partial.extend_from_slice(&self.unread.split_to(length));
            if self.partial.len() > MAX_PACKET_BYTES {
                return Err(invalid("a packet is too long"));
            }
            if length < 255 {
                let packet = self.partial.split().freeze();
                self.take(packet);
            }
        }
        Ok(true)
    }

    fn take(&mut self, packet: Bytes) {
        match (self.headers, packet.get(10..12)) {
            (0, Some(&[low, high])) => self.pre_skip = u16::from_le_bytes([low, high]),
            (0 | 1, _) => {}
            _ => return self.packets.push_back(packet),
        }
        self.headers += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(lengths: &[u8], body: &[u8]) -> Vec<u8> {
        [b"OggS", &[0; 22][..], &[lengths.len() as u8], lengths, body].concat()
    }

    #[test]
    fn packets_are_joined_across_pages_and_reads() {
        let stream = [
            page(&[12], b"OpusHead\x01\x02\x38\x01"),
            page(&[8], b"OpusTags"),
            page(&[1, 255], &[7; 256]),
            page(&[0, 2], &[8; 2]),
        ];
        let (mut reader, mut packets) = (Reader::default(), Vec::new());
        for byte in stream.concat() {
            reader.push(&[byte]);
            packets.extend(std::iter::from_fn(|| reader.next_packet().unwrap()));
        }
        assert_eq!(packets, [&[7][..], &[7; 255], &[8; 2]]);
        assert_eq!(reader.pre_skip(), 312);
        reader.push(&[0; 27]);
        assert!(reader.next_packet().is_err());
    }
}
