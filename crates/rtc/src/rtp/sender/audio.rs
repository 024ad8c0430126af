//! A viewer's audio. On a lossy link each packet repeats those before it (RFC 2198), since a request would take too long.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Outgoing, Packet, Source};
use crate::{MAX_PAYLOAD_BYTES, Payloads};

/// Earlier packets that one repeats at most.
const REPEATED: usize = 2;
/// Limits of the fields that describe a repeated packet.
const MAX_OFFSET: u32 = (1 << 14) - 1;
const MAX_BYTES: usize = (1 << 10) - 1;

#[derive(Debug)]
pub(super) struct Audio {
    pub(super) source: Source,
    pt: u8,
    red: Option<u8>,
    /// The last packets that were sent, then `unsent` more.
    packets: VecDeque<(u32, Arc<[u8]>)>,
    unsent: usize,
}

impl Audio {
    pub(super) fn new((track, ssrc, _): &Outgoing) -> Self {
        let source = Source::new(*ssrc, track);
        Self { source, pt: track.pt, red: track.red, packets: VecDeque::new(), unsent: 0 }
    }

    pub(super) fn write(&mut self, time: u32, payloads: &Payloads) {
        self.packets.extend(payloads.iter().map(|payload| (time, Arc::clone(payload))));
        self.unsent += payloads.len();
    }

    /// Sends all that was written, and returns the sum of what `send` does.
    pub(super) fn send(&mut self, is_lossy: bool, send: &mut impl FnMut(Packet<'_>) -> f64) -> f64 {
        let mut bytes = 0.0;
        for at in self.packets.len() - std::mem::take(&mut self.unsent)..self.packets.len() {
            let (time, payload) = &self.packets[at];
            let (pt, before) = match self.red.filter(|_| is_lossy) {
                Some(red) => (red, self.redundancy(at)),
                None => (self.pt, Vec::new()),
            };
            bytes += send(self.source.packet(pt, false, *time, [&before, payload]));
        }
        self.packets.drain(..self.packets.len().saturating_sub(REPEATED));
        bytes
    }

    /// The headers and repeated packets that go in front of the one at `at`.
    fn redundancy(&self, at: usize) -> Vec<u8> {
        let ((time, own), mut headers, mut blocks) = (&self.packets[at], vec![self.pt], Vec::new());
        for (earlier, payload) in self.packets.range(at.saturating_sub(REPEATED)..at).rev() {
            let (offset, bytes) = (time.wrapping_sub(*earlier), payload.len());
            let total = headers.len() + 4 + blocks.len() + bytes + own.len();
            if offset > MAX_OFFSET || bytes > MAX_BYTES || total > MAX_PAYLOAD_BYTES {
                break;
            }
            let header = u32::from(0x80 | self.pt) << 24 | offset << 10 | bytes as u32;
            headers.splice(..0, header.to_be_bytes());
            blocks.splice(..0, payload.iter().copied());
        }
        [headers, blocks].concat()
    }
}
