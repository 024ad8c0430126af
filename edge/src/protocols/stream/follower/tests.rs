//! A real segmenter's parts, followed across a move of the room.

use bytes::Bytes;
use media::codec::Codec;
use media::codec::aac::AudioConfig;
use media::feed::{Feed, Limits, Lookup};
use media::segmenter::{Identity, Now, Output, Sample, Segmenter, Settings};
use media::track::{Params, Track};

use super::*;

const LENGTH_MS: u64 = 8_000;
/// Baseline profile, 16 × 16.
const AVC_RECORD: &[u8] = b"\x01\x42\xc0\x0a\xff\xe1\x00\x15\x67\x42\xc0\x0a\xd9\x1e\x84\x00\x00\x03\x00\x04\x00\x00\x03\x00\
    \xc8\x3c\x48\x99\x20\x01\x00\x05\x68\xcb\x83\xcb\x20";

/// Video with a keyframe every 2 s, and audio that arrives `lead_ms` before it, with their arrival times.
fn push(fps: u64, lead_ms: u64) -> Vec<(u64, Sample)> {
    let video = (0..LENGTH_MS * fps / 1000).map(|n| (n * 1000 + fps / 2) / fps);
    let video = video.map(|ms| (ms + lead_ms, TrackId::Video, ms));
    let audio = (0..LENGTH_MS * 3 / 64).map(|n| (n * 64 / 3, TrackId::Audio, n * 64 / 3));
    let mut all = Vec::from_iter(video.chain(audio));
    all.sort_by_key(|(at, ..)| *at);
    let sample = |(message_number, (at, track, timestamp_ms)): (u64, (u64, TrackId, u64))| {
        let key = track == TrackId::Audio || timestamp_ms % 2_000 == 0;
        let (timestamp_ms, payload) = (timestamp_ms as u32, Bytes::from_static(&[0, 0, 0, 1, 9]));
        (at, Sample { track, timestamp_ms, cts_ms: 0, key, payload, message_number })
    };
    (0..).zip(all).map(sample).collect()
}

fn configure(segmenter: &mut Segmenter) {
    let video = Track {
        id: TrackId::Video,
        codec: Codec::Avc,
        timescale: 90_000,
        config: Bytes::from_static(AVC_RECORD),
        params: Params::Video { width: 16, height: 16 },
    };
    segmenter.configure(video, None);
    segmenter
        .configure(AudioConfig::parse(&Bytes::from_static(&[0x11, 0x90])).unwrap().track(), None);
}

fn now(at_ms: u64) -> Now {
    Now { mono_ms: at_ms, unix_ms: 1_800_000_000_000 + at_ms }
}

fn identity(epoch: u64) -> Identity {
    Identity { epoch: Epoch(epoch), generation: 1, msn_base: 1_000 * epoch }
}

/// An edge with the chunks that it has sent.
struct Edge {
    feed: Feed,
    follower: Follower,
    chunks: Vec<Chunk>,
}

impl Edge {
    fn take(&mut self, out: &mut Vec<Output>) {
        let mut batch = Vec::new();
        for output in out.drain(..) {
            match output {
                Output::Entry(entry) => batch.push(entry),
                Output::Frame { msn, frame } => {
                    self.feed.apply(std::mem::take(&mut batch)).unwrap();
                    assert!(self.feed.push_next(msn, frame).unwrap());
                }
            }
        }
        self.feed.apply(batch).unwrap();
        let look_up = |epoch, number| match self.feed.part(epoch, number) {
            Lookup::Ready(part) => Some(part),
            Lookup::Pending | Lookup::Unknown => None,
        };
        let chunks = self.follower.advance(&self.feed.manifest(), look_up, Instant::now(), 0);
        self.chunks.extend(chunks.unwrap());
    }
}

fn chunks_across_a_move(fps: u64, lead_ms: u64, moves_at_ms: u64) -> Vec<Chunk> {
    let (samples, mut out) = (push(fps, lead_ms), Vec::new());
    let mut home = Segmenter::new(Settings::default(), identity(1));
    let feed = Feed::new(home.header(), Limits::default());
    let follower = Follower::new("main".to_owned(), Tracks::All);
    let mut edge = Edge { feed, follower, chunks: Vec::new() };
    home.identify(7);
    home.begin(now(0), &mut out);
    configure(&mut home);
    for (at, sample) in samples.iter().take_while(|(at, _)| *at < moves_at_ms) {
        home.push(now(*at), sample.clone(), &mut out);
        edge.take(&mut out);
    }
    home.publisher_lost(&mut out);
    edge.take(&mut out);

    let (mut home, entries) =
        Segmenter::take_over(Settings::default(), identity(2), &edge.feed.manifest(), 0).unwrap();
    out.extend(entries.into_iter().map(Output::Entry));
    configure(&mut home);
    assert!(home.continue_push(&mut out));
    for (at, sample) in &samples[home.wants().unwrap().1 as usize..] {
        home.push(now(*at), sample.clone(), &mut out);
        edge.take(&mut out);
    }
    edge.chunks
}

#[test]
fn parts_are_contiguous_across_a_move_while_audio_is_ahead() {
    for lead_ms in [0, 10, 70, 95, 300] {
        for moves_at_ms in (4_000..4_500).step_by(23) {
            let chunks = chunks_across_a_move(25, lead_ms, moves_at_ms);
            let spans = Vec::from_iter(chunks.into_iter().map(|chunk| chunk.span));
            assert!(spans.last().unwrap().end - spans[0].start > LENGTH_MS - 500, "{spans:?}");
            for pair in spans.windows(2) {
                assert_eq!(pair[0].end, pair[1].start, "lead {lead_ms}, move at {moves_at_ms}");
            }
        }
    }
}

#[test]
fn parts_are_contiguous_across_a_move_before_the_frame_rate_is_known() {
    for moves_at_ms in (50..600).step_by(17) {
        let chunks = chunks_across_a_move(30, 0, moves_at_ms);
        assert!(chunks.len() > 20);
        for pair in chunks.windows(2) {
            assert_eq!(pair[0].span.end, pair[1].span.start, "move at {moves_at_ms}");
        }
    }
}

#[test]
fn key_part_begins_with_its_keyframe_after_a_move() {
    for moves_at_ms in (5_000..6_000).step_by(37) {
        let chunks = chunks_across_a_move(25, 0, moves_at_ms);
        let keys = Vec::from_iter(chunks.iter().filter(|it| it.key).map(|it| it.span.start));
        assert!(keys.len() >= 3 && keys.iter().all(|ms| ms % 2_000 == 0), "{keys:?}");
    }
}

#[test]
fn viewers_reconnect_when_a_home_begins_its_own_numbers() {
    let broadcast = |epoch, length_ms| {
        let (mut home, mut out) =
            (Segmenter::new(Settings::default(), identity(epoch)), Vec::new());
        let feed = Feed::new(home.header(), Limits::default());
        let follower = Follower::new("main".to_owned(), Tracks::All);
        let mut edge = Edge { feed, follower, chunks: Vec::new() };
        home.begin(now(0), &mut out);
        configure(&mut home);
        for (at, sample) in push(30, 0).into_iter().take_while(|(at, _)| *at < length_ms) {
            home.push(now(at), sample, &mut out);
            edge.take(&mut out);
        }
        edge
    };
    let (mut first, next) = (broadcast(1, LENGTH_MS), broadcast(2, 3_000));
    let advanced = first.follower.advance(&next.feed.manifest(), |_, _| None, Instant::now(), 0);
    assert_eq!(advanced.err(), Some(Close::Changed));
}
