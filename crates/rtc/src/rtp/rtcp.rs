//! The RTCP messages that sessions use, on rtcp-types.

use std::time::{Duration, Instant, SystemTime};

use rtcp_types::prelude::*;
use rtcp_types::{
    DelaySinceLastReceiverReport, Nack, Packet, Pli, TransportFeedback, Twcc, TwccPacketStatus,
};

/// Seconds from 1900, where NTP time begins, to 1970.
const NTP_TO_UNIX_S: u64 = 2_208_988_800;
/// The units of times in congestion feedback.
pub(super) const REFERENCE_US: i64 = 64_000;
pub(super) const DELTA_US: i64 = 250;
/// Packets that are read of one feedback message. Runs could name 65,535 in a few bytes.
const MAX_REPORTED: usize = 8_192;

/// A message of the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    /// A source's RTP timestamp at a time of the publisher's clock.
    SenderReport {
        ssrc: u32,
        ntp: u64,
        time: u32,
    },
    /// The share of a source's packets that was lost since the last report, in 256ths.
    Loss {
        ssrc: u32,
        fraction: u8,
    },
    Nack {
        ssrc: u32,
        sequences: Vec<u16>,
    },
    /// The client cannot decode on.
    PictureLoss,
    /// Transport-wide numbers, each with its arrival in microseconds of the client's clock.
    Arrivals(Vec<(u16, Option<i64>)>),
    /// The response to a reference time (RFC 3611, 4.5): when that was, plus the time that the client has held it.
    Echo {
        ntp: u32,
    },
}

/// The messages of a compound packet. Unknown and malformed parts are left out.
pub(crate) fn parse(mut compound: &[u8]) -> Vec<Message> {
    let mut messages = Vec::new();
    while let [_, _, high, low, ..] = *compound
        && let Some((part, rest)) =
            compound.split_at_checked(4 + 4 * usize::from(u16::from_be_bytes([high, low])))
    {
        compound = rest;
        let loss = |it: rtcp_types::ReportBlock<'_>| Message::Loss {
            ssrc: it.ssrc(),
            fraction: it.fraction_lost(),
        };
        match Packet::parse(part) {
            Ok(Packet::Sr(report)) => {
                let (ssrc, ntp) = (report.ssrc(), report.ntp_timestamp());
                messages.push(Message::SenderReport { ssrc, ntp, time: report.rtp_timestamp() });
                messages.extend(report.report_blocks().map(loss));
            }
            Ok(Packet::Rr(report)) => messages.extend(report.report_blocks().map(loss)),
            Ok(Packet::TransportFeedback(feedback)) => messages.extend(transport(&feedback)),
            Ok(Packet::PayloadFeedback(feedback)) if feedback.count() == Pli::FCI_FORMAT => {
                messages.push(Message::PictureLoss);
            }
            Ok(Packet::Xr(report)) => {
                for block in report.block_iter() {
                    let Ok(delays) = block.parse_into::<DelaySinceLastReceiverReport<'_>>() else {
                        continue;
                    };
                    messages.extend(delays.block_iter().map(|it| {
                        let held = it.delay_since_last_receiver_report_timestamp();
                        Message::Echo { ntp: it.last_receiver_report().wrapping_add(held) }
                    }));
                }
            }
            _ => {}
        }
    }
    messages
}

fn transport(feedback: &TransportFeedback<'_>) -> Option<Message> {
    if let Ok(nack) = feedback.parse_fci::<Nack<'_>>() {
        let sequences = nack.entries().take(MAX_REPORTED).collect();
        return Some(Message::Nack { ssrc: feedback.media_ssrc(), sequences });
    }
    let arrivals = feedback.parse_fci::<Twcc<'_>>().ok()?;
    let mut at_us = i64::from(arrivals.reference_time()) * REFERENCE_US;
    let packets = arrivals.packets().take(MAX_REPORTED).map_while(Result::ok);
    let arrival = |(number, status)| match status {
        TwccPacketStatus::NotReceived => (number, None),
        TwccPacketStatus::Received { delta } => {
            at_us += i64::from(delta) * DELTA_US;
            (number, Some(at_us))
        }
    };
    Some(Message::Arrivals(packets.map(arrival).collect()))
}

/// Appends a packet to a compound packet.
pub(super) fn append(packet: &impl RtcpPacketWriter, out: &mut Vec<u8>) {
    let (start, Ok(length)) = (out.len(), packet.calculate_size()) else { return };
    out.resize(start + length, 0);
    packet.write_into_unchecked(&mut out[start..]);
}

/// NTP time that never steps.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clock(Instant, Duration);

impl Clock {
    pub(super) fn new(now: Instant, wall: SystemTime) -> Self {
        let unix = wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self(now, unix + Duration::from_secs(NTP_TO_UNIX_S))
    }

    pub(super) fn ntp(&self, now: Instant) -> u64 {
        let time = self.1 + now.saturating_duration_since(self.0);
        (time.as_secs() << 32) | ((u64::from(time.subsec_nanos()) << 32) / 1_000_000_000)
    }
}

/// An NTP time as a point on some clock. Only differences between them have a meaning.
pub(super) fn system_time(ntp: u64) -> SystemTime {
    let nanoseconds = ((ntp & 0xffff_ffff) * 1_000_000_000) >> 32;
    SystemTime::UNIX_EPOCH + Duration::new(ntp >> 32, nanoseconds as u32)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn loss_is_also_read_from_a_sender_report() {
        let block = rtcp_types::ReportBlock::builder(2).fraction_lost(99);
        let mut packet = Vec::new();
        append(&rtcp_types::SenderReport::builder(1).add_report_block(block), &mut packet);
        assert_eq!(parse(&packet)[1..], [Message::Loss { ssrc: 2, fraction: 99 }]);
    }

    proptest! {
        #[test]
        fn malformed_packets_yield_bounded_messages(
            kind in 200..208u8,
            count in prop_oneof![Just(1u8), Just(15), 0..64u8],
            words in prop::collection::vec(prop_oneof![any::<u32>(), 0..8u32, 0x0500_0000..0x0500_0008u32], 0..12),
        ) {
            let mut packet = vec![0x80 | count, kind, 0, words.len() as u8];
            packet.extend(words.iter().flat_map(|word| word.to_be_bytes()));
            for message in parse(&packet) {
                prop_assert!(!matches!(message, Message::Arrivals(all) if all.len() > MAX_REPORTED));
            }
        }
    }
}
