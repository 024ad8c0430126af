//! The media of a connected session: joins its keys, its sender or receiver, and its paths.

use std::time::{Duration, Instant};

use super::Event;
use super::paths::Paths;
use crate::rtp::header::{self, Header};
use crate::rtp::receiver::Receiver;
use crate::rtp::sender::{Packet, Sender};
use crate::rtp::srtp::Srtp;
use crate::rtp::{is_control, rtcp};

const QUALITY_INTERVAL: Duration = Duration::from_secs(2);

pub(super) enum Role {
    /// With the id of the transport-wide number, and the time of the next [`Event::Quality`].
    Receiver(Box<Receiver>, Option<u8>, Instant),
    Sender(Box<Sender>),
}

pub(super) struct Media {
    pub(super) srtp: Srtp,
    pub(super) role: Role,
}

impl Role {
    pub(super) fn receiver(receiver: Receiver, transport_id: Option<u8>, now: Instant) -> Self {
        Self::Receiver(Box::new(receiver), transport_id, now + QUALITY_INTERVAL)
    }
}

impl Media {
    /// Takes a packet of the client. Returns whether it is authentic and new, and so shows where the client is.
    pub(super) fn receive(&mut self, mut packet: Vec<u8>, at: Instant) -> Option<bool> {
        if is_control(&packet) {
            self.srtp.unprotect_rtcp(&mut packet)?;
            for message in rtcp::parse(&packet) {
                match &mut self.role {
                    Role::Receiver(receiver, ..) => receiver.message(&message, at),
                    Role::Sender(sender) => sender.message(&message, at),
                }
            }
            return Some(true);
        }
        let Role::Receiver(receiver, transport_id, _) = &mut self.role else { return None };
        let (header, length) = Header::parse(&packet, *transport_id)?;
        let (index, is_newest) = self.srtp.unprotect_rtp(&header, length, &mut packet)?;
        receiver.packet(&header, index, header::payload(&packet, length)?, at);
        Some(is_newest)
    }

    /// Queues the packets that are due, and returns the next event.
    pub(super) fn poll(&mut self, now: Instant, paths: &mut Paths) -> Option<Event> {
        let Self { srtp, role } = self;
        match role {
            // Before more is sent, which the viewer could not decode.
            Role::Sender(_) if paths.take_outage() => Some(Event::PictureLoss),
            Role::Sender(sender) => {
                sender.poll(now, &mut |packet| send(packet, srtp, paths));
                sender.poll_report(now).into_iter().for_each(|it| send_control(it, srtp, paths));
                sender.take_picture_loss().then_some(Event::PictureLoss)
            }
            Role::Receiver(receiver, _, quality_at) => {
                if let Some(frame) = receiver.poll_frame(now) {
                    return Some(Event::Frame(frame));
                }
                while let Some(feedback) = receiver.poll_feedback(now) {
                    send_control(feedback, srtp, paths);
                }
                (now >= *quality_at).then(|| {
                    *quality_at = now + QUALITY_INTERVAL;
                    let (rtt, loss) = receiver.take_quality();
                    Event::Quality { rtt, loss }
                })
            }
        }
    }

    pub(super) fn deadline(&self, now: Instant) -> Instant {
        match &self.role {
            Role::Receiver(receiver, _, quality_at) => receiver.deadline(now).min(*quality_at),
            Role::Sender(sender) => sender.deadline(),
        }
    }
}

fn send(packet: &Packet<'_>, srtp: &Srtp, paths: &mut Paths) {
    let Packet { header, index, payload, transport_id } = packet;
    let bytes = header.length() + payload[0].len() + payload[1].len() + srtp.overhead();
    paths.queue_media(bytes, |out| {
        let start = out.len();
        header.write(*transport_id, out);
        payload.iter().for_each(|part| out.extend_from_slice(part));
        srtp.protect_rtp(header, *index, out, start);
    });
}

fn send_control(mut packet: Vec<u8>, srtp: &mut Srtp, paths: &mut Paths) {
    if srtp.protect_rtcp(&mut packet).is_some() {
        paths.queue_media(packet.len(), |out| out.extend_from_slice(&packet));
    }
}
