//! Streams as encoders send them, made from the test card in the test, against the output of the plain card.

mod mutations;

use bytes::{BufMut, Bytes, BytesMut};
use media::codec::Codec;
use media::codec::aac::AudioConfig;
use media::codec::avc;
use media::codec::nal::{AccessUnit, NalCodec, nal_units};
use media::flv::reader::{Reader, Tag};
use media::flv::{self, TagKind};
use media::manifest::{Config, Entry, Epoch};
use media::segmenter::{Identity, Now, Output, Segmenter, Settings};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng};

use super::*;

/// By libx265: 320x180, 8 bits, 4:2:0.
const HEVC_RECORD: [u8; 111] = [
    0x01, 0x01, 0x60, 0x00, 0x00, 0x00, 0x90, 0x00, 0x00, 0x00, 0x00, 0x00, 0x3c, 0xf0, 0x00, 0xfc,
    0xfd, 0xf8, 0xf8, 0x00, 0x00, 0x0f, 0x03, 0x20, 0x00, 0x01, 0x00, 0x18, 0x40, 0x01, 0x0c, 0x01,
    0xff, 0xff, 0x01, 0x60, 0x00, 0x00, 0x03, 0x00, 0x90, 0x00, 0x00, 0x03, 0x00, 0x00, 0x03, 0x00,
    0x3c, 0x95, 0x94, 0x09, 0x21, 0x00, 0x01, 0x00, 0x2b, 0x42, 0x01, 0x01, 0x01, 0x60, 0x00, 0x00,
    0x03, 0x00, 0x90, 0x00, 0x00, 0x03, 0x00, 0x00, 0x03, 0x00, 0x3c, 0xa0, 0x0a, 0x08, 0x0c, 0x1f,
    0x3e, 0x59, 0x59, 0x52, 0x93, 0x0b, 0xc0, 0x5a, 0x02, 0x00, 0x00, 0x03, 0x00, 0x02, 0x00, 0x00,
    0x03, 0x00, 0x3c, 0x10, 0x22, 0x00, 0x01, 0x00, 0x06, 0x44, 0x01, 0xc0, 0x73, 0xc1, 0x89,
];

/// The sequence header of libaom: 320x180.
const AV1_SEQUENCE: [u8; 13] = [0x0a, 0x0b, 0, 0, 0, 4, 0x3c, 0xfe, 0xcc, 0xda, 0xf9, 0, 0x40];

const CARD: &[u8] = include_bytes!("../../../../crates/node/assets/testcard.flv");

/// A message of an encoder, in the form that tests change byte by byte.
#[derive(Debug, Clone)]
enum Message {
    Video { timestamp_ms: u32, payload: Bytes },
    Audio { timestamp_ms: u32, payload: Bytes },
    Metadata { timestamp_ms: u32, payload: Bytes },
}

impl Message {
    fn packets(self) -> impl Iterator<Item = Packet> {
        let (kind, timestamp_ms, body) = match self {
            Self::Video { timestamp_ms, payload } => (TagKind::Video, timestamp_ms, payload),
            Self::Audio { timestamp_ms, payload } => (TagKind::Audio, timestamp_ms, payload),
            Self::Metadata { timestamp_ms, payload } => (TagKind::Script, timestamp_ms, payload),
        };
        flv::demux(&Tag { kind, timestamp_ms, body })
    }

    fn send(self, ingest: &mut Ingest, at: Arrival, out: &mut Vec<Event>) -> Result<(), Error> {
        self.packets().try_for_each(|packet| ingest.take(at, packet, out))
    }
}

/// The whole test card: 16 s.
pub(crate) fn card_packets() -> Vec<Packet> {
    let mut reader = Reader::new();
    reader.push(CARD);
    std::iter::from_fn(|| reader.next_tag().unwrap()).flat_map(|tag| flv::demux(&tag)).collect()
}

/// Three seconds of the test card: 30 fps H.264 with a key frame a second, and 48 kHz AAC.
fn card() -> Vec<Message> {
    messages_of(CARD)
}

/// The first three seconds of an FLV file.
fn messages_of(file: &[u8]) -> Vec<Message> {
    let mut reader = Reader::new();
    reader.push(file);
    let mut messages = Vec::new();
    while let Some(tag) = reader.next_tag().unwrap() {
        let (timestamp_ms, payload) = (tag.timestamp_ms, tag.body);
        match tag.kind {
            _ if timestamp_ms > 3_000 => break,
            TagKind::Video => messages.push(Message::Video { timestamp_ms, payload }),
            TagKind::Audio => messages.push(Message::Audio { timestamp_ms, payload }),
            TagKind::Script => messages.push(Message::Metadata { timestamp_ms, payload }),
        }
    }
    messages
}

fn video(timestamp_ms: u32, head: [u8; 2], rest: &[u8]) -> Message {
    let payload = [&head[..], &[0, 0, 0], rest].concat().into();
    Message::Video { timestamp_ms, payload }
}

fn unit(nals: &[&[u8]]) -> Bytes {
    let mut out = BytesMut::new();
    for nal in nals {
        out.put_u32(nal.len() as u32);
        out.put_slice(nal);
    }
    out.freeze()
}

/// The part of a sample that viewers need: its slices, or its access unit.
#[derive(Debug, Clone, PartialEq)]
struct Seen {
    track: TrackId,
    timestamp_ms: u32,
    key: bool,
    coded: Vec<Bytes>,
}

fn seen(sample: &Sample) -> Seen {
    let is_slice = |nal: &&[u8]| matches!(nal[0] & 0x1f, 1..=5);
    let coded = match sample.track {
        TrackId::Audio => vec![sample.payload.clone()],
        TrackId::Video => nal_units(&sample.payload, 4)
            .map(Result::unwrap)
            .filter(is_slice)
            .map(Bytes::copy_from_slice)
            .collect(),
    };
    Seen { track: sample.track, timestamp_ms: sample.timestamp_ms, key: sample.key, coded }
}

/// Reads a push as it comes; returns its last tracks, video first, and its samples.
fn read(ingest: &mut Ingest, messages: Vec<Message>) -> ([Option<Track>; 2], Vec<Sample>) {
    let (mut tracks, mut samples, mut out) = ([None, None], Vec::new(), Vec::new());
    for (message_number, message) in (0..).zip(messages) {
        let now_ms = match &message {
            Message::Video { timestamp_ms, .. } | Message::Audio { timestamp_ms, .. } => {
                u64::from(*timestamp_ms)
            }
            _ => 0,
        };
        message.send(ingest, Arrival { now_ms, message_number }, &mut out).unwrap();
        for event in out.drain(..) {
            match event {
                Event::Track { track, .. } => {
                    let slot = track.id as usize;
                    tracks[slot] = Some(track);
                }
                Event::Sample(sample) => samples.push(sample),
                Event::Ignored(_) | Event::VideoExpected(_) => {}
            }
        }
    }
    (tracks, samples)
}

/// Changes each video frame of the card, given its payload; headers and audio stay.
fn frames(change: impl Fn(&[&[u8]]) -> Vec<u8>) -> Vec<Message> {
    let changed = card().into_iter().map(|message| match message {
        Message::Video { timestamp_ms, payload } if payload[1] == 1 => {
            let nals: Vec<&[u8]> = nal_units(&payload[5..], 4).map(Result::unwrap).collect();
            let payload = [&payload[..5], &change(&nals)[..]].concat().into();
            Message::Video { timestamp_ms, payload }
        }
        other => other,
    });
    changed.collect()
}

fn is_header(message: &Message, of: TagKind) -> bool {
    match message {
        Message::Video { payload, .. } => of == TagKind::Video && payload[1] == 0,
        Message::Audio { payload, .. } => of == TagKind::Audio && payload[1] == 0,
        _ => false,
    }
}

/// The card without its AVC header, each key frame after its parameter sets.
fn in_band(start_codes: bool) -> Vec<Message> {
    let record = card().into_iter().find(|m| is_header(m, TagKind::Video));
    let Some(Message::Video { payload, .. }) = record else { panic!() };
    let sps_len = usize::from(payload[12]);
    let (sps, pps) = (payload.slice(13..13 + sps_len), payload.slice(16 + sps_len..));
    let pps = pps.slice(..usize::from(payload[15 + sps_len]));
    let mut messages = frames(|nals| {
        let is_key = nals.iter().any(|nal| nal[0] & 0x1f == 5);
        let sets: &[&[u8]] = if is_key { &[&sps, &pps] } else { &[] };
        let nals = [sets, nals].concat();
        match start_codes {
            true => nals.iter().flat_map(|nal| [&[0, 0, 0, 1], *nal].concat()).collect(),
            false => unit(&nals).to_vec(),
        }
    });
    messages.retain(|message| !is_header(message, TagKind::Video));
    messages
}

fn with_adts(mut messages: Vec<Message>) -> Vec<Message> {
    messages.retain(|message| !is_header(message, TagKind::Audio));
    for message in &mut messages {
        if let Message::Audio { payload, .. } = message {
            let len = payload.len() - 2 + 7;
            let header = [0xff, 0xf1, 0x4c, 0x40, (len >> 3) as u8, (len << 5) as u8 | 0x1f, 0xfc];
            *payload = [&payload[..2], &header, &payload[2..]].concat().into();
        }
    }
    messages
}

/// Puts a message before each one of the card.
fn strewn(stray: &Message) -> Vec<Message> {
    card().into_iter().flat_map(|message| [stray.clone(), message]).collect()
}

#[test]
fn odd_pushes_read_like_plain_ones() {
    let (tracks, samples) = read(&mut Ingest::default(), card());
    let samples: Vec<Seen> = samples.iter().map(seen).collect();
    assert!(samples.len() > 200 && tracks.iter().all(Option::is_some));
    let audio = |payload: &'static [u8]| Message::Audio {
        timestamp_ms: 0,
        payload: Bytes::from_static(payload),
    };
    let short = Message::Video { timestamp_ms: 0, payload: Bytes::from_static(&[0x17]) };
    for (what, messages) in [
        ("an empty AVC record", strewn(&video(0, [0x17, 0], &[]))),
        ("an empty AAC configuration", strewn(&audio(&[0xaf, 0]))),
        ("a video message of one byte", strewn(&short)),
        ("an audio message of one byte", strewn(&audio(&[0xaf]))),
        ("an unknown video packet type", strewn(&video(0, [0x17, 9], &[1]))),
        ("an unknown audio packet type", strewn(&audio(&[0xaf, 9, 1]))),
        ("an unreadable record", strewn(&video(0, [0x17, 0], &[9, 9, 9]))),
        ("a record that begins like H.265", strewn(&video(0, [0x17, 0], &HEVC_RECORD[..26]))),
        (
            "an H.265 record before the right one",
            [vec![video(0, [0x17, 0], &HEVC_RECORD)], card()].concat(),
        ),
        ("an unreadable audio configuration", strewn(&audio(&[0xaf, 0, 0xff]))),
        ("a broken frame", strewn(&video(0, [0x27, 1], &[0, 0, 9, 9, 1]))),
        ("MP3 beside AAC", strewn(&audio(&[0x2f, 0xff, 0xfb]))),
        ("start codes", in_band(true)),
        ("parameter sets in band", in_band(false)),
        ("ADTS headers", with_adts(card())),
        (
            "empty NAL units",
            frames(|nals| {
                let nals: Vec<&[u8]> = nals.iter().flat_map(|nal| [&[][..], nal, &[]]).collect();
                unit(&nals).into()
            }),
        ),
        ("filler", frames(|nals| unit(&[&[&[0x0c, 0xff, 0x80][..]], nals].concat()).into())),
    ] {
        let (found, odd) = read(&mut Ingest::default(), messages);
        let params =
            |tracks: &[Option<Track>; 2]| tracks.each_ref().map(|t| Some(t.as_ref()?.params));
        assert_eq!((&found[0], params(&found)), (&tracks[0], params(&tracks)), "{what}");
        assert!(odd.iter().map(seen).eq(samples.iter().cloned()), "{what}");
        let clean = |s: &Sample| nal_units(&s.payload, 4).all(|nal| nal.unwrap()[0] & 0x1f != 12);
        assert!(odd.iter().filter(|s| s.track == TrackId::Video).all(clean), "{what}");
    }
}

#[test]
fn aac_without_configuration_is_served() {
    let (tracks, _) = read(&mut Ingest::default(), card());
    let mut messages = card();
    messages.retain(|message| !is_header(message, TagKind::Audio));
    let mut ingest = Ingest::default();
    let (found, samples) = read(&mut ingest, messages);
    assert_eq!(found[1].as_ref().unwrap().params, tracks[1].as_ref().unwrap().params);
    assert!(samples.iter().filter(|s| s.track == TrackId::Audio).count() > 100);
    assert_eq!(ingest.warnings(), [Warning::AacConfiguration]);
    // Told at last, there is nothing to warn of.
    read(&mut ingest, card());
    assert_eq!(ingest.warnings(), []);
}

#[test]
fn faults_are_warned_of_until_they_end() {
    let audio = |payload: &'static [u8]| Message::Audio {
        timestamp_ms: 0,
        payload: Bytes::from_static(payload),
    };
    let vps = unit(&[&[0x40, 1, 0x0c, 1, 0xff, 0xff, 1, 0x60]]);
    let still = (0..60).map(|_| video(0, [0x17, 1], &unit(&[&[0x65, 0x88]]))).collect();
    for (what, odd, code) in [
        ("MP3", vec![audio(&[0x2f, 0xff, 0xfb])], "unsupported_track"),
        ("PCM", vec![audio(&[0x3f, 0, 0])], "unsupported_track"),
        ("HEVC", vec![video(0, [0x1c, 0], &HEVC_RECORD)], "unsupported_track"),
        ("HEVC as H.264", vec![video(0, [0x17, 0], &HEVC_RECORD)], "mislabelled_hevc"),
        ("HEVC as H.264, frames alone", vec![video(0, [0x17, 1], &vps)], "mislabelled_hevc"),
        ("one timestamp", still, "equal_timestamps"),
    ] {
        // Before all nodes know it, H.265 is left out.
        let version = if what.starts_with("HEVC") { MORE_CODECS_SINCE - 1 } else { RENDER_VERSION };
        let mut ingest = Ingest::new(version);
        if code == "equal_timestamps" {
            read(&mut ingest, card());
        }
        read(&mut ingest, odd);
        let codes: Vec<&str> = ingest.warnings().iter().map(Warning::code).collect();
        assert_eq!(codes, [code], "{what}");
        read(&mut ingest, card());
        assert_eq!(ingest.warnings(), [], "{what}");
    }
}

/// A push by Enhanced RTMP: a sequence header and two frames, the first a key frame.
fn enhanced(medium: TagKind, four_cc: &[u8; 4], bodies: [&[u8]; 3]) -> Vec<Message> {
    let [first, key, other] =
        if medium == TagKind::Video { [0x90, 0x91, 0xa1] } else { [0x90, 0x91, 0x91] };
    let heads = [first, key, other];
    let messages =
        heads.into_iter().zip(bodies).zip([0, 0, 40]).map(|((head, body), timestamp_ms)| {
            let payload = [&[head], &four_cc[..], body].concat().into();
            match medium {
                TagKind::Video => Message::Video { timestamp_ms, payload },
                _ => Message::Audio { timestamp_ms, payload },
            }
        });
    messages.collect()
}

#[test]
fn codecs_of_enhanced_rtmp_are_read() {
    let (key, inter) = (unit(&[&[0x26, 1, 0x80]]), unit(&[&[0x02, 1, 0xd0]]));
    let composed = |unit: &[u8]| [&[0, 0, 0], unit].concat();
    let av1_key = [&[0x12, 0][..], &AV1_SEQUENCE, &[0x32, 1, 0x10]].concat();
    let vp9_key = [0x82, 0x49, 0x83, 0x42, 0, 0x13, 0xf0, 0x0b, 0x36, 0x06];
    let flac = [&[4, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0x0b, 0xb8, 0x02, 0xf0][..], &[0; 20]].concat();
    let ac3 = [0x0b, 0x77, 0x48, 0x0d, 0x0c, 0x40, 0x2f, 0x84];
    let eac3 = [0x0b, 0x77, 0x00, 0xbf, 0x32, 0x87, 0xc0, 0x00];
    let (video, audio) = (TagKind::Video, TagKind::Audio);
    for (medium, four_cc, bodies, name) in [
        (video, b"hvc1", [&HEVC_RECORD[..], &composed(&key), &composed(&inter)], "hvc1.1.6.L60.90"),
        (video, b"av01", [&[], &av1_key, &[0x12, 0, 0x32, 1, 0x30]], "av01.0.00M.08"),
        (
            video,
            b"vp09",
            [&[1, 0, 0, 0, 0, 11, 0x82, 2, 2, 2, 0, 0], &vp9_key, &[0x86, 0, 0x40]],
            "vp09.00.11.08",
        ),
        (
            audio,
            b"Opus",
            [b"OpusHead\x01\x01\x38\x01\x80\xbb\0\0\0\0\0", &[0xf8, 1], &[0xf8, 2]],
            "opus",
        ),
        (audio, b"fLaC", [&flac, &[0xff, 0xf8], &[0xff, 0xf8]], "flac"),
        (audio, b"ac-3", [&[], &ac3, &ac3], "ac-3"),
        (audio, b"ec-3", [&[], &eac3, &eac3], "ec-3"),
    ] {
        let messages = enhanced(medium, four_cc, bodies);
        let mut ingest = Ingest::default();
        let (tracks, mut samples) = read(&mut ingest, messages.clone());
        // A picture of NAL units may wait for its next slice.
        samples.extend(read(&mut ingest, messages.clone()).1);
        let track = tracks.into_iter().flatten().next().expect(name);
        assert_eq!(media::codec::rfc6381(&track).unwrap(), name);
        media::fmp4::init(&Config { id: 1, tracks: vec![track.clone()] }).expect(name);
        let keys: Vec<bool> = samples.iter().take(3).map(|sample| sample.key).collect();
        assert_eq!(keys, [true, medium == audio, true], "{name}");
        assert!(!samples[0].payload.starts_with(&[0x12, 0]), "{name}: no temporal delimiter");
        assert_eq!(ingest.warnings(), [Warning::CodecSupport(track.codec)], "{name}");
        // Another home goes on from the tracks alone.
        let rest = read(&mut Ingest::resume(RENDER_VERSION, &[track]), messages[2..].to_vec()).1;
        assert!(rest.iter().all(|sample| sample.timestamp_ms == 40), "{name}");
        // Nodes that do not know the codec could not render it.
        let mut older = Ingest::new(MORE_CODECS_SINCE - 1);
        assert_eq!(read(&mut older, messages).1, [], "{name}");
        assert_eq!(older.warnings()[0].code(), "unsupported_track");
    }
}

#[test]
fn mislabelled_hevc_is_served() {
    let frame = |at| video(at, [0x17, 1], &unit(&[&[0x26, 1, 0x80]]));
    let messages = vec![video(0, [0x17, 0], &HEVC_RECORD), frame(0), frame(40), frame(80)];
    let (tracks, samples) = read(&mut Ingest::default(), messages);
    assert_eq!(tracks[0].as_ref().map(|track| track.codec), Some(Codec::Hevc));
    assert_eq!((samples.len(), samples[0].key), (3, true));
}

/// The numbers that the samples of a push end with, and how many slices each has.
fn numbers(samples: &[Sample]) -> Vec<(u64, usize)> {
    samples.iter().map(|sample| (sample.message_number, seen(sample).coded.len())).collect()
}

#[test]
fn slices_of_their_own_are_joined() {
    let header = card().into_iter().find(|m| is_header(m, TagKind::Video)).unwrap();
    let slice = |at, nal: [u8; 3]| video(at, [0x27, 1], &unit(&[&nal]));
    let mut messages = vec![header];
    for at in [0, 40, 80, 120] {
        messages.push(slice(at, [0x09, 0x10, 0]));
        messages.push(slice(at, [0x65, 0x88, 1]));
        messages.push(slice(at, [0x65, 0x48, 2]));
        messages.push(slice(at, [0x65, 0x28, 3]));
    }
    let (_, samples) = read(&mut Ingest::default(), messages);
    assert_eq!(numbers(&samples), [(4, 3), (8, 3), (12, 3)]);
    assert_eq!(samples[1].timestamp_ms, 40);
}

#[test]
fn whole_pictures_are_not_held_back() {
    let header = card().into_iter().find(|m| is_header(m, TagKind::Video)).unwrap();
    let picture = |at| video(at, [0x27, 1], &unit(&[&[0x65, 0x88, 1]]));
    let mut ingest = Ingest::default();
    let (_, first) = read(&mut ingest, vec![header, picture(0)]);
    assert_eq!(first, []);
    let (_, second) = read(&mut ingest, vec![picture(40)]);
    assert_eq!(second.len(), 2);
    assert_eq!(read(&mut ingest, vec![picture(80)]).1.len(), 1);
    // One that turns to slices late loses the rest of one picture.
    let rest = |at| video(at, [0x27, 1], &unit(&[&[0x65, 0x48, 1]]));
    let turned = vec![rest(80), picture(120), rest(120), picture(160)];
    assert_eq!(numbers(&read(&mut ingest, turned).1), [(2, 2)]);
}

#[test]
fn configuration_in_band_survives_a_move() {
    let whole = in_band(false);
    let (tracks, samples) = read(&mut Ingest::default(), whole.clone());
    let tracks: Vec<Track> = tracks.into_iter().flatten().collect();
    let from = whole.len() / 2 + 7;
    let (_, rest) = read(&mut Ingest::resume(RENDER_VERSION, &tracks), whole[from..].to_vec());
    for id in [TrackId::Video, TrackId::Audio] {
        let of = |samples: &[Sample], from| -> Vec<Seen> {
            samples.iter().filter(|s| s.track == id && s.message_number >= from).map(seen).collect()
        };
        assert_eq!(of(&rest, 0), of(&samples, from as u64), "{id:?}");
    }
}

#[test]
fn older_header_does_not_undo_sets_in_band() {
    let mut plain = card();
    let header = plain.remove(plain.iter().position(|m| is_header(m, TagKind::Video)).unwrap());
    let Message::Video { timestamp_ms, payload } = header.clone() else { panic!() };
    // The record names another level than the key frames.
    let (mut other, sps) = (payload.to_vec(), 13);
    other[sps + 3] += 1;
    let other = Message::Video { timestamp_ms, payload: other.into() };
    let (tracks, _) = read(&mut Ingest::default(), vec![header]);
    let mut messages = in_band(false);
    for at in [messages.len(), 100, 0] {
        messages.insert(at, other.clone());
    }
    let mut ingest = Ingest::default();
    assert_eq!(read(&mut ingest, messages).0[0], tracks[0]);
    // A home that takes the push over hears the old record before the next message.
    let mut moved = Ingest::resume(RENDER_VERSION, tracks[0].as_slice());
    assert_eq!(read(&mut moved, vec![other]).0[0], None);
}

/// Damages a push as links, programs and attackers do.
fn damage(rng: &mut SmallRng, messages: &mut Vec<Message>) {
    for _ in 0..rng.random_range(1..40) {
        let at = rng.random_range(0..messages.len());
        let other = rng.random_range(0..messages.len());
        match rng.random_range(0..6) {
            0 => drop(messages.remove(at)),
            1 => messages.swap(at, other),
            2 => messages.insert(at, messages[other].clone()),
            kind => {
                let (Message::Video { timestamp_ms, payload }
                | Message::Audio { timestamp_ms, payload }) = &mut messages[at]
                else {
                    continue;
                };
                let mut bytes = payload.to_vec();
                match kind {
                    3 => *timestamp_ms = rng.random(),
                    4 => bytes.truncate(rng.random_range(0..=bytes.len())),
                    _ if bytes.is_empty() => {}
                    _ => {
                        // Headers are where damage matters.
                        let near = bytes.len().min(64);
                        bytes[rng.random_range(0..near)] = rng.random();
                    }
                }
                *payload = bytes.into();
            }
        }
    }
}

/// Reads a push to the end or to its error, as a room does; checks all that viewers get of it.
fn check(seed: u64, messages: Vec<Message>) -> usize {
    let identity = Identity { epoch: Epoch(1), generation: 1, msn_base: 1 };
    let mut segmenter = Segmenter::new(Settings::default(), identity);
    let (mut ingest, mut events, mut outputs) = (Ingest::default(), Vec::new(), Vec::new());
    segmenter.begin(Now::default(), &mut outputs);
    for (message_number, message) in (0..).zip(messages) {
        let now = Now { mono_ms: message_number * 13, unix_ms: message_number * 13 };
        let taken =
            message.send(&mut ingest, Arrival { now_ms: now.mono_ms, message_number }, &mut events);
        for event in events.drain(..) {
            match event {
                Event::Track { track, frame_rate } => segmenter.configure(track, frame_rate),
                Event::Sample(sample) => segmenter.push(now, sample, &mut outputs),
                Event::Ignored(_) | Event::VideoExpected(_) => {}
            }
        }
        let _ = ingest.warnings();
        if taken.is_err() {
            break;
        }
    }
    segmenter.end(&mut outputs);
    let (mut last, mut frames) = ([None; 2], 0);
    for output in outputs {
        match output {
            Output::Entry(Entry::Config(config)) => {
                for track in &config.tracks {
                    match track.id {
                        TrackId::Video => drop(avc::parse(&track.config).unwrap()),
                        TrackId::Audio => drop(AudioConfig::parse(&track.config).unwrap()),
                    }
                }
            }
            Output::Entry(_) => {}
            Output::Frame { frame, .. } => {
                frames += 1;
                let last = &mut last[frame.track as usize];
                assert!(last.is_none_or(|last| frame.dts > last), "seed {seed}: time goes back");
                *last = Some(frame.dts);
                if frame.track == TrackId::Video {
                    assert!(
                        AccessUnit::inspect(NalCodec::Avc, &frame.payload).unwrap().has_picture(),
                        "seed {seed}"
                    );
                    assert!(nal_units(&frame.payload, 4).all(|nal| !nal.unwrap().is_empty()));
                }
                assert!(!frame.payload.is_empty(), "seed {seed}");
            }
        }
    }
    frames
}

#[test]
fn damaged_pushes_give_clean_streams() {
    let cards = [card(), in_band(true), in_band(false), with_adts(card())];
    let mut frames = 0;
    for seed in 0..200 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut messages = cards.choose(&mut rng).unwrap().clone();
        damage(&mut rng, &mut messages);
        frames += check(seed, messages);
    }
    assert!(frames > 20_000, "{frames} frames of some 45000 are left");
}
