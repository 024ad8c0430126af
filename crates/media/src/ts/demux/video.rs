//! Cuts the payloads of PES packets into access units of H.264 or H.265.
//!
//! A packet need not begin with an access unit; its timestamp belongs to the first one that starts in it (ISO/IEC
//! 13818-1, 2.4.3.7). So a frame is complete when that one is found. If a packet starts none, the frame ends before it.

use std::collections::VecDeque;

use bytes::Bytes;
use memchr::memmem;

use super::pes::Times;
use crate::codec::nal::{AccessUnit, NalCodec};

const START_CODE: [u8; 3] = [0, 0, 1];
/// Bytes of a NAL unit that tell whether it starts an access unit.
const HEAD_BYTES: usize = 3;
/// Timestamps that wait for their access unit. Its first bytes may span two packets.
const MAX_WAITING: usize = 2;

/// A frame.
pub(super) type Unit = (Bytes, Times);

#[derive(Debug)]
pub(super) struct Cutter {
    codec: NalCodec,
    data: Vec<u8>,
    /// None while `data` is the rest of a frame whose start was not received.
    times: Option<Times>,
    /// Later timestamps, with the offsets of their packets in `data`.
    waiting: VecDeque<(usize, Times)>,
    /// The offset up to which `data` has been searched.
    searched: usize,
    /// Whether that part has a slice.
    has_picture: bool,
}

impl Cutter {
    pub(super) fn new(codec: NalCodec) -> Self {
        let (data, waiting) = (Vec::new(), VecDeque::new());
        Self { codec, data, times: None, waiting, searched: 0, has_picture: true }
    }

    pub(super) fn codec(&self) -> NalCodec {
        self.codec
    }

    /// The bytes that are not in a unit yet.
    pub(super) fn data(&self) -> &[u8] {
        &self.data
    }

    /// A PES packet with these timestamps begins.
    pub(super) fn begin(&mut self, times: Times, out: &mut Vec<Unit>) {
        // Hardware encoders split large frames, and may repeat the timestamp.
        if self.waiting.back().map(|(_, last)| *last).or(self.times) == Some(times) {
            return;
        }
        if self.waiting.len() == MAX_WAITING {
            self.cut(None, out);
        }
        self.waiting.push_back((self.data.len(), times));
    }

    pub(super) fn push(&mut self, bytes: &[u8], out: &mut Vec<Unit>) {
        self.data.extend_from_slice(bytes);
        while let Some(start) = self.next_start() {
            let is_in_later_packet = self.waiting.get(1).is_some_and(|(at, _)| *at <= start);
            self.cut((!is_in_later_packet).then_some(start), out);
        }
    }

    /// No more bytes of these frames will arrive.
    pub(super) fn finish(&mut self, out: &mut Vec<Unit>) {
        while !self.waiting.is_empty() {
            self.cut(None, out);
        }
        self.take(self.data.len(), out);
        *self = Self::new(self.codec);
    }

    /// The offset of the access unit to which the first waiting timestamp or a later one belongs.
    fn next_start(&mut self) -> Option<usize> {
        let from = self.waiting.front()?.0;
        loop {
            if self.has_picture {
                self.searched = self.searched.max(from);
            }
            let Some(found) = memmem::find(&self.data[self.searched..], &START_CODE) else {
                self.searched = self.searched.max(self.data.len().saturating_sub(2));
                return None;
            };
            self.searched += found;
            let head = self.data[self.searched + START_CODE.len()..].get(..HEAD_BYTES)?;
            if self.has_picture && self.codec.may_start_access_unit(head) {
                let has_zero_byte = self.searched > from && self.data[self.searched - 1] == 0;
                return Some(self.searched - usize::from(has_zero_byte));
            }
            self.has_picture |= self.codec.is_slice(head);
            self.searched += START_CODE.len();
        }
    }

    /// Begins the frame of the first waiting timestamp at `start`, or else with its packet.
    fn cut(&mut self, start: Option<usize>, out: &mut Vec<Unit>) {
        let Some((packet, times)) = self.waiting.pop_front() else { return };
        let start = start.unwrap_or(packet);
        self.take(start, out);
        self.waiting.iter_mut().for_each(|(at, _)| *at = at.saturating_sub(start));
        (self.times, self.searched, self.has_picture) = (Some(times), 0, false);
    }

    fn take(&mut self, bytes: usize, out: &mut Vec<Unit>) {
        if let Some(times) = self.times.filter(|_| bytes > 0) {
            // A copy, so that a frame in the room's window holds no spare capacity.
            out.push((Bytes::copy_from_slice(&self.data[..bytes]), times));
        }
        self.data.drain(..bytes);
    }
}

/// Whether decoding can start at a frame, and whether that is worth a try after a loss. An SPS marks such frames in
/// open GOPs without recovery points.
pub(super) fn inspect(codec: NalCodec, data: &[u8]) -> (bool, bool) {
    let unit = AccessUnit::up_to_first_slice(codec, data);
    (unit.can_start(), unit.can_start() || (codec == NalCodec::Avc && unit.has(7)))
}
