//! Sound or picture that is missing: the other goes on, and no track ever lacks data.

use bytes::Bytes;
use proptest::prelude::*;

use super::source::{Push, Source, audio_track, is_silence, video_track};
use super::{Room, Segment};
use crate::codec::aac::AudioConfig;
use crate::frame::Frame;
use crate::track::TrackId;
use crate::warning::Warning;

/// A room that takes the pushes of a source for which `sent` is true.
fn room(source: &Source, sent: impl Fn(TrackId, u64) -> bool) -> Room {
    let mut room = Room::new();
    room.begin();
    room.segmenter.configure(video_track(0), None);
    room.segmenter.configure(audio_track(48_000), None);
    push(&mut room, source.pushes(0), sent);
    room
}

fn push(room: &mut Room, mut pushes: Vec<Push>, sent: impl Fn(TrackId, u64) -> bool) {
    pushes.retain(|(_, s)| sent(s.track, u64::from(s.timestamp_ms)));
    pushes.into_iter().for_each(|p| room.push(p));
}

/// The longest time without data of a track between its first frame and its last, in its ticks.
fn longest_hole(room: &Room, track: TrackId) -> u64 {
    let mut end = None::<u64>;
    let mut longest = 0;
    for segment in room.segments() {
        for (i, part) in segment.parts.iter().enumerate() {
            let from = if i == 0 { 0 } else { segment.parts[i - 1].frames_end as usize };
            let frames = &segment.frames[from..part.frames_end as usize];
            let Some(first) = frames.iter().find(|f| f.track == track) else { continue };
            longest = longest.max(end.map_or(0, |end| first.dts.saturating_sub(end)));
            end = part.end.get(track);
        }
    }
    longest
}

fn all_start_with_key(segments: &[Segment]) -> bool {
    segments.iter().all(|s| s.starts_with_key(false))
}

#[test]
fn muted_microphone_is_filled_with_silence() {
    let source = Source { duration_ms: 20_000, ..Source::default() };
    let mut room =
        room(&source, |track, ms| track == TrackId::Video || !(5_000..14_000).contains(&ms));
    room.end();
    let counters = room.counters();
    assert_eq!((counters.dropped(), counters.discontinuities), (0, 0), "{counters:?}");
    assert!(counters.silent_frames.abs_diff(9 * 48_000 / 1024) <= 1, "{counters:?}");
    let audio = room.all_frames(TrackId::Audio);
    assert!(audio.windows(2).all(|pair| pair[1].dts - pair[0].dts == 1024), "one after the other");
    // Sound that returns is where it belongs, to half a frame.
    let last = audio.last().unwrap();
    let i = u64::from_be_bytes(last.payload[..8].try_into().unwrap());
    assert!(last.dts.abs_diff(i * 1024) <= 512);
    room.oracle.check_steady(&counters);
}

#[test]
fn late_audio_is_waited_for() {
    for audio_lag_ms in [120, 700, 950] {
        let source = Source { audio_lag_ms, ..Source::default() };
        let mut room = room(&source, |_, _| true);
        room.end();
        let counters = room.counters();
        assert_eq!((counters.silent_frames, counters.dropped()), (0, 0), "{audio_lag_ms}");
    }
}

#[test]
fn bursty_audio_is_kept() {
    let source = Source { duration_ms: 30_000, ..Source::default() };
    let mut pushes = source.pushes(0);
    for (at, _) in pushes.iter_mut().filter(|(_, s)| s.track == TrackId::Audio) {
        *at = *at / 2_000 * 2_000 + 2_000;
    }
    pushes.sort_by_key(|(at, _)| *at);
    let mut room = Room::new();
    room.begin();
    room.segmenter.configure(video_track(0), None);
    room.segmenter.configure(audio_track(48_000), None);
    push(&mut room, pushes, |_, _| true);
    room.end();
    let counters = room.counters();
    let lump = 2 * 48_000 / 1024 + 1;
    assert!(counters.dropped() <= lump && counters.silent_frames <= lump, "{counters:?}");
}

#[test]
fn audio_returns_with_frozen_timestamps() {
    let source = Source { duration_ms: 24_000, ..Source::default() };
    let mut pushes = source.pushes(0);
    pushes.retain(|(at, s)| s.track == TrackId::Video || !(5_000..15_000).contains(at));
    for (_, sample) in pushes.iter_mut().filter(|(at, _)| *at >= 15_000) {
        sample.timestamp_ms -= if sample.track == TrackId::Audio { 10_000 } else { 0 };
    }
    let mut room = room(&Source { duration_ms: 0, ..source }, |_, _| true);
    push(&mut room, pushes, |_, _| true);
    room.end();
    let counters = room.counters();
    assert_eq!((counters.dropped(), counters.discontinuities), (0, 0), "{counters:?}");
    assert!(longest_hole(&room, TrackId::Audio) <= 1024);
    assert!(room.frames(TrackId::Audio).last().unwrap().dts > 23 * 48_000);
}

/// After a loss, video returns at a key frame, later than the audio.
#[test]
fn outage_of_both_tracks_keeps_the_lip_sync() {
    let index = |frame: &Frame| u64::from_be_bytes(frame.payload[..8].try_into().unwrap());
    for (from, length) in (6_100..8_000).step_by(300).zip([400, 1_300, 2_400, 3_000].repeat(2)) {
        for (audio_lag_ms, key_ms) in [(0, 2_000), (300, 2_000), (0, 1), (300, 1)] {
            let source = Source { duration_ms: 20_000, audio_lag_ms, ..Source::default() };
            let mut room = room(&source, |track, ms| {
                let step = if track == TrackId::Video { key_ms } else { 1 };
                !(from..u64::next_multiple_of(from + length, step)).contains(&ms)
            });
            room.end();
            let [video, audio] =
                [TrackId::Video, TrackId::Audio].map(|it| *room.frames(it).last().unwrap());
            let video_ms = (index(video) * 3_000 - video.dts) / 90;
            let audio_ms = (index(audio) * 1_024).saturating_sub(audio.dts) / 48;
            let case = format!("{length} ms from {from}, lag {audio_lag_ms}, keys {key_ms}");
            assert!(video_ms.abs_diff(audio_ms) <= 60, "{case}: {video_ms} and {audio_ms}");
        }
    }
}

/// Chromium stalls at a hole of 30 ms.
#[test]
fn outage_is_not_blamed_on_the_key_frame_interval() {
    let source = Source { duration_ms: 24_000, ..Source::default() };
    for (from_ms, outage_ms) in [(15_900, 300), (15_500, 900), (15_500, 3_000), (14_200, 4_500)] {
        for keeps_audio in [false, true] {
            let room = room(&source, |track, ms| {
                (keeps_audio && track == TrackId::Audio)
                    || !(from_ms..from_ms + outage_ms).contains(&ms)
            });
            assert_eq!(room.segmenter.warnings(), [], "{from_ms} + {outage_ms}, {keeps_audio}");
        }
    }
}

#[test]
fn next_publisher_continues_the_audio_without_a_hole() {
    for short_ms in (0..120).step_by(10) {
        let source = Source { duration_ms: 4_000, ..Source::default() };
        let mut room = room(&source, |track, ms| track == TrackId::Video || ms < 4_000 - short_ms);
        room.publish(&source);
        room.end();
        assert_eq!((room.counters().discontinuities, longest_hole(&room, TrackId::Audio)), (0, 0));
    }
}

#[test]
fn late_audio_follows_the_silence() {
    for from in [3_000, 3_007, 3_013] {
        let mut room = room(&Source::default(), |track, ms| track == TrackId::Video || ms >= from);
        room.end();
        let audio = room.all_frames(TrackId::Audio);
        assert!(audio.windows(2).all(|pair| pair[1].dts - pair[0].dts == 1024), "from {from}");
    }
}

#[test]
fn empty_audio_is_silence() {
    let mut room = room(&Source::default(), |_, _| true);
    let mut pushes = Source { start_stamp: 12_000, ..Source::default() }.pushes(12_000);
    for (_, sample) in pushes.iter_mut().filter(|(_, s)| s.track == TrackId::Audio) {
        sample.payload = Bytes::new();
    }
    push(&mut room, pushes, |_, _| true);
    room.end();
    assert_eq!((room.counters().dropped(), room.counters().silent_frames), (0, 0));
    assert!(is_silence(room.all_frames(TrackId::Audio).last().unwrap()));
}

#[test]
fn video_without_audio_has_a_silent_track() {
    let source = Source { audio: None, ..Source::default() };
    let mut room = Room::new();
    room.publish(&source);
    assert_eq!(room.segmenter.tracks(), [video_track(0), AudioConfig::usual().track()]);
    assert_eq!(room.segmenter.warnings(), [Warning::NoSound]);
    // Another publish brings sound of the same kind, written as ffmpeg does.
    room.publisher_lost();
    assert_eq!(room.segmenter.warnings(), []);
    room.begin();
    room.segmenter.configure(video_track(0), None);
    let written = Bytes::from_static(&[0x11, 0x90, 0x56, 0xe5, 0x00]);
    room.segmenter.configure(AudioConfig::parse(&written).unwrap().track(), None);
    push(&mut room, Source::default().pushes(13_000), |_, _| true);
    assert_eq!(room.segmenter.warnings(), []);
    room.end();
    assert!(room.segments().iter().all(|s| s.open.config == 1));
    assert!(longest_hole(&room, TrackId::Audio) <= 1024);
}

#[test]
fn silence_bridges_an_audio_change() {
    let source = |from: u32, rate| Source {
        audio: Some(rate),
        start_stamp: from,
        duration_ms: 5_000,
        ..Source::default()
    };
    let mut room = room(&source(0, 48_000), |_, _| true);
    room.segmenter.configure(audio_track(44_100), None);
    let mut pushes = source(5_000, 44_100).pushes(5_000);
    // The key frame that it waits for comes after a second.
    pushes.iter_mut().for_each(|(at, s)| s.key &= s.track == TrackId::Audio || *at >= 6_000);
    pushes.iter_mut().for_each(|(at, s)| s.key |= *at == 6_000);
    push(&mut room, pushes, |_, _| true);
    room.end();
    let change = room.segments().iter().position(|s| s.open.config == 2).unwrap();
    let before = room.segments()[change - 1].frames.iter().rfind(|f| f.track == TrackId::Audio);
    assert!(is_silence(before.unwrap()));
    assert!(before.unwrap().dts.abs_diff(6 * 48_000) <= 2 * 1024, "{before:?}");
    let counters = room.counters();
    assert!(counters.silent_frames.abs_diff(47) <= 3, "{counters:?}");
}

#[test]
fn last_key_frame_repeats_without_video() {
    let source = Source { duration_ms: 40_000, ..Source::default() };
    let off = |track, ms| track == TrackId::Audio || !(8_500..31_500).contains(&ms);
    let mut room = room(&source, off);
    room.end();
    let counters = room.counters();
    assert_eq!((counters.discontinuities, counters.reanchored, counters.lost_grid), (0, 0, 0));
    assert_eq!(counters.dropped(), counters.dropped_held, "{counters:?}");
    assert_eq!(counters.dropped_held, 15, "until the key frame at 32 s");
    assert!((19..=24).contains(&counters.held_frames), "{counters:?}");
    let held = |s: &Segment| s.open.start.video.is_some_and(|v| v >= 11 * 90_000);
    let later: Vec<_> = room.segments().iter().filter(|s| held(s)).cloned().collect();
    assert!(all_start_with_key(&later));
    assert!(
        longest_hole(&room, TrackId::Video) <= 3_000,
        "{}",
        longest_hole(&room, TrackId::Video)
    );
    assert!(longest_hole(&room, TrackId::Audio) == 0);
    let key = room.frames(TrackId::Video).into_iter().rev().find(|f| f.key).unwrap().dts;
    assert_eq!(key, 38 * 90_000, "time is as it was");
}

#[test]
fn short_stalls_repeat_no_frame() {
    let source = Source { duration_ms: 20_000, ..Source::default() };
    for to in [5_700, 6_300, 6_900] {
        let mut room =
            room(&source, |track, ms| track == TrackId::Audio || !(5_200..to).contains(&ms));
        room.end();
        let counters = room.counters();
        assert_eq!((counters.held_frames, counters.dropped()), (0, 0), "{to}: {counters:?}");
        assert!(longest_hole(&room, TrackId::Video) <= 3_000, "{to}");
    }
}

#[test]
fn low_frame_rate_is_not_a_stall() {
    // A screen that sends a picture every three seconds, and few key frames.
    let source = Source { duration_ms: 60_000, gop: 1_000, ..Source::default() };
    let room = room(&source, |track, ms| track == TrackId::Audio || ms < 5_000 || ms % 3_000 == 0);
    let counters = room.counters();
    assert!(counters.held_frames <= 14 && counters.dropped_held <= 4, "{counters:?}");
    assert_eq!(room.frames(TrackId::Video).last().unwrap().dts, 54 * 90_000);
}

#[test]
fn publish_without_video_repeats_the_last_frame() {
    let mut room = room(&Source { duration_ms: 5_000, ..Source::default() }, |_, _| true);
    room.publisher_lost();
    room.now_ms += 2_000;
    room.begin();
    room.segmenter.configure(audio_track(48_000), None);
    let from = room.segments().len();
    let source = Source { fps: None, duration_ms: 12_000, ..Source::default() };
    push(&mut room, source.pushes(7_000), |_, _| true);
    assert_eq!(room.segmenter.tracks().len(), 2);
    assert_eq!(room.segmenter.warnings(), [Warning::NoPicture]);
    room.end();
    assert!(room.segments().len() > from + 9 && all_start_with_key(room.segments()));
    assert!(room.segments().iter().all(|s| s.open.config == 1));
    assert_eq!(room.counters().dropped(), 0);
}

#[test]
fn announced_video_is_waited_for() {
    let source = Source { duration_ms: 12_000, ..Source::default() };
    let mut room = room(&source, |track, ms| track == TrackId::Audio || ms >= 4_000);
    assert_eq!(room.segmenter.tracks().len(), 2);
    room.end();
    assert!(room.segments().iter().all(|s| s.open.config == 1));

    // Video that never comes does not keep the sound for long.
    let mut room = Room::new();
    room.begin();
    room.segmenter.configure(video_track(0), None);
    room.segmenter.configure(audio_track(48_000), None);
    push(&mut room, Source { fps: None, ..source }.pushes(0), |_, _| true);
    assert_eq!(room.segmenter.tracks(), [audio_track(48_000)]);
    room.end();
    assert_eq!((room.counters().dropped(), room.counters().held_frames), (0, 0));
}

#[test]
fn video_of_a_running_feed_is_waited_for() {
    // Its first key frame, with the configuration, comes after 8 s or not at all.
    for (key_ms, tracks) in [(8_000, 2), (u32::MAX, 1)] {
        let mut room = Room::new();
        room.begin();
        room.segmenter.configure(audio_track(48_000), None);
        for (at_ms, sample) in (Source { duration_ms: 14_000, ..Source::default() }).pushes(0) {
            if sample.track == TrackId::Video {
                if sample.timestamp_ms < key_ms {
                    room.segmenter.expect_video(super::now(at_ms), Some(sample.timestamp_ms));
                    continue;
                }
                room.segmenter.configure(video_track(0), None);
            }
            room.push((at_ms, sample));
        }
        assert_eq!(room.segmenter.tracks().len(), tracks);
        room.end();
        assert!(room.segments().iter().all(|s| s.open.config == 1));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Microphone and camera go off and on at will: the tracks stay, and neither lacks data for long.
    #[test]
    fn tracks_have_no_gaps(
        mic in proptest::collection::vec(200_u64..6_000, 1..12),
        camera in proptest::collection::vec(200_u64..9_000, 1..8),
        gop in 10_u64..90,
        audio_lag_ms in 0_i64..60,
    ) {
        // On and off take turns.
        let is_on = |spans: &[u64], ms: u64| {
            let ends = spans.iter().scan(1_500, |end, span| { *end += span; Some(*end) });
            ends.filter(|end| *end <= ms).count() % 2 == 0
        };
        let source = Source { duration_ms: 40_000, gop, audio_lag_ms, ..Source::default() };
        // With both off nothing comes, and there is nothing to go by.
        let sent = |track, ms| match track {
            TrackId::Audio => is_on(&mic, ms) || !is_on(&camera, ms),
            TrackId::Video => is_on(&camera, ms),
        };
        let mut room = room(&source, sent);
        room.end();
        let counters = room.counters();
        prop_assert!(room.segments().iter().all(|s| s.open.config == 1));
        prop_assert_eq!((counters.discontinuities, counters.reanchored), (0, 0), "{:?}", counters);
        prop_assert!(longest_hole(&room, TrackId::Audio) <= 1024, "{}", longest_hole(&room, TrackId::Audio));
        let hole = longest_hole(&room, TrackId::Video);
        prop_assert!(hole <= 45_000, "{}", hole);
        let real = |f: &&&Frame| !is_silence(f);
        for frame in room.frames(TrackId::Audio).iter().filter(real) {
            let i = u64::from_be_bytes(frame.payload[..8].try_into().unwrap());
            prop_assert!(frame.dts.abs_diff(i * 1024) <= 61 * 48, "{} for {}", frame.dts, i * 1024);
        }
    }
}
