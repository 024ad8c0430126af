//! Renditions beside the stream of a real segmenter: both playlists against the checker, and against each other.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::clip;
use crate::feed::{Feed, Limits, Lookup, Read, Start};
use crate::manifest::{Epoch, Head, Status};
use crate::playlist::check::Checker;
use crate::playlist::{self, Form, Playlist};
use crate::segmenter::{Identity, Now, Segmenter, Settings};
use crate::track::Tracks;

const FPS: u32 = 30;
const GOP: u32 = 30;
const VP9_RECORD: &[u8] = &[1, 0, 0, 0, 0, 11, 0x82, 2, 2, 2, 0, 0];

/// A room whose encoder sends a second video track as track 1.
struct Room {
    segmenter: Segmenter,
    set: RenditionSet,
    source: Feed,
    low: Feed,
    checkers: [Checker; 3],
    /// The newest parts that they have seen.
    heads: [Option<Head>; 3],
    out: Vec<Output>,
    now_ms: u64,
    messages: u64,
    /// Composition offset of the source's pictures.
    cts_ms: i32,
}

/// The clip's video track with another height.
fn low_track() -> Track {
    let mut track = clip::clip().0.track(TrackId::Video).unwrap().clone();
    track.params = Params::Video { width: 160, height: 90 };
    track
}

fn sample(track: TrackId, stamp: u32, key: bool, message_number: u64) -> Sample {
    let len = if key { 400 } else { 40 };
    let payload = clip::blank(len);
    Sample { track, timestamp_ms: stamp, cts_ms: 0, key, payload, message_number }
}

impl Room {
    fn new() -> Self {
        Self::with(Settings::default(), 3, None)
    }

    /// A home of `epoch`, that goes on with what its subscribers have.
    fn with(settings: Settings, epoch: u64, edges: Option<(Feed, Feed)>) -> Self {
        let identity = Identity { epoch: Epoch(epoch), generation: 1, msn_base: 1_000 };
        let taken = edges.as_ref().and_then(|(source, _)| {
            Segmenter::take_over(settings, identity, &source.manifest(), 500)
        });
        let (segmenter, entries) =
            taken.unwrap_or_else(|| (Segmenter::new(settings, identity), Vec::new()));
        let new = || Feed::new(segmenter.header(), Limits::default());
        let low = Header { constants: None, ..segmenter.header() };
        let (source, low) = edges.unwrap_or_else(|| (new(), Feed::new(low, Limits::default())));
        source.apply(entries).unwrap();
        Self {
            set: RenditionSet::new(&source.announced()),
            segmenter,
            source,
            low,
            checkers: Default::default(),
            heads: [None; 3],
            out: Vec::new(),
            now_ms: 0,
            messages: 0,
            cts_ms: 0,
        }
    }

    fn now(&self) -> Now {
        Now { mono_ms: self.now_ms, unix_ms: 1_795_300_000_000 + self.now_ms }
    }

    fn begin(&mut self) {
        self.set.begin();
        self.segmenter.identify(9);
        let now = self.now();
        self.segmenter.begin(now, &mut self.out);
        for track in clip::clip().0.tracks {
            self.segmenter.configure(track, None);
        }
        self.settle();
    }

    /// Pushes so many frames with stamps from `from` on, and those of the other track as `other` has them: each with
    /// its stamp, after the frame of the first with the same number.
    fn push(&mut self, from: u32, frames: u32, other: impl Fn(u32) -> Option<Sample>) {
        let mut sound = 0;
        for index in 0..frames {
            let stamp = (index * 1000 + FPS / 2) / FPS;
            while sound * 1024 / 48 <= stamp {
                let stamp = from.wrapping_add(sound * 1024 / 48);
                self.take(sample(TrackId::Audio, stamp, true, self.messages));
                sound += 1;
            }
            let stamp = from.wrapping_add(stamp);
            let picture = sample(TrackId::Video, stamp, index.is_multiple_of(GOP), self.messages);
            self.take(Sample { cts_ms: self.cts_ms, ..picture });
            if let Some(sample) = other(index) {
                let timestamp_ms = from.wrapping_add(sample.timestamp_ms);
                self.set.push(1, Sample { timestamp_ms, ..sample });
            }
            self.settle();
            self.now_ms += u64::from(1000 / FPS);
        }
    }

    fn take(&mut self, sample: Sample) {
        self.messages += 1;
        let now = self.now();
        self.segmenter.push(now, sample, &mut self.out);
        self.settle();
    }

    fn leave(&mut self) {
        self.segmenter.publisher_lost(&mut self.out);
        self.settle();
        self.set.flush();
        self.settle();
    }

    fn settle(&mut self) {
        let mut outputs = Vec::new();
        for output in std::mem::take(&mut self.out) {
            let listed = self.set.follow(&output);
            outputs.push(output);
            outputs.extend(listed.map(Output::Entry));
        }
        fill(&self.source, outputs);
        for (name, outputs) in self.set.outputs() {
            assert_eq!(name, "90p");
            fill(&self.low, outputs);
        }
        let lists = [
            (&self.source, Playlist::MAIN),
            (&self.source, Playlist::AUDIO),
            (&self.low, Playlist { name: "90p", tracks: Tracks::All }),
        ];
        let epoch = self.segmenter.header().epoch;
        let checkers = self.checkers.iter_mut().zip(&mut self.heads);
        for ((checker, head), (feed, list)) in checkers.zip(lists) {
            let manifest = feed.manifest();
            // What an earlier home has said stays published until there is something new.
            let is_old = manifest.header().epoch != epoch || *head == Some(manifest.head());
            if !manifest.is_playable() || is_old {
                continue;
            }
            *head = Some(manifest.head());
            let text = playlist::render(&manifest, list, Form::Full).unwrap();
            if let Err(found) = checker.observe(&text) {
                panic!("{found:?} in\n{text}");
            }
        }
    }

    /// Checks that both have the same segments and parts, of which all can be rendered, and returns the rendition's
    /// frames.
    fn frames(&self) -> Vec<Frame> {
        let (source, low) = (self.source.manifest(), self.low.manifest());
        assert_eq!(source.head(), low.head(), "as far as the source");
        let sequence = |manifest: &Manifest, tags: usize| {
            manifest.window().discontinuity_sequence + tags as u64
        };
        let left = source.segments().iter().take_while(|s| s.open.msn < low.window().first);
        let left = left.filter(|segment| segment.open.discontinuity).count();
        assert_eq!(sequence(&low, 0), sequence(&source, left));
        let mut frames = Vec::new();
        for segment in low.segments() {
            let of_source = source.segment(segment.open.msn).unwrap();
            let open = |open: crate::manifest::SegmentOpen| {
                (open.epoch, open.discontinuity, open.pdt_ms, open.first_part)
            };
            assert_eq!(open(segment.open), open(of_source.open));
            assert_eq!(segment.duration, of_source.duration);
            let parts = |s: &crate::manifest::SegmentMeta| -> Vec<_> {
                s.parts.iter().map(|part| (part.part, part.duration)).collect()
            };
            assert_eq!(parts(segment), parts(of_source));
            for part in &segment.parts {
                let Lookup::Ready(part) = self.low.part(segment.open.epoch, part.part) else {
                    panic!("{part:?} is not there");
                };
                part.fmp4().unwrap();
                part.rendition(Tracks::Audio).unwrap();
                frames.extend_from_slice(&part.frames);
            }
        }
        frames
    }

    fn is_listed(&self) -> bool {
        self.source.manifest().renditions().listed().any(|rendition| rendition.name == "90p")
    }
}

fn fill(feed: &Feed, outputs: Vec<Output>) {
    let mut batch = Vec::new();
    for output in outputs {
        match output {
            Output::Entry(entry) => batch.push(entry),
            Output::Frame { msn, frame } => {
                feed.apply(std::mem::take(&mut batch)).unwrap();
                assert!(feed.push_next(msn, frame).unwrap());
            }
        }
    }
    feed.apply(batch).unwrap();
}

/// The other track's frame with this number, in step with the first track.
fn in_step(index: u32) -> Option<Sample> {
    let stamp = (index * 1000 + FPS / 2) / FPS;
    Some(Sample {
        payload: Bytes::from_static(b"low"),
        ..sample(TrackId::Video, stamp, index.is_multiple_of(GOP), 0)
    })
}

fn own(frames: &[Frame]) -> Vec<&Frame> {
    frames.iter().filter(|frame| frame.payload == "low").collect()
}

#[test]
fn rendition_is_cut_like_its_source() {
    let mut room = Room::new();
    room.begin();
    assert!(room.set.configure(1, low_track(), None));
    room.push(0, 130, in_step);
    room.leave();
    let frames = room.frames();
    assert_eq!(own(&frames).len(), 130, "none is lost");
    let grid = own(&frames).iter().enumerate().all(|(i, frame)| frame.dts == i as u64 * 3_000);
    assert!(grid, "each is at its place on the source's grid");
    assert!(room.is_listed());
    let text = playlist::multivariant(&room.source.manifest(), "c", None).unwrap();
    playlist::check::multivariant(&text).unwrap();
    assert!(text.contains("RESOLUTION=160x90") && text.contains("\nc/90p.m3u8\n"), "{text}");
    assert!(text.ends_with(",CODECS=\"mp4a.40.2\",CLOSED-CAPTIONS=NONE\nc/audio.m3u8\n"), "{text}");
    let query = Some("audio_only=false&token=t");
    let text = playlist::multivariant(&room.source.manifest(), "c", query).unwrap();
    assert!(text.ends_with("\nc/90p.m3u8?token=t\n"), "{text}");
}

#[test]
fn track_with_other_b_frames_shows_its_own_pictures() {
    for (source_cts_ms, own_cts_ms) in [(67, 0), (0, 67), (33, 100)] {
        let mut room = Room { cts_ms: source_cts_ms, ..Room::new() };
        room.begin();
        room.set.configure(1, low_track(), None);
        room.push(1_000, 240, |index| {
            let sample = in_step(index)?;
            let timestamp_ms = sample.timestamp_ms.wrapping_add_signed(source_cts_ms - own_cts_ms);
            Some(Sample { timestamp_ms, cts_ms: own_cts_ms, ..sample })
        });
        assert!(room.is_listed());
        room.leave();
        // The second key frame shows the shift at the latest.
        let mut frames = room.frames();
        frames.retain(|frame| frame.track == TrackId::Video && frame.dts >= 60 * 3_000);
        let cts = source_cts_ms.max(own_cts_ms) * 3 / 100 * 3_000;
        let found = own(&frames).into_iter().map(|frame| (frame.dts, frame.cts, frame.key));
        let expected = (60..240).map(|index| (index * 3_000, cts, index % u64::from(GOP) == 0));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected), "{source_cts_ms} {own_cts_ms}");
    }
}

#[test]
fn track_whose_key_frames_are_not_aligned_is_not_listed() {
    let mut room = Room::new();
    room.begin();
    room.set.configure(1, low_track(), None);
    room.push(0, 150, |index| Some(Sample { key: index % GOP == 10, ..in_step(index)? }));
    assert!(!room.is_listed());
    assert_eq!(Vec::from_iter(room.set.warnings()), [Warning::UnalignedTrack("90p".into())]);
    room.push(5_000, 90, in_step);
    assert!(room.is_listed() && room.set.warnings().next().is_none());
}

#[test]
fn rendition_holds_its_own_picture_while_the_publisher_is_away() {
    let mut room = Room::new();
    room.begin();
    room.set.configure(1, low_track(), None);
    room.push(0, 90, in_step);
    room.leave();
    let before = room.frames().len();
    for _ in 0..80 {
        room.now_ms += 100;
        let now = room.now();
        room.segmenter.fill_absence(now, &mut room.out);
        room.settle();
    }
    room.leave();
    let frames = room.frames().split_off(before);
    let pictures = frames.iter().filter(|frame| frame.track == TrackId::Video).count();
    assert!(pictures >= 4 && own(&frames).len() == pictures, "{frames:?}");
    assert!(room.is_listed());
}

#[test]
fn late_track_delays_its_rendition_alone() {
    let mut room = Room::new();
    room.begin();
    room.set.configure(1, low_track(), None);
    room.push(0, 100, |index| in_step(index.checked_sub(20)?));
    let (source, low) = (room.source.manifest().head(), room.low.manifest().head());
    assert!(low < source && low.msn.0 + 1 >= source.msn.0, "{low:?} {source:?}");
    room.leave();
    assert_eq!(
        own(&room.frames()).len(),
        80 + 1,
        "the last key frame fills the rest of the segment"
    );
}

#[test]
fn rendition_never_shows_another_codec() {
    let mut room = Room::new();
    room.begin();
    let track = Track { codec: crate::codec::Codec::Vp9, config: VP9_RECORD.into(), ..low_track() };
    room.set.configure(1, track, None);
    room.push(0, 240, |index| in_step(index).filter(|_| index < 60));
    room.leave();
    let frames = room.frames();
    let pictures = frames.iter().filter(|frame| frame.track == TrackId::Video).count();
    assert_eq!((own(&frames).len(), pictures), (90, 90), "60 frames, then one in each of 30 parts");
}

#[test]
fn new_configuration_waits_for_its_key_frame() {
    let mut room = Room::new();
    room.begin();
    let track = Track { codec: crate::codec::Codec::Vp9, config: VP9_RECORD.into(), ..low_track() };
    room.set.configure(1, track.clone(), None);
    room.push(0, 60, in_step);
    let wider = Track { params: Params::Video { width: 200, height: 90 }, ..track.clone() };
    room.set.configure(1, wider.clone(), None);
    room.push(2_000, 60, |index| in_step(index).filter(|_| index >= GOP));
    room.leave();
    let manifest = room.low.manifest();
    let tracks: Vec<_> = manifest.segments().iter().map(|s| &s.config.tracks[0]).collect();
    assert_eq!(tracks, [&track, &track, &track, &wider]);
}

#[test]
fn rendition_without_its_track_shows_the_source() {
    let mut room = Room::new();
    room.begin();
    room.set.configure(1, low_track(), None);
    room.push(0, 240, |index| in_step(index).filter(|_| index < 65));
    assert!(!room.is_listed(), "players that begin now do not find it");
    assert!(!room.source.manifest().renditions().video.is_empty(), "others still do");
    room.leave();
    let frames = room.frames();
    assert_eq!(
        own(&frames).len(),
        65 + 4,
        "its key frame fills each part up to the end of the segment"
    );
    let pictures = frames.iter().filter(|frame| frame.track == TrackId::Video).count();
    assert_eq!(pictures, 240 - 25 + 4, "from the next key frame on");
}

#[test]
fn rendition_goes_on_with_the_next_push() {
    let mut room = Room::new();
    room.begin();
    room.set.configure(1, low_track(), None);
    room.push(u32::MAX - 1_000, 90, in_step);
    room.leave();
    room.begin();
    assert!(room.set.configure(1, low_track(), None));
    room.push(5_000, 60, in_step);
    room.leave();
    assert_eq!(own(&room.frames()).len(), 150);
    assert!(room.is_listed());
}

#[test]
fn numbers_go_on_at_the_next_home() {
    let mut room = Room::new();
    room.begin();
    room.set.configure(1, low_track(), None);
    room.push(0, 100, in_step);
    let before = room.low.manifest().head();
    let Room { source, low, checkers, .. } = room;
    let mut next = Room::with(Settings::default(), 7, Some((source, low)));
    let [source, audio, _] = checkers;
    // The next home does not know the rendition's past: its playlist has the new segments alone.
    next.checkers = [source, audio, Checker::new()];
    next.begin();
    next.set.configure(1, low_track(), None);
    next.push(50_000, 100, in_step);
    next.leave();
    assert!(next.low.manifest().head() > before);
    assert_eq!(own(&next.frames()).len(), 100);
    next.segmenter.end(&mut next.out);
    next.settle();
    assert_eq!(next.low.manifest().status(), Status::Ended);
}

/// The home dies at each frame of a segment, while the rendition is in step or lags behind the source.
#[test]
fn reader_continues_after_a_failover_at_every_phase() {
    for (frames, lag) in (3 * GOP..4 * GOP + 12).flat_map(|n| [(n, 0), (n, 4), (n, 12)]) {
        let mut room = Room::new();
        room.begin();
        room.set.configure(1, low_track(), None);
        room.push(0, frames, |index| in_step(index.checked_sub(lag)?));
        let Room { source, low, checkers: [all, audio, _], .. } = room;
        let mut cursor = low.cursor(Start::LatestKey).unwrap();
        while let Read::Frames(_) = low.read(&mut cursor, 64) {}

        let mut next = Room::with(Settings::default(), 7, Some((source, low)));
        next.checkers = [all, audio, Checker::new()];
        next.begin();
        next.set.configure(1, low_track(), None);
        next.push(50_000, GOP + 10, in_step);
        next.leave();
        let mut read = Vec::new();
        loop {
            match next.low.read(&mut cursor, 64) {
                Read::Frames(timed) => read.extend(timed.into_iter().map(|it| it.frame)),
                Read::Stalled | Read::Behind if next.low.skip(&mut cursor) => {}
                _ => break,
            }
        }
        let video = own(&read);
        let is_decodable = video.first().is_some_and(|frame| frame.key);
        assert!(
            is_decodable && video.len() >= 10,
            "{} frames after {frames}, lag {lag}",
            video.len()
        );
    }
}

#[test]
fn older_nodes_are_told_of_no_rendition() {
    let settings = Settings { render_version: RENDITIONS_SINCE - 1, ..Settings::default() };
    let mut room = Room::with(settings, 3, None);
    room.checkers = Default::default();
    let identity = room.source.manifest();
    assert!(!playlist::has_audio(&identity));
    assert!(!room.set.configure(1, low_track(), None));
    room.segmenter.identify(9);
    let now = room.now();
    room.segmenter.begin(now, &mut room.out);
    room.settle();
    let entries = room.source.announced().dump();
    assert!(!entries.iter().any(|entry| matches!(entry, Entry::Renditions(_))));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    /// Whatever the other track sends, its rendition has the parts of the source, and all of them play.
    #[test]
    fn any_track_yields_whole_parts(
        others in prop::collection::vec(
            prop::option::weighted(0.9, (any::<bool>(), -200i32..200, any::<bool>())), 120),
    ) {
        let mut room = Room::new();
        room.begin();
        room.set.configure(1, low_track(), None);
        room.push(0, 120, |index| {
            let (is_key, off, is_off) = others[index as usize]?;
            let sample = in_step(index)?;
            let off = if is_off { off } else { 0 };
            let timestamp_ms = sample.timestamp_ms.wrapping_add_signed(off);
            Some(Sample { key: sample.key || is_key, timestamp_ms, ..sample })
        });
        room.leave();
        room.frames();
    }
}
