//! What a publisher sends: packets in, whole frames and feedback out.
//!
//! Each source is a stream of its own, so the layers of simulcast, and a source that replaces another, need no
//! signalling.

mod arrivals;
mod repair;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime};

use rtcp_types::{
    Nack, PayloadFeedback, Pli, ReceiverReferenceTime, ReceiverReport, TransportFeedback, Xr,
};

use self::arrivals::Arrivals;
use self::repair::Packet;
use self::stream::Stream;
use super::header::Header;
use super::rtcp::{self, Clock, Message};
use crate::sdp::Track;
use crate::{Frame, Kind};

/// Streams of a session: audio, and layers of video. A further one replaces the one that has been silent longest.
const MAX_STREAMS: usize = 6;
/// Time for which video waits for a packet that was requested again, and for one that can only have been reordered.
const REPAIR_TIME: Duration = Duration::from_millis(1_500);
const REORDER_TIME: Duration = Duration::from_millis(40);
/// Interval at which missing packets are looked at, and arrivals reported. ffmpeg reads one packet for each frame that
/// it sends, so more requests would queue up there.
const REPAIR_INTERVAL: Duration = Duration::from_millis(20);
const FEEDBACK_INTERVAL: Duration = Duration::from_millis(50);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The round trip until it has been measured.
const ASSUMED_RTT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Receiver {
    tracks: Vec<Track>,
    ssrc: u32,
    clock: Clock,
    streams: Vec<Stream>,
    arrivals: Arrivals,
    frames: VecDeque<Frame>,
    rtt: Option<Duration>,
    wants_key_frame: bool,
    repair_at: Instant,
    feedback_at: Instant,
    report_at: Instant,
    /// Packets that were due, and those that needed no repair, since [`Self::take_quality`].
    counts: (u64, u64),
}

impl Receiver {
    /// `ssrc` names this end in its feedback.
    pub(crate) fn new(tracks: &[Track], ssrc: u32, now: Instant) -> Self {
        Self {
            tracks: tracks.to_vec(),
            ssrc,
            clock: Clock::new(now, SystemTime::now()),
            streams: Vec::new(),
            arrivals: Arrivals::new(now),
            frames: VecDeque::new(),
            rtt: None,
            wants_key_frame: false,
            repair_at: now,
            feedback_at: now,
            report_at: now + REPORT_INTERVAL / 4,
            counts: (0, 0),
        }
    }

    /// Takes an RTP packet with its index in its source.
    pub(crate) fn packet(&mut self, header: &Header, index: u64, payload: &[u8], at: Instant) {
        if let Some(number) = header.transport {
            self.arrivals.note(number, at);
        }
        let Header { marker, time, pt, ssrc, .. } = *header;
        let packet = |payload: &[u8]| Packet { marker, time, at, payload: payload.into() };
        let is_resent = self.tracks.iter().any(|track| track.rtx == Some(pt));
        let found = match payload.split_first_chunk() {
            // The original number is enough to find the layer: each begins at a random one.
            Some((number, payload)) if is_resent => self.streams.iter_mut().find_map(|stream| {
                let index = stream.awaits(u16::from_be_bytes(*number))?;
                Some((stream, index, packet(payload)))
            }),
            _ => self.stream(pt, ssrc, at).map(|stream| (stream, index, packet(payload))),
        };
        if let Some(rtt) = found.and_then(|(stream, index, packet)| stream.insert(index, packet)) {
            self.note_rtt(rtt);
        }
    }

    fn stream(&mut self, pt: u8, ssrc: u32, now: Instant) -> Option<&mut Stream> {
        let track = self.tracks.iter().find(|track| track.pt == pt && ssrc != 0)?;
        if !self.streams.iter().any(|stream| stream.ssrc == ssrc) {
            self.streams.sort_by_key(|stream| std::cmp::Reverse(stream.heard));
            self.streams.truncate(MAX_STREAMS - 1);
            let is_repaired = track.kind == Kind::Video && track.has_nack;
            self.streams.push(Stream::new(track.kind, ssrc, is_repaired, now));
        }
        self.streams.iter_mut().find(|stream| stream.ssrc == ssrc && stream.kind == track.kind)
    }

    pub(crate) fn message(&mut self, message: &Message, at: Instant) {
        match *message {
            Message::SenderReport { ssrc, ntp, time } => {
                if let Some(stream) = self.streams.iter_mut().find(|stream| stream.ssrc == ssrc) {
                    stream.report = Some((time, ntp, at));
                }
            }
            Message::Echo { ntp } => {
                let ticks = ((self.clock.ntp(at) >> 16) as u32).wrapping_sub(ntp);
                self.note_rtt(Duration::from_secs(ticks.into()) / 65_536);
            }
            _ => {}
        }
    }

    fn note_rtt(&mut self, sample: Duration) {
        if sample < REPAIR_TIME {
            self.rtt = Some(self.rtt.map_or(sample, |rtt| (3 * rtt + sample) / 4));
        }
    }

    /// The next whole frame. Those of a stream are in order.
    pub(crate) fn poll_frame(&mut self, now: Instant) -> Option<Frame> {
        for stream in &mut self.streams {
            let patience = if stream.is_repaired { REPAIR_TIME } else { REORDER_TIME };
            stream.assemble(now, patience, &mut self.frames);
        }
        self.frames.pop_front()
    }

    /// A packet, if feedback is due.
    pub(crate) fn poll_feedback(&mut self, now: Instant) -> Option<Vec<u8>> {
        let (ssrc, mut body) = (self.ssrc, Vec::new());
        if now >= self.repair_at {
            for stream in self.streams.iter_mut().filter(|stream| stream.is_repaired) {
                let wanted = stream.requests(now, self.rtt.unwrap_or(ASSUMED_RTT));
                if !wanted.is_empty() {
                    let nack = wanted.iter().fold(Nack::builder(), |it, n| it.add_rtp_sequence(*n));
                    let nack = TransportFeedback::builder_owned(nack).sender_ssrc(ssrc);
                    rtcp::append(&nack.media_ssrc(stream.ssrc), &mut body);
                    // ffmpeg ignores a request that is part of a compound packet.
                    return Some(body);
                }
            }
            self.repair_at = now + REPAIR_INTERVAL;
        }
        if std::mem::take(&mut self.wants_key_frame) {
            for stream in self.streams.iter().filter(|stream| stream.kind == Kind::Video) {
                let request = PayloadFeedback::builder_owned(Pli::builder()).sender_ssrc(ssrc);
                rtcp::append(&request.media_ssrc(stream.ssrc), &mut body);
            }
        }
        if body.is_empty()
            && (now >= self.feedback_at || self.arrivals.is_full())
            && let Some(arrivals) = self.arrivals.take()
        {
            self.feedback_at = now + FEEDBACK_INTERVAL;
            let media = self.streams.first().map_or(0, |stream| stream.ssrc);
            let feedback = TransportFeedback::builder_owned(arrivals).sender_ssrc(ssrc);
            rtcp::append(&feedback.media_ssrc(media), &mut body);
        }
        let is_report_due = body.is_empty() && now >= self.report_at;
        (is_report_due || !body.is_empty())
            .then(|| [self.report(is_report_due, now), body].concat())
    }

    /// The report that a compound packet begins with. It has figures only when they are due.
    fn report(&mut self, is_due: bool, now: Instant) -> Vec<u8> {
        let (mut report, mut out) = (ReceiverReport::builder(self.ssrc), Vec::new());
        for stream in self.streams.iter_mut().filter(|_| is_due) {
            let (block, (due, received)) = stream.take_report(now);
            self.counts = (self.counts.0 + due, self.counts.1 + received);
            report = report.add_report_block(block);
        }
        rtcp::append(&report, &mut out);
        if is_due {
            self.report_at = now + REPORT_INTERVAL;
            let time = ReceiverReferenceTime::builder().ntp_timestamp(self.clock.ntp(now));
            rtcp::append(&Xr::builder().sender_ssrc(self.ssrc).add_block(time), &mut out);
        }
        out
    }

    /// Time of the next poll, if nothing arrives before.
    pub(crate) fn deadline(&self, now: Instant) -> Instant {
        let is_waiting = self.streams.iter().any(|stream| stream.is_waiting(now));
        let repair = is_waiting.then_some(self.repair_at);
        let feedback = self.arrivals.has_news().then_some(self.feedback_at);
        [repair, feedback].into_iter().flatten().fold(self.report_at, Instant::min)
    }

    pub(crate) fn request_key_frame(&mut self) {
        self.wants_key_frame = true;
    }

    /// Whether packets of a key frame have arrived lately, and it is not complete yet.
    pub(crate) fn is_receiving_key_frame(&self, now: Instant) -> bool {
        self.streams.iter().any(|stream| stream.key_packet.is_some_and(|at| now < at + REPAIR_TIME))
    }

    /// The round trip, and the share of packets that were lost before repair since the last call.
    pub(crate) fn take_quality(&mut self) -> (Option<Duration>, f32) {
        let (due, received) = std::mem::take(&mut self.counts);
        (self.rtt, due.saturating_sub(received) as f32 / due.max(1) as f32)
    }
}
