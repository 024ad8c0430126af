//! The common header of packets (section 3), and sequence numbers.

use bytes::BufMut as _;

pub(crate) const HEADER_BYTES: usize = 16;
/// Marks a control packet, and the start of a range in a loss report.
pub(crate) const HIGH_BIT: u32 = 1 << 31;

/// The first word of control packets: their type and subtype (section 3.2).
pub(crate) mod control {
    pub(crate) const HANDSHAKE: u32 = 0x8000_0000;
    pub(crate) const KEEPALIVE: u32 = 0x8001_0000;
    pub(crate) const ACK: u32 = 0x8002_0000;
    pub(crate) const NAK: u32 = 0x8003_0000;
    pub(crate) const SHUTDOWN: u32 = 0x8005_0000;
    pub(crate) const ACKACK: u32 = 0x8006_0000;
    pub(crate) const DROP_REQUEST: u32 = 0x8007_0000;
    pub(crate) const KEY_REQUEST: u32 = 0xffff_0003;
    pub(crate) const KEY_RESPONSE: u32 = 0xffff_0004;
}

/// Fields of the second word of data packets (section 3.1).
pub(crate) mod data {
    pub(crate) const WHOLE_MESSAGE: u32 = 3 << 30;
    pub(crate) const KEY_SHIFT: u32 = 27;
    pub(crate) const RETRANSMITTED: u32 = 1 << 26;
    pub(crate) const MAX_MESSAGE_NUMBER: u32 = RETRANSMITTED - 1;
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Packet<'a> {
    /// One of [`control`], or the sequence number of a data packet.
    pub(crate) kind: u32,
    /// The fields of [`data`], or a number that depends on the type of a control packet.
    pub(crate) info: u32,
    pub(crate) timestamp_us: u32,
    /// The socket ID of its recipient.
    pub(crate) destination: u32,
    pub(crate) body: &'a [u8],
}

impl<'a> Packet<'a> {
    pub(crate) fn parse(datagram: &'a [u8]) -> Option<Self> {
        let [kind, info, timestamp_us, destination] = first_words(datagram)?;
        Some(Self { kind, info, timestamp_us, destination, body: &datagram[HEADER_BYTES..] })
    }
}

pub(crate) fn words(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.as_chunks().0.iter().map(|word| u32::from_be_bytes(*word))
}

pub(crate) fn first_words<const N: usize>(bytes: &[u8]) -> Option<[u32; N]> {
    Some(bytes.as_chunks().0.first_chunk()?.map(u32::from_be_bytes))
}

/// The 31 bits of a packet's index that are transmitted.
pub(crate) fn sequence_number(index: i64) -> u32 {
    index as u32 & !HIGH_BIT
}

/// The index with this sequence number that is closest to `near`.
pub(crate) fn index(sequence_number: u32, near: i64) -> i64 {
    near + i64::from((sequence_number.wrapping_sub(near as u32) << 1).cast_signed() >> 1)
}

/// Datagrams to send, in one buffer.
#[derive(Debug, Default)]
pub struct Datagrams {
    bytes: Vec<u8>,
    lengths: Vec<usize>,
}

impl Datagrams {
    pub(crate) fn push(&mut self, packet: Packet<'_>) {
        for word in [packet.kind, packet.info, packet.timestamp_us, packet.destination] {
            self.bytes.put_u32(word);
        }
        self.bytes.extend_from_slice(packet.body);
        self.lengths.push(HEADER_BYTES + packet.body.len());
    }

    /// Each datagram.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.batches(1).map(|(bytes, _)| bytes)
    }

    /// Runs of up to `most` datagrams of one length, with that length.
    pub(crate) fn batches(&self, most: usize) -> impl Iterator<Item = (&[u8], usize)> {
        let runs = self.lengths.chunk_by(|a, b| a == b).flat_map(move |run| run.chunks(most));
        runs.scan(&self.bytes[..], |rest, run| {
            Some((rest.split_off(..run[0] * run.len())?, run[0]))
        })
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.lengths.clear();
    }
}

/// Writes the packets of one connection at one moment.
pub(crate) struct Writer<'a> {
    pub(crate) out: &'a mut Datagrams,
    pub(crate) timestamp_us: u32,
    pub(crate) destination: u32,
}

impl Writer<'_> {
    pub(crate) fn bytes(&mut self, kind: u32, info: u32, body: &[u8]) {
        let Self { timestamp_us, destination, .. } = *self;
        self.out.push(Packet { kind, info, timestamp_us, destination, body });
    }

    pub(crate) fn words(&mut self, kind: u32, info: u32, body: &[u32]) {
        self.bytes(kind, info, &Vec::from_iter(body.iter().flat_map(|word| word.to_be_bytes())));
    }

    /// A control packet without content, which libsrt pads with one word.
    pub(crate) fn empty(&mut self, kind: u32, info: u32) {
        self.bytes(kind, info, &[0; 4]);
    }
}
