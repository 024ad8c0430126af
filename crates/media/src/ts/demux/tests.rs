//! The demultiplexer against streams as encoders and networks deliver them.

use proptest::prelude::*;

use super::super::tables::{PAT_PID, PMT_PID, pat, pmt};
use super::*;
use crate::codec::Codec;
use crate::packet::Unusable;

const VIDEO: u16 = 0x100;
const AUDIO: u16 = 0x101;
const KEY: &[u8] = b"\0\0\0\x01\x09\xf0\0\0\x01\x65key";
const DELTA: &[u8] = b"\0\0\0\x01\x09\xf0\0\0\x01\x41delta";

/// Writes transport packets.
#[derive(Default)]
struct Writer {
    bytes: Vec<u8>,
    counters: std::collections::BTreeMap<u16, u8>,
}

impl Writer {
    fn of(tracks: &[(u8, u16)]) -> Self {
        let mut writer = Self::default();
        writer.program(tracks);
        writer
    }

    fn program(&mut self, tracks: &[(u8, u16)]) {
        self.unit(PAT_PID, &[&[0], &pat()[..]].concat());
        self.unit(PMT_PID, &[&[0], &pmt(VIDEO, tracks.iter().copied())[..]].concat());
    }

    fn pes(&mut self, pid: u16, pts: Option<i64>, payload: &[u8]) {
        let time = pts.map_or(Vec::new(), |t| {
            [0x21 | t >> 29 & 14, t >> 22, t >> 14 | 1, t >> 7, t << 1 | 1]
                .map(|it| it as u8)
                .to_vec()
        });
        let length = if pid == VIDEO { 0 } else { (3 + time.len() + payload.len()) as u16 };
        let flags = [0x80, if pts.is_some() { 0x80 } else { 0 }, time.len() as u8];
        self.unit(
            pid,
            &[&[0, 0, 1, 0xe0][..], &length.to_be_bytes(), &flags, &time, payload].concat(),
        );
    }

    fn unit(&mut self, pid: u16, unit: &[u8]) {
        for (index, chunk) in unit.chunks(182).enumerate() {
            let counter = self.counters.entry(pid).or_default();
            *counter = (*counter + 1) % 16;
            let [high, low] = (pid | u16::from(index == 0) << 14).to_be_bytes();
            self.bytes.extend([SYNC, high, low, 0x30 | *counter, (183 - chunk.len()) as u8, 0]);
            self.bytes
                .extend(std::iter::repeat_n(0xff, 182 - chunk.len()).chain(chunk.iter().copied()));
        }
    }
}

/// An ADTS frame at 48 kHz.
fn aac(fill: u8, bytes: usize) -> Vec<u8> {
    let header = crate::codec::aac::adts::Header::of(&vec![0x11, 0x90].into()).unwrap();
    [&header.before(bytes).unwrap()[..], &vec![fill; bytes]].concat()
}

fn demux<'a>(chunks: impl IntoIterator<Item = &'a [u8]>) -> Vec<Packet> {
    let (mut demuxer, mut out) = (Demuxer::default(), Vec::new());
    chunks.into_iter().for_each(|chunk| demuxer.push(chunk, &mut out));
    demuxer.finish(&mut out);
    out.retain(|packet| !matches!(packet, Packet::EndOfSequence { .. }));
    out
}

fn describe(stream: &[u8]) -> Vec<String> {
    let describe = |packet| match packet {
        Packet::Frame { codec, timing, key, data, .. } => {
            let key = if key && codec.is_video() { " key" } else { "" };
            format!("{} {} {}{key}", codec.name(), timing.dts, data.len())
        }
        Packet::Config { codec: Codec::Aac, data, .. } => format!("config {data:x}"),
        Packet::Unusable { reason: Unusable::Ignored(_), .. } => "ignored".to_owned(),
        Packet::Unusable { reason: Unusable::Unsupported(name), .. } => name.into_owned(),
        Packet::Unusable { reason: Unusable::Malformed(why), .. } => why,
        other => panic!("{other:?}"),
    };
    demux([stream]).into_iter().map(describe).collect()
}

fn sample() -> Vec<u8> {
    let mut writer = Writer::of(&[(0x1b, VIDEO), (0x0f, AUDIO)]);
    for index in 0..6 {
        writer.pes(VIDEO, Some(index * 3_000), &[KEY, &[SYNC; 500]].concat());
        writer.pes(AUDIO, Some(index * 3_840), &[aac(1, 150), aac(2, 150)].concat());
    }
    writer.bytes
}

#[test]
fn packed_and_split_audio_frames_get_their_own_times() {
    let mut writer = Writer::of(&[(0x0f, AUDIO)]);
    let frames = [aac(1, 10), aac(2, 20), aac(3, 300), aac(4, 40), aac(5, 50)].concat();
    writer.pes(AUDIO, Some(1_000), &frames[..100]);
    writer.pes(AUDIO, Some(9_000), &frames[100..398]);
    writer.pes(AUDIO, None, &frames[398..]);
    let expected = ["aac 1000 10", "aac 2920 20", "aac 4840 300", "aac 9000 40", "aac 10920 50"];
    assert_eq!(describe(&writer.bytes), [&["config 1190"][..], &expected].concat());
}

#[test]
fn frame_in_several_pes_packets_is_joined() {
    let mut writer = Writer::of(&[(0x1b, VIDEO)]);
    for (pts, payload) in
        [(Some(0), &KEY[..8]), (None, &KEY[8..]), (Some(0), b"more"), (Some(9), DELTA)]
    {
        writer.pes(VIDEO, pts, payload);
    }
    assert_eq!(describe(&writer.bytes), ["h264 0 17 key", "h264 9 15"]);
}

#[test]
fn both_tracks_cross_the_wrap_on_one_base() {
    const WRAP: i64 = 1 << 33;
    let mut writer = Writer::of(&[(0x24, VIDEO), (0x0f, AUDIO)]);
    writer.pes(VIDEO, Some(WRAP - 1_000), b"\0\0\x01\x26\x01\x80");
    writer.pes(VIDEO, Some(2_000), b"\0\0\x01\x02\x01\x80");
    writer.pes(AUDIO, Some(500), &aac(1, 1));
    writer.pes(AUDIO, Some(WRAP - 500), &aac(1, 1));
    let frames = demux([&writer.bytes[..]]).into_iter().filter_map(|packet| match packet {
        Packet::Frame { timing, .. } => Some(timing.dts - WRAP),
        _ => None,
    });
    assert_eq!(Vec::from_iter(frames), [-1_000, 500, -500, 2_000]);
}

#[test]
fn video_resumes_at_a_key_frame_after_loss() {
    let mut writer = Writer::of(&[(0x1b, VIDEO)]);
    for (pts, frame) in (0..).zip([KEY, DELTA, DELTA, KEY, DELTA]) {
        writer.pes(VIDEO, Some(pts), &[frame, &[1; 400]].concat());
    }
    let packets = Vec::from_iter(writer.bytes.chunks(PACKET_BYTES));
    let lost = [&packets[..6], &packets[7..]].concat().concat();
    let expected = [
        "h264 0 413 key",
        "transport packets are missing",
        "ignored",
        "h264 3 413 key",
        "h264 4 415",
    ];
    assert_eq!(describe(&lost), expected);
    let repeated = [&packets[..7], &packets[6..]].concat().concat();
    assert_eq!(describe(&repeated), describe(&writer.bytes));
}

#[test]
fn tracks_follow_the_table_and_the_first_usable_one_is_read() {
    let mut writer = Writer::of(&[(0x02, VIDEO), (0x86, 0x1f0)]);
    writer.pes(VIDEO, Some(0), b"x");
    writer.pes(AUDIO, Some(0), &aac(1, 1));
    // The table spans two packets, and keeps its version.
    let mut tracks = vec![(0x86, 0x1f0); 41];
    tracks.extend([(0x02, VIDEO), (0x11, 0x102), (0x11, 0x103), (0x0f, AUDIO), (0x0f, 0x104)]);
    writer.program(&tracks);
    writer.pes(0x102, Some(0), b"latm");
    writer.pes(AUDIO, Some(7), &aac(1, 1));
    assert_eq!(describe(&writer.bytes), ["MPEG-2 video", "config 1190", "aac 7 1"]);
    let mut demuxer = Demuxer::default();
    demuxer.push(&writer.bytes, &mut Vec::new());
    let skipped = [0x102, 0x103, 0x104].map(|pid| Skipped { program: 1, pid, codec: "AAC" });
    assert_eq!(Vec::from_iter(demuxer.skipped()), skipped);
}

#[test]
fn restarted_or_constant_counters_cost_no_frame() {
    let write = |before_each: fn(&mut Writer, &[u8])| {
        let mut writer = Writer::of(&[(0x1b, VIDEO)]);
        for (pts, frame) in (0..).zip([KEY, DELTA, DELTA, KEY, DELTA]) {
            before_each(&mut writer, frame);
            writer.pes(VIDEO, Some(pts), &[frame, &[1; 400]].concat());
        }
        writer.bytes
    };
    let whole = describe(&write(|_, _| {}));
    assert_eq!(whole.len(), 5);
    let restarted = write(|writer, frame| writer.counters.retain(|_, _| frame != KEY));
    assert_eq!(describe(&restarted), whole);
    let mut constant = write(|_, _| {});
    constant.chunks_mut(PACKET_BYTES).for_each(|packet| packet[3] &= 0xf0);
    assert_eq!(describe(&constant), whole);
}

#[test]
fn loss_of_whole_frames_skips_to_the_next_key_frame() {
    let mut writer = Writer::of(&[(0x1b, VIDEO)]);
    for (pts, frame) in (0..).zip([KEY, DELTA, DELTA, DELTA, KEY]) {
        writer.pes(VIDEO, Some(pts), frame);
    }
    writer.bytes.drain(4 * PACKET_BYTES..5 * PACKET_BYTES);
    assert_eq!(describe(&writer.bytes), ["h264 0 13 key", "h264 1 15", "ignored", "h264 4 13 key"]);
}

#[test]
fn recovery_point_is_a_key_frame_among_other_messages() {
    let mut writer = Writer::of(&[(0x1b, VIDEO)]);
    // A message of four bytes with an escape, and then one of type 6 or 5.
    for (pts, kind) in [(0, 6), (1, 5)] {
        let sei = [0, 0, 1, 6, 0, 4, 0, 0, 3, 1, 6, kind, 1, 0xc4, 0x80];
        writer.pes(VIDEO, Some(pts), &[&sei[..], b"\0\0\x01\x41\x88..."].concat());
    }
    assert_eq!(describe(&writer.bytes), ["h264 0 23 key", "h264 1 23"]);
}

#[test]
fn custom_aac_layout_is_named() {
    let (mut writer, mut frame) = (Writer::of(&[(0x0f, AUDIO)]), aac(1, 10));
    frame[3] &= 0x3f;
    writer.pes(AUDIO, Some(0), &frame);
    let name = "AAC with a custom channel layout, such as 5.1(side) or quad";
    assert_eq!(describe(&writer.bytes), [name]);
}

#[test]
fn endless_frame_is_dropped_at_the_limit() {
    let mut writer = Writer::of(&[(0x1b, VIDEO)]);
    writer.pes(VIDEO, Some(0), &vec![1; stream::MAX_FRAME_BYTES + 1]);
    writer.pes(VIDEO, Some(1), KEY);
    assert_eq!(describe(&writer.bytes), ["a frame over 8 MiB", "h264 1 13 key"]);
}

proptest! {
    #[test]
    fn pes_packets_may_begin_anywhere(leads in prop::collection::vec(0..300usize, 8)) {
        let frames = [KEY, DELTA].repeat(4).into_iter().map(|frame| [frame, &[1; 300]].concat());
        let frames = Vec::from_iter(frames);
        let mut stream = [vec![1; 300], frames.concat()].concat();
        let (mut aligned, mut shifted) = (Writer::of(&[(0x1b, VIDEO)]), Writer::of(&[(0x1b, VIDEO)]));
        stream.drain(..300 - leads[0]);
        for (index, frame) in frames.iter().enumerate() {
            aligned.pes(VIDEO, Some(index as i64), frame);
            let length = leads[index] + frame.len() - leads.get(index + 1).unwrap_or(&0);
            shifted.pes(VIDEO, Some(index as i64), stream.drain(..length).as_slice());
        }
        prop_assert_eq!(demux([&shifted.bytes[..]]), demux([&aligned.bytes[..]]));
    }

    #[test]
    fn any_audio_payload_is_read_without_a_panic(
        framing in prop::sample::select(vec![
            audio::Framing::Adts, audio::Framing::Latm, audio::Framing::Ac3, audio::Framing::Opus { channels: 6 }
        ]),
        frames in prop::collection::vec(prop::collection::vec(prop_oneof![any::<u8>(), 0..32u8], 0..60), 1..8),
    ) {
        let (mut splitter, mut out) = (audio::Splitter::new(framing), Vec::new());
        let sync: &[u8] = match framing {
            audio::Framing::Adts => &[0xff, 0xf1],
            audio::Framing::Latm => &[0x56, 0xe0],
            audio::Framing::Ac3 => &[0x0b, 0x77],
            audio::Framing::Opus { .. } => &[0x7f, 0xfc],
        };
        for frame in &frames {
            let timing = Some(crate::packet::Timing::from_ms(0, 0));
            splitter.split(timing, &[sync, frame].concat().into(), &mut out);
        }
        let bytes: usize = out.iter().filter_map(Packet::data).map(|data| data.len()).sum();
        prop_assert!(bytes <= 32 + 2 * frames.concat().len() + 4 * frames.len());
    }

    #[test]
    fn chunk_size_and_leading_bytes_do_not_matter(size in 1..2_000usize, lead in 0..400usize) {
        let stream = sample();
        let whole = demux([&stream[..]]);
        prop_assert_eq!(whole.len(), 19);
        let led = [&vec![0; lead][..], &stream].concat();
        prop_assert_eq!(demux(led.chunks(size)), whole);
    }

    #[test]
    fn damage_does_not_outlast_itself(changes in prop::collection::vec(any::<(usize, u8)>(), 1..40)) {
        let mut stream = sample();
        for (at, byte) in changes {
            let at = at % stream.len();
            stream[at] = byte;
        }
        let packets = demux([&stream[..], &sample()]);
        let whole = demux([&sample()[..]]);
        prop_assert_eq!(packets.last().and_then(Packet::data), whole.last().and_then(Packet::data));
    }
}
