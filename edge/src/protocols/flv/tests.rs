//! The rules of chunks, rings and cursors, in time that the tests make up.

use bytes::Bytes;
use media::codec::Codec;
use media::feed::Timed;
use media::flv::TagKind;
use media::flv::reader::{Reader, Tag};
use media::frame::Frame;
use media::manifest::{
    Config, Entry, Epoch, Header, Msn, PartEnd, PartNumber, SegmentClose, SegmentOpen, TrackTimes,
};
use media::track::{Params, Track, TrackId};
use proptest::prelude::*;

use media::flv::writer::TagForm;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::*;
use crate::config::Timeouts;
use crate::metrics::Metrics;
use crate::protocols::push::chunk::Chunk;
use crate::protocols::push::cursor::{Before, Step};
use crate::protocols::push::ring::{self, Ring};

fn config(record: u8, audio: bool) -> Arc<Config> {
    let video = Track {
        id: TrackId::Video,
        codec: Codec::Avc,
        timescale: 90_000,
        config: Bytes::from(vec![1, record, 0, 31]),
        params: Params::Video { width: 16, height: 16 },
    };
    let sound = Track {
        id: TrackId::Audio,
        codec: Codec::Aac,
        timescale: 48_000,
        config: Bytes::from_static(&[0x11, 0x90]),
        params: Params::Audio { sample_rate: 48_000, channels: 2, frame_samples: 1024 },
    };
    let tracks = if audio { vec![video, sound] } else { vec![video] };
    Arc::new(Config { id: 1, tracks })
}

/// The picture number `index` at 25 fps, a key frame every `gop`.
fn picture(config: &Arc<Config>, index: u64, gop: u64, len: usize) -> Timed {
    Timed {
        frame: Frame {
            track: TrackId::Video,
            dts: index * 3600,
            cts: 0,
            key: index.is_multiple_of(gop),
            payload: Bytes::from(vec![index as u8; len]),
        },
        msn: Msn(1),
        config: Arc::clone(config),
        discontinuity: false,
    }
}

/// A chunker and its ring, fed a chunk at a time.
struct Room {
    chunker: Chunker,
    ring: Ring,
    config: Arc<Config>,
    gop: u64,
    len: usize,
    next: u64,
    now: Instant,
}

impl Room {
    fn new(gop: u64, len: usize) -> Self {
        Self {
            chunker: Chunker::new(TagForm::default()),
            ring: Ring::default(),
            config: config(0x4d, false),
            gop,
            len,
            next: 0,
            now: Instant::now(),
        }
    }

    /// The next pictures, flushed after each, 40 ms apart.
    fn run(&mut self, pictures: u64) {
        for _ in 0..pictures {
            let frame = picture(&self.config, self.next, self.gop, self.len);
            self.chunker.push(&frame, None, self.now).unwrap();
            self.chunker.seal(self.now);
            for chunk in self.chunker.finished() {
                self.ring.push(chunk, self.now);
            }
            self.next += 1;
            self.now += Duration::from_millis(40);
        }
    }

    fn join(&self, gop: bool) -> Cursor {
        Cursor::join(&self.ring, gop, self.now)
    }

    /// Chunks that a viewer takes at once: sequence numbers, and whether it was moved on.
    fn take(&self, cursor: &mut Cursor) -> (Vec<u64>, bool, Option<Close>) {
        let (mut taken, mut moved) = (Vec::new(), false);
        loop {
            match cursor.step(&self.ring, self.now) {
                Step::Send { chunk, skipped, .. } => {
                    taken.push(chunk.sequence);
                    moved |= skipped;
                }
                Step::Wait { skipped } => return (taken, moved | skipped, None),
                Step::Close(why) => return (taken, moved, Some(why)),
            }
        }
    }
}

fn tags(bytes: &[u8]) -> Vec<Tag> {
    let mut reader = Reader::new();
    reader.push(bytes);
    std::iter::from_fn(|| reader.next_tag().unwrap()).collect()
}

fn context(cpus: usize, max_flush: Duration) -> Arc<PushContext> {
    Arc::new(PushContext {
        metrics: Metrics::for_tests(),
        cpus,
        max_flush,
        timeouts: Timeouts::default(),
        viewers: 0.into(),
        drain: CancellationToken::new(),
        abort: CancellationToken::new(),
        tasks: TaskTracker::new(),
    })
}

#[test]
fn the_flush_interval_follows_the_crowd() {
    const FULL: Duration = Duration::from_millis(350);
    let context = context(2, FULL);
    let at = |viewers: usize| {
        context.viewers.store(viewers, Ordering::Relaxed);
        flush_interval(&context)
    };
    assert_eq!(at(0), MIN_FLUSH);
    assert_eq!(at(2 * RELAXED_VIEWERS), MIN_FLUSH);
    assert!(at(3 * RELAXED_VIEWERS) > MIN_FLUSH);
    assert!(at(CROWDED_VIEWERS) > at(CROWDED_VIEWERS - 1));
    assert_eq!(at(2 * CROWDED_VIEWERS), FULL);
    assert_eq!(at(1_000_000), FULL);
}

#[tokio::test(start_paused = true)]
async fn key_frame_flushes_and_restarts_the_interval() {
    const INTERVAL: Duration = Duration::from_millis(350);
    let (context, room) = (context(1, INTERVAL), crate::room::tests::empty_room());
    context.viewers.store(CROWDED_VIEWERS, Ordering::Relaxed);
    let (form, config) = (TagForm::default(), config(0x4d, false));
    let task = FlvMuxTask { producer: Producer::new(&context, &room), form: form.into() };
    let mut state = task.initial_state();
    // Returns the number of chunks that viewers have afterwards.
    let mut after = async |ms, frames: std::ops::Range<u64>| {
        tokio::time::advance(Duration::from_millis(ms)).await;
        for index in frames {
            state.chunker.push(&picture(&config, index, 10, 100), None, Instant::now()).unwrap();
        }
        task.flush(&mut state, None);
        let ring = task.producer.broadcast.ring();
        (0..).take_while(|sequence| ring.get(*sequence).is_some()).count()
    };
    assert_eq!(after(0, 0..12).await, 2, "a new broadcast sends all it has");
    assert_eq!(after(100, 12..20).await, 2);
    assert_eq!(after(200, 20..21).await, 3, "the key frame closes a chunk");
    assert_eq!(after(349, 21..25).await, 3, "the next one has a whole interval");
    assert_eq!(after(1, 0..0).await, 4);
}

#[tokio::test(start_paused = true)]
async fn overtaken_segment_is_awaited_unless_no_node_has_it() {
    for (next_epoch, is_abandoned) in [(0, false), (1, false), (1, true)] {
        let expected = if is_abandoned { STALL_PATIENCE } else { OVERTAKEN_PATIENCE };
        let (context, room) = (context(1, MIN_FLUSH), crate::room::tests::empty_room());
        let task = FlvMuxTask {
            producer: Producer::new(&context, &room),
            form: TagForm::default().into(),
        };
        let (feed, config) = (&task.producer.feed, config(0x4d, false));
        let epoch = feed.announced().header().epoch.0;
        let times = |index| {
            let video = Some(picture(&config, index, 2, 100).frame.dts);
            TrackTimes { video, audio: None }
        };
        let open = |msn: u64, epoch| {
            Entry::Open(SegmentOpen {
                msn: Msn(msn),
                epoch: Epoch(epoch),
                config: config.id,
                discontinuity: false,
                pdt_ms: 0,
                start: times(2 * msn),
                first_part: PartNumber(msn),
            })
        };
        let (msn, duration) = (Msn(0), 6_000);
        let part = PartEnd {
            msn,
            part: PartNumber(0),
            frames_end: 2,
            duration,
            independent: true,
            end: times(2),
        };
        let first = [Entry::Config(Config::clone(&config)), open(0, epoch), Entry::Part(part)];
        feed.apply(first.into()).unwrap();
        feed.push(msn, 0, picture(&config, 0, 2, 100).frame).unwrap();
        let mut state = task.initial_state();
        task.take(&mut state);
        let header = Header { epoch: Epoch(epoch + next_epoch), ..*feed.announced().header() };
        let close = Entry::Close(SegmentClose { msn, duration });
        feed.apply(vec![close, Entry::Header(header), open(1, epoch + next_epoch)]).unwrap();
        feed.push(Msn(1), 0, picture(&config, 2, 2, 100).frame).unwrap();
        if is_abandoned {
            assert_eq!(feed.abandon_missing(), 1);
        }

        let stalled_at = Instant::now();
        while task.take(&mut state).is_none() && context.metrics.flv_jumps.get() == 0 {
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        assert_eq!(stalled_at.elapsed(), expected);
    }
}

#[test]
fn rtmp_players_share_their_bytes() {
    let mut room = Room::new(10, 100);
    room.run(2);
    let chunk = room.ring.follower().unwrap();
    let [one, other] = [0; 2].map(|_| chunk.bytes(Framing::Rtmp).as_ptr());
    assert_eq!(one, other);
    assert_eq!(chunk.bytes(Framing::Rtmp), &rtmp::playback::messages(chunk.bytes(Framing::Plain)));
}

#[test]
fn viewer_in_step_awaits_next_chunk() {
    let mut room = Room::new(10, 100);
    room.run(5);
    let mut cursor = room.join(true);
    assert_eq!(cursor.awaits(), None, "a head goes before its first chunk");
    room.take(&mut cursor);
    room.run(1);
    let newest = room.ring.follower().unwrap().sequence;
    assert_eq!(cursor.awaits(), Some(newest));
    // It has been sent that one meanwhile.
    cursor.resume(newest + 1);
    assert_eq!(room.take(&mut cursor), (vec![], false, None));
    assert_eq!(room.join(false).awaits(), None, "a key frame has to come first");
    room.config = config(0x64, false);
    room.next = 10;
    room.run(1);
    assert!(room.ring.follower().is_none(), "other headers go before it");
}

#[test]
fn chunks_begin_at_key_frames() {
    let (mut chunker, now, config) =
        (Chunker::new(TagForm::default()), Instant::now(), config(0x4d, false));
    for index in 3..25 {
        chunker.push(&picture(&config, index, 10, 100), None, now).unwrap();
    }
    chunker.seal(now);
    let chunks: Vec<Chunk> = chunker.finished().collect();
    // Frames before the first key frame cannot be decoded and are not sent.
    assert_eq!(chunks.iter().map(|c| c.key).collect::<Vec<_>>(), [true, true]);
    for chunk in &chunks {
        let (plain, framed) = (chunk.bytes(Framing::Plain), chunk.bytes(Framing::WebSocket));
        let header = framed.len() - plain.len();
        assert_eq!(framed[header..].as_ptr(), plain.as_ptr(), "one buffer");
        assert_eq!(framed[..2], [0x82, 126], "a whole binary frame");
        let stream = [&chunk.head(Framing::Plain)[..], plain].concat();
        let keys: Vec<_> = tags(&stream)
            .iter()
            .filter(|t| t.kind == TagKind::Video && t.body[1] == 1)
            .map(|t| t.body[0] >> 4 == 1)
            .collect();
        assert!(keys[0] && !keys[1..].contains(&true));
    }
}

#[test]
fn skip_to_another_rendition_is_bridged_by_its_first_picture() {
    let mut room = Room::new(25, 100);
    room.run(26);
    let key = room.ring.get(25).unwrap();
    let bridge = key.bridge(Framing::Plain, 201).unwrap();
    let sent = [&key.head(Framing::Plain)[..], &bridge, key.bytes(Framing::Plain)].concat();
    let [.., header, early, picture] = &tags(&sent)[..] else { panic!("too few tags") };
    assert_eq!([header.timestamp_ms, early.timestamp_ms, picture.timestamp_ms], [241, 241, 1_000]);
    assert_eq!(early.body, picture.body);
    assert_eq!(key.bridge(Framing::Plain, 961), None, "a seamless switch");
}

#[test]
fn a_full_chunk_goes_out_by_itself() {
    let (mut chunker, now, config) =
        (Chunker::new(TagForm::default()), Instant::now(), config(0x4d, false));
    for index in 0..8 {
        chunker.push(&picture(&config, index, 100, 100_000), None, now).unwrap();
    }
    let chunks: Vec<_> = chunker.finished().collect();
    assert_eq!(chunks.iter().map(|c| c.key).collect::<Vec<_>>(), [true, false]);
    assert!(!chunker.is_empty());
}

#[test]
fn changed_tracks_break_the_stream() {
    let now = Instant::now();
    let (one, two) = (config(0x4d, false), config(0x4d, true));
    let mut chunker = Chunker::new(TagForm::default());
    chunker.push(&picture(&one, 10, 5, 10), None, now).unwrap();
    assert_eq!(chunker.push(&picture(&two, 11, 5, 10), None, now), Err(Broken::Tracks));
    assert_eq!(chunker.push(&picture(&one, 5, 5, 10), None, now), Err(Broken::Timeline));
    let huge = picture(&one, 11, 5, 17 << 20);
    assert!(matches!(chunker.push(&huge, None, now), Err(Broken::Unwritable(_))));
}

#[test]
fn changed_configuration_is_announced() {
    let mut room = Room::new(10, 100);
    room.run(5);
    let mut cursor = room.join(true);
    room.take(&mut cursor);
    room.config = config(0x64, false);
    room.next = 10;
    room.run(2);
    let Step::Send { chunk, before, .. } = cursor.step(&room.ring, room.now) else { panic!() };
    assert_eq!(before, Before::Headers);
    let stream = [b"FLV\x01\x01\0\0\0\x09\0\0\0\0", &chunk.headers(Framing::Plain)[..]].concat();
    let header = &tags(&stream)[0];
    assert_eq!((&header.body[..2], header.body[6]), (&[0x17, 0][..], 0x64));
    assert_eq!(header.timestamp_ms, 400);
    let Step::Send { before, .. } = cursor.step(&room.ring, room.now) else { panic!() };
    assert_eq!(before, Before::Nothing);
}

#[test]
fn viewers_join_at_a_key_frame() {
    let mut room = Room::new(10, 100);
    room.run(25);
    let (mut cached, mut live) = (room.join(true), room.join(false));
    assert_eq!(room.take(&mut cached).0, [20, 21, 22, 23, 24]);
    assert!(room.take(&mut live).0.is_empty());
    room.run(4);
    assert!(room.take(&mut live).0.is_empty());
    room.run(2);
    assert_eq!(room.take(&mut live).0, [30]);
    assert_eq!(room.take(&mut cached).0, (25..31).collect::<Vec<_>>());
}

#[test]
fn lagging_viewer_skips_to_key_frame() {
    let mut room = Room::new(10, 100);
    room.run(5);
    let mut cursor = room.join(true);
    room.take(&mut cursor);
    for _ in 0..2 {
        room.run(200); // 8 s
        let newest = (room.next - 1) / 10 * 10;
        let (taken, moved, close) = room.take(&mut cursor);
        assert_eq!((taken, moved, close), ((newest..room.next).collect(), true, None));
    }
    room.run(200);
    assert_eq!(room.take(&mut cursor), (vec![], false, Some(Close::Lagging)));
}

#[test]
fn skips_that_are_long_ago_are_forgiven() {
    let mut room = Room::new(10, 100);
    room.run(5);
    let mut cursor = room.join(true);
    room.take(&mut cursor);
    for _ in 0..5 {
        room.run(100);
        assert!(room.take(&mut cursor).1);
        for _ in 0..30 {
            room.run(25);
            assert!(!room.take(&mut cursor).1, "a second behind is nothing");
        }
    }
}

#[test]
fn initial_gop_is_not_counted_as_lag() {
    let mut room = Room::new(100, 150_000);
    room.run(60); // 9 MB since the key frame
    let mut cursor = room.join(true);
    assert_eq!(room.take(&mut cursor).0.len(), 60);
    room.run(20); // 3 MB
    assert_eq!(room.take(&mut cursor).0.len(), 20);
    room.run(15);
    room.run(15); // 4.5 MB in 1.2 s, and a key frame among them
    let (taken, moved, _) = room.take(&mut cursor);
    assert_eq!((taken, moved), ((100..110).collect(), true));
}

#[test]
fn lagging_viewer_waits_for_key_frame() {
    let mut room = Room::new(200, 100);
    room.run(5);
    let mut cursor = room.join(true);
    room.take(&mut cursor);
    room.run(100);
    assert_eq!(room.take(&mut cursor), (vec![], true, None));
    room.run(94);
    assert_eq!(room.take(&mut cursor), (vec![], false, None));
    room.run(2);
    assert_eq!(room.take(&mut cursor).0, [200]);
}

#[test]
fn the_end_comes_behind_the_last_chunk() {
    let mut room = Room::new(10, 100);
    room.run(12);
    let (mut cursor, mut waiting) = (room.join(true), room.join(false));
    room.ring.end(Close::Ended);
    room.ring.end(Close::Failed);
    assert_eq!(room.take(&mut cursor), (vec![10, 11], false, Some(Close::Ended)));
    assert_eq!(room.take(&mut waiting), (vec![], false, Some(Close::Ended)));
}

#[test]
fn ring_keeps_the_last_gop() {
    let mut room = Room::new(10, 1000);
    room.run(1000);
    assert!(room.ring.get(room.next - 110).is_none());
    assert!(room.ring.get(room.next - 90).is_some(), "3.6 s back");
    let mut endless = Room::new(u64::MAX, 1 << 20);
    endless.run(100);
    assert_eq!(endless.ring.newest_key(), None);
    let held = (0..100).filter(|s| endless.ring.get(*s).is_some()).count() as u64;
    assert!(held << 20 <= ring::MAX_RING_BYTES);
    assert!(endless.take(&mut endless.join(true)).0.is_empty(), "waits for the next key frame");
}

proptest! {
    /// Whatever a viewer's pace, what it gets is a stream: time goes on, and after a jump comes a key
    /// frame.
    #[test]
    fn every_viewer_gets_a_stream(
        gop in 1_u64..120,
        paces in prop::collection::vec((1_u64..150, 0_usize..60), 1..40),
        cached in any::<bool>(),
    ) {
        let mut room = Room::new(gop, 200);
        room.run(gop + 3);
        let mut cursor = room.join(cached);
        let mut stream = Vec::new();
        'pace: for (pictures, steps) in paces {
            room.run(pictures);
            for _ in 0..steps {
                match cursor.step(&room.ring, room.now) {
                    Step::Send { chunk, before, .. } => {
                        match before {
                            Before::Nothing => {}
                            Before::Head => stream.extend_from_slice(chunk.head(Framing::Plain)),
                            Before::Headers => stream.extend_from_slice(chunk.headers(Framing::Plain)),
                        }
                        stream.extend_from_slice(chunk.bytes(Framing::Plain));
                    }
                    Step::Wait { .. } => break,
                    Step::Close(_) => break 'pace,
                }
            }
        }
        let mut last = None;
        for tag in tags(&stream).iter().filter(|t| t.kind == TagKind::Video && t.body[1] == 1) {
            let follows = last.is_some_and(|last| tag.timestamp_ms == last + 40);
            prop_assert!(follows || tag.body[0] >> 4 == 1, "torn at {}", tag.timestamp_ms);
            prop_assert!(last.is_none_or(|last| tag.timestamp_ms > last));
            last = Some(tag.timestamp_ms);
        }
    }
}
