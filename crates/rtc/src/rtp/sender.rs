//! What a viewer is sent: frames in, paced packets out.
//!
//! Audio goes first and is never held back. Requested packets, video and the padding of a probe follow, in this order,
//! at the rate of the [`Estimate`].

mod audio;
mod estimate;
#[cfg(test)]
pub(super) mod tests;
mod video;

use std::time::{Duration, Instant, SystemTime};

use rtcp_types::{Sdes, SdesChunk, SdesItem, SenderReport};

use self::audio::Audio;
use self::estimate::Estimate;
use self::video::Video;
use super::header::Header;
use super::rtcp::{self, Clock, Message};
use crate::sdp::Track;
use crate::{Downlink, Kind, Payloads};

/// Bytes of a packet besides its payload: IP, UDP, RTP and SRTP.
const OVERHEAD_BYTES: usize = 64;
/// Sending time that may be used at once, and the bytes that this is at least. Half of it is the pause between bursts.
const BURST: Duration = Duration::from_millis(20);
const MIN_BURST_BYTES: f64 = 3_600.0;
/// Rate below which audio is not repeated: at 128 kbit/s, three times that would itself fill the link.
const MIN_REDUNDANT_BPS: f64 = 500_000.0;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The same while nothing else is sent, so that a player can soon tell a pause of the stream from a lost path.
const IDLE_REPORT_INTERVAL: Duration = Duration::from_millis(300);
/// Time for which audio sets the clock of both tracks.
const CLOCK_LIFE: Duration = Duration::from_secs(2);

/// A packet before its encryption.
#[derive(Debug)]
pub(crate) struct Packet<'a> {
    pub(crate) header: Header,
    /// Its sequence number with all its rollovers.
    pub(crate) index: u64,
    pub(crate) payload: [&'a [u8]; 2],
    /// The id under which its track has the transport-wide number.
    pub(crate) transport_id: Option<u8>,
}

/// A track as it was agreed, with the SSRCs of its packets and of their retransmissions.
pub(crate) type Outgoing = (Track, u32, Option<u32>);

/// The numbers and counts of one SSRC.
#[derive(Debug)]
struct Source {
    ssrc: u32,
    transport_id: Option<u8>,
    next: u64,
    packets: u32,
    bytes: u32,
}

impl Source {
    fn new(ssrc: u32, track: &Track) -> Self {
        // A first number beyond 2^15 can wrap before the client has seen a packet (RFC 3711, 3.3.1).
        let next = rand::random_range(0..1 << 15);
        Self { ssrc, transport_id: track.transport_id, next, packets: 0, bytes: 0 }
    }

    fn packet<'a>(
        &mut self,
        pt: u8,
        marker: bool,
        time: u32,
        payload: [&'a [u8]; 2],
    ) -> Packet<'a> {
        let (index, ssrc) = (self.next, self.ssrc);
        self.next += 1;
        self.packets = self.packets.wrapping_add(1);
        self.bytes = self.bytes.wrapping_add((payload[0].len() + payload[1].len()) as u32);
        let header = Header { marker, pt, sequence: index as u16, time, ssrc, transport: None };
        Packet { header, index, payload, transport_id: self.transport_id }
    }
}

#[derive(Debug)]
pub(crate) struct Sender {
    audio: Option<Audio>,
    video: Option<Video>,
    estimate: Estimate,
    /// Bytes that may be sent, when that was computed, and the same for padding.
    budget: (f64, Instant),
    padding_budget: f64,
    clock: Clock,
    /// A timestamp, its track, and its moment.
    anchor: Option<(u64, Kind, Instant)>,
    cname: String,
    report_at: Instant,
    /// When anything was last sent.
    sent_at: Instant,
    sent_bytes: u64,
    has_lost_picture: bool,
}

impl Sender {
    pub(crate) fn new(tracks: &[Outgoing], cname: &str, now: Instant) -> Self {
        let of = |kind| tracks.iter().find(|(track, ..)| track.kind == kind);
        let video = of(Kind::Video).map(Video::new);
        // Without RTX a packet is sent again byte for byte, so it cannot have a new transport-wide number.
        let has_feedback =
            video.as_ref().is_some_and(|it| it.has_rtx() && it.source.transport_id.is_some());
        Self {
            audio: of(Kind::Audio).map(Audio::new),
            video,
            estimate: Estimate::new(has_feedback, now),
            budget: (MIN_BURST_BYTES, now),
            padding_budget: 0.0,
            clock: Clock::new(now, SystemTime::now()),
            anchor: None,
            cname: cname.to_owned(),
            report_at: now + REPORT_INTERVAL / 8,
            sent_at: now,
            sent_bytes: 0,
            has_lost_picture: false,
        }
    }

    pub(crate) fn write(
        &mut self,
        kind: Kind,
        time: u64,
        wall: Instant,
        payloads: &Payloads,
        now: Instant,
    ) {
        match (kind, &mut self.audio, &mut self.video) {
            (Kind::Audio, Some(audio), _) => audio.write(time as u32, payloads),
            (Kind::Video, _, Some(video)) => video.write(time as u32, payloads, now),
            _ => return,
        }
        let has_audio =
            |(_, kind, at): (u64, Kind, Instant)| kind == Kind::Audio && wall < at + CLOCK_LIFE;
        if kind == Kind::Audio || !self.anchor.is_some_and(has_audio) {
            self.anchor = Some((time, kind, wall));
        }
    }

    pub(crate) fn message(&mut self, message: &Message, at: Instant) {
        match (message, &mut self.video) {
            (Message::Arrivals(arrivals), _) => self.estimate.take_arrivals(arrivals, at),
            (Message::PictureLoss, _) => self.has_lost_picture = true,
            (Message::Loss { ssrc, fraction }, video) => {
                let is_video = video.as_ref().is_some_and(|video| video.source.ssrc == *ssrc);
                self.estimate.take_loss(*fraction, is_video, at);
            }
            (Message::Nack { ssrc, sequences }, Some(video)) if video.source.ssrc == *ssrc => {
                video.request(sequences);
            }
            _ => {}
        }
    }

    /// Emits the packets that are due.
    pub(crate) fn poll(&mut self, now: Instant, emit: &mut impl FnMut(&Packet<'_>)) {
        let (
            burst,
            Self { audio, video, estimate, budget, padding_budget, sent_bytes, sent_at, .. },
        ) = (self.burst_bytes(), self);
        let elapsed_s = now.saturating_duration_since(std::mem::replace(&mut budget.1, now));
        let earned = |bps: f64| elapsed_s.as_secs_f64() * bps / 8.0;
        budget.0 = (budget.0 + earned(estimate.rate_bps())).min(burst);
        let padding_bps = estimate.padding_bps(now);
        *padding_budget =
            padding_bps.map_or(0.0, |bps| (*padding_budget + earned(bps)).clamp(-burst, burst));
        let is_lossy = estimate.is_lossy(now) && estimate.rate_bps() >= MIN_REDUNDANT_BPS;
        let mut send = |mut packet: Packet<'_>| {
            let bytes = packet.payload[0].len() + packet.payload[1].len();
            packet.header.transport =
                estimate.note_sent(bytes + OVERHEAD_BYTES, packet.transport_id.is_some(), now);
            emit(&packet);
            *sent_bytes += bytes as u64;
            (bytes + OVERHEAD_BYTES) as f64
        };
        let mut used = audio.as_mut().map_or(0.0, |audio| audio.send(is_lossy, &mut send));
        while used < budget.0
            && let Some(video) = video
            && let Some(bytes) = video.send(now, used < *padding_budget, &mut send)
        {
            used += bytes;
        }
        // Audio alone may exceed the rate, and must not leave video in debt.
        (budget.0, *padding_budget) = ((budget.0 - used).max(-burst), *padding_budget - used);
        if video.as_ref().is_some_and(Video::is_waiting) || padding_bps.is_some() {
            estimate.note_limited();
        }
        if used > 0.0 {
            *sent_at = now;
        }
    }

    fn burst_bytes(&self) -> f64 {
        (self.estimate.rate_bps() / 8.0 * BURST.as_secs_f64()).max(MIN_BURST_BYTES)
    }

    /// A compound packet with the sender reports, if they are due. Players synchronize the tracks by them.
    pub(crate) fn poll_report(&mut self, now: Instant) -> Option<Vec<u8>> {
        if now < self.report_due() {
            return None;
        }
        (self.report_at, self.sent_at) = (now + REPORT_INTERVAL, now);
        let ((time, of, wall), mut out, mut names) = (self.anchor?, Vec::new(), Sdes::builder());
        let seconds = time as f64 / f64::from(of.clock_rate()) + (now - wall).as_secs_f64();
        let audio = self.audio.as_ref().map(|audio| (Kind::Audio, &audio.source));
        let video = self.video.as_ref().map(|video| (Kind::Video, &video.source));
        for (kind, source) in audio.into_iter().chain(video).filter(|(_, it)| it.packets > 0) {
            let report = SenderReport::builder(source.ssrc)
                .ntp_timestamp(self.clock.ntp(now))
                .rtp_timestamp((seconds * f64::from(kind.clock_rate())) as u64 as u32)
                .packet_count(source.packets)
                .octet_count(source.bytes);
            rtcp::append(&report, &mut out);
            let name = SdesItem::builder(SdesItem::CNAME, self.cname.as_str());
            names = names.add_chunk(SdesChunk::builder(source.ssrc).add_item(name));
        }
        (!out.is_empty()).then(|| {
            rtcp::append(&names, &mut out);
            out
        })
    }

    fn report_due(&self) -> Instant {
        self.report_at.min(self.sent_at + IDLE_REPORT_INTERVAL)
    }

    /// Time of the next poll, if nothing is written or received before.
    pub(crate) fn deadline(&self) -> Instant {
        let is_waiting = self.video.as_ref().is_some_and(Video::is_waiting);
        if !is_waiting && !self.estimate.is_probing() {
            return self.report_due();
        }
        let lacking = (self.burst_bytes() / 2.0 - self.budget.0).max(0.0);
        let wait = Duration::from_secs_f64(lacking * 8.0 / self.estimate.rate_bps());
        self.report_due().min(self.budget.1 + wait.max(BURST / 4))
    }

    pub(crate) fn downlink(&self, now: Instant) -> Downlink {
        let backlog = self.video.as_ref().map_or(Duration::ZERO, |video| video.backlog(now));
        self.estimate.downlink(backlog, self.video.as_ref().map_or(0, Video::unsent), now)
    }

    pub(crate) fn expect(&mut self, bps: u64) {
        self.estimate.expect(bps as f64);
    }

    pub(crate) fn probe(&mut self, bps: u64, now: Instant) {
        self.estimate.probe(bps as f64, now);
    }

    pub(crate) fn discard_video(&mut self) {
        self.video.iter_mut().for_each(Video::discard);
    }

    pub(crate) fn take_picture_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_picture)
    }

    pub(crate) fn take_sent_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.sent_bytes)
    }
}
