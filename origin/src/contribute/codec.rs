//! The messages of a push on a link between nodes. Pure.
//!
//! Nodes before wire version 5 send and accept FLV tag bodies instead of packets. Either way each message has one
//! number, which is what a `Mark` records, so a push can move between homes of both kinds.

use bytes::Bytes;
use media::codec::Codec;
use media::flv::reader::Tag;
use media::flv::{self, TagKind};
use media::packet::{ORIGINAL_OPUS_TRACK, Packet, Unusable};
use media::track::TrackId;
use wire::contribute::{MediaKind, MediaMessage, MediaMessageError};
use wire::version::V0_2;

use crate::ingest::IngestMessage;

/// Encodes for a home of a wire version.
#[derive(Debug)]
pub(crate) struct Encoder {
    version: u16,
    /// Timestamp of the last tag.
    last_ms: u32,
}

impl Encoder {
    pub(crate) fn new(version: u16) -> Self {
        Self { version, last_ms: 0 }
    }

    /// The parts of one frame of the stream.
    pub(crate) fn encode(&mut self, message: &IngestMessage) -> [Bytes; 2] {
        let message = match message {
            IngestMessage::Numbered { next } => MediaMessage::number(*next),
            IngestMessage::Packet(packet) if self.version < since(packet) => {
                // Its place in the numbering.
                let reason = Unusable::Ignored("a message of a later release".into());
                let ignored = Packet::Unusable { kind: TrackId::Audio, track: 0, reason };
                return self.encode(&ignored.into());
            }
            IngestMessage::Packet(packet) if self.version >= V0_2 => {
                let payload = packet.data().cloned().unwrap_or_default();
                let message = MediaMessage { kind: MediaKind::Packet, timestamp_ms: 0, payload };
                let mut head = Vec::with_capacity(32);
                head.extend_from_slice(&message.header());
                postcard::to_extend(packet, &mut head).expect("a vector has room");
                return [head.into(), message.payload];
            }
            IngestMessage::Packet(packet) => {
                let Tag { kind, timestamp_ms, body: payload } = flv::mux(packet, self.last_ms);
                self.last_ms = timestamp_ms;
                let kind = match kind {
                    TagKind::Video => MediaKind::Video,
                    TagKind::Audio => MediaKind::Audio,
                    TagKind::Script => MediaKind::Metadata,
                };
                MediaMessage { kind, timestamp_ms, payload }
            }
        };
        [message.header(), message.payload]
    }
}

/// The first wire version whose homes know `packet`.
fn since(packet: &Packet) -> u16 {
    match packet {
        Packet::Data { .. }
        | Packet::Unconverted(_)
        | Packet::Uplink(_)
        | Packet::Frame { track: ORIGINAL_OPUS_TRACK, codec: Codec::Opus, .. } => V0_2,
        _ => 0,
    }
}

/// Decodes what an ingest node of any version sends.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    /// Number of the next frame, once the preamble is over.
    next: Option<u64>,
}

impl Decoder {
    /// Appends the messages in one frame of the stream to `out`.
    pub(crate) fn decode(
        &mut self,
        frame: Bytes,
        out: &mut Vec<IngestMessage>,
    ) -> Result<(), MediaMessageError> {
        let message = MediaMessage::decode(frame)?;
        let number = self.next;
        self.next = number.map(|number| number.wrapping_add(1));
        let kind = match message.kind {
            MediaKind::Video => TagKind::Video,
            MediaKind::Audio => TagKind::Audio,
            MediaKind::Metadata => TagKind::Script,
            MediaKind::Number => {
                let next = message.as_number().ok_or(MediaMessageError::Truncated)?;
                self.next = Some(next);
                out.push(IngestMessage::Numbered { next });
                return Ok(());
            }
            MediaKind::Packet => {
                out.push(packet(&message.payload)?.into());
                return Ok(());
            }
        };
        let tag = Tag { kind, timestamp_ms: message.timestamp_ms, body: message.payload };
        for (index, packet) in flv::demux(&tag).enumerate() {
            // The sender counts a tag of several tracks once.
            out.extend(number.filter(|_| index > 0).map(|next| IngestMessage::Numbered { next }));
            out.push(packet.into());
        }
        Ok(())
    }
}

fn packet(payload: &Bytes) -> Result<Packet, MediaMessageError> {
    let (mut packet, rest) =
        postcard::take_from_bytes(payload).map_err(|_| MediaMessageError::Packet)?;
    if let Packet::Config { data, .. } | Packet::Frame { data, .. } | Packet::Data { data } =
        &mut packet
    {
        *data = payload.slice_ref(rest);
    }
    Ok(packet)
}

#[cfg(test)]
pub(crate) mod tests {
    use media::packet::{Hints, Timing, Unusable, Uplink};
    use media::track::TrackId;
    use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

    use super::*;

    /// `message` as a home receives it over a link of `version`.
    pub(crate) fn carried(message: &IngestMessage, version: u16) -> IngestMessage {
        let frame = Encoder::new(version).encode(message).concat();
        let mut out = Vec::new();
        Decoder::default().decode(frame.into(), &mut out).unwrap();
        let [message] = out.try_into().unwrap();
        message
    }

    fn golden() -> [(Packet, &'static [u8]); 5] {
        let (kind, data) = (TrackId::Audio, Bytes::from_static(b"ab"));
        let timing = Timing { dts: 3_003, pts: -1, timescale: 90_000.try_into().unwrap() };
        let reason = Unusable::Unsupported("x".into());
        let hints = Hints { video_kbps: Some(2.0), ..Hints::default() };
        [
            (
                Packet::Config { track: 2, codec: Codec::Hevc, data: data.clone() },
                b"\x00\x02\x01ab",
            ),
            (
                Packet::Frame { track: 0, codec: Codec::Avc, timing, key: true, data },
                b"\x01\x00\x00\xf6\x2e\x01\x90\xbf\x05\x01ab",
            ),
            (Packet::EndOfSequence { kind, track: 0 }, b"\x02\x01\x00"),
            (Packet::Unusable { kind, track: 0, reason }, b"\x03\x01\x00\x01\x01x"),
            (Packet::Hints(hints), b"\x04\x00\x01\0\0\0\0\0\0\0\x40\x00\x00"),
        ]
    }

    #[test]
    fn packet_encoding_is_stable() {
        for (packet, bytes) in golden() {
            let message = IngestMessage::from(packet);
            let frame = Encoder::new(V0_2).encode(&message).concat();
            assert_eq!(frame, [b"\x05\0\0\0\0", bytes].concat());
            assert_eq!(carried(&message, V0_2), message);
        }
    }

    #[test]
    fn older_homes_ignore_what_webrtc_and_srt_add() {
        let (track, timing, data) =
            (ORIGINAL_OPUS_TRACK, Timing::from_ms(1, 0), Bytes::from_static(b"x"));
        let original = Packet::Frame { track, codec: Codec::Opus, timing, key: true, data };
        for message in [original, Packet::Uplink(Uplink::default())].map(IngestMessage::from) {
            assert_eq!(carried(&message, V0_2), message);
            let IngestMessage::Packet(packet) = carried(&message, 3) else { panic!() };
            assert!(
                matches!(packet, Packet::Unusable { reason: Unusable::Ignored(_), .. }),
                "{packet:?}"
            );
        }
    }

    #[test]
    fn older_homes_receive_flv() {
        let frame = Encoder::new(3).encode(&golden()[1].0.clone().into()).concat();
        assert_eq!(frame, b"\x01\0\0\0\x21\x17\x01\xff\xff\xdfab");
    }

    #[test]
    fn tracks_of_one_older_message_share_its_number() {
        let both = b"\x01\0\0\0\0\x96\x10avc1\x00\x00\x00\x01A\x01\x00\x00\x01B";
        let number = b"\x04\0\0\0\0\0\0\0\0\0\0\0\x07";
        let (mut decoder, mut out) = (Decoder::default(), Vec::new());
        for frame in [&both[..], number, both, both] {
            decoder.decode(Bytes::from_static(frame), &mut out).unwrap();
        }
        let shown = out.iter().map(|message| match message {
            IngestMessage::Numbered { next } => format!("#{next}"),
            IngestMessage::Packet(packet) => packet.track().unwrap().1.to_string(),
        });
        assert_eq!(shown.collect::<Vec<_>>().join(" "), "1 0 #7 1 #7 0 1 #8 0");
    }

    #[test]
    fn damaged_packets_are_errors_or_can_be_sent_on() {
        let (mut rng, mut errors) = (SmallRng::seed_from_u64(1), 0);
        for (_, bytes) in golden().into_iter().cycle().take(20_000) {
            let mut frame = [b"\x05\0\0\0\0", bytes].concat();
            let at = rng.random_range(5..frame.len());
            frame[at] = rng.random();
            let mut out = Vec::new();
            errors += u32::from(Decoder::default().decode(frame.into(), &mut out).is_err());
            out.iter().for_each(|message| drop(carried(message, 3)));
        }
        assert!((1_000..19_000).contains(&errors), "{errors}");
    }
}
