//! The receiver by what its owner sees of it.

use bytes::Bytes;
use media::codec::Codec;
use media::frame::Frame;
use media::manifest::{
    Config, Constants, Msn, PartEnd, PartNumber, SegmentClose, SegmentOpen, TrackTimes, encode,
};
use media::track::{Params, Track, TrackId};
use wire::replica::SegmentHeader;

use super::*;

/// Duration of a frame in ticks.
const FRAME: u64 = 3_000;
/// Number of frames of a segment; it has one part.
const FRAMES: u32 = 4;

fn message(entries: &[Entry]) -> Input {
    let batch = entries.iter().map(|entry| encode(entry).unwrap()).collect();
    Input::Message(FromHome::Manifest(batch))
}

fn header(epoch: u64) -> Entry {
    Entry::Header(Header {
        epoch: media::manifest::Epoch(epoch),
        generation: 1,
        render_version: 1,
        constants: Some(Constants { target_duration_s: 2, part_target_ms: 210 }),
        bandwidth_bps: 1,
        average_bandwidth_bps: 1,
        frame_rate_milli: Some(30_000),
    })
}

fn config() -> Entry {
    let video = Track {
        id: TrackId::Video,
        codec: Codec::Avc,
        timescale: 90_000,
        config: Bytes::from_static(&[1]),
        params: Params::Video { width: 16, height: 16 },
    };
    Entry::Config(Config { id: 1, tracks: vec![video] })
}

fn open(epoch: u64, msn: u64) -> Entry {
    Entry::Open(SegmentOpen {
        msn: Msn(msn),
        epoch: media::manifest::Epoch(epoch),
        config: 1,
        discontinuity: false,
        pdt_ms: 0,
        start: TrackTimes { video: Some(msn * u64::from(FRAMES) * FRAME), audio: None },
        first_part: PartNumber(msn),
    })
}

/// The only part of a segment, and the segment's end.
fn end_of(msn: u64) -> [Entry; 2] {
    let end = TrackTimes { video: Some((msn + 1) * u64::from(FRAMES) * FRAME), audio: None };
    let (frames_end, duration) = (FRAMES, FRAMES * FRAME as u32);
    let (msn, part) = (Msn(msn), PartNumber(msn));
    let part = PartEnd { msn, part, frames_end, duration, independent: true, end };
    [Entry::Part(part), Entry::Close(SegmentClose { msn, duration })]
}

fn frames(msn: u64) -> impl Iterator<Item = Frame> {
    (0..u64::from(FRAMES)).map(move |index| Frame {
        track: TrackId::Video,
        dts: (msn * u64::from(FRAMES) + index) * FRAME,
        cts: 0,
        key: index == 0,
        payload: Bytes::from_static(&[7]),
    })
}

fn segment(feed: &Feed, epoch: u64, msn: u64, first_frame: u32) -> SegmentReceiver {
    let header = SegmentHeader { subscription: 1, epoch: Epoch(epoch), msn, first_frame };
    SegmentReceiver::new(feed.clone(), &header)
}

/// A receiver that has followed a home under epoch 7 since the time 0, and has segment 10 without its bytes.
fn receiver(upstream: Upstream) -> Receiver {
    let mut receiver = Receiver::new(0, Limits::default());
    receiver.accept(0, upstream, Epoch(7)).unwrap();
    assert!(receiver.feed().is_none());
    let [part, close] = end_of(10);
    let event = receiver.handle(0, message(&[header(7), config(), open(7, 10), part, close]));
    assert_eq!(event.unwrap(), Event::Started);
    receiver
}

fn fill(receiver: &mut Receiver, msn: u64) {
    let mut bytes = segment(receiver.target(), 7, msn, 0);
    assert!(frames(msn).all(|frame| bytes.insert(&frame).unwrap()));
}

#[test]
fn stream_without_a_heartbeat_counts_the_relay_as_a_donor() {
    let mut receiver = receiver(Upstream::RegionalRelay);
    fill(&mut receiver, 10);
    assert_eq!(receiver.resume(2_000).unwrap().subscribers, 2);
}

#[test]
fn resumes_after_the_last_frame() {
    let mut receiver = receiver(Upstream::Home);
    let mut bytes = segment(receiver.target(), 7, 10, 0);
    assert!(frames(10).take(3).all(|frame| bytes.insert(&frame).unwrap()));
    let beat = Input::Message(FromHome::Beat { number: 0, subscribers: 5 });
    let expected = Beat { number: 0, subscribers: 5 };
    let event = receiver.handle(10, beat).unwrap();
    assert_eq!(event, Event::Beat { beat: expected, is_stalled: false });
    let resume = receiver.resume(90).unwrap();
    assert_eq!((resume.epoch, resume.age_ms, resume.subscribers), (Epoch(7), 90, 5));
    assert_eq!((resume.bytes.epoch, resume.bytes.msn, resume.bytes.frames), (Epoch(7), 10, 3));
}

#[test]
fn rejects_home_of_earlier_epoch() {
    let mut receiver = receiver(Upstream::Home);
    let stale = receiver.accept(0, Upstream::Home, Epoch(6)).unwrap_err();
    assert!(matches!(stale, Error::StaleEpoch { found: 6, known: 7 }), "{stale}");
    assert!(receiver.deadline_ms().is_some(), "the subscription before is still followed");
    receiver.accept(0, Upstream::Home, Epoch(8)).unwrap();
}

#[test]
fn rejects_next_stream_after_the_end() {
    let mut receiver = receiver(Upstream::Home);
    assert_eq!(receiver.handle(0, message(&[Entry::End])).unwrap(), Event::Continue);
    receiver.accept(0, Upstream::Home, Epoch(7)).unwrap();
    let other = receiver.accept(0, Upstream::Home, Epoch(8)).unwrap_err();
    assert!(matches!(other, Error::OtherStream), "{other}");
}

#[test]
fn silent_home_is_lost() {
    let mut receiver = receiver(Upstream::Home);
    let beat = |number| Input::Message(FromHome::Beat { number, subscribers: 1 });
    let _ = receiver.handle(400, beat(0)).unwrap();
    assert_eq!(receiver.deadline_ms(), Some(400 + HEARTBEAT_TIMEOUT_MS));
    assert_eq!(receiver.handle(HEARTBEAT_TIMEOUT_MS, Input::Deadline).unwrap(), Event::Continue);
    let lost = receiver.handle(400 + HEARTBEAT_TIMEOUT_MS, Input::Deadline).unwrap_err();
    assert!(matches!(lost, Error::HeartbeatTimeout) && !lost.is_contradiction(), "{lost}");
    assert_eq!(receiver.deadline_ms(), None);
}

#[test]
fn relay_that_ends_leads_to_the_home() {
    let not_home = || Input::Message(FromHome::NotHome { epoch: Epoch(0), hint: None });
    let failed = || Input::Failed(Error::UnknownTrack(9));
    for input in [not_home(), failed(), Input::Closed, Input::Deadline] {
        let event = receiver(Upstream::RegionalRelay).handle(HEARTBEAT_TIMEOUT_MS, input);
        assert_eq!(event.unwrap(), Event::Ended(End::RelayFailed));
    }
    for input in [not_home(), Input::Closed] {
        let event = receiver(Upstream::Home).handle(0, input);
        assert_eq!(event.unwrap(), Event::Ended(End::NotHome));
    }
    assert!(receiver(Upstream::Home).handle(0, failed()).is_err());
}

#[test]
fn moved_home_is_heard_to_the_end() {
    let moved = Event::Ended(End::Moved);
    let leaving = || {
        let mut receiver = receiver(Upstream::Home);
        let known = receiver.handle(50, Input::Placed(Epoch(7))).unwrap();
        let newer = receiver.handle(100, Input::Placed(Epoch(8))).unwrap();
        assert_eq!((known, newer), (Event::Continue, Event::Continue));
        receiver
    };
    let mut last = leaving();
    assert_eq!(last.handle(120, message(&[open(7, 11)])).unwrap(), Event::Continue);
    assert_eq!(last.deadline_ms(), Some(100 + LAST_MESSAGES_MS));
    assert_eq!(last.handle(100 + LAST_MESSAGES_MS, Input::Deadline).unwrap(), moved);
    assert_eq!(last.feed().unwrap().announced().last().unwrap().open.msn, Msn(11));
    for input in [Input::Closed, Input::Failed(Error::UnknownTrack(9))] {
        assert_eq!(leaving().handle(120, input).unwrap(), moved);
    }
    let mut silent = receiver(Upstream::Home);
    let _ = silent.handle(900, Input::Placed(Epoch(8))).unwrap();
    assert_eq!(silent.handle(900, Input::Deadline).unwrap(), moved);
}

#[test]
fn announced_move_is_followed_until_its_limit() {
    let mut receiver = receiver(Upstream::Home);
    let announced = receiver.handle(0, Input::Message(FromHome::Moving(Move::Announced))).unwrap();
    assert_eq!(announced, Event::Moving(Move::Announced));
    let _ = receiver.handle(10, Input::Placed(Epoch(8))).unwrap();
    let _ = receiver.handle(MOVE_LIMIT_MS - 1, Input::Alive).unwrap();
    assert_eq!(receiver.handle(MOVE_LIMIT_MS - 1, Input::Deadline).unwrap(), Event::Continue);
    assert_eq!(receiver.handle(MOVE_LIMIT_MS, Input::Deadline).unwrap(), Event::Ended(End::Moved));
}

#[test]
fn regional_relay_is_followed_through_a_move() {
    for hears_placement_first in [true, false] {
        let mut receiver = receiver(Upstream::RegionalRelay);
        let _ = receiver.handle(0, Input::Message(FromHome::Moving(Move::Announced))).unwrap();
        if hears_placement_first {
            let _ = receiver.handle(10, Input::Placed(Epoch(8))).unwrap();
        }
        let known = receiver.feed().unwrap().announced().header().clone();
        let header = Entry::Header(Header { epoch: media::manifest::Epoch(8), ..known });
        assert_eq!(receiver.handle(20, message(&[header])).unwrap(), Event::Arrived);
        let _ = receiver.handle(30, Input::Placed(Epoch(8))).unwrap();
        let _ = receiver.handle(MOVE_LIMIT_MS, Input::Alive).unwrap();
        assert_eq!(receiver.handle(MOVE_LIMIT_MS, Input::Deadline).unwrap(), Event::Continue);
    }
}

#[test]
fn segment_that_a_relay_still_has_of_the_earlier_home_is_ignored() {
    let mut receiver = receiver(Upstream::RegionalRelay);
    assert_eq!(receiver.handle(0, message(&[open(8, 11)])).unwrap(), Event::Continue);
    assert_eq!(receiver.handle(0, message(&[open(7, 11), open(7, 12)])).unwrap(), Event::Continue);
    let newest = receiver.feed().unwrap().announced().last().unwrap().open;
    assert_eq!((newest.epoch.0, newest.msn), (8, Msn(11)));
}

#[test]
fn finished_stream_waits_for_its_bytes() {
    let finished = || {
        let mut receiver = receiver(Upstream::Home);
        let _ = receiver.handle(0, message(&[Entry::End])).unwrap();
        let event = receiver.handle(0, Input::Message(FromHome::Finished)).unwrap();
        assert!(event == Event::Continue && receiver.is_finishing());
        assert_eq!(receiver.handle(0, Input::Closed).unwrap(), Event::Continue);
        receiver
    };
    let mut whole = finished();
    fill(&mut whole, 10);
    assert_eq!(whole.handle(9, Input::Bytes).unwrap(), Event::Ended(End::Finished));
    let mut torn = finished();
    assert_eq!(torn.handle(9, Input::Bytes).unwrap(), Event::Continue);
    assert_eq!(torn.deadline_ms(), Some(9 + LAST_BYTES_TIMEOUT_MS));
    let event = torn.handle(9 + LAST_BYTES_TIMEOUT_MS, Input::Deadline).unwrap();
    assert_eq!(event, Event::Ended(End::Finished));
}

#[test]
fn relay_without_bytes_is_stalled() {
    let stalls = |receiver: &mut Receiver, now_ms| {
        let beat = Input::Message(FromHome::Beat { number: 0, subscribers: 1 });
        let Event::Beat { is_stalled, .. } = receiver.handle(now_ms, beat).unwrap() else {
            panic!("no heartbeat");
        };
        is_stalled
    };
    let late_ms = STALLED_AFTER_MS + 11;
    let mut relayed = receiver(Upstream::RegionalRelay);
    assert!(!stalls(&mut relayed, 10) && !stalls(&mut relayed, 500));
    assert!(stalls(&mut relayed, late_ms));
    assert!(!stalls(&mut relayed, late_ms + 250), "reported once per period");
    let mut level = receiver(Upstream::RegionalRelay);
    assert!(!stalls(&mut level, 10));
    fill(&mut level, 10);
    assert!(!stalls(&mut level, late_ms));
    let mut home = receiver(Upstream::Home);
    assert!(!stalls(&mut home, 10) && !stalls(&mut home, late_ms), "a home has no alternative");
}

#[test]
fn contradictions_end_the_subscription() {
    let mut receiver = receiver(Upstream::Home);
    let error = receiver.handle(0, message(&[open(7, 15)])).unwrap_err();
    assert!(error.is_contradiction(), "{error}");
    assert_eq!(receiver.deadline_ms(), None);
}

#[test]
fn frames_wait_for_their_segment() {
    let mut receiver = receiver(Upstream::Home);
    let mut bytes = segment(receiver.target(), 7, 11, 0);
    let frame = frames(11).next().unwrap();
    assert!(!bytes.insert(&frame).unwrap());
    let _ = receiver.handle(0, message(&[open(7, 11)])).unwrap();
    assert!(bytes.insert(&frame).unwrap());
    assert_eq!(receiver.target().frames_of(Msn(11)), 1);
}

#[test]
fn frames_of_a_replaced_home_are_dropped() {
    let mut receiver = receiver(Upstream::Home);
    let _ = receiver.handle(0, message(&[open(7, 11)])).unwrap();
    let _ = receiver.handle(0, message(&[header(8), open(8, 11)])).unwrap();
    let frame = frames(11).next().unwrap();
    assert!(segment(receiver.target(), 7, 11, 0).insert(&frame).unwrap());
    assert_eq!(receiver.target().frames_of(Msn(11)), 0);
}

#[test]
fn lost_bytes_are_requested_again() {
    let mut receiver = receiver(Upstream::Home);
    let feed = receiver.target().clone();
    let mut bytes = segment(&feed, 7, 10, 0);
    assert!(frames(10).take(2).all(|frame| bytes.insert(&frame).unwrap()));
    let room = wire::RoomId::new("live", "a").unwrap();
    let missing: Vec<_> = SegmentReceiver::missing(&feed).collect();
    let again = SegmentReceiver::refetch(feed.clone(), media::manifest::Epoch(9), Msn(10));
    for segment in missing.iter().chain([&again]) {
        let request = segment.request(room.clone());
        assert_eq!((request.epoch, request.msn, request.first_frame), (Epoch(7), 10, 2));
    }
    let mut segment = missing.into_iter().next().unwrap();
    assert!(frames(10).skip(2).all(|frame| segment.insert(&frame).unwrap()));
    assert_eq!(SegmentReceiver::missing(&feed).count(), 0);
}

#[test]
fn busy_home_is_kept_while_its_connection_is_alive() {
    let mut receiver = receiver(Upstream::Home);
    for now_ms in (500..BUSY_TIMEOUT_MS + 1_000).step_by(500) {
        assert_eq!(receiver.handle(now_ms, Input::Alive).unwrap(), Event::Continue);
        assert!(receiver.deadline_ms().unwrap() > now_ms);
    }
    let lost = receiver.handle(BUSY_TIMEOUT_MS + HEARTBEAT_TIMEOUT_MS, Input::Deadline);
    assert!(matches!(lost, Err(Error::HeartbeatTimeout)), "a room that hangs is given up");
}

#[test]
fn long_path_extends_the_heartbeat_timeout() {
    let mut receiver = receiver(Upstream::Home);
    receiver.set_allowance(600);
    assert_eq!(receiver.deadline_ms(), Some(HEARTBEAT_TIMEOUT_MS + 600));
    assert_eq!(receiver.handle(HEARTBEAT_TIMEOUT_MS, Input::Deadline).unwrap(), Event::Continue);
}

#[test]
fn relay_that_is_always_one_part_behind_is_not_stalled() {
    let mut receiver = receiver(Upstream::RegionalRelay);
    for msn in 11..30 {
        let [part, close] = end_of(msn);
        let _ = receiver.handle(msn * 250, message(&[open(7, msn), part, close])).unwrap();
        fill(&mut receiver, msn - 1);
        let beat = Input::Message(FromHome::Beat { number: msn, subscribers: 1 });
        let event = receiver.handle(msn * 250, beat).unwrap();
        assert!(matches!(event, Event::Beat { is_stalled: false, .. }), "at segment {msn}");
    }
}

#[test]
fn new_subscription_ends_a_suspension() {
    let mut receiver = receiver(Upstream::Home);
    assert_eq!(receiver.handle(1, Input::Message(FromHome::Suspended)).unwrap(), Event::Suspended);
    assert!(receiver.target().is_starved());
    receiver.accept(2, Upstream::RegionalRelay, Epoch(7)).unwrap();
    assert!(!receiver.target().is_starved());
}

#[test]
fn absence_of_a_stream_is_reported_only_while_it_is_recent() {
    let mut receiver = Receiver::new(0, Limits::default());
    receiver.accept(0, Upstream::Home, Epoch(7)).unwrap();
    assert_eq!(receiver.handle(0, message(&[header(7)])).unwrap(), Event::Started);
    assert_eq!(receiver.resume(0), Some(Resume::without_stream(Epoch(7), u32::MAX)));
    let beat = Input::Message(FromHome::Beat { number: 1, subscribers: 3 });
    assert!(matches!(receiver.handle(250, beat), Ok(Event::Beat { .. })));
    assert_eq!(receiver.resume(5_000), Some(Resume::without_stream(Epoch(7), 3)));
    assert_eq!(receiver.resume(250 + NO_STREAM_LIFE_MS), None);
}
