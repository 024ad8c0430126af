//! Frames and feedback of a receiver on lossy links.

use super::*;
use crate::h264;
use crate::rtp::sender::tests::{FAST, FRAMES_PER_SECOND, Link, World};
use crate::sdp::tests::tracks;

#[test]
fn every_frame_of_a_large_stream_survives_loss() {
    for (seed, has_rtx) in (0..6).map(|seed| (seed, seed % 2 == 0)) {
        let mut world = World::new(Link { loss: 0.02, ..FAST }, 10_000, has_rtx, seed);
        world.run(20_000);
        assert!(world.video.len() as u64 > 19 * FRAMES_PER_SECOND - 60, "{}", world.video.len());
        assert!(world.longest_delay_ms() < 600, "seed {seed}: {} ms", world.longest_delay_ms());
        let (rtt, loss) = world.receiver.take_quality();
        assert!((75..110).contains(&rtt.unwrap().as_millis()), "{rtt:?}");
        assert!((0.01..0.03).contains(&loss), "{loss}");
    }
}

/// A receiver that is given packets by hand.
struct Fed {
    receiver: Receiver,
    now: Instant,
    packets: Vec<(Header, std::sync::Arc<[u8]>)>,
}

impl Fed {
    /// With frames of three packets each, and these NAL unit types.
    fn new(types: &[u8]) -> Self {
        let (now, mut packets) = (Instant::now(), Vec::new());
        for (time, kind) in (0..).step_by(3_000).zip(types) {
            let unit = [&[0x60 | kind], &[0x80; 3_000][..]].concat();
            for (place, payload) in h264::payloads([&unit[..]].into_iter()).iter().enumerate() {
                let (marker, sequence) = (place == 2, packets.len() as u16);
                let header = Header { marker, pt: 102, sequence, time, ssrc: 2, transport: None };
                packets.push((header, payload.clone()));
            }
        }
        Self { receiver: Receiver::new(&tracks(), 9, now), now, packets }
    }

    /// Delivers these packets and waits. Returns the number of each frame with whether it follows a loss, and the
    /// requested packets.
    fn feed(&mut self, indexes: &[u64], wait_ms: u64) -> (Vec<(u32, bool)>, Vec<u16>) {
        for index in indexes {
            let (header, payload) = &self.packets[*index as usize];
            self.receiver.packet(header, *index, payload, self.now);
        }
        self.now += Duration::from_millis(wait_ms);
        let frames = std::iter::from_fn(|| self.receiver.poll_frame(self.now));
        let frames = frames.map(|frame| (frame.time as u32 / 3_000, frame.follows_loss)).collect();
        let feedback = self.receiver.poll_feedback(self.now).unwrap_or_default();
        let requested = rtcp::parse(&feedback).into_iter().flat_map(|message| match message {
            Message::Nack { sequences, .. } => {
                assert_eq!(feedback.len(), 4 + 4 * usize::from(feedback[3]), "it stands alone");
                sequences
            }
            _ => Vec::new(),
        });
        (frames, requested.collect())
    }
}

#[test]
fn first_lost_packet_is_requested_and_so_is_the_end_of_a_last_frame() {
    let mut fed = Fed::new(&[5, 1]);
    assert_eq!(fed.feed(&[0, 2], 20), (vec![], vec![1]));
    assert!(fed.receiver.is_receiving_key_frame(fed.now));
    assert_eq!(fed.feed(&[1, 3, 4], 20), (vec![(0, true)], vec![]));
    assert!(!fed.receiver.is_receiving_key_frame(fed.now));
    assert_eq!(fed.feed(&[], 100), (vec![], vec![5]));
    assert_eq!(fed.feed(&[5, 4], 20), (vec![(1, false)], vec![]));
}

#[test]
fn frame_that_lacks_a_packet_for_good_is_dropped_whole() {
    for lost in 3..6 {
        let mut fed = Fed::new(&[5, 1, 1, 1]);
        let arrived = Vec::from_iter((0..12).filter(|index| *index != lost));
        assert_eq!(fed.feed(&arrived, 1_000).0, [(0, true)]);
        assert_eq!(fed.feed(&[], 500).0, [(2, true), (3, false)], "packet {lost}");
    }
}
