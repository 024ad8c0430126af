//! Bodies of the fuzz targets: each hands its input to the parser as untrusted bytes, then checks the result
//! against the parser's promises. Shared by the targets and by the test that replays their corpora.

use std::time::Instant;

use media::amf0::{self, Amf0};
use media::codec::nal::{AccessUnit, NalCodec};
use media::flv::{self, TagKind, reader::Tag};
use media::manifest::Config;
use media::packet::Packet;
use origin::ingest::{self, Arrival, Ingest, OtherTracks};
use rtmp::Error;
use rtmp::address::Address;
use rtmp::chunk::Writer;
use rtmp::message::{Limits, kind};
use rtmp::session::{Event, MAX_OUTPUT_BYTES, Session};

/// State in which a session meets the input, by the lower bits of the second byte.
const WITH_HANDSHAKE: u8 = 1;
const PUBLISHING: u8 = 2;
const REFUSING: u8 = 4;

/// An RTMP connection. The first byte is the size of the pieces in which the input arrives, the second
/// chooses where it begins; the rest is what the peer sends.
pub(crate) fn rtmp_session(data: &[u8]) {
    let [step, mode, stream @ ..] = data else { return };
    let (whole, whole_result) = run(*mode, stream, stream.len().max(1));
    let (pieces, pieces_result) = run(*mode, stream, usize::from(*step) + 1);
    // The split of bytes into reads is not the peer's choice. Only limits on bytes may apply a little sooner or
    // later, so one run may see a little more than the other before its error.
    let common = whole.len().min(pieces.len());
    assert_eq!(whole[..common], pieces[..common]);
    if whole_result.is_ok() && pieces_result.is_ok() {
        assert_eq!(whole.len(), pieces.len());
    }
}

/// Feeds a session in pieces and answers for the shell. Events are kept as text, since a number that is
/// not one is unequal to itself.
fn run(mode: u8, stream: &[u8], step: usize) -> (Vec<String>, Result<(), Error>) {
    let now = Instant::now();
    let mut session = match mode & WITH_HANDSHAKE {
        0 => Session::after_handshake(now),
        _ => Session::new(now),
    };
    let mut limit = Limits::STRANGER.partial_bytes;
    let mut events = Vec::new();
    if mode & (WITH_HANDSHAKE | PUBLISHING) == PUBLISHING {
        let mut input = &publish()[..];
        while !session.is_publishing() {
            session.receive(now, &mut input).expect("a proper publish");
            session.accept_publish(now);
        }
        limit = Limits::PUBLISHER.partial_bytes;
    }
    for mut piece in stream.chunks(step) {
        loop {
            match session.receive(now, &mut piece) {
                Ok(Some(event)) => {
                    if let Event::PublishRequested { .. } = event {
                        if mode & REFUSING == 0 {
                            session.accept_publish(now);
                            limit = Limits::PUBLISHER.partial_bytes;
                        } else {
                            session.close("NetStream.Publish.BadName", "taken");
                        }
                    }
                    if let Event::PlayRequested { .. } = event {
                        match mode & REFUSING {
                            0 => session.accept_play(),
                            _ => session.close("NetStream.Play.Failed", "off"),
                        }
                    }
                    events.push(format!("{event:?}"));
                }
                Ok(None) => break,
                Err(error) => {
                    assert!(!error.reason().is_empty() && error.to_string().len() < 1000);
                    return (events, Err(error));
                }
            }
            // A buffer of answers doubles as it grows.
            assert!(session.held_bytes() <= limit + 2 * MAX_OUTPUT_BYTES);
            session.take_output();
        }
        assert!(piece.is_empty());
        session.take_output();
    }
    (events, Ok(()))
}

/// Bytes of an encoder until it may publish.
fn publish() -> Vec<u8> {
    let object = Amf0::Object(vec![("app".to_owned(), Amf0::from("live"))]);
    let mut bytes = Vec::new();
    for (name, value) in [("connect", object), ("publish", Amf0::Null)] {
        let mut payload = Vec::new();
        for value in [Amf0::from(name), Amf0::from(1.0), value, Amf0::from("x")] {
            amf0::write(&mut payload, &value);
        }
        Writer::default().write(&mut bytes, 3, 0, kind::COMMAND_AMF0, 1, &payload);
    }
    bytes
}

/// The address of a push: what the app, the URL and the stream name say, separated by line feeds.
pub(crate) fn address(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut fields = text.splitn(3, '\n');
    let mut field = || fields.next().unwrap_or_default();
    let (app, url, name) = (field(), field(), field());
    for read in [Address::parse, Address::of_play] {
        match read(app, url, name) {
            Ok(Address { token, .. }) => {
                let token = token.unwrap_or_default();
                assert_eq!(token.trim(), token);
            }
            // An error may name a character, but not what may be a key.
            Err(error) => assert!(error.to_string().len() < 300, "{error}"),
        }
    }
}

/// AMF0 values.
pub(crate) fn amf0(data: &[u8]) {
    let Ok(values) = amf0::read_all(data) else { return };
    assert!(values.len() <= amf0::MAX_VALUES);
    let written = written(&values);
    match amf0::read_all(&written) {
        Ok(again) => assert_eq!(self::written(&again), written),
        // Text that was no UTF-8 grows when it is made so.
        Err(error) => assert_eq!(error.reason(), "too_large"),
    }
}

fn written(values: &[Amf0]) -> Vec<u8> {
    let mut out = Vec::new();
    values.iter().for_each(|value| amf0::write(&mut out, value));
    out
}

/// Media messages of a push. Each is a byte whose lowest bit distinguishes audio from video, one with the step of
/// its timestamp, one with its length, and so many bytes.
pub(crate) fn ingest(mut data: &[u8]) {
    let (mut ingest, mut events, mut timestamp_ms) = (Ingest::default(), Vec::new(), 0_u32);
    let (mut tracks, mut others) = (Vec::new(), OtherTracks::default());
    for message_number in 0.. {
        let [kind, step, len, rest @ ..] = data else { return };
        let (payload, after) = rest.split_at(rest.len().min(usize::from(*len)));
        data = after;
        timestamp_ms = timestamp_ms.wrapping_add(u32::from(*step));
        let kind = if kind & 1 == 0 { TagKind::Video } else { TagKind::Audio };
        let at = Arrival { now_ms: u64::from(timestamp_ms), message_number };
        let tag = Tag { kind, timestamp_ms, body: payload.to_vec().into() };
        let taken = flv::demux(&tag).try_for_each(|packet| {
            // Older nodes are sent only the name of a codec that needs conversion.
            if let Packet::Config { codec, .. } | Packet::Frame { codec, .. } = &packet
                && codec.is_carried()
            {
                let muxed: Vec<_> = flv::demux(&flv::mux(&packet, 0)).collect();
                assert_eq!(muxed, std::slice::from_ref(&packet));
            }
            if let Some((_, 1..)) = packet.track() {
                others.take(at, packet, &mut Vec::new());
                return Ok(());
            }
            ingest.take(at, packet, &mut events)
        });
        for event in events.drain(..) {
            match event {
                ingest::Event::Track { track, .. } => {
                    assert!(media::codec::rfc6381(&track).is_ok());
                    let config = Config { id: 1, tracks: vec![track.clone()] };
                    media::fmp4::init(&config).expect("a track that is told can be rendered");
                    tracks.retain(|known: &media::track::Track| known.id != track.id);
                    tracks.push(track);
                }
                ingest::Event::Sample(sample) => {
                    assert!(!sample.payload.is_empty() && sample.message_number <= message_number);
                    let track = tracks.iter().find(|track| track.id == sample.track);
                    let codec = track.expect("a track before its samples").codec;
                    if let Some(nal) = NalCodec::of(codec) {
                        let unit = AccessUnit::inspect(nal, &sample.payload).expect("clean");
                        assert!(unit.has_picture());
                        assert!(if sample.key { unit.can_start() } else { !unit.is_key() });
                    }
                }
                ingest::Event::VideoExpected(_) => {}
                ingest::Event::Ignored(why) => assert!(!why.is_empty()),
            }
        }
        assert!(ingest.warnings().iter().all(|warning| !warning.to_string().is_empty()));
        if taken.is_err() {
            return;
        }
    }
}

/// MPEG-TS. The first byte is the size of the pieces in which the rest arrives, which must not matter.
pub(crate) fn transport_stream(data: &[u8]) {
    let [step, stream @ ..] = data else { return };
    let demux = |step: usize| {
        let (mut demuxer, mut packets) = (media::ts::demux::Demuxer::default(), Vec::new());
        stream.chunks(step).for_each(|piece| demuxer.push(piece, &mut packets));
        demuxer.finish(&mut packets);
        packets
    };
    let whole = demux(stream.len().max(1));
    assert_eq!(whole, demux(usize::from(*step) + 1));
    let bytes: usize = whole.iter().filter_map(Packet::data).map(|data| data.len()).sum();
    assert!(bytes <= 2 * stream.len());
}

/// An SRT stream ID. A refusal is logged, so it must be one of the fixed texts.
pub(crate) fn stream_id(data: &[u8]) {
    match origin::protocols::srt::stream_id::StreamId::parse_with_path(
        &String::from_utf8_lossy(data),
        None,
        data.len().is_multiple_of(2),
    ) {
        Ok((id, _)) => assert!(id.token.is_none_or(|token| !token.is_empty())),
        Err(refusal) => assert!(refusal.description.is_ascii() && refusal.description.len() < 100),
    }
}

/// An SDP offer in both directions. One that is accepted has a track.
pub(crate) fn offer(data: &[u8]) {
    for direction in [rtc::Direction::Publish, rtc::Direction::Play] {
        if let Ok(offer) = rtc::Offer::parse(&String::from_utf8_lossy(data), direction) {
            assert!(offer.has(rtc::Kind::Video) || offer.has(rtc::Kind::Audio));
        }
    }
}
