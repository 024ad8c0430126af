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
    writer.pes(VIDEO, Some(WRAP - 1_000), b"\0\0\x01\x26\x01");
    writer.pes(VIDEO, Some(2_000), b"\0\0\x01\x02\x01");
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
    let skipped = [(0x102, "AAC in LATM"), (0x103, "AAC in LATM"), (0x104, "AAC")];
    assert_eq!(Vec::from_iter(demuxer.skipped()), skipped);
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
