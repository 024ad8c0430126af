//! One source of a publisher: its frames, and the figures of its reception.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use rtcp_types::{ReportBlock, ReportBlockBuilder};

use super::repair::{Inserted, Packet, Repair};
use crate::rtp::{extend, rtcp};
use crate::{Frame, Kind, h264};

/// The largest frame; a larger one counts as lost.
const MAX_FRAME_BYTES: usize = 8 << 20;
/// Time after a packet in which the rest of its frame is requested. No later packet reveals that loss while a shared
/// screen stands still.
const TAIL_TIME: std::ops::Range<Duration> = Duration::from_millis(100)..Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) kind: Kind,
    pub(super) ssrc: u32,
    /// Whether the publisher sends packets again.
    pub(super) is_repaired: bool,
    pub(super) heard: Instant,
    /// The RTP timestamp and NTP time of the last sender report, and its arrival.
    pub(super) report: Option<(u32, u64, Instant)>,
    /// Arrival of the last packet of a key frame that is not complete.
    pub(super) key_packet: Option<Instant>,
    repair: Repair,
    /// The frame that is being assembled: its first packet's timestamp and arrival, and its data.
    open: Option<(u32, Instant, h264::AccessUnit)>,
    /// The timestamp of a frame that lacks a packet.
    broken: Option<u32>,
    follows_loss: bool,
    /// The last unwrapped timestamp.
    time: Option<u64>,
    tail_requested: Option<Instant>,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    /// The end of the indexes at the last report, and the packets since then that needed no repair.
    reported_end: Option<u64>,
    originals: u64,
    lost: u64,
}

impl Stream {
    pub(super) fn new(kind: Kind, ssrc: u32, is_repaired: bool, now: Instant) -> Self {
        Self {
            kind,
            ssrc,
            is_repaired,
            heard: now,
            report: None,
            key_packet: None,
            repair: Repair::default(),
            open: None,
            broken: None,
            follows_loss: true,
            time: None,
            tail_requested: None,
            counts: Counts::default(),
        }
    }

    /// The index of the packet with this sequence number, if it has been requested or may be.
    pub(super) fn awaits(&self, sequence: u16) -> Option<u64> {
        let index = extend(sequence, self.repair.end());
        let is_tail = self.tail_requested.is_some() && index == self.repair.end();
        (self.is_repaired && (is_tail || self.repair.is_missing(index))).then_some(index)
    }

    /// Returns the round trip, if the packet reveals it.
    pub(super) fn insert(&mut self, index: u64, packet: Packet) -> Option<Duration> {
        let (at, is_key) = (packet.at, self.kind == Kind::Video && h264::is_key(&packet.payload));
        self.counts.reported_end.get_or_insert(index);
        let rtt = match self.repair.insert(index, packet) {
            Inserted::Duplicate => return None,
            Inserted::Repair(rtt) => rtt,
            Inserted::Original => {
                self.counts.originals += 1;
                None
            }
        };
        self.heard = at;
        self.key_packet = is_key.then_some(at).or(self.key_packet);
        rtt
    }

    /// Appends the frames that are complete.
    pub(super) fn assemble(&mut self, now: Instant, patience: Duration, out: &mut VecDeque<Frame>) {
        while let Some((packet, follows_loss)) = self.repair.pop(now, patience) {
            if follows_loss {
                self.discard();
            }
            match self.kind {
                _ if packet.payload.is_empty() => {}
                Kind::Audio => out.push_back(self.frame(packet.time, packet.at, &packet.payload)),
                Kind::Video => self.add_video(&packet, out),
            }
        }
    }

    fn add_video(&mut self, packet: &Packet, out: &mut VecDeque<Frame>) {
        if self.open.as_ref().is_some_and(|(time, ..)| *time != packet.time) {
            self.finish(out);
        }
        if self.open.is_none() && self.follows_loss && !h264::starts_frame(&packet.payload) {
            self.broken = Some(packet.time);
        }
        if self.broken == Some(packet.time) {
            self.key_packet = self.key_packet.filter(|_| !packet.marker);
            return;
        }
        let (_, arrived, unit) =
            self.open.get_or_insert_with(|| (packet.time, packet.at, h264::AccessUnit::default()));
        *arrived = packet.at.min(*arrived);
        if unit.add(&packet.payload).is_none() || unit.data.len() > MAX_FRAME_BYTES {
            self.discard();
        } else if packet.marker {
            self.finish(out);
        }
    }

    fn discard(&mut self) {
        self.broken = self.open.take().map(|(time, ..)| time).or(self.broken);
        self.follows_loss = true;
    }

    fn finish(&mut self, out: &mut VecDeque<Frame>) {
        let Some((time, arrived, unit)) = self.open.take() else { return };
        self.key_packet = self.key_packet.filter(|_| !unit.is_key);
        (self.broken, self.tail_requested) = (None, None);
        if !unit.data.is_empty() {
            out.push_back(Frame { is_key: unit.is_key, ..self.frame(time, arrived, &unit.data) });
        }
    }

    fn frame(&mut self, time: u32, arrived: Instant, data: &[u8]) -> Frame {
        // It begins one wrap up, because B-frames go back.
        let last = self.time.unwrap_or(1 << 32 | u64::from(time));
        let time = last.saturating_add_signed(time.wrapping_sub(last as u32).cast_signed().into());
        self.time = Some(time);
        Frame {
            kind: self.kind,
            source: self.ssrc,
            data: data.into(),
            time,
            arrived,
            report: self.report.map(|(time, ntp, _)| (time, rtcp::system_time(ntp))),
            is_key: false,
            follows_loss: std::mem::take(&mut self.follows_loss),
        }
    }

    /// Whether a packet is missing, or may be.
    pub(super) fn is_waiting(&self, now: Instant) -> bool {
        self.repair.is_blocked() || self.open.is_some() && now < self.heard + TAIL_TIME.end
    }

    /// The sequence numbers to request now.
    pub(super) fn requests(&mut self, now: Instant, rtt: Duration) -> Vec<u16> {
        let silence = now.saturating_duration_since(self.heard);
        let is_due = self.tail_requested.is_none_or(|at| at < self.heard || now >= at + 2 * rtt);
        if self.open.is_some()
            && !self.repair.is_blocked()
            && TAIL_TIME.contains(&silence)
            && is_due
        {
            self.tail_requested = Some(now);
            return vec![self.repair.end() as u16];
        }
        self.repair.requests(now, rtt)
    }

    /// The report since the last one, with the packets that were due and that needed no repair.
    pub(super) fn take_report(&mut self, now: Instant) -> (ReportBlockBuilder, (u64, u64)) {
        let (end, counts) = (self.repair.end(), &mut self.counts);
        let due = end.saturating_sub(counts.reported_end.replace(end).unwrap_or(end));
        let received = std::mem::take(&mut counts.originals).min(due);
        counts.lost += due - received;
        let (ntp, delay) = self
            .report
            .map_or((0, Duration::ZERO), |(_, ntp, at)| (ntp, now.saturating_duration_since(at)));
        let block = ReportBlock::builder(self.ssrc)
            .fraction_lost(((due - received) * 255 / due.max(1)) as u8)
            .cumulative_lost(counts.lost.min(0x7f_ffff) as u32)
            .extended_sequence_number(end.saturating_sub(1) as u32)
            .last_sender_report_timestamp((ntp >> 16) as u32)
            .delay_since_last_sender_report_timestamp((delay.as_secs_f64() * 65_536.0) as u32);
        (block, (due, received))
    }
}
