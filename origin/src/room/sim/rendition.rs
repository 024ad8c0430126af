//! A rendition in the simulation: its maker, and an FLV viewer of it at every edge.
//!
//! The transcoder is a model that returns the source's frames late, each marked with its job. It starts where the
//! real job does, by [`transcode::Start`].

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;

use media::codec::nal::{Cue, NalCodec};
use media::feed::{Cursor, Feed, Read, Start};
use media::frame::Frame;
use media::manifest::Status;
use media::packet::Packet;
use media::rendition::{Transcoded, timeline_stamp};
use media::segmenter::Sample;
use media::track::{Params, Track, TrackId};
use wire::Rendition;

use super::check::Checker;
use super::edge::Edge;
use super::nemesis::Fault;
use super::{CHAOS_MS, Card, EDGES, FEW_SEEDS, World, card, from_environment};

/// Time for a transcoder's first frame, and for each later one.
const START_MS: u64 = 300;
const LAG_MS: u64 = 150;

/// Time without a frame after which a viewer skips missing bytes.
const STALL_MS: u64 = 4_000;

/// The name of both kinds: the card has 720 lines.
pub(super) fn name() -> Rendition {
    Rendition::new("720p").unwrap()
}

/// The rendition of a run.
#[derive(Default)]
pub(super) struct Watched {
    is_transcoded: bool,
    checker: Checker,
    viewers: [Viewer; EDGES],
}

/// A home's job at a transcoder.
pub(super) struct Job {
    cursor: Cursor,
    preroll_frames: u32,
    has_key: bool,
    ready_ms: u64,
    output: VecDeque<(u64, Sample)>,
}

#[derive(Default)]
struct Viewer {
    incarnation: u64,
    cursor: Option<Cursor>,
    /// Video frames, with their times of arrival.
    frames: Vec<(u64, Frame)>,
}

fn marked(payload: bytes::Bytes, maker: u64) -> bytes::Bytes {
    NalCodec::Avc.with_cues(payload, &[Cue::of_amf(&maker.to_be_bytes())])
}

/// The card with its video as a second track, too, which the encoder sends `lag_ms` late.
fn multitrack(card: &Card, lag_ms: u64) -> Card {
    let second = card.iter().filter_map(|(at_ms, packet)| {
        let mut packet = packet.clone();
        match &mut packet {
            Packet::Config { track, codec, .. } if codec.is_video() => *track = 1,
            Packet::Frame { track, codec, data, .. } if codec.is_video() => {
                (*track, *data) = (1, marked(data.clone(), 0));
            }
            _ => return None,
        }
        Some((at_ms + lag_ms, packet))
    });
    let mut messages: Vec<_> = card.iter().cloned().chain(second).collect();
    messages.sort_by_key(|(at_ms, _)| *at_ms);
    Arc::new(messages)
}

/// Gives the card's second track two B-frames less than the first, or more: the same pictures are decoded at other times.
fn with_other_b_frames(card: &Card, has_more: bool) -> Card {
    let shift = |(at_ms, packet): &(u64, Packet)| {
        let mut packet = packet.clone();
        if let Packet::Frame { track, codec, timing, .. } = &mut packet
            && codec.is_video()
        {
            timing.pts += 67;
            timing.dts += if (*track == 1) == has_more { 0 } else { 67 };
        }
        (*at_ms, packet)
    };
    Arc::new(card.iter().map(shift).collect())
}

impl World {
    /// A run with a transcoded rendition, or with one that the encoder sends `lag_ms` late.
    fn with_rendition(seed: u64, card: &Card, lag_ms: Option<u64>) -> Self {
        let card = lag_ms.map_or_else(|| Arc::clone(card), |lag_ms| multitrack(card, lag_ms));
        Self::watching(seed, &card, lag_ms.is_none())
    }

    fn watching(seed: u64, card: &Card, is_transcoded: bool) -> Self {
        let mut world = Self::new(seed, card);
        let mut watched = Watched { is_transcoded, ..Watched::default() };
        watched.checker.is_rendition = true;
        world.watched = Some(watched);
        world.edges.extend((0..EDGES).map(|_| Edge::new(1, 0)));
        world
    }

    /// One step of the transcoders, of the edges' subscriptions to the rendition, and of their viewers.
    pub(super) fn follow_rendition(&mut self) -> Result<(), String> {
        let Some(is_transcoded) = self.watched.as_ref().map(|it| it.is_transcoded) else {
            return Ok(());
        };
        (0..self.nodes.len()).filter(|_| is_transcoded).for_each(|node| self.transcode(node));
        for index in 0..EDGES {
            let (streams, renditions) = self.edges.split_at_mut(EDGES);
            renditions[index].share_process(&streams[index], self.now_ms);
            self.follow(EDGES + index)?;
            let (edge, Some(watched)) = (&self.edges[EDGES + index], &mut self.watched) else {
                continue;
            };
            if let Some(feed) = edge.feed() {
                let looked = watched.checker.look(index, edge.incarnation, feed, false);
                looked.map_err(|what| format!("rendition: {what}"))?;
                watched.viewers[index].read(edge.incarnation, feed, self.now_ms);
            }
        }
        Ok(())
    }

    fn transcode(&mut self, node: usize) {
        let (now_ms, Some(home)) = (self.now_ms, &mut self.nodes[node].home) else { return };
        let (feed, name) = (home.core.feed().clone(), name());
        let manifest = feed.manifest();
        let Some(source) = manifest.config().and_then(|it| it.track(TrackId::Video)) else {
            return;
        };
        if home.job.is_none() && manifest.is_playable() && manifest.status() == Status::Live {
            let own = home.core.rendition_feeds().get(name);
            let end = own.and_then(|own| own.announced().end()?.video);
            let Ok(start) = end.map_or(Ok(None), |end| transcode::Start::find(&feed, source, end))
            else {
                return;
            };
            let cursor = start.map(|start| start.cursor).or_else(|| feed.cursor(Start::NextKey));
            home.job = cursor.map(|cursor| Job {
                cursor,
                preroll_frames: start.map_or(0, |start| start.preroll_frames),
                has_key: false,
                ready_ms: now_ms + START_MS,
                output: VecDeque::new(),
            });
            home.is_continuing = start.is_some();
        }
        let Some(job) = &mut home.job else { return };
        match feed.read(&mut job.cursor, usize::MAX) {
            Read::Frames(frames) => {
                for Frame { track, dts, key, payload, .. } in frames.into_iter().map(|it| it.frame)
                {
                    if track != TrackId::Video || !(key || job.has_key || home.is_continuing) {
                        continue;
                    }
                    if let Some(left) = job.preroll_frames.checked_sub(1) {
                        job.preroll_frames = left;
                        continue;
                    }
                    let key = !std::mem::replace(&mut job.has_key, true) || key;
                    let (timestamp_ms, payload) =
                        (timeline_stamp(dts), marked(payload, home.epoch));
                    let sample =
                        Sample { track, timestamp_ms, cts_ms: 0, key, payload, message_number: 0 };
                    job.output.push_back((job.ready_ms.max(now_ms + LAG_MS), sample));
                }
            }
            Read::Stalled | Read::Behind => return home.job = None,
            Read::Waiting | Read::Ended => {}
        }
        while let Some((_, sample)) = job.output.pop_front_if(|(at_ms, _)| *at_ms <= now_ms) {
            if sample.key {
                let params = Params::Video { width: 160, height: 90 };
                let track = Track { params, ..source.clone() };
                home.core.transcoded(name.as_str(), Transcoded::Track(track));
            }
            home.core.transcoded(name.as_str(), Transcoded::Sample(sample));
        }
    }
}

impl Viewer {
    fn read(&mut self, incarnation: u64, feed: &Feed, now_ms: u64) {
        if std::mem::replace(&mut self.incarnation, incarnation) != incarnation {
            (self.cursor, self.frames) = (None, Vec::new());
        }
        self.cursor = self.cursor.or_else(|| feed.cursor(Start::LatestKey));
        let Some(cursor) = &mut self.cursor else { return };
        match feed.read(cursor, usize::MAX) {
            Read::Frames(frames) => {
                let video = frames.into_iter().filter(|it| it.frame.track == TrackId::Video);
                self.frames.extend(video.map(|it| (now_ms, it.frame)));
            }
            Read::Behind => drop(feed.skip(cursor)),
            Read::Stalled
                if self.frames.last().is_none_or(|(at_ms, _)| at_ms + STALL_MS < now_ms) =>
            {
                let _ = feed.skip(cursor);
            }
            _ => {}
        }
    }

    /// Checks that the rendition's own frames came without a gap, all decodable. Returns the longest pause.
    fn longest_pause_ms(&self) -> Result<u64, String> {
        let maker = |frame: &Frame| NalCodec::Avc.cues(&frame.payload);
        for [(_, before), (_, frame)] in self.frames.array_windows() {
            if maker(frame).is_empty() || frame.dts != before.dts + 3_000 {
                return Err(format!("own frames end at {}, then {}", before.dts, frame.dts));
            }
            if maker(frame) != maker(before) && !frame.key {
                return Err(format!("the frame at {} refers to those of another job", frame.dts));
            }
        }
        let pauses = self.frames.array_windows().map(|[(before, _), (at_ms, _)]| at_ms - before);
        pauses.max().ok_or_else(|| "no frame".into())
    }
}

const MAKERS: [Option<u64>; 3] = [None, Some(0), Some(300)];

/// The home dies, or gives the room up, at each phase of a segment.
#[test]
fn rendition_loses_no_frame_when_its_home_changes() {
    let card = card();
    for (fault, limit_ms) in [(Fault::KillHome, 3_200), (Fault::Move, 1_700)] {
        for (lag_ms, phase) in MAKERS.into_iter().flat_map(|it| (0..15).map(move |n| (it, n))) {
            let mut world = World::with_rendition(phase, &card, lag_ms);
            world.faults = [(CHAOS_MS + 4_000 + 70 * phase, fault)].into();
            world.end_ms = 16_000;
            let what = format!("{fault:?} at phase {phase}, lag {lag_ms:?}");
            world.run().unwrap_or_else(|violation| panic!("{what}: {violation}"));
            let watched = world.watched.unwrap();
            assert_eq!(watched.checker.counts.shortened, 0, "{what}: the playlist lost segments");
            for viewer in &watched.viewers {
                let pause_ms =
                    viewer.longest_pause_ms().unwrap_or_else(|why| panic!("{what}: {why}"));
                let last_ms = viewer.frames.last().unwrap().0;
                assert!(
                    pause_ms <= limit_ms && last_ms > 15_500,
                    "{what}: {pause_ms} ms, {last_ms}"
                );
            }
        }
    }
}

#[test]
fn rendition_with_other_b_frames_keeps_its_order_when_its_home_changes() {
    let card = multitrack(&card(), 0);
    let pictures = Vec::from_iter(card.iter().filter_map(|(_, packet)| match packet {
        // Ingest rewrites key frames.
        Packet::Frame { track: 1, key: false, data, .. } => Some(data),
        _ => None,
    }));
    let neighbors: HashSet<_> = pictures.iter().zip(pictures.iter().cycle().skip(1)).collect();
    for (has_more, phase) in [false, true].into_iter().flat_map(|it| (0..8).map(move |n| (it, n))) {
        let mut world = World::watching(phase, &with_other_b_frames(&card, has_more), false);
        world.faults = [(CHAOS_MS + 4_000 + 130 * phase, Fault::KillHome)].into();
        world.end_ms = 14_000;
        world.run().unwrap_or_else(|violation| panic!("phase {phase}: {violation}"));
        for viewer in &world.watched.unwrap().viewers {
            let is_compared =
                |(at_ms, frame): &&(u64, Frame)| *at_ms > CHAOS_MS + 3_000 && !frame.key;
            let frames = Vec::from_iter(viewer.frames.iter().filter(is_compared));
            assert!(frames.last().is_some_and(|(at_ms, _)| *at_ms > 13_500));
            for [(_, before), (_, frame)] in frames.array_windows() {
                let is_next = neighbors.contains(&(&&before.payload, &&frame.payload));
                assert!(is_next, "more: {has_more}, phase {phase}: the frame at {}", frame.dts);
            }
        }
    }
}

#[test]
fn rendition_survives_simulated_faults() {
    let card = card();
    for seed in 0..from_environment("TIDEWATER_SEEDS").unwrap_or(FEW_SEEDS) {
        let mut world = World::with_rendition(seed, &card, MAKERS[seed as usize % MAKERS.len()]);
        if let Err(violation) = world.run() {
            panic!("seed {seed} at {} ms: {violation}", world.now_ms);
        }
        for viewer in &world.watched.unwrap().viewers {
            let (at_ms, frame) = viewer.frames.last().unwrap();
            let is_own = !NalCodec::Avc.cues(&frame.payload).is_empty();
            assert!(is_own && at_ms + 500 > world.now_ms, "seed {seed}: last frame at {at_ms} ms");
        }
    }
}
