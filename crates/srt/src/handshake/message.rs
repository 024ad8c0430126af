//! The content of handshake packets (section 3.2.1).

use std::net::IpAddr;

use bytes::BufMut as _;

use crate::packet::{Packet, control, first_words};

pub(super) const INDUCTION: u32 = 1;
pub(super) const CONCLUSION: u32 = u32::MAX;

/// Types of extensions.
pub(super) mod extension {
    pub(crate) const REQUEST: u16 = 1;
    pub(crate) const RESPONSE: u16 = 2;
    pub(crate) const KEY_REQUEST: u16 = 3;
    pub(crate) const KEY_RESPONSE: u16 = 4;
    pub(crate) const STREAM_ID: u16 = 5;
    pub(crate) const CONGESTION: u16 = 6;
    pub(crate) const FILTER: u16 = 7;
}

const FIXED_BYTES: usize = 48;
/// Further extensions are ignored.
const MAX_EXTENSIONS: usize = 16;

#[derive(Clone)]
pub(super) struct Message {
    pub(super) version: u32,
    /// The encryption field and the extension field.
    pub(super) flags: u32,
    pub(super) first_sequence_number: u32,
    pub(super) mtu: u32,
    pub(super) window: u32,
    pub(super) kind: u32,
    pub(super) socket_id: u32,
    pub(super) cookie: u32,
    pub(super) extensions: Vec<(u16, Vec<u8>)>,
}

impl Message {
    pub(super) fn parse(datagram: &[u8]) -> Option<Self> {
        let body = Packet::parse(datagram).filter(|it| it.kind == control::HANDSHAKE)?.body;
        let [version, flags, first_sequence_number, mtu, window, kind, socket_id, cookie] =
            first_words(body)?;
        let mut rest = body.get(FIXED_BYTES..)?;
        let next = || {
            let [header] = first_words(rest.split_off(..4)?)?;
            let content = rest.split_off(..usize::from(header as u16) * 4)?;
            Some(((header >> 16) as u16, content.to_vec()))
        };
        let extensions = std::iter::from_fn(next).take(MAX_EXTENSIONS).collect();
        Some(Self {
            version,
            flags,
            first_sequence_number,
            mtu,
            window,
            kind,
            socket_id,
            cookie,
            extensions,
        })
    }

    pub(super) fn encode(&self, peer: IpAddr) -> Vec<u8> {
        let Self { version, flags, first_sequence_number, mtu, window, kind, .. } = *self;
        let fields =
            [version, flags, first_sequence_number, mtu, window, kind, self.socket_id, self.cookie];
        let mut out = Vec::from_iter(fields.into_iter().flat_map(u32::to_be_bytes));
        out.extend(match peer.to_canonical() {
            IpAddr::V4(ip) => swapped(&ip.octets()),
            IpAddr::V6(ip) => swapped(&ip.octets()),
        });
        out.resize(FIXED_BYTES, 0);
        for (kind, content) in &self.extensions {
            out.put_u16(*kind);
            out.put_u16((content.len() / 4) as u16);
            out.put_slice(content);
        }
        out
    }

    /// Adds an extension, and the flag that announces it.
    pub(super) fn extend(&mut self, kind: u16, content: Vec<u8>) {
        self.flags |= match kind {
            extension::REQUEST | extension::RESPONSE => 1,
            extension::KEY_REQUEST | extension::KEY_RESPONSE => 2,
            _ => 4,
        };
        self.extensions.push((kind, content));
    }

    pub(super) fn extension(&self, kind: u16) -> Option<&[u8]> {
        self.extensions.iter().find(|it| it.0 == kind).map(|it| &it.1[..])
    }

    pub(super) fn text(&self, kind: u16) -> Option<String> {
        let bytes = swapped(self.extension(kind)?);
        Some(String::from_utf8_lossy(&bytes).trim_end_matches('\0').to_owned())
    }
}

/// Texts and addresses are padded to words, whose bytes are reversed.
pub(super) fn swapped(bytes: &[u8]) -> Vec<u8> {
    let mut out = bytes.to_vec();
    out.resize(bytes.len().next_multiple_of(4), 0);
    out.chunks_mut(4).for_each(<[u8]>::reverse);
    out
}
