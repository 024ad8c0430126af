//! A sender and a receiver on a link with a rate, a queue, delay and loss, in virtual time.

use std::collections::VecDeque;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::rtp::receiver::Receiver;
use crate::sdp::tests::tracks;
use crate::{Frame, Probe, h264};

pub(in crate::rtp) const FRAMES_PER_SECOND: u64 = 30;

#[derive(Debug, Clone, Copy)]
pub(in crate::rtp) struct Link {
    pub(in crate::rtp) kbps: u64,
    pub(in crate::rtp) rtt_ms: u64,
    pub(in crate::rtp) loss: f64,
    pub(in crate::rtp) queue_ms: u64,
    /// The link stands still for so long, twice a second, as a mobile one does.
    pub(in crate::rtp) pause_ms: u64,
    /// A lost packet is sent again and holds up those behind it, as in TCP.
    pub(in crate::rtp) is_reliable: bool,
}

pub(in crate::rtp) const FAST: Link =
    Link { kbps: 100_000, rtt_ms: 80, loss: 0.0, queue_ms: 100, pause_ms: 0, is_reliable: false };

pub(in crate::rtp) struct World {
    pub(in crate::rtp) link: Link,
    pub(in crate::rtp) sender: Sender,
    pub(in crate::rtp) receiver: Receiver,
    /// The stream's bitrate, with a key frame of a fifth of the bytes every two seconds. Zero for audio alone.
    pub(in crate::rtp) video_kbps: u64,
    /// Each with the milliseconds from its writing to its completion.
    pub(in crate::rtp) video: Vec<(Frame, u64)>,
    audio: usize,
    overflows: usize,
    start: Instant,
    ms: u64,
    rng: SmallRng,
    busy_until: Instant,
    packets: VecDeque<(Instant, Header, u64, Vec<u8>)>,
    feedback: VecDeque<(Instant, Vec<u8>)>,
}

impl World {
    pub(in crate::rtp) fn new(link: Link, video_kbps: u64, has_rtx: bool, seed: u64) -> Self {
        let (start, tracks) = (Instant::now(), tracks());
        let outgoing = [(tracks[0], 1, None), (tracks[1], 2, has_rtx.then_some(3))];
        Self {
            link,
            sender: Sender::new(&outgoing, "test", start),
            receiver: Receiver::new(&tracks, 9, start),
            video_kbps,
            video: Vec::new(),
            audio: 0,
            overflows: 0,
            start,
            ms: 0,
            rng: SmallRng::seed_from_u64(seed),
            busy_until: start,
            packets: VecDeque::new(),
            feedback: VecDeque::new(),
        }
    }

    pub(in crate::rtp) fn now(&self) -> Instant {
        self.start + Duration::from_millis(self.ms)
    }

    fn downlink(&self) -> Downlink {
        self.sender.downlink(self.now())
    }

    pub(in crate::rtp) fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            if self.write() || self.deliver_feedback() || self.now() >= self.sender.deadline() {
                self.send();
            }
            self.receive();
            self.ms += 1;
        }
    }

    fn write(&mut self) -> bool {
        let (ms, now) = (self.ms, self.now());
        let has_video = ms * FRAMES_PER_SECOND % 1_000 < FRAMES_PER_SECOND && self.video_kbps > 0;
        if has_video {
            let gop_bytes = self.video_kbps as usize * 250;
            let unit = match ms % 2_000 {
                0 => [&[0x65], &vec![0x80; gop_bytes / 5][..]].concat(),
                _ => [&[0x41], &vec![0x80; gop_bytes * 4 / 5 / 59][..]].concat(),
            };
            self.sender.expect(self.video_kbps * 1_000);
            self.sender.write(
                Kind::Video,
                ms * 90,
                now,
                &h264::payloads([&unit[..]].into_iter()),
                now,
            );
        }
        if ms.is_multiple_of(20) {
            self.sender.write(Kind::Audio, ms * 48, now, &[[7; 160].into()].into(), now);
        }
        has_video || ms.is_multiple_of(20)
    }

    fn deliver_feedback(&mut self) -> bool {
        let now = self.now();
        let Some((_, compound)) = self.feedback.pop_front_if(|(at, _)| *at <= now) else {
            return false;
        };
        rtcp::parse(&compound).iter().for_each(|message| self.sender.message(message, now));
        true
    }

    fn send(&mut self) {
        let (now, Link { kbps, rtt_ms, loss, queue_ms, is_reliable, .. }) = (self.now(), self.link);
        self.sender.poll_report(now);
        self.sender.poll(now, &mut |packet| {
            let bytes = (packet.payload.concat().len() + OVERHEAD_BYTES) as u64;
            if self.busy_until > now + Duration::from_millis(queue_ms) {
                self.overflows += 1;
                return;
            }
            self.busy_until =
                self.busy_until.max(now) + Duration::from_micros(bytes * 8_000 / kbps);
            let is_lost = self.rng.random_bool(loss);
            if !is_lost || is_reliable {
                let repair_ms =
                    if is_lost { self.rng.random_range(rtt_ms..rtt_ms * 3 / 2) } else { 0 };
                let at = self.busy_until + Duration::from_millis(rtt_ms / 2 + repair_ms);
                self.packets.push_back((at, packet.header, packet.index, packet.payload.concat()));
            }
        });
    }

    fn receive(&mut self) {
        let (now, is_paused) = (self.now(), self.ms % 500 < self.link.pause_ms);
        while let Some((_, header, index, payload)) =
            self.packets.pop_front_if(|(at, ..)| *at <= now && !is_paused)
        {
            self.audio += usize::from(header.ssrc == 1);
            self.receiver.packet(&header, index, &payload, now);
        }
        while let Some(frame) = self.receiver.poll_frame(now) {
            let delay_ms = self.ms.saturating_sub(u64::from(frame.time as u32) / 90);
            self.video.extend((frame.kind == Kind::Video).then_some((frame, delay_ms)));
        }
        while let Some(compound) = self.receiver.poll_feedback(now) {
            if self.link.is_reliable || !self.rng.random_bool(self.link.loss) {
                self.feedback
                    .push_back((now + Duration::from_millis(self.link.rtt_ms / 2), compound));
            }
        }
    }

    /// The longest delay of a frame after the first four seconds. No frame is lost.
    pub(in crate::rtp) fn longest_delay_ms(&self) -> u64 {
        let settled = &self.video[4 * FRAMES_PER_SECOND as usize..];
        assert!(settled.iter().all(|(frame, _)| !frame.follows_loss), "{:?}", self.link);
        settled.iter().map(|(_, delay_ms)| *delay_ms).max().unwrap()
    }
}

#[test]
fn key_frames_are_paced_for_a_link_with_a_short_queue() {
    let mut world = World::new(Link { kbps: 12_000, ..FAST }, 6_000, true, 1);
    world.run(4_000);
    assert!(std::mem::take(&mut world.overflows) < 20, "while the link's rate is found");
    world.run(26_000);
    assert!(world.longest_delay_ms() < 350, "{} ms", world.longest_delay_ms());
    assert_eq!(world.overflows, 0);
}

#[test]
fn long_gop_for_a_newcomer_overflows_a_short_queue_only_briefly() {
    for kbps in [10_000, 12_000, 16_000] {
        let mut world = World::new(Link { kbps, ..FAST }, 6_000, true, 1);
        let (now, frame) = (world.now(), h264::payloads([&[0x41; 30_000][..]].into_iter()));
        (0..200).for_each(|time| world.sender.write(Kind::Video, time, now, &frame, now));
        assert!(world.downlink().queued.as_secs() > 10 && world.downlink().backlog.is_zero());
        world.run(10_000);
        assert!(world.overflows < 80, "{kbps} kbit/s: {} packets", world.overflows);
    }
}

#[test]
fn idle_session_shows_that_it_is_alive() {
    let mut world = World::new(FAST, 0, true, 1);
    world.run(1_200);
    let mut reports = Vec::new();
    for _ in 0..4 {
        let due = world.sender.deadline();
        reports.extend(world.sender.poll_report(due).map(|_| (due - world.now()).as_millis()));
    }
    assert_eq!(reports, [280, 580, 880, 1_180]);
}

#[test]
fn fast_link_adds_little_delay() {
    let mut world = World::new(FAST, 6_000, true, 1);
    world.run(20_000);
    let newest = world.video.iter().rev().take(120).map(|(_, delay_ms)| *delay_ms).max().unwrap();
    assert!(newest < 40 + 50, "{newest} ms");
}

#[test]
fn loss_pauses_and_a_longer_route_do_not_starve_the_stream() {
    for seed in 0..4 {
        for (loss, pause_ms, rtt_ms) in [(0.05, 0, 80), (0.01, 70, 80), (0.0, 0, 380)] {
            let mut world =
                World::new(Link { kbps: 15_000, loss, pause_ms, ..FAST }, 6_000, true, seed);
            world.run(6_000);
            world.link.rtt_ms = rtt_ms;
            for _ in 0..200 {
                world.run(100);
                assert!(world.downlink().backlog.as_millis() < 600, "{:?}", world.link);
            }
        }
    }
}

#[test]
fn stalls_of_tcp_are_no_congestion_but_its_queue_is() {
    let tcp = Link { rtt_ms: 300, loss: 0.01, queue_ms: 10_000, is_reliable: true, ..FAST };
    for seed in 0..8 {
        let mut world = World::new(tcp, 900, true, seed);
        for _ in 0..400 {
            world.run(100);
            assert!(world.downlink().backlog.as_millis() < 600, "{seed}: {:?}", world.downlink());
        }
        world.link.kbps = 500;
        world.run(5_000);
        let downlink = world.downlink();
        assert!(downlink.is_full && downlink.rate_bps < 700_000, "{seed}: {downlink:?}");
        world.sender.discard_video();
        (world.video_kbps, world.link) = (0, tcp);
        world.run(6_000);
        world.sender.probe(1_250_000, world.now());
        world.run(8_100);
        assert_eq!(world.downlink().probe, Probe::Passed, "{seed}");
    }
}

#[test]
fn narrowed_link_is_measured_and_audio_keeps_its_place() {
    for (has_rtx, queue_ms, ms) in [(true, 100, 1_000), (true, 2_000, 1_500), (false, 100, 2_500)] {
        let mut world = World::new(Link { queue_ms, ..FAST }, 6_000, has_rtx, 1);
        world.run(5_000);
        world.link.kbps = 3_000;
        world.run(ms);
        let downlink = world.downlink();
        assert!(
            downlink.is_full && (2_200..3_300).contains(&(downlink.rate_bps / 1_000)),
            "{has_rtx}, {queue_ms}: {downlink:?}"
        );
        world.run(2_000);
        let before = world.audio;
        world.run(4_000);
        assert!(!has_rtx || world.audio - before >= 196, "{} of 200", world.audio - before);
    }
}

#[test]
fn probe_finds_whether_the_link_carries_a_rate() {
    for (kbps, expected) in
        [(3_000, Probe::Failed), (6_500, Probe::Failed), (10_000, Probe::Passed)]
    {
        let mut world = World::new(Link { kbps: 1_000, loss: 0.02, ..FAST }, 6_000, true, 1);
        world.run(2_000);
        world.sender.discard_video();
        (world.video_kbps, world.link.kbps) = (0, kbps);
        world.run(2_000);
        world.overflows = 0;
        world.sender.probe(7_500_000, world.now());
        world.run(8_100);
        assert_eq!(world.downlink().probe, expected, "{kbps} kbit/s");
        assert!(world.overflows < 40, "{kbps} kbit/s: {} packets overflowed", world.overflows);
    }
}

fn sent(sender: &mut Sender, now: Instant) -> Vec<(u8, Vec<u8>)> {
    let mut packets = Vec::new();
    sender.poll(now, &mut |packet| packets.push((packet.header.pt, packet.payload.concat())));
    packets
}

#[test]
fn audio_is_repeated_once_loss_is_reported() {
    let (now, mut track) = (Instant::now(), tracks()[0]);
    track.red = Some(63);
    let mut sender = Sender::new(&[(track, 1, None)], "", now);
    let mut send = |time, byte, fraction| {
        sender.message(&Message::Loss { ssrc: 1, fraction }, now);
        sender.write(Kind::Audio, time, now, &[[byte].into()].into(), now);
        sent(&mut sender, now).remove(0)
    };
    assert_eq!([send(0, b'a', 0), send(960, b'b', 0)], [(111, b"a".into()), (111, b"b".into())]);
    assert_eq!(send(1_920, b'c', 3), (63, b"\xef\x1e\x00\x01\xef\x0f\x00\x01\x6fabc".into()));
    assert_eq!(send(96_000, b'd', 0), (63, b"\x6fd".into()), "the others are too old");
}

#[test]
fn retransmissions_are_bounded_by_the_video() {
    let mut world = World::new(FAST, 6_000, true, 1);
    world.run(1_000);
    let (mut now, mut resent) = (world.now(), 0);
    for _ in 0..50 {
        let sequences = (0..=u16::MAX).collect();
        world.sender.message(&Message::Nack { ssrc: 2, sequences }, now);
        now += Duration::from_millis(20);
        resent += sent(&mut world.sender, now).len();
    }
    assert!((250..=320).contains(&resent), "{resent}");
}

#[test]
fn discarded_video_is_not_retransmitted() {
    let mut world = World::new(FAST, 6_000, true, 1);
    world.run(1_000);
    world.sender.discard_video();
    let now = world.now() + Duration::from_millis(20);
    world.sender.message(&Message::Nack { ssrc: 2, sequences: (0..=u16::MAX).collect() }, now);
    assert_eq!(sent(&mut world.sender, now), []);
}
