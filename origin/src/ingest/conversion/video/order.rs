//! Keeps the order and the timestamps of a push whose video is at a transcoder. Pure.
//!
//! The transcoder gets a steady clock, and each picture the timestamp of the frame whose place it takes. Other messages
//! wait for the frames before them, so the home sees no skew between the tracks.

use std::collections::VecDeque;
use std::time::Duration;

use media::frame::Frame;
use media::segmenter::Sample;
use tokio::time::Instant;

use crate::ingest::queue::{IngestMessage, QUEUE_MESSAGES, Queued};

/// Longest wait of a message, so that audio continues when video does not, and the encoder does not seem stalled.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// Longest step of the source's clock that is no jump.
const MAX_STEP_MS: u32 = 10_000;

pub(super) struct Order {
    /// Taken for a step at which the source's clock jumps or stands.
    frame_ticks: u64,
    /// Decode time and source timestamp of the last frame.
    last: Option<(u64, u32)>,
    /// The same of the frames at the transcoder.
    frames: VecDeque<(u64, u32)>,
    /// Presentation time of the first frame.
    first_pts: Option<i64>,
    /// With the decode time of the frame before each, and its arrival.
    others: VecDeque<(u64, Instant, Queued)>,
}

impl Order {
    pub(super) fn new(frame_ticks: u64) -> Self {
        let (frames, others) = Default::default();
        Self { frame_ticks, last: None, frames, first_pts: None, others }
    }

    /// The frame to send; none for a leading picture of the first one, which lacks its references.
    pub(super) fn frame(&mut self, sample: Sample) -> Option<Frame> {
        let Sample { track, timestamp_ms, cts_ms, key, payload, .. } = sample;
        let dts = self.last.map_or(0, |(dts, last_ms)| match timestamp_ms.wrapping_sub(last_ms) {
            step_ms @ 1..=MAX_STEP_MS => dts + u64::from(step_ms) * 90,
            // Pictures return with whole milliseconds.
            _ => dts + self.frame_ticks.next_multiple_of(90),
        });
        self.last = Some((dts, timestamp_ms));
        let cts = cts_ms.saturating_mul(90);
        let pts = dts.cast_signed() + i64::from(cts);
        if pts < *self.first_pts.get_or_insert(pts) {
            return None;
        }
        self.frames.push_back((dts, timestamp_ms));
        Some(Frame { track, dts, cts, key, payload })
    }

    pub(super) fn has_started(&self) -> bool {
        self.last.is_some()
    }

    pub(super) fn other(&mut self, now: Instant, queued: Queued) {
        self.others.push_back((self.last.map_or(0, |(dts, _)| dts), now, queued));
    }

    /// The messages before the picture with decode time `dts`, and its timestamp. Earlier frames were dropped.
    pub(super) fn returned(&mut self, dts: u64) -> (Vec<IngestMessage>, u32) {
        let count = self.frames.partition_point(|(sent, _)| *sent <= dts);
        let timestamp_ms = self.frames.drain(..count).next_back().map_or(0, |(_, ms)| ms);
        let count = self.others.partition_point(|(after, ..)| *after < dts);
        (self.take(count), timestamp_ms)
    }

    /// The messages that wait for no frame, or have waited for too long.
    pub(super) fn due(&mut self, now: Instant) -> Vec<IngestMessage> {
        let next = self.frames.front().map_or(u64::MAX, |(dts, _)| *dts);
        let due =
            self.others.partition_point(|(after, at, _)| *after < next || *at + MAX_WAIT <= now);
        self.take(due.max(self.others.len().saturating_sub(QUEUE_MESSAGES)))
    }

    pub(super) fn into_rest(mut self) -> Vec<IngestMessage> {
        self.take(self.others.len())
    }

    fn take(&mut self, count: usize) -> Vec<IngestMessage> {
        self.others.drain(..count).map(|(.., (message, _))| message).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use media::track::TrackId;
    use tokio::sync::Semaphore;

    use super::*;

    fn send(order: &mut Order, timestamp_ms: u32, cts_ms: i32) -> Option<u64> {
        let (track, payload) = (TrackId::Video, bytes::Bytes::new());
        let sample = Sample { track, timestamp_ms, cts_ms, key: false, payload, message_number: 0 };
        order.frame(sample).map(|frame| frame.dts / 90)
    }

    fn message(next: u64) -> IngestMessage {
        IngestMessage::Numbered { next }
    }

    fn other(order: &mut Order, now: Instant, number: u64) {
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        order.other(now, (message(number), permit));
    }

    #[test]
    fn transcoder_sees_no_jump_and_the_home_sees_the_original_timestamps() {
        let mut order = Order::new(3_600);
        let stamps = [u32::MAX - 9, 30, 90_000, 90_000, 500, 1_500];
        let sent = stamps.map(|ms| send(&mut order, ms, 0).unwrap());
        assert_eq!(sent, [0, 40, 80, 120, 160, 1_160]);
        assert_eq!(sent.map(|ms| order.returned(ms * 90).1), stamps);
    }

    #[test]
    fn only_the_first_leading_pictures_are_left_out() {
        let mut order = Order::new(3_600);
        let frames = [(0, 80), (40, 0), (80, 80), (120, 0)];
        let sent = frames.map(|(ms, cts_ms)| send(&mut order, ms, cts_ms));
        assert_eq!(sent, [Some(0), None, Some(80), Some(120)]);
    }

    #[test]
    fn other_messages_keep_their_place_unless_video_stalls() {
        let (mut order, now) = (Order::new(3_600), Instant::now());
        for number in 0..4 {
            send(&mut order, number * 40, 0);
            other(&mut order, now, number.into());
        }
        assert_eq!(order.due(now), []);
        assert_eq!(order.returned(0), (vec![], 0));
        assert_eq!(order.due(now), [message(0)]);
        // The decoder has dropped a frame.
        assert_eq!(order.returned(80 * 90), (vec![message(1)], 80));
        assert_eq!(order.due(now), [message(2)]);
        assert_eq!(order.due(now + MAX_WAIT), [message(3)]);
    }
}
