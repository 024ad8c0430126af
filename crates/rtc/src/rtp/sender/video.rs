//! A viewer's video: the frames that wait, and those that can be requested again (RFC 4585, RFC 4588).

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use super::{Outgoing, Packet, Source};
use crate::Payloads;
use crate::rtp::extend;
use crate::rtp::header::Header;

/// Time for which a packet can be requested again.
const RESEND_AGE: Duration = Duration::from_millis(1_500);
/// Retransmissions that each packet of video earns, and the most that can be saved up: about a large key frame.
const RESEND_SHARE: f32 = 0.3;
const MAX_RESENDS: f32 = 300.0;
/// Frames that wait; further ones are dropped. The owner of a session discards them long before.
const MAX_WAITING: usize = 1_024;

#[derive(Debug)]
struct Frame {
    time: u32,
    payloads: Payloads,
    /// When it was written; once it is being sent, when its latest packet was.
    at: Instant,
    /// The index of its first packet, and the number that were sent.
    first: u64,
    sent: usize,
}

#[derive(Debug)]
pub(super) struct Video {
    pub(super) source: Source,
    pt: u8,
    rtx: Option<(u8, Source)>,
    sent: VecDeque<Frame>,
    waiting: VecDeque<Frame>,
    /// When the newest of `sent` was written.
    written: Option<Instant>,
    requested: BTreeSet<u64>,
    resends: f32,
    /// A recent payload with its index and timestamp. Probes send it again and again.
    padding: Option<(u64, u32, std::sync::Arc<[u8]>)>,
}

impl Video {
    pub(super) fn new((track, ssrc, rtx): &Outgoing) -> Self {
        Self {
            source: Source::new(*ssrc, track),
            pt: track.pt,
            rtx: track.rtx.zip(rtx.map(|ssrc| Source::new(ssrc, track))),
            sent: VecDeque::new(),
            waiting: VecDeque::new(),
            written: None,
            requested: BTreeSet::new(),
            resends: MAX_RESENDS,
            padding: None,
        }
    }

    pub(super) fn has_rtx(&self) -> bool {
        self.rtx.is_some()
    }

    pub(super) fn write(&mut self, time: u32, payloads: &Payloads, at: Instant) {
        if !payloads.is_empty() && self.waiting.len() < MAX_WAITING {
            let payloads = Payloads::clone(payloads);
            self.waiting.push_back(Frame { time, payloads, at, first: 0, sent: 0 });
        }
    }

    /// Drops all video that has not been sent, also the rest of a frame. A key frame follows, so older packets are not
    /// worth a retransmission either.
    pub(super) fn discard(&mut self) {
        (self.sent, self.waiting, self.requested, self.written) = Default::default();
    }

    pub(super) fn request(&mut self, sequences: &[u16]) {
        let kept =
            self.sent.front().map_or(self.source.next, |frame| frame.first)..self.source.next;
        let indexes = sequences.iter().map(|sequence| extend(*sequence, kept.end));
        let allowed = (self.resends as usize).saturating_sub(self.requested.len());
        self.requested.extend(indexes.filter(|index| kept.contains(index)).take(allowed));
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.written.is_some() || !self.waiting.is_empty() || !self.requested.is_empty()
    }

    /// The number of packets that wait.
    pub(super) fn unsent(&self) -> usize {
        let frames = self.sent.back().filter(|_| self.written.is_some()).into_iter();
        let frames = frames.chain(&self.waiting).map(|frame| frame.payloads.len() - frame.sent);
        self.requested.len() + frames.sum::<usize>()
    }

    /// Time for which the oldest unsent packet has waited.
    pub(super) fn backlog(&self, now: Instant) -> Duration {
        let oldest = self.written.or(self.waiting.front().map(|frame| frame.at));
        now.saturating_duration_since(oldest.unwrap_or(now))
    }

    /// Sends the next packet, and returns what `send` does; none if there is nothing to send.
    pub(super) fn send(
        &mut self,
        now: Instant,
        may_pad: bool,
        send: &mut impl FnMut(Packet<'_>) -> f64,
    ) -> Option<f64> {
        self.resend(send).or_else(|| self.send_new(now, send)).or_else(|| {
            let ((pt, rtx), (index, time, payload)) =
                self.rtx.as_mut().zip(self.padding.as_ref())?;
            let sequence = (*index as u16).to_be_bytes();
            may_pad.then(|| send(rtx.packet(*pt, false, *time, [&sequence, payload])))
        })
    }

    fn resend(&mut self, send: &mut impl FnMut(Packet<'_>) -> f64) -> Option<f64> {
        let (index, frame) =
            std::iter::from_fn(|| self.requested.pop_first()).find_map(|index| {
                let after = self.sent.partition_point(|frame| frame.first <= index);
                Some((index, self.sent.get(after.checked_sub(1)?)?))
            })?;
        let place = (index - frame.first) as usize;
        let (payload, marker) = (frame.payloads.get(place)?, place + 1 == frame.payloads.len());
        let (sequence, time, pt, ssrc) = (index as u16, frame.time, self.pt, self.source.ssrc);
        self.resends -= 1.0;
        Some(match &mut self.rtx {
            Some((pt, rtx)) => {
                send(rtx.packet(*pt, marker, time, [&sequence.to_be_bytes(), payload]))
            }
            None => {
                let header = Header { marker, pt, sequence, time, ssrc, transport: None };
                send(Packet { header, index, payload: [&[], payload], transport_id: None })
            }
        })
    }

    fn send_new(&mut self, now: Instant, send: &mut impl FnMut(Packet<'_>) -> f64) -> Option<f64> {
        if self.written.is_none() {
            let next = self.waiting.pop_front()?;
            while self.sent.pop_front_if(|frame| now > frame.at + RESEND_AGE).is_some() {}
            self.written = Some(next.at);
            self.sent.push_back(Frame { first: self.source.next, ..next });
        }
        let frame = self.sent.back_mut()?;
        let payload = frame.payloads.get(frame.sent)?;
        (frame.sent, frame.at) = (frame.sent + 1, now);
        let is_last = frame.sent == frame.payloads.len();
        self.written = self.written.filter(|_| !is_last);
        self.resends = (self.resends + RESEND_SHARE).min(MAX_RESENDS);
        // A packet from the middle of a frame is full, and a duplicate of it completes nothing.
        if frame.sent == 2 && !is_last || self.padding.is_none() {
            self.padding = Some((self.source.next, frame.time, payload.clone()));
        }
        Some(send(self.source.packet(self.pt, is_last, frame.time, [&[], payload])))
    }
}
