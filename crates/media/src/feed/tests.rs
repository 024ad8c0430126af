//! The feed as its readers see it.

use bytes::Bytes;

use super::*;
use crate::codec::Codec;
use crate::manifest::{
    Config, Constants, PartEnd, SegmentClose, SegmentOpen, TrackTimes, WindowStart,
};
use crate::track::{Params, Track, TrackId};

const FRAME: u64 = 3_000;

fn header(epoch: u64) -> Header {
    Header {
        epoch: Epoch(epoch),
        generation: 1,
        render_version: 1,
        constants: Some(Constants { target_duration_s: 2, part_target_ms: 210 }),
        bandwidth_bps: 1,
        average_bandwidth_bps: 1,
        frame_rate_milli: Some(30_000),
    }
}

fn config(id: u32) -> Config {
    let video = Track {
        id: TrackId::Video,
        codec: Codec::Avc,
        timescale: 90_000,
        config: Bytes::from_static(&[1]),
        params: Params::Video { width: 16, height: 16 },
    };
    Config { id, tracks: vec![video] }
}

fn open(msn: u64, first_part: u64, dts: u64) -> Entry {
    Entry::Open(SegmentOpen {
        msn: Msn(msn),
        epoch: Epoch(7),
        config: 1,
        discontinuity: false,
        pdt_ms: 0,
        start: TrackTimes { video: Some(dts), audio: None },
        first_part: PartNumber(first_part),
    })
}

fn part(msn: u64, number: u64, frames_end: u32, dts: u64) -> Entry {
    Entry::Part(PartEnd {
        msn: Msn(msn),
        part: PartNumber(number),
        frames_end,
        duration: 2 * 3_000,
        independent: frames_end == 2,
        end: TrackTimes { video: Some(dts), audio: None },
    })
}

fn close(msn: u64) -> Entry {
    Entry::Close(SegmentClose { msn: Msn(msn), duration: 4 * 3_000 })
}

fn window(first: u64) -> Entry {
    Entry::Window(WindowStart { first: Msn(first), discontinuity_sequence: 10 })
}

fn frame(dts: u64, key: bool) -> Frame {
    Frame {
        track: TrackId::Video,
        dts,
        cts: 0,
        key,
        payload: Bytes::from(dts.to_be_bytes().to_vec()),
    }
}

/// Segment `msn` of four frames in two parts, as a home would say it.
fn say_segment(feed: &Feed, msn: u64) {
    let dts = (msn - 10) * 4 * FRAME;
    let first_part = 1 + (msn - 10) * 2;
    feed.apply(vec![open(msn, first_part, dts)]).unwrap();
    for i in 0..4u64 {
        assert!(feed.push_next(Msn(msn), frame(dts + i * FRAME, i == 0)).unwrap());
        if i == 1 {
            feed.apply(vec![part(msn, first_part, 2, dts + 2 * FRAME)]).unwrap();
        }
    }
    feed.apply(vec![part(msn, first_part + 1, 4, dts + 4 * FRAME), close(msn)]).unwrap();
}

fn feed() -> Feed {
    let feed = Feed::new(header(7), Limits::default());
    feed.apply(vec![Entry::Config(config(1)), window(10)]).unwrap();
    feed
}

/// Moves everything `from` says into `to` by the replication interface.
fn copy(from: &Feed, to: &Feed) {
    let (dump, _) = from.attach();
    to.apply(dump).unwrap();
    let segments: Vec<_> = from.announced().segments().iter().map(|s| s.open.msn).collect();
    for msn in segments {
        let have = to.frames_of(msn);
        for (i, f) in from.segment_frames(msn, have).unwrap().frames.into_iter().enumerate() {
            assert!(to.push(msn, have + u32::try_from(i).unwrap(), f).unwrap());
        }
    }
}

#[test]
fn rendered_media_is_held_once() {
    let feed = feed();
    say_segment(&feed, 10);
    let find = || match feed.part(Epoch(7), PartNumber(2)) {
        Lookup::Ready(part) => part,
        other => panic!("{other:?}"),
    };
    let (before, rendered) =
        (feed.segment_frames(Msn(10), 0).unwrap().frames, find().fmp4().unwrap());
    say_segment(&feed, 11);
    assert_eq!(feed.segment_frames(Msn(10), 0).unwrap().frames, before);
    assert_eq!(find().fmp4().unwrap().as_ptr(), rendered.as_ptr());
    let released: Vec<_> = before.iter().map(|frame| frame.payload.is_unique()).collect();
    assert_eq!(released, [false, false, true, true]);
}

#[test]
fn old_frames_are_packed() {
    let feed = feed();
    let large = |i| Frame { payload: vec![i as u8; 4096].into(), ..frame(i * FRAME, i == 0) };
    let frames: Vec<_> = (0..4).map(large).collect();
    feed.apply(vec![open(10, 1, 0)]).unwrap();
    for frame in &frames {
        assert!(feed.push_next(Msn(10), frame.clone()).unwrap());
    }
    feed.apply(vec![part(10, 1, 2, 2 * FRAME), part(10, 2, 4, 4 * FRAME), close(10)]).unwrap();
    let released = || frames.iter().filter(|frame| frame.payload.is_unique()).count();

    // Sixty segments last 8 s.
    (11..=70).for_each(|msn| say_segment(&feed, msn));
    assert_eq!(released(), 0);
    say_segment(&feed, 71);
    assert_eq!(released(), 4);
    assert_eq!(feed.segment_frames(Msn(10), 0).unwrap().frames, frames);
    let Lookup::Ready(parts) = feed.segment(Epoch(7), Msn(10)) else { panic!("no segment") };
    assert_eq!([&parts[0].frames[..], &parts[1].frames].concat(), frames);
}

#[test]
fn part_is_published_with_entry_plus_bytes() {
    let feed = feed();
    feed.apply(vec![open(10, 1, 0)]).unwrap();
    feed.push(Msn(10), 0, frame(0, true)).unwrap();
    feed.apply(vec![part(10, 1, 2, 2 * FRAME)]).unwrap();
    assert_eq!(feed.manifest().head().parts, 0, "one of its two frames is missing");
    assert_eq!(feed.part(Epoch(7), PartNumber(1)), Lookup::Pending);
    feed.push(Msn(10), 1, frame(FRAME, false)).unwrap();
    assert_eq!(
        feed.manifest().head(),
        crate::manifest::Head { epoch: Epoch(7), msn: Msn(10), parts: 1 }
    );
    let Lookup::Ready(found) = feed.part(Epoch(7), PartNumber(1)) else { panic!("not published") };
    assert_eq!(found.frames.len(), 2);
    assert_eq!(feed.part(Epoch(7), PartNumber(2)), Lookup::Unknown);
    assert_eq!(feed.part(Epoch(6), PartNumber(1)), Lookup::Unknown, "another epoch, another name");
}

#[test]
fn segments_are_published_in_order() {
    let feed = feed();
    feed.apply(vec![open(10, 1, 0), part(10, 1, 2, 2 * FRAME), close(10), open(11, 2, 2 * FRAME)])
        .unwrap();
    feed.apply(vec![part(11, 2, 1, 3 * FRAME)]).unwrap();
    feed.push(Msn(11), 0, frame(2 * FRAME, true)).unwrap();
    assert_eq!(feed.manifest().head().msn, Msn(0));
    let mut cursor = Cursor::at(Msn(10), 0);
    assert_eq!(feed.read(&mut cursor, 8), Read::Stalled);
    assert!(feed.skip(&mut cursor));
    assert_eq!((cursor.msn, cursor.index), (Msn(11), 0));
    feed.push(Msn(10), 0, frame(0, true)).unwrap();
    feed.push(Msn(10), 1, frame(FRAME, false)).unwrap();
    assert_eq!(feed.manifest().head().msn, Msn(11));
}

#[test]
fn cursor_stays_stalled_while_a_new_segment_awaits_its_first_frame() {
    let feed = feed();
    feed.apply(vec![open(10, 1, 0), part(10, 1, 4, 4 * FRAME), close(10)]).unwrap();
    feed.apply(vec![open(11, 2, 4 * FRAME), part(11, 2, 1, 5 * FRAME), close(11)]).unwrap();
    let mut cursor = Cursor::at(Msn(10), 0);
    assert_eq!(feed.read(&mut cursor, 8), Read::Waiting);
    feed.push(Msn(11), 0, frame(4 * FRAME, true)).unwrap();
    feed.apply(vec![open(12, 3, 5 * FRAME)]).unwrap();
    assert_eq!(feed.read(&mut cursor, 8), Read::Stalled);
}

#[test]
fn skip_does_not_repeat_frames_of_the_previous_home() {
    let feed = feed();
    feed.apply(vec![open(10, 1, 0), part(10, 1, 2, 2 * FRAME), close(10), open(11, 2, 2 * FRAME)])
        .unwrap();
    for index in 0..2 {
        feed.push(Msn(11), index, frame((2 + u64::from(index)) * FRAME, index == 0)).unwrap();
    }
    // The previous home had sent the first of them in its segment 10.
    let mut cursor = Cursor::at(Msn(10), 0);
    assert!(cursor.pass(&frame(2 * FRAME, true), Epoch(6)));
    assert_eq!(feed.read(&mut cursor, 8), Read::Stalled);
    assert!(feed.skip(&mut cursor));
    let Read::Frames(read) = feed.read(&mut cursor, 8) else { panic!("no frames") };
    assert_eq!(read.iter().map(|timed| timed.frame.dts).collect::<Vec<_>>(), [3 * FRAME]);
}

#[test]
fn copied_feed_is_equal() {
    let (home, edge) = (feed(), Feed::new(header(7), Limits::default()));
    for msn in 10..13 {
        say_segment(&home, msn);
    }
    copy(&home, &edge);
    assert_eq!(edge.manifest(), home.manifest());
    say_segment(&home, 13);
    copy(&home, &edge);
    copy(&home, &edge);
    assert_eq!(edge.manifest(), home.manifest());
    assert_eq!(edge.segment(Epoch(7), Msn(12)), home.segment(Epoch(7), Msn(12)));
}

#[test]
fn slow_follower_is_told_that_it_lags() {
    let feed = feed();
    let (_, mut cursor) = feed.attach();
    say_segment(&feed, 10);
    let batches = feed.batches_since(&mut cursor).unwrap();
    assert_eq!(batches.len(), 3);
    assert!(feed.batches_since(&mut cursor).unwrap().is_empty());
    for _ in 0..=LOG_BATCHES {
        feed.apply(vec![Entry::Grace]).unwrap();
        feed.apply(vec![Entry::Resumed]).unwrap();
    }
    assert_eq!(feed.batches_since(&mut cursor), None);
}

#[test]
fn bytes_are_kept_for_three_target_durations() {
    let feed = feed();
    // A segment lasts 12,000 ticks; three target durations of 2 s are 540,000 ticks, 45 segments.
    for msn in 10..80 {
        say_segment(&feed, msn);
        feed.apply(vec![window(msn.max(12) - 2)]).unwrap();
    }
    let first = feed.manifest().window().first;
    assert_eq!(first, Msn(77));
    assert!(matches!(feed.segment(Epoch(7), Msn(77 - 45)), Lookup::Ready(_)));
    assert_eq!(feed.segment(Epoch(7), Msn(77 - 47)), Lookup::Unknown);
}

#[test]
fn oldest_bytes_are_evicted_first() {
    let feed = Feed::new(header(7), Limits { max_bytes: 8 * 4 * 3 });
    feed.apply(vec![Entry::Config(config(1)), window(10)]).unwrap();
    for msn in 10..20 {
        say_segment(&feed, msn);
    }
    assert!(feed.counters().bytes <= 8 * 4 * 3);
    assert_eq!(feed.counters().evicted_listed, 7);
    assert_eq!(feed.segment(Epoch(7), Msn(10)), Lookup::Pending, "listed, but its bytes are gone");
}

#[test]
fn cursor_starts_at_the_newest_key_frame() {
    let feed = feed();
    assert_eq!(feed.cursor(Start::LatestKey), None);
    for msn in 10..13 {
        say_segment(&feed, msn);
    }
    let mut cursor = feed.cursor(Start::LatestKey).unwrap();
    assert_eq!((cursor.msn, cursor.index), (Msn(12), 0));
    say_segment(&feed, 13);
    let Read::Frames(frames) = feed.read(&mut cursor, 100) else { panic!("nothing read") };
    let times: Vec<_> = frames.iter().map(|t| t.frame.dts / FRAME).collect();
    assert_eq!(times, (8..16).collect::<Vec<_>>());
    assert_eq!(feed.read(&mut cursor, 100), Read::Waiting);
    feed.apply(vec![Entry::End]).unwrap();
    assert_eq!(feed.read(&mut cursor, 100), Read::Ended);
    let mut late = Cursor::at(Msn(1), 0);
    assert_eq!(feed.read(&mut late, 100), Read::Behind);
}

#[test]
fn cursor_starts_in_a_late_live_segment_but_not_in_backfill() {
    let (home, edge) = (feed(), feed());
    (10..=12).for_each(|msn| say_segment(&home, msn));
    let (dump, mut log) = home.attach();
    edge.apply(dump).unwrap();
    (13..=14).for_each(|msn| say_segment(&home, msn));
    for batch in home.batches_since(&mut log).unwrap() {
        edge.apply(batch.to_vec()).unwrap();
    }
    let start_after_key_frame_of = |msn| {
        edge.push(Msn(msn), 0, home.segment_frames(Msn(msn), 0).unwrap().frames.remove(0)).unwrap();
        edge.cursor(Start::LatestKey).map(|cursor| cursor.msn.0)
    };
    assert_eq!([11, 12, 13].map(start_after_key_frame_of), [None, Some(12), Some(13)]);
}

#[test]
fn gaps_are_rejected() {
    let feed = feed();
    assert!(!feed.push(Msn(10), 0, frame(0, true)).unwrap(), "not open yet");
    feed.apply(vec![open(10, 1, 0)]).unwrap();
    assert!(matches!(feed.push(Msn(10), 1, frame(0, true)), Err(Error::Gap { .. })));
    assert!(feed.apply(vec![open(12, 5, 0)]).is_err(), "while another is open");
    assert!(feed.apply(vec![part(10, 3, 1, 0)]).is_err(), "parts count by one");
    let older = header(6);
    assert!(feed.apply(vec![Entry::Header(older)]).is_err(), "epochs never go down");
    let mut changed = header(7);
    changed.constants = Some(Constants { target_duration_s: 3, part_target_ms: 210 });
    assert!(feed.apply(vec![Entry::Header(changed.clone())]).is_err(), "constants are constant");
    changed.constants = None;
    assert!(feed.apply(vec![Entry::Header(changed)]).is_err(), "and stay");
}

#[test]
fn new_home_skips_segment_numbers() {
    let feed = feed();
    say_segment(&feed, 10);
    let mut next = config(1);
    next.tracks[0].config = Bytes::from_static(&[2]);
    feed.apply(vec![
        Entry::Header(header(9)),
        Entry::Window(WindowStart { first: Msn(500), discontinuity_sequence: 500 }),
        Entry::Config(next.clone()),
        Entry::Open(SegmentOpen {
            msn: Msn(500),
            epoch: Epoch(9),
            config: 1,
            discontinuity: true,
            pdt_ms: 0,
            start: TrackTimes { video: Some(0), audio: None },
            first_part: PartNumber(1),
        }),
    ])
    .unwrap();
    assert_eq!(feed.manifest().head().msn, Msn(10), "the playlist stays until there is another");
    let manifest = feed.announced();
    assert_eq!(manifest.config().unwrap().tracks, next.tracks, "a reused id is the newest");
    let late = Feed::new(header(9), Limits::default());
    late.apply(feed.attach().0).unwrap();
    assert_eq!(late.announced(), manifest, "who subscribes late is told the same");
    assert_eq!(manifest.segments().len(), 1);
    assert_eq!(manifest.last().unwrap().config.tracks, next.tracks);
    assert!(matches!(feed.segment(Epoch(7), Msn(10)), Lookup::Ready(_)), "still fetchable");
}

#[test]
fn complete_segment_stays_listed_until_a_new_home_completes_its_own() {
    let feed = feed();
    say_segment(&feed, 10);
    let dts = 4 * FRAME;
    let first_part = |epoch| {
        let Entry::Open(segment) = open(11, 3, dts) else { panic!("it is one") };
        feed.apply(vec![Entry::Open(SegmentOpen { epoch: Epoch(epoch), ..segment })]).unwrap();
        feed.push_next(Msn(11), frame(dts, true)).unwrap();
        feed.push_next(Msn(11), frame(dts + FRAME, false)).unwrap();
        feed.apply(vec![part(11, 3, 2, dts + 2 * FRAME)]).unwrap();
    };
    let close_early = || Entry::Close(SegmentClose { msn: Msn(11), duration: 2 * 3_000 });
    let newest = || feed.manifest().last().map(|it| (it.open.epoch, it.duration.is_some()));
    first_part(7);
    feed.apply(vec![close_early()]).unwrap();

    feed.apply(vec![Entry::Header(header(9))]).unwrap();
    first_part(9);
    assert_eq!(newest(), Some((Epoch(7), true)));
    feed.apply(vec![close_early()]).unwrap();
    assert_eq!(newest(), Some((Epoch(9), true)));
}

#[test]
fn listing_skips_the_numbers_that_a_new_home_has_used_again() {
    let (ahead, on_time) = (feed(), feed());
    (10..13).for_each(|msn| say_segment(&ahead, msn));
    say_segment(&on_time, 10);
    let listed = |feed: &Feed| {
        Vec::from_iter(feed.listed().segments().iter().map(|it| (it.open.msn.0, it.open.epoch.0)))
    };
    let say_anew = |msn: u64| {
        let (dts, first_part) = ((msn - 10) * 4 * FRAME, 1 + (msn - 10) * 2);
        let Entry::Open(segment) = open(msn, first_part, dts) else { panic!("it is one") };
        let segment = SegmentOpen { epoch: Epoch(9), discontinuity: msn == 11, ..segment };
        for feed in [&ahead, &on_time] {
            feed.apply(vec![Entry::Header(header(9)), Entry::Open(segment)]).unwrap();
            (0..4).for_each(|i| drop(feed.push_next(Msn(msn), frame(dts + i * FRAME, i == 0))));
            let parts = [
                part(msn, first_part, 2, dts + 2 * FRAME),
                part(msn, first_part + 1, 4, dts + 4 * FRAME),
            ];
            feed.apply([&parts[..], &[close(msn)]].concat()).unwrap();
        }
    };
    for msn in [11, 12] {
        say_anew(msn);
        assert_eq!(listed(&ahead), [(10, 7), (11, 7), (12, 7)]);
    }
    assert_eq!(ahead.manifest(), on_time.manifest(), "other readers get the new home's media");
    say_anew(13);
    assert_eq!(listed(&ahead), [(13, 9)]);
    assert_eq!(ahead.listed().window().discontinuity_sequence, 11);
    assert_eq!(listed(&on_time), [(10, 7), (11, 9), (12, 9), (13, 9)]);
    for feed in [&ahead, &on_time] {
        feed.apply(vec![Entry::Window(WindowStart { first: Msn(13), discontinuity_sequence: 11 })])
            .unwrap();
    }
    assert_eq!(ahead.listed(), on_time.listed());
}

#[test]
fn cursor_follows_a_home_without_a_past() {
    // The earlier home was lost between two segments, or within one.
    for expected in [Read::Behind, Read::Stalled] {
        let feed = feed();
        say_segment(&feed, 10);
        if expected == Read::Stalled {
            feed.apply(vec![open(11, 3, 4 * FRAME)]).unwrap();
            feed.push_next(Msn(11), frame(4 * FRAME, true)).unwrap();
        }
        let mut cursor = feed.cursor(Start::LatestKey).unwrap();
        assert!(matches!(feed.read(&mut cursor, 100), Read::Frames(_)));

        let Entry::Open(first) = open(500, 9, 0) else { panic!("it is one") };
        let first = Entry::Open(SegmentOpen { epoch: Epoch(9), ..first });
        feed.apply(vec![Entry::Header(header(9)), window(500), Entry::Config(config(1)), first])
            .unwrap();
        feed.push_next(Msn(500), frame(0, true)).unwrap();
        assert_eq!(feed.read(&mut cursor, 100), expected);
        assert!(feed.skip(&mut cursor));
        assert!(
            matches!(feed.read(&mut cursor, 100), Read::Frames(_)),
            "its timestamps begin anew"
        );
    }
}

#[test]
fn old_playlist_stays_until_a_new_one_is_ready() {
    let feed = feed();
    say_segment(&feed, 10);
    let before = feed.manifest();
    assert!(before.is_playable());
    let anew = Header { constants: None, ..header(9) };
    let opened = SegmentOpen {
        msn: Msn(500),
        epoch: Epoch(9),
        config: 1,
        discontinuity: false,
        pdt_ms: 0,
        start: TrackTimes { video: Some(0), audio: None },
        first_part: PartNumber(9),
    };
    feed.apply(vec![
        Entry::Header(anew),
        Entry::Window(WindowStart { first: Msn(500), discontinuity_sequence: 500 }),
        Entry::Config(config(1)),
        Entry::Open(opened),
    ])
    .unwrap();
    for i in 0..2 {
        assert!(feed.push(Msn(500), i, frame(u64::from(i) * FRAME, i == 0)).unwrap());
    }
    feed.apply(vec![part(500, 9, 2, 2 * FRAME)]).unwrap();
    assert_eq!(feed.manifest(), before, "the list that was there is still there");
    assert!(matches!(feed.segment(Epoch(7), Msn(10)), Lookup::Ready(_)));

    let duration = 2 * 3_000;
    let closed = Entry::Close(SegmentClose { msn: Msn(500), duration });
    feed.apply(vec![Entry::Header(header(9)), closed]).unwrap();
    let manifest = feed.manifest();
    assert!(manifest.is_playable());
    assert_eq!((manifest.header().epoch, manifest.window().first), (Epoch(9), Msn(500)));
}

#[test]
fn sound_waits_for_a_picture_at_the_home_only() {
    let feed = feed();
    feed.apply(vec![open(10, 1, 0)]).unwrap();
    let mut sendable = feed.sendable();
    let mut has_woken = || sendable.borrow_and_update().has_changed();
    let sound = || Frame { track: TrackId::Audio, ..frame(0, true) };
    let push = |track| {
        feed.push_next(Msn(10), if track == 'v' { frame(0, true) } else { sound() }).unwrap();
        if has_woken() { '!' } else { '.' }
    };
    assert_eq!("vavaavaaaaaa".chars().map(push).collect::<String>(), "!.!..!..!.!.");
    feed.apply(vec![part(10, 1, 12, 2 * FRAME)]).unwrap();
    assert!(has_woken(), "a part needs its last sound");
    for index in 12..15 {
        feed.push(Msn(10), index, sound()).unwrap();
        assert!(has_woken(), "a relay passes on what it receives");
    }
}

#[test]
fn starved_feed_hides_probes_and_continues_after_the_gap() {
    let (home, edge) = (feed(), feed());
    say_segment(&home, 10);
    copy(&home, &edge);
    let mut cursor = edge.cursor(Start::NextKey).unwrap();
    edge.starve();
    let (_, mut log) = home.attach();
    (11..=16).for_each(|msn| say_segment(&home, msn));
    for batch in home.batches_since(&mut log).unwrap() {
        edge.apply(batch.to_vec()).unwrap();
    }
    assert_eq!(edge.manifest().head().msn, Msn(13), "published late, so that nothing piles up");
    for msn in [Msn(12), Msn(16)] {
        for (index, frame) in (0..).zip(home.segment_frames(msn, 0).unwrap().frames) {
            edge.push(msn, index, frame).unwrap();
        }
    }
    assert_eq!(edge.read(&mut cursor, 100), Read::Waiting);
    assert_eq!(edge.cursor(Start::LatestKey), None);
    [7, 7, 8].into_iter().for_each(|client| edge.note_refused(client));
    assert_eq!((edge.take_refused(), edge.take_refused()), (2, 0));

    edge.resume(Msn(16));
    assert_eq!(edge.manifest().head(), home.manifest().head());
    assert_eq!(edge.read(&mut cursor, 100), Read::Behind);
    assert!(edge.skip(&mut cursor));
    assert_eq!((cursor.msn, cursor.index), (Msn(16), 0));
    assert_eq!(edge.resume_point(), Some((Msn(16), 4)), "skipped segments are not sent again");
    assert!(matches!(edge.segment(Epoch(7), Msn(15)), Lookup::Pending), "but can be fetched");
}

#[test]
fn missed_parts_are_published_as_they_arrive() {
    // With the second window, what was published and what follows do not adjoin.
    for (first, expected) in [
        (11, [(10, 12, 1), (10, 12, 2), (10, 13, 1), (10, 13, 2), (10, 14, 1), (11, 14, 2)]),
        (13, [(10, 11, 2), (10, 11, 2), (10, 11, 2), (10, 11, 2), (10, 11, 2), (13, 14, 2)]),
    ] {
        let (home, edge) = (feed(), feed());
        (10..=11).for_each(|msn| say_segment(&home, msn));
        copy(&home, &edge);
        (12..=14).for_each(|msn| say_segment(&home, msn));
        home.apply(vec![window(first)]).unwrap();
        edge.apply(home.attach().0).unwrap();
        let mut seen = Vec::new();
        for msn in (12..=14).map(Msn) {
            for (index, frame) in (0..).zip(home.segment_frames(msn, 0).unwrap().frames) {
                edge.push(msn, index, frame).unwrap();
                let (window, head) = (edge.manifest().window(), edge.manifest().head());
                seen.extend((index % 2 == 1).then_some((window.first.0, head.msn.0, head.parts)));
            }
        }
        assert_eq!(seen, expected);
        assert_eq!(edge.manifest().dump(), home.manifest().dump());
        assert_eq!(edge.counters().published_incomplete, 0);
    }
}

/// A home under `epoch` that seals the newest segment of `past`, and continues from `dts` with so many segments.
fn successor(past: &Feed, epoch: u64, dts: u64, segments: u64) -> Feed {
    let (feed, last) = (feed(), past.announced().last().unwrap().clone());
    copy(past, &feed);
    let (msn, next_part, duration) = (last.open.msn, last.next_part(), last.duration.unwrap());
    let seal = crate::manifest::SegmentSeal { msn, epoch: Epoch(epoch), duration, next_part };
    feed.apply(vec![Entry::Header(header(epoch)), Entry::Seal(seal)]).unwrap();
    for index in 0..segments {
        let (msn, first, dts) = (msn.0 + 1 + index, next_part.0 + index, dts + index * 2 * FRAME);
        let Entry::Open(opened) = open(msn, first, dts) else { panic!("it is one") };
        feed.apply(vec![Entry::Open(SegmentOpen { epoch: Epoch(epoch), ..opened })]).unwrap();
        feed.push_next(Msn(msn), frame(dts, true)).unwrap();
        feed.push_next(Msn(msn), frame(dts + FRAME, false)).unwrap();
        feed.apply(vec![part(msn, first, 2, dts + 2 * FRAME), close(msn)]).unwrap();
    }
    feed
}

/// The stream of a home that was cut off after segment 10 and has reached 15, and that of the other side.
fn partition() -> (Feed, Feed) {
    let isolated = feed();
    say_segment(&isolated, 10);
    let others = successor(&isolated, 8, 100 * FRAME, 2);
    (11..=15).for_each(|msn| say_segment(&isolated, msn));
    (isolated, others)
}

#[test]
fn edge_that_was_cut_off_continues_with_the_later_home() {
    let ((isolated, others), edge) = (partition(), feed());
    copy(&isolated, &edge);
    let mut cursor = edge.cursor(Start::LatestKey).unwrap();
    assert!(matches!(edge.read(&mut cursor, 100), Read::Frames(_)));
    copy(&others, &edge);
    assert_eq!(edge.listed(), isolated.listed(), "the playlist waits for the later home");
    assert!(matches!(edge.segment(Epoch(7), Msn(15)), Lookup::Ready(_)), "and can be played");
    assert_eq!(edge.continuable().head(), others.manifest().head());
    let Read::Frames(frames) = edge.read(&mut cursor, 100) else { panic!("FLV waits too") };
    assert!(frames[0].frame.key && frames[0].frame.dts >= 100 * FRAME);
}

#[test]
fn home_that_continues_the_other_side_of_a_partition_replaces_the_stream() {
    let ((isolated, others), edge, behind_relay) = (partition(), feed(), feed());
    copy(&others, &edge);
    copy(&edge, &behind_relay);
    let (home, mut log) = (successor(&isolated, 9, 200 * FRAME, 1), edge.attach().1);
    copy(&home, &edge);
    assert_eq!(edge.manifest(), home.manifest());
    assert_eq!(edge.listed().window().first, Msn(13), "11 and 12 were listed with other names");
    for msn in 10..=15 {
        let name = home.manifest().segment(Msn(msn)).unwrap().name_epoch();
        assert!(matches!(edge.segment(name, Msn(msn)), Lookup::Ready(_)), "segment {msn}");
    }
    for batch in edge.batches_since(&mut log).unwrap() {
        behind_relay.apply(batch.to_vec()).unwrap();
    }
    assert_eq!(behind_relay.announced(), home.announced());
}

#[test]
fn home_that_is_far_behind_is_a_contradiction() {
    let (early, edge) = (feed(), feed());
    say_segment(&early, 10);
    edge.apply(vec![Entry::Header(header(8)), window(500)]).unwrap();
    say_segment(&edge, 500);
    let refused = edge.apply(successor(&early, 9, 0, 1).attach().0);
    assert_eq!(refused, Err(Error::FarBehind { theirs: Msn(11), ours: Msn(500) }));
}
