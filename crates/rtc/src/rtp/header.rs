//! The header of an RTP packet (RFC 3550, 5.1), with the one extension that is used here.

const FIXED_BYTES: usize = 12;
/// Profiles of header extensions (RFC 8285, 4.2 and 4.3).
const ONE_BYTE: u16 = 0xbede;
const TWO_BYTES: u16 = 0x1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) marker: bool,
    pub(crate) pt: u8,
    pub(crate) sequence: u16,
    pub(crate) time: u32,
    pub(crate) ssrc: u32,
    /// The transport-wide sequence number, which congestion feedback refers to.
    pub(crate) transport: Option<u16>,
}

impl Header {
    /// Reads a header whose transport-wide number has the extension id `transport_id`. Also returns its length.
    pub(crate) fn parse(packet: &[u8], transport_id: Option<u8>) -> Option<(Self, usize)> {
        let word = |at: usize| packet.get(at..)?.first_chunk().copied().map(u32::from_be_bytes);
        let (first, time, ssrc) = (word(0)?, word(4)?, word(8)?);
        let (mut length, mut transport) = (FIXED_BYTES + 4 * usize::from(packet[0] & 0x0f), None);
        if packet[0] & 0x10 != 0 {
            let (start, announced) = (length + 4, word(length)?);
            length = start + 4 * usize::from(announced as u16);
            let (profile, elements) = ((announced >> 16) as u16, packet.get(start..length)?);
            transport = transport_id.and_then(|id| extension(profile, elements, id));
        }
        let (marker, pt, sequence) = (packet[1] & 0x80 != 0, packet[1] & 0x7f, first as u16);
        (length <= packet.len())
            .then_some((Self { marker, pt, sequence, time, ssrc, transport }, length))
    }

    pub(crate) fn write(&self, transport_id: Option<u8>, out: &mut Vec<u8>) {
        let extension = transport_id.zip(self.transport);
        let first = 0x80 | u8::from(extension.is_some()) << 4;
        out.extend([first, u8::from(self.marker) << 7 | self.pt]);
        out.extend(self.sequence.to_be_bytes());
        out.extend(self.time.to_be_bytes());
        out.extend(self.ssrc.to_be_bytes());
        if let Some((id, number)) = extension {
            let ([high, low], profile) = (number.to_be_bytes(), ONE_BYTE.to_be_bytes());
            out.extend([profile[0], profile[1], 0, 1, id << 4 | 1, high, low, 0]);
        }
    }

    /// Bytes that [`Self::write`] adds.
    pub(crate) fn length(&self) -> usize {
        FIXED_BYTES + if self.transport.is_some() { 8 } else { 0 }
    }
}

/// The first 16 bits of the element with this id.
fn extension(profile: u16, mut elements: &[u8], wanted: u8) -> Option<u16> {
    loop {
        let (id, length, rest) = match (profile, elements) {
            (_, [0, rest @ ..]) => (0, 0, rest),
            (ONE_BYTE, [first, rest @ ..]) => (first >> 4, (first & 0x0f) + 1, rest),
            (_, [id, length, rest @ ..]) if profile & 0xfff0 == TWO_BYTES => (*id, *length, rest),
            _ => return None,
        };
        let value;
        (value, elements) = rest.split_at_checked(length.into())?;
        if id == wanted {
            return value.first_chunk().copied().map(u16::from_be_bytes);
        }
    }
}

/// The payload of a decrypted packet whose header has `header_bytes`, without padding.
pub(crate) fn payload(packet: &[u8], header_bytes: usize) -> Option<&[u8]> {
    let padding = if packet.first()? & 0x20 == 0 { 0 } else { *packet.last()? };
    packet.get(header_bytes..packet.len().checked_sub(padding.into())?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn transport_number_is_found_among_other_extensions() {
        let fixed = b"\xb1\xe6\x01\x02\0\0\0\x03\0\0\0\x04csrc";
        for elements in
            [b"\xbe\xde\0\x02\x10m\0\x31\x12\x34\0\0", b"\x10\0\0\x02\x01\x01m\0\x03\x02\x12\x34"]
        {
            let packet = [&fixed[..], elements, b"data\0\x02"].concat();
            let (header, length) = Header::parse(&packet, Some(3)).unwrap();
            let (pt, transport) = (102, Some(0x1234));
            assert_eq!(
                header,
                Header { marker: true, pt, sequence: 258, time: 3, ssrc: 4, transport }
            );
            assert_eq!(payload(&packet, length), Some(&b"data"[..]));
            let mut written = Vec::new();
            header.write(Some(3), &mut written);
            assert_eq!(Header::parse(&written, Some(3)), Some((header, header.length())));
        }
    }

    proptest! {
        #[test]
        fn header_lies_within_any_packet(mut packet in prop::collection::vec(0..4u8, 1..60), first: u8) {
            packet[0] = first;
            if let Some((_, length)) = Header::parse(&packet, Some(1)) {
                prop_assert!(length + payload(&packet, length).map_or(0, <[u8]>::len) <= packet.len());
            }
        }
    }
}
