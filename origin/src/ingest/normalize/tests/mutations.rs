//! Mutated records and frames of every codec against ffprobe, and oversized messages of Enhanced RTMP.

use std::io::Write;
use std::process::Command;

use media::fmp4;
use media::frame::Frame;
use media::manifest::{PartNumber, TrackTimes};
use media::track::Params;

use super::*;

/// Bytes at the start of a record or frame in which each bit is flipped in turn: the headers of all codecs fit.
const HEAD_BYTES: usize = 112;
/// Mutants of a codec that ffprobe is asked about, unless `MUTANTS` names another number.
const PROBED: usize = 10;

/// The push of a clip in `media/testdata/codecs`.
fn clip(name: &str) -> Vec<Message> {
    let path = format!("{}/../crates/media/testdata/codecs/{name}.flv", env!("CARGO_MANIFEST_DIR"));
    messages_of(&std::fs::read(path).unwrap())
}

/// The push with one bit flipped, or one message cut short, in every way. FLV headers stay as they are.
fn mutants(push: &[Message]) -> Vec<Vec<Message>> {
    let mut mutants = Vec::new();
    for (index, message) in push.iter().enumerate() {
        let (Message::Video { payload, .. } | Message::Audio { payload, .. }) = message else {
            continue;
        };
        let header = if payload[0] == 0xaf { 2 } else { 5 };
        for at in header..payload.len().min(HEAD_BYTES) {
            let flip = |bit: u8| {
                [&payload[..at], &[payload[at] ^ (1_u8 << bit)], &payload[at + 1..]].concat()
            };
            for bytes in (0..8).map(flip).chain([payload[..at].to_vec()]) {
                let mut mutant = push.to_vec();
                if let Message::Video { payload, .. } | Message::Audio { payload, .. } =
                    &mut mutant[index]
                {
                    *payload = bytes.into();
                }
                mutants.push(mutant);
            }
        }
    }
    mutants
}

/// The first key frame of a push as viewers get it, with its track; none if the ingest takes none.
fn serve(push: Vec<Message>) -> Option<(Track, Vec<u8>)> {
    let (mut ingest, mut events) = (Ingest::default(), Vec::new());
    for (message_number, message) in (0..).zip(push) {
        message.send(&mut ingest, Arrival { now_ms: 0, message_number }, &mut events).unwrap();
    }
    let mut known = None;
    for event in events {
        match event {
            Event::Track { track, .. } => known = Some(track),
            Event::Sample(Sample { key: true, payload, .. }) => {
                let track = known.expect("a track comes before its samples");
                let file = render(&track, payload);
                return Some((track, file));
            }
            _ => {}
        }
    }
    None
}

fn render(track: &Track, payload: Bytes) -> Vec<u8> {
    media::codec::rfc6381(track).unwrap();
    let config = Config { id: 1, tracks: vec![track.clone()] };
    let at = |ticks| TrackTimes { video: Some(ticks), audio: Some(ticks) };
    let frame = Frame { track: track.id, dts: 0, cts: 0, key: true, payload };
    let part = fmp4::part(&config, PartNumber(1), at(0), at(3600), &[frame]).unwrap();
    [fmp4::init(&config).unwrap(), part].concat()
}

/// Whether ffprobe decodes the frame of `file`. If it does, it must find what `track` says.
fn is_confirmed(track: &Track, file: &[u8]) -> bool {
    let mut input = tempfile::NamedTempFile::new().unwrap();
    input.write_all(file).unwrap();
    let (entries, expected) = match track.params {
        Params::Video { width, height } => ("frame=width,height", format!("{width}\n{height}\n")),
        Params::Audio { sample_rate, channels, .. } => {
            ("frame=channels:stream=sample_rate", format!("{channels}\n{sample_rate}\n"))
        }
    };
    let output = Command::new("ffprobe")
        .args(["-flags", "unaligned"]) // crops on the left to the pixel
        .args(["-v", "error", "-of", "default=nw=1:nk=1", "-show_entries", entries])
        .arg(input.path())
        .output()
        .expect("ffprobe is installed by `make setup`");
    let found = String::from_utf8_lossy(&output.stdout);
    let is_decoded = output.stderr.is_empty() && found.lines().count() >= 2;
    assert!(!is_decoded || found.starts_with(&expected), "ffprobe finds {found:?} for {track:?}");
    is_decoded
}

/// Every mutant is refused or can be rendered. Of those that change the track's parameters, ffprobe reads a sample.
fn compare(name: &str) {
    let push = clip(name);
    let (original, file) = serve(push.clone()).unwrap();
    assert!(is_confirmed(&original, &file), "the clip itself does not decode");
    let mut changed: Vec<(Track, Vec<u8>)> = Vec::new();
    for (track, file) in mutants(&push).into_iter().filter_map(serve) {
        let differs = |known: &Track| known.params != track.params;
        if differs(&original) && changed.iter().all(|(known, _)| differs(known)) {
            changed.push((track, file));
        }
    }
    assert!(!changed.is_empty(), "no mutation reaches the parameters");
    let count = std::env::var("MUTANTS").map_or(PROBED, |count| count.parse().unwrap());
    let sample = changed.sample(&mut SmallRng::seed_from_u64(0), count);
    let confirmed = sample.filter(|(track, file)| is_confirmed(track, file)).count();
    eprintln!("{name}: {} other sets of parameters, {confirmed} confirmed", changed.len());
}

macro_rules! agree_with_ffprobe {
    ($($codec:ident),*) => {
        mod agree_with_ffprobe {
            $(#[test]
            #[ignore = "needs ffmpeg"]
            fn $codec() {
                super::compare(stringify!($codec));
            })*
        }
    };
}

agree_with_ffprobe!(h264, h265, av1, vp9, aac, opus, flac, ac3, eac3);

/// `head`, then `item` as often as fits into the largest video message that RTMP lets through.
fn largest(head: &[u8], item: &[u8]) -> Message {
    let payload = [head, &item.repeat(((8 << 20) - head.len()) / item.len())].concat().into();
    Message::Video { timestamp_ms: 0, payload }
}

#[test]
fn oversized_messages_cost_only_themselves() {
    let every_track: Vec<u8> = (1..=255).flat_map(|id| [id, 0, 0, 1, 0]).collect();
    let longest_prefix = [&[255, 255, 255][..], &vec![0; 1 << 16], &[7]].concat();
    let expected = read(&mut Ingest::default(), card()).1;
    for (what, message) in [
        ("endless short ModEx prefixes", largest(&[0x97], &[0, 0, 7])),
        ("endless long ModEx prefixes", largest(&[0x97], &longest_prefix)),
        ("a million tracks", largest(b"\x96\x10avc1", &every_track)),
        ("a track longer than its message", largest(b"\x96\x11avc1\x01\xff\xff\xff", &[0])),
        ("a record of 8 MiB", largest(b"\x96\x00avc1\x01", &[0xff])),
    ] {
        let mut events = Vec::new();
        let (mut tracks, at) = (OtherTracks::default(), Arrival { now_ms: 0, message_number: 0 });
        let others = message.clone().packets().filter(|packet| packet.track().unwrap().1 > 0);
        others.for_each(|packet| tracks.take(at, packet, &mut events));
        assert!(events.len() <= media::flv::multitrack::MAX_TRACKS, "{what}");
        assert!(events.iter().all(|event| matches!(event, Event::Ignored(_))), "{what}");
        let mut push = card();
        push.insert(10, message);
        let samples = read(&mut Ingest::default(), push).1;
        assert!(samples.iter().map(seen).eq(expected.iter().map(seen)), "{what}");
    }
}
