//! Take-overs: a stream that moved between its parts is the stream that never moved.

use bytes::Bytes;
use proptest::prelude::*;

use super::super::tests::source::{Push, Source, audio_track, now, video_track};
use super::*;
use crate::feed::{Cursor, Feed, Limits, Lookup, Read};
use crate::manifest::Msn;
use crate::playlist::check::Checker;
use crate::playlist::{self, Form};
use crate::segmenter::Output;

const PUBLISH: u64 = 77;

fn identity(epoch: u64) -> Identity {
    Identity { epoch: Epoch(epoch), generation: 1, msn_base: 1_000 * epoch }
}

/// A home: a segmenter that publishes into a feed.
struct Home {
    segmenter: Segmenter,
    feed: Feed,
}

impl Home {
    fn new(source: &Source) -> Self {
        let segmenter = Segmenter::new(Settings::default(), identity(3));
        let feed = Feed::new(segmenter.header(), Limits::default());
        let mut home = Self { segmenter, feed };
        home.segmenter.identify(PUBLISH);
        let mut out = Vec::new();
        home.segmenter.begin(now(0), &mut out);
        home.configure(source);
        home.publish(out);
        home
    }

    fn configure(&mut self, source: &Source) {
        if source.fps.is_some() {
            self.segmenter.configure(video_track(0), None);
        }
        if let Some(rate) = source.audio {
            self.segmenter.configure(audio_track(rate), None);
        }
    }

    /// Takes over from what `donor` has published.
    fn after(donor: &Feed, epoch: u64, age_ms: u64) -> Option<Self> {
        let previous = donor.manifest();
        let (segmenter, entries) =
            Segmenter::take_over(Settings::default(), identity(epoch), &previous, age_ms)?;
        let feed = Feed::new(segmenter.header(), Limits::default());
        feed.apply(entries).unwrap();
        copy_bytes(donor, &feed);
        Some(Self { segmenter, feed })
    }

    fn push(&mut self, (at, sample): Push) {
        let mut out = Vec::new();
        self.segmenter.push(now(at), sample, &mut out);
        self.publish(out);
    }

    fn publish(&self, out: Vec<Output>) {
        let mut batch = Vec::new();
        for output in out {
            match output {
                Output::Entry(entry) => batch.push(entry),
                Output::Frame { msn, frame } => {
                    self.feed.apply(std::mem::take(&mut batch)).unwrap();
                    assert!(self.feed.push_next(msn, frame).unwrap());
                }
            }
        }
        self.feed.apply(batch).unwrap();
    }
}

fn copy_bytes(from: &Feed, to: &Feed) {
    for segment in from.announced().segments() {
        let msn = segment.open.msn;
        let have = to.frames_of(msn);
        for (i, frame) in from.segment_frames(msn, have).unwrap().frames.into_iter().enumerate() {
            to.push_of(segment.open.epoch, msn, have + i as u32, frame).unwrap();
        }
    }
}

/// State of an edge that follows `home`.
fn follow(home: &Feed, edge: &Feed) {
    edge.apply(home.attach().0).unwrap();
    copy_bytes(home, edge);
}

fn numbered(source: &Source) -> Vec<Push> {
    let number = |(message_number, (at, sample)): (usize, Push)| {
        (at, super::super::Sample { message_number: message_number as u64, ..sample })
    };
    source.pushes(0).into_iter().enumerate().map(number).collect()
}

/// The frames of a feed from its first to its last, as an FLV viewer reads them.
fn read_all(feed: &Feed, cursor: &mut Cursor) -> Vec<(TrackId, u64, i32, Bytes)> {
    match feed.read(cursor, usize::MAX) {
        Read::Frames(frames) => frames
            .into_iter()
            .map(|t| (t.frame.track, t.frame.dts, t.frame.cts, t.frame.payload))
            .collect(),
        _ => Vec::new(),
    }
}

#[test]
fn move_within_a_group_of_pictures_forces_no_cut() {
    let source = Source::default();
    let pushes = numbered(&source);
    let tracks = [TrackId::Video, TrackId::Audio];
    for (moves_at, first) in (4_100..6_100).step_by(200).flat_map(|at| tracks.map(|it| (at, it))) {
        let mut home = Home::new(&source);
        pushes.iter().filter(|(at, _)| *at < moves_at).for_each(|push| home.push(push.clone()));
        let mut next = Home::after(&home.feed, 4, 0).unwrap();
        let (_, from) = next.segmenter.wants().unwrap();
        let mut out = Vec::new();
        assert!(next.segmenter.continue_push(&mut out));
        next.configure(&source);
        next.publish(out);
        let mut rest = pushes[from as usize..].to_vec();
        rest[..6].sort_by_key(|(_, sample)| sample.track != first);
        rest.into_iter().for_each(|push| next.push(push));
        assert_eq!(next.segmenter.warnings(), [], "at {moves_at} ms, {first:?} first");
    }
}

fn source() -> impl Strategy<Value = Source> {
    use super::super::tests::source::Stamps;
    let fps = prop::sample::select(vec![Some((30, 1)), Some((30_000, 1_001)), Some((25, 1)), None]);
    let stamps = prop::sample::select(vec![Stamps::Rounded, Stamps::Truncated, Stamps::Jitter(2)]);
    let audio = prop::sample::select(vec![Some(48_000), Some(44_100), None]);
    (fps, stamps, audio, any::<bool>(), 0..u32::MAX, 0i64..60, 20u64..90).prop_map(
        |(fps, stamps, audio, b_frames, start_stamp, audio_lag_ms, gop)| Source {
            fps,
            stamps,
            gop,
            b_frames,
            audio: audio.or(fps.is_none().then_some(48_000)),
            audio_lag_ms,
            start_stamp,
            duration_ms: 9_000,
            seed: 5,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// Whenever the home dies, the frames that viewers get are those they would have got, each once
    /// and at the same time, and the list keeps every rule. Before, a rate that was taken for its neighbour has
    /// been corrected.
    #[test]
    fn push_continues_seamlessly_after_a_move(
        source in source(), dies_at in 4_500u64..8_000, donor_lags in 0usize..40, again in any::<bool>(),
    ) {
        let pushes = numbered(&source);
        let mut alone = Home::new(&source);
        for push in pushes.clone() {
            alone.push(push);
        }
        let expected = read_all(&alone.feed, &mut Cursor::at(Msn(3_000), 0));

        let mut home = Home::new(&source);
        let edge = Feed::new(home.segmenter.header(), Limits::default());
        let lagging = Feed::new(home.segmenter.header(), Limits::default());
        let died = pushes.iter().position(|(at, _)| *at >= dies_at).unwrap();
        for (i, push) in pushes[..died].iter().enumerate() {
            home.push(push.clone());
            if i + donor_lags == died {
                follow(&home.feed, &lagging);
            }
        }
        follow(&home.feed, &edge);
        let mut viewer = Cursor::at(Msn(3_000), 0);
        let mut seen = read_all(&edge, &mut viewer);
        let mut checker = Checker::new();
        let observe = |edge: &Feed, checker: &mut Checker| {
            let text = playlist::media(&edge.manifest(), Form::Full).unwrap();
            checker.observe(&text).unwrap_or_else(|found| panic!("{found:?} in\n{text}"));
        };
        observe(&edge, &mut checker);

        // The donor may be one that had less than the edge which the viewer is on.
        let lags = lagging.manifest().is_playable() && lagging.manifest() != edge.manifest();
        let donor = if lags { &lagging } else { &edge };
        let mut next = Home::after(donor, 4, 2_000).unwrap();
        if again {
            next = Home::after(&next.feed, 5, 2_000).unwrap();
        }
        let (publish, from) = next.segmenter.wants().unwrap();
        prop_assert_eq!(publish, PUBLISH);
        next.configure(&source);
        let mut out = Vec::new();
        prop_assert!(next.segmenter.continue_push(&mut out));
        next.publish(out);
        let head = edge.manifest().head();
        follow(&next.feed, &edge);
        let kept = edge.manifest().head();
        prop_assert!((kept.msn, kept.parts) >= (head.msn, head.parts), "{head:?} {kept:?}");
        for (i, push) in pushes[usize::try_from(from).unwrap()..].iter().enumerate() {
            next.push(push.clone());
            if i % 40 == 39 {
                follow(&next.feed, &edge);
                seen.extend(read_all(&edge, &mut viewer));
                if lags {
                    // Segments beyond the donor are taken back, which no list does.
                    checker = Checker::new();
                }
                observe(&edge, &mut checker);
            }
        }
        follow(&next.feed, &edge);
        seen.extend(read_all(&edge, &mut viewer));
        if !lags {
            observe(&edge, &mut checker);
        }
        for track in [TrackId::Video, TrackId::Audio] {
            let of = |frames: &[(TrackId, u64, i32, Bytes)]| {
                frames.iter().filter(|f| f.0 == track).cloned().collect::<Vec<_>>()
            };
            let (seen, expected) = (of(&seen), of(&expected));
            prop_assert_eq!(seen.len(), expected.len());
            for (got, due) in seen.iter().zip(&expected) {
                prop_assert_eq!(&got.3, &due.3);
                // A grid being moved after drifting stamps may be moved a little differently.
                prop_assert!(got.1.abs_diff(due.1) <= 180, "{} for {}", got.1, due.1);
            }
        }
        let manifest = edge.manifest();
        prop_assert!(manifest.segments().iter().all(|s| !s.open.discontinuity));
        prop_assert_eq!(next.segmenter.counters().lost_grid, 0);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// Cameras and phones stamp frames some milliseconds early or late, so the earlier home has declared
    /// an end of its last frame that the next stamp does not keep.
    #[test]
    fn irregular_timestamps_survive_a_move(
        jitter_ms in 4i64..16, moves_at in 4_000u64..8_000, seed in any::<u64>(),
        audio in any::<bool>(), in_order in any::<bool>(),
    ) {
        let stamps = super::super::tests::source::Stamps::Jitter(jitter_ms);
        let audio = audio.then_some(48_000);
        let source = Source { stamps, audio, seed, duration_ms: 9_000, ..Source::default() };
        let (mut home, pushes) = dead(&source, moves_at);
        if in_order {
            let mut out = Vec::new();
            home.segmenter.publisher_lost(&mut out);
            home.publish(out);
        }
        let mut next = Home::after(&home.feed, 4, 300).unwrap();
        let from = next.segmenter.wants().unwrap().1;
        next.configure(&source);
        let mut out = Vec::new();
        prop_assert!(next.segmenter.continue_push(&mut out));
        next.publish(out);
        for push in &pushes[usize::try_from(from).unwrap()..] {
            next.push(push.clone());
        }
        for segment in next.feed.announced().segments().iter().filter(|s| s.open.epoch == Epoch(4)) {
            let found = next.feed.segment(Epoch(4), segment.open.msn);
            let Lookup::Ready(parts) = found else { continue };
            for part in parts {
                prop_assert!(part.fmp4().is_ok(), "{:?} {:?}", segment.open, part.fmp4());
            }
        }
    }
}

/// A home that died after some seconds of a plain stream, and what was pushed to it.
fn dead(source: &Source, at_ms: u64) -> (Home, Vec<Push>) {
    let pushes = numbered(source);
    let mut home = Home::new(source);
    for push in pushes.iter().filter(|(at, _)| *at < at_ms) {
        home.push(push.clone());
    }
    (home, pushes)
}

#[test]
fn new_push_begins_after_a_discontinuity() {
    let source = Source::default();
    let (home, _) = dead(&source, 5_500);
    let edge = Feed::new(home.segmenter.header(), Limits::default());
    follow(&home.feed, &edge);
    let mut next = Home::after(&edge, 4, 1_700).unwrap();
    let last =
        next.feed.announced().last().map(|s| (s.open.msn, s.part_start(s.parts.len()))).unwrap();
    next.segmenter.identify(PUBLISH + 1);
    let mut out = Vec::new();
    next.segmenter.begin(now(9_000), &mut out);
    next.configure(&source);
    next.publish(out);
    for (at, sample) in numbered(&source) {
        next.push((9_000 + at, sample));
    }
    follow(&next.feed, &edge);
    let manifest = edge.manifest();
    let first = manifest.segment(last.0.next()).unwrap();
    assert!(first.open.discontinuity && first.starts_independent());
    let later = first.open.start.video.unwrap() - last.1.video.unwrap();
    assert!((1_700 * 90..1_800 * 90).contains(&later), "{later}");
    assert_eq!(manifest.mark().map(|m| m.publish), Some(PUBLISH + 1));
}

/// The decode times of one track of a feed, in milliseconds.
fn times_ms(feed: &Feed, track: TrackId) -> Vec<u64> {
    let per_ms = if track == TrackId::Video { 90 } else { 48 };
    let manifest = feed.announced();
    let frames = manifest
        .segments()
        .iter()
        .flat_map(|it| feed.segment_frames(it.open.msn, 0).unwrap().frames);
    frames.filter(|frame| frame.track == track).map(|frame| frame.dts / per_ms).collect()
}

#[test]
fn silence_keeps_up_after_a_move() {
    let source = Source::default();
    let mut pushes = numbered(&source);
    pushes.retain(|(at, sample)| sample.track == TrackId::Video || *at < 3_000);
    let mut home = Home::new(&source);
    pushes.iter().filter(|(at, _)| *at < 6_000).for_each(|push| home.push(push.clone()));
    let mut next = Home::after(&home.feed, 4, 0).unwrap();
    let (publish, from) = next.segmenter.wants().unwrap();
    next.segmenter.identify(publish);
    let mut out = Vec::new();
    assert!(next.segmenter.continue_push(&mut out));
    next.configure(&source);
    next.publish(out);
    pushes.into_iter().filter(|(_, it)| it.message_number >= from).for_each(|push| next.push(push));
    let [video, audio] =
        [TrackId::Video, TrackId::Audio].map(|it| times_ms(&next.feed, it).pop().unwrap());
    assert!(video > 11_000 && video - audio < 300, "video at {video} ms, audio at {audio} ms");
}

#[test]
fn late_audio_has_no_gap_when_its_encoder_reconnects() {
    let source = Source { audio_lag_ms: 500, ..Source::default() };
    let (mut home, pushes) = dead(&source, 4_000);
    let mut out = Vec::new();
    home.segmenter.begin(now(4_000), &mut out);
    home.configure(&source);
    home.publish(out);
    pushes.into_iter().for_each(|(at, sample)| home.push((4_000 + at, sample)));
    assert!(home.feed.announced().segments().iter().all(|it| !it.open.discontinuity));
    let audio = times_ms(&home.feed, TrackId::Audio);
    assert!(audio.last().is_some_and(|last| *last > 15_000));
    assert_eq!(audio.array_windows().find(|[before, after]| after - before > 22), None);
}

#[test]
fn segment_of_a_dead_home_keeps_its_name() {
    let source = Source { audio: None, ..Source::default() };
    let (mut home, pushes) = dead(&source, 4_000);
    let short = Feed::new(home.segmenter.header(), Limits::default());
    let long = Feed::new(home.segmenter.header(), Limits::default());
    let mut rest = pushes.iter().filter(|(at, _)| (4_000..6_300).contains(at)).cloned();
    // The donor has two parts of the open segment, another edge all of it and the start of the next.
    for push in rest.by_ref() {
        home.push(push);
        if home.feed.manifest().last().is_some_and(|s| s.parts.len() == 2) {
            break;
        }
    }
    follow(&home.feed, &short);
    rest.for_each(|push| home.push(push));
    follow(&home.feed, &long);
    let sealed = short.manifest().last().unwrap().open.msn;
    let before = long.manifest();
    let was = before.segment(sealed).unwrap();
    assert!(was.duration.is_some() && before.head().msn > sealed);
    let longer = long.segment(Epoch(3), sealed);

    let mut next = Home::after(&short, 4, 0).unwrap();
    follow(&next.feed, &long);
    assert_eq!(long.manifest().head(), before.head(), "nothing is taken back yet");
    let mut out = Vec::new();
    next.configure(&source);
    assert!(next.segmenter.continue_push(&mut out));
    next.publish(out);
    let from = next.segmenter.wants().unwrap().1;
    for push in pushes.iter().skip(usize::try_from(from).unwrap()) {
        next.push(push.clone());
    }
    follow(&next.feed, &long);
    let now = long.manifest();
    assert_eq!(now.segment(sealed).unwrap().name_epoch(), Epoch(4));
    assert_eq!(now.segment(sealed.next()).unwrap().open.epoch, Epoch(4));
    assert!(matches!(longer, Lookup::Ready(_)));
    assert_eq!(long.segment(Epoch(3), sealed), longer, "viewers that have its name still get it");
    let shorter = next.feed.segment(Epoch(4), sealed);
    assert!(matches!(&shorter, Lookup::Ready(parts) if parts.len() == 2), "{shorter:?}");
    assert_eq!(long.segment(Epoch(4), sealed), shorter);
    let void = was.parts.last().unwrap().part;
    assert!(matches!(long.part(Epoch(3), void), Lookup::Ready(_)));
}

#[test]
fn window_follows_an_edge_that_has_listed_replaced_entries() {
    let source = Source { audio: None, duration_ms: 20_000, ..Source::default() };
    let (donor, pushes) = dead(&source, 4_500);
    let mut next = Home::after(&donor.feed, 4, 0).unwrap();
    let head_at = |ms| dead(&source, ms).0.feed.manifest().head();
    let replaced =
        [3_000, 4_500, 4_900, 6_500].map(|ms| next.feed.manifest().replaces(head_at(ms)));
    assert_eq!(replaced, [false, false, true, true]);

    let late = head_at(6_500);
    next.segmenter.retire_through(late.msn);
    let mut out = Vec::new();
    next.configure(&source);
    assert!(next.segmenter.continue_push(&mut out));
    next.publish(out);
    let from = usize::try_from(next.segmenter.wants().unwrap().1).unwrap();
    let first = next.feed.manifest().window().first;
    for push in &pushes[from..] {
        next.push(push.clone());
        let manifest = next.feed.manifest();
        let later = manifest.segments().iter().filter(|segment| segment.open.msn > late.msn);
        let ticks: u32 = later.filter_map(|segment| segment.duration).sum();
        if ticks >= 3 * manifest.header().constants.unwrap().target_duration_s * 90_000 {
            return assert_eq!(manifest.window().first, late.msn.next());
        }
        assert_eq!(manifest.window().first, first, "the playlist would be too short");
        assert!(manifest.replaces(late));
    }
    panic!("the stream is too short");
}

#[test]
fn unlisted_stream_is_not_taken_over() {
    let source = Source::default();
    let (home, _) = dead(&source, 900);
    assert!(Home::after(&home.feed, 4, 0).is_none(), "nothing was listed yet");
    let (mut home, _) = dead(&source, 5_000);
    assert!(Home::after(&home.feed, 3, 0).is_none(), "the same epoch");
    let mut out = Vec::new();
    home.segmenter.end(&mut out);
    home.publish(out);
    assert!(Home::after(&home.feed, 4, 0).is_none(), "it was over");
}
