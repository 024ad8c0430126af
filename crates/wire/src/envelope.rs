//! Envelopes: how QUIC datagrams travel through a third node while the direct path has failed. Pure.
//!
//! ```text
//!            Outbound                    ToAcceptor
//!  dialler ────────────▶ intermediary ─────────────▶ acceptor
//!          ◀────────────              ◀─────────────
//!            ToDialler                   Inbound
//! ```
//!
//! The content is encrypted between the two ends, and only the first leg of each direction is forwarded, so there are
//! no loops. The acceptor returns a probe as it is, with any padding.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

/// Length of a [`Header`].
pub const HEADER_BYTES: usize = 16;
/// Content of each piece of a datagram but the last. With the header, it fits into the least MTU of IPv6.
pub const PIECE_BYTES: usize = 1200;
/// Most pieces of a datagram: enough for the largest that an endpoint sends.
const MAX_PIECES: u8 = 6;
/// Datagrams that wait for further pieces; the oldest is dropped.
const MAX_INCOMPLETE: usize = 256;
/// An envelope looks like a QUIC packet with a long header and a version that is never assigned (RFC 9000, 15).
const LONG_HEADER: u8 = 0xc0;
const VERSION: [u8; 4] = [0x7a, 0x1a, 0xda, 0xea];

/// The random name of one path between two nodes. Only its three nodes know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Label(NonZeroU32, u32);

/// The part of the way that an envelope is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the module's diagram shows each")]
pub enum Leg {
    Outbound = 0,
    ToAcceptor = 1,
    Inbound = 2,
    ToDialler = 3,
}

/// Which piece of which datagram an envelope holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Piece {
    datagram: u16,
    index: u8,
    count: u8,
}

/// The beginning of an envelope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Where it is going.
    pub leg: Leg,
    /// Its path.
    pub label: Label,
    /// Its content.
    pub piece: Piece,
}

impl Label {
    /// The label with these random bits.
    #[must_use]
    pub fn new(random: u64) -> Self {
        Self(NonZeroU32::new((random >> 32) as u32).unwrap_or(NonZeroU32::MIN), random as u32)
    }

    /// The address under which QUIC at the acceptor knows a dialler behind `intermediary`.
    ///
    /// The label takes the place of flow label and scope, so the acceptor keeps no state for an envelope that anyone
    /// may have sent. The kernel never reports a flow label for a received datagram.
    #[must_use]
    pub fn behind(self, intermediary: SocketAddr) -> SocketAddr {
        let ip = match intermediary.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        SocketAddrV6::new(ip, intermediary.port(), self.0.get(), self.1).into()
    }

    /// The reverse of [`Self::behind`]; none for an ordinary address.
    #[must_use]
    pub fn of(address: SocketAddr) -> Option<(Self, SocketAddr)> {
        let SocketAddr::V6(address) = address else { return None };
        let label = Self(NonZeroU32::new(address.flowinfo())?, address.scope_id());
        Some((label, SocketAddr::new(address.ip().to_canonical(), address.port())))
    }
}

impl Piece {
    /// A datagram in one piece.
    pub const WHOLE: Self = Self { datagram: 0, index: 0, count: 1 };
    /// No datagram: the content is padding.
    pub const PROBE: Self = Self { datagram: 0, index: 0, count: 0 };

    /// The pieces of the datagram with this `number`; none if it is too long.
    pub fn split(number: u16, datagram: &[u8]) -> impl Iterator<Item = (Self, &[u8])> {
        let count = u8::try_from(datagram.len().div_ceil(PIECE_BYTES)).ok();
        let count = count.filter(|count| *count <= MAX_PIECES).unwrap_or(0);
        let pieces = (0..count).map(move |index| Self { datagram: number, index, count });
        pieces.zip(datagram.chunks(PIECE_BYTES))
    }
}

impl Header {
    /// The header and the content of an envelope; none for anything else.
    #[must_use]
    pub fn parse(datagram: &[u8]) -> Option<(Self, &[u8])> {
        let (head, content) = datagram.split_first_chunk::<HEADER_BYTES>()?;
        if head[0] & !3 != LONG_HEADER || head[1..5] != VERSION {
            return None;
        }
        let leg = [Leg::Outbound, Leg::ToAcceptor, Leg::Inbound, Leg::ToDialler];
        let number = |at: usize| u32::from_be_bytes(std::array::from_fn(|n| head[at + n]));
        let label = Label(NonZeroU32::new(number(5))?, number(9));
        let datagram = u16::from_be_bytes([head[13], head[14]]);
        let piece = Piece { datagram, index: head[15] >> 4, count: head[15] & 15 };
        let is_last = piece.index + 1 == piece.count;
        let fits = match content.len() {
            _ if piece.count == 1 => true,
            length if is_last => (1..=PIECE_BYTES).contains(&length),
            length => length == PIECE_BYTES,
        };
        (piece == Piece::PROBE || fits && piece.index < piece.count && piece.count <= MAX_PIECES)
            .then_some((Self { leg: leg[usize::from(head[0] & 3)], label, piece }, content))
    }

    /// The envelope with `content`.
    #[must_use]
    pub fn wrap(self, content: &[u8]) -> Vec<u8> {
        let Self { leg, label, piece } = self;
        let parts: [&[u8]; 7] = [
            &[LONG_HEADER | leg as u8],
            &VERSION,
            &label.0.get().to_be_bytes(),
            &label.1.to_be_bytes(),
            &piece.datagram.to_be_bytes(),
            &[piece.index << 4 | piece.count],
            content,
        ];
        parts.concat()
    }
}

/// Joins the pieces of datagrams.
#[derive(Debug, Default)]
pub struct Reassembly(VecDeque<Incomplete>);

#[derive(Debug)]
struct Incomplete {
    /// Label, number and count of pieces.
    key: (Label, u16, u8),
    /// A bit for each piece that has arrived.
    arrived: u8,
    bytes: Vec<u8>,
}

impl Reassembly {
    /// Takes what [`Header::parse`] has returned. Returns the datagram that it completes.
    pub fn add(&mut self, header: Header, content: &[u8]) -> Option<Vec<u8>> {
        let Piece { datagram, index, count } = header.piece;
        if count <= 1 {
            return (count == 1).then(|| content.to_vec());
        }
        let key = (header.label, datagram, count);
        let known = self.0.iter().rposition(|known| known.key == key);
        let new = Incomplete { key, arrived: 0, bytes: Vec::new() };
        let mut joined = known.and_then(|at| self.0.remove(at)).unwrap_or(new);
        let start = usize::from(index) * PIECE_BYTES;
        let end = start + content.len();
        joined.bytes.resize(joined.bytes.len().max(end), 0);
        joined.bytes[start..end].copy_from_slice(content);
        joined.arrived |= 1 << index;
        if joined.arrived.count_ones() == u32::from(count) {
            return Some(joined.bytes);
        }
        if self.0.len() == MAX_INCOMPLETE {
            self.0.pop_front();
        }
        self.0.push_back(joined);
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn envelopes(number: u16, datagram: &[u8]) -> Vec<Vec<u8>> {
        let (leg, label) = (Leg::ToAcceptor, Label::new(0x0102_0304_0506_0708));
        let wrap = |(piece, content)| Header { leg, label, piece }.wrap(content);
        Piece::split(number, datagram).map(wrap).collect()
    }

    fn add(reassembly: &mut Reassembly, envelope: &[u8]) -> Option<Vec<u8>> {
        let (header, content) = Header::parse(envelope).unwrap();
        reassembly.add(header, content)
    }

    #[test]
    fn encoding_is_fixed() {
        let expected = b"\xc1\x7a\x1a\xda\xea\x01\x02\x03\x04\x05\x06\x07\x08\x00\x09\x12\x07";
        assert_eq!(envelopes(9, &[7; PIECE_BYTES + 1])[1], expected);
    }

    #[test]
    fn quic_packets_are_no_envelopes() {
        let envelope = envelopes(0, b"content").remove(0);
        let short_header = [&[0x41], &envelope[1..]].concat();
        let version_1 = [&[0xc1, 0, 0, 0, 1], &envelope[5..]].concat();
        assert_eq!([Header::parse(&short_header), Header::parse(&version_1)], [None, None]);
    }

    #[test]
    fn address_behind_an_intermediary_names_both() {
        for intermediary in ["192.0.2.1:7400", "[2001:db8::1]:7400"] {
            let (label, intermediary) = (Label::new(5), intermediary.parse().unwrap());
            assert_eq!(Label::of(label.behind(intermediary)), Some((label, intermediary)));
            assert_eq!(Label::of(intermediary), None);
        }
    }

    #[test]
    fn incomplete_datagrams_are_bounded() {
        let mut reassembly = Reassembly::default();
        for number in 0..=MAX_INCOMPLETE as u16 {
            assert_eq!(add(&mut reassembly, &envelopes(number, &[1; 1300])[0]), None);
        }
        assert_eq!(add(&mut reassembly, &envelopes(1, &[1; 1300])[1]), Some(vec![1; 1300]));
        assert_eq!(add(&mut reassembly, &envelopes(0, &[1; 1300])[1]), None);
    }

    proptest! {
        #[test]
        fn pieces_are_joined_in_any_order(length in 1..=6500_usize, first in 0..6_usize) {
            let datagram: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let (mut pieces, mut reassembly) = (envelopes(1, &datagram), Reassembly::default());
            let first = first % pieces.len();
            pieces.rotate_left(first);
            let last = pieces.pop().unwrap();
            for piece in pieces.iter().chain(&pieces) {
                prop_assert_eq!(add(&mut reassembly, piece), None);
            }
            prop_assert_eq!(add(&mut reassembly, &last), Some(datagram));
        }
    }
}
