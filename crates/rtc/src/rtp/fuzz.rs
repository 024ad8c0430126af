//! The entry of the fuzzer, behind SRTP, which no generated packet would pass.

use std::time::{Duration, Instant};

use super::header::{self, Header};
use super::receiver::Receiver;
use super::sender::Sender;
use super::{extend, is_control, rtcp};
use crate::{Kind, Offer, h264};

/// Gives packets to a publisher's and a viewer's session, each after its pause in milliseconds. Returns the bytes of
/// the frames that the first assembles, and those that the second sends for 3 kB of video with each packet.
pub fn exchange<'a>(offer: &Offer, packets: impl Iterator<Item = (u8, &'a [u8])>) -> (usize, u64) {
    let (mut now, mut newest, mut assembled) = (Instant::now(), 0, 0);
    let outgoing = offer.tracks.iter().zip(1..).map(|(track, ssrc)| (*track, ssrc, Some(9)));
    let mut sender = Sender::new(&Vec::from_iter(outgoing), "", now);
    let mut receiver = Receiver::new(&offer.tracks, 9, now);
    let payloads = h264::payloads([&[0x41; 3_000][..]].into_iter());
    let transport_id = offer.tracks.iter().find_map(|track| track.transport_id);
    for (pause_ms, packet) in packets {
        now += Duration::from_millis(pause_ms.into());
        if is_control(packet) {
            for message in rtcp::parse(packet) {
                receiver.message(&message, now);
                sender.message(&message, now);
            }
        } else if let Some((header, length)) = Header::parse(packet, transport_id)
            && let Some(payload) = header::payload(packet, length)
        {
            newest = extend(header.sequence, newest);
            receiver.packet(&header, newest, payload, now);
        }
        assembled +=
            std::iter::from_fn(|| receiver.poll_frame(now)).map(|it| it.data.len()).sum::<usize>();
        while receiver.poll_feedback(now).is_some() {}
        sender.write(Kind::Video, 0, now, &payloads, now);
        sender.poll(now, &mut |_| {});
    }
    (assembled, sender.take_sent_bytes())
}
