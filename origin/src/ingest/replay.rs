//! The messages of a push that were sent last, kept for a home that has lost them. Pure.
//!
//! In: every message of the publisher, in order, with the time. Out: its number; and, when another
//! home takes the room over, what to send it: the configurations in force before the first message
//! it wants, then that message and all after it.

use std::collections::{BTreeMap, VecDeque};

use media::packet::Packet;
use media::track::TrackId;

use crate::ingest::{IngestMessage, MAX_OTHER_TRACKS};

/// Milliseconds for which a message is kept: a death is noticed, the room placed again and its new home settled
/// well within.
pub(crate) const KEPT_MS: u64 = 8_000;

/// Payload bytes kept; over it the oldest messages leave first.
pub(crate) const KEPT_BYTES: usize = 16 << 20;

/// Messages kept, for those that are hardly longer than what it costs to keep them: more than two
/// thousand a second. Over it the oldest leave first.
pub(crate) const KEPT_MESSAGES: usize = 16_384;

/// Longest configuration of a further track that is repeated for a new home.
const MAX_CONFIGURATION_BYTES: usize = 8 * 1024;

/// Milliseconds of further video tracks that are repeated from before the wanted message: their renditions lag.
const OTHER_TRACKS_MS: u64 = 1_000;

/// The last messages of one push.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    kept: VecDeque<Kept>,
    bytes: usize,
    /// The number of the next message.
    next: u64,
    /// The configurations before the oldest message kept.
    before: Preamble,
}

#[derive(Debug)]
struct Kept {
    at_ms: u64,
    message: IngestMessage,
}

impl Replay {
    /// Takes the next message.
    pub(crate) fn push(&mut self, now_ms: u64, message: IngestMessage) {
        self.next += 1;
        self.bytes += message.payload_bytes();
        self.kept.push_back(Kept { at_ms: now_ms, message });
        while self.kept.len() > KEPT_MESSAGES
            || self.bytes > KEPT_BYTES
            || self.kept.front().is_some_and(|oldest| oldest.at_ms + KEPT_MS < now_ms)
        {
            let Some(oldest) = self.kept.pop_front() else { break };
            self.bytes -= oldest.message.payload_bytes();
            self.before.note(&oldest.message);
        }
    }

    /// Counts the next message, but keeps only the configurations. One that is a number renumbers the push.
    pub(crate) fn skip(&mut self, message: &IngestMessage) {
        std::mem::take(&mut self.kept).iter().for_each(|kept| self.before.note(&kept.message));
        self.before.note(message);
        self.bytes = 0;
        self.next =
            if let IngestMessage::Numbered { next } = *message { next } else { self.next + 1 };
    }

    /// The arrival of the newest key frame that is kept.
    pub(crate) fn key_frame_ms(&self) -> Option<u64> {
        self.kept.iter().rfind(|kept| is_video_key(&kept.message)).map(|kept| kept.at_ms)
    }

    /// Messages for a home that wants those from number `from` on, or from the newest that a stream can begin with:
    /// the configurations before it, the last frames of further tracks, its number, it and those after it. Where `from` is not kept any more, the
    /// oldest that is.
    pub(crate) fn from(&self, from: Option<u64>) -> Vec<IngestMessage> {
        let (first, is_wanted) = (self.next - self.kept.len() as u64, from.is_some());
        let from = from.unwrap_or_else(|| self.newest_start(first)).clamp(first, self.next);
        let skip = usize::try_from(from - first).unwrap_or(usize::MAX);
        let mut preamble = self.before.clone();
        self.kept.iter().take(skip).for_each(|kept| preamble.note(&kept.message));
        let mut out: Vec<_> = preamble.0.into_values().collect();
        if is_wanted {
            out.extend(self.other_tracks_before(skip));
        }
        out.push(IngestMessage::Numbered { next: from });
        out.extend(self.kept.iter().skip(skip).map(|kept| kept.message.clone()));
        out
    }

    /// The number of the next message.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// The number of the first kept message that came at `since_ms` or later.
    pub(crate) fn first_since(&self, since_ms: u64) -> u64 {
        self.next - self.kept.iter().rev().take_while(|kept| kept.at_ms >= since_ms).count() as u64
    }

    /// Messages for a home that has those before number `next`.
    pub(crate) fn after(&self, next: u64) -> Vec<IngestMessage> {
        match (self.kept.len() as u64).checked_sub(self.next - next) {
            Some(skip) => {
                self.kept.range(skip as usize..).map(|kept| kept.message.clone()).collect()
            }
            None => self.from(Some(next)),
        }
    }

    /// The last frames of further tracks before the kept message `index`, back to a configuration at most.
    fn other_tracks_before(&self, index: usize) -> impl Iterator<Item = IngestMessage> {
        let end_ms = self.kept.range(..index).next_back().map_or(0, |kept| kept.at_ms);
        let is_before = |kept: &Kept| {
            kept.at_ms + OTHER_TRACKS_MS < end_ms
                || matches!(kept.message, IngestMessage::Packet(Packet::Config { track: 1.., .. }))
        };
        let start = self.kept.range(..index).rposition(is_before).map_or(0, |before| before + 1);
        let messages = self.kept.range(start..index).map(|kept| &kept.message);
        let is_frame = |message: &&IngestMessage| {
            matches!(message, IngestMessage::Packet(Packet::Frame { track: 1.., .. }))
        };
        messages.filter(is_frame).cloned()
    }

    /// First message for a home without a past: the newest key frame; the start of the push if it has only begun;
    /// else, where there is no video, the next message.
    fn newest_start(&self, first: u64) -> u64 {
        match self.kept.iter().rposition(|kept| is_video_key(&kept.message)) {
            Some(index) => first + index as u64,
            None if first == 0 => 0,
            None => self.next,
        }
    }
}

/// The latest hints and the latest configuration of each track, by track number and kind.
#[derive(Debug, Default, Clone)]
struct Preamble(BTreeMap<Option<(u8, TrackId)>, IngestMessage>);

impl Preamble {
    fn note(&mut self, message: &IngestMessage) {
        let IngestMessage::Packet(packet @ (Packet::Config { .. } | Packet::Hints(_))) = message
        else {
            return;
        };
        let key = packet.track().map(|(kind, track)| (track, kind));
        if key.is_some_and(|(track, _)| track > 0) {
            let others = self.0.range(Some((1, TrackId::Video))..).count();
            let has_room = others < MAX_OTHER_TRACKS || self.0.contains_key(&key);
            if !has_room || message.payload_bytes() > MAX_CONFIGURATION_BYTES {
                return;
            }
        }
        self.0.insert(key, message.clone());
    }
}

/// Whether a stream with video can begin with `message`.
fn is_video_key(message: &IngestMessage) -> bool {
    matches!(
        message,
        IngestMessage::Packet(Packet::Frame { track: 0, key: true, codec, .. }) if codec.is_video()
    )
}

#[cfg(test)]
mod tests {
    use media::codec::Codec;
    use media::packet::{Hints, Timing};

    use super::*;

    fn video(key: Option<bool>, timestamp_ms: u32, len: usize) -> IngestMessage {
        let (track, codec, data) = (0, Codec::Avc, vec![0; len].into());
        let timing = Timing::from_ms(timestamp_ms, 0);
        match key {
            Some(key) => Packet::Frame { track, codec, timing, key, data }.into(),
            None => Packet::Config { track, codec, data }.into(),
        }
    }

    const HEADER: Option<bool> = None;
    const KEY: Option<bool> = Some(true);
    const FRAME: Option<bool> = Some(false);

    /// A header, then a key frame each second and 9 more frames.
    fn push(replay: &mut Replay, frames: u32, len: usize) {
        replay.push(0, video(HEADER, 0, 20));
        for i in 0..frames {
            let tag = if i % 10 == 0 { KEY } else { FRAME };
            replay.push(u64::from(i) * 100, video(tag, i * 100, len));
        }
    }

    #[test]
    fn replay_begins_with_configuration() {
        let mut replay = Replay::default();
        push(&mut replay, 35, 10);
        let sent = replay.from(Some(8));
        assert_eq!(sent[..2], [video(HEADER, 0, 20), IngestMessage::Numbered { next: 8 }]);
        assert_eq!(sent[2], video(FRAME, 700, 10));
        assert_eq!(sent.len(), 2 + 28);
        let fresh = replay.from(None);
        assert_eq!(fresh[1..3], [IngestMessage::Numbered { next: 31 }, video(KEY, 3_000, 10)]);
        assert_eq!(replay.from(Some(1_000))[1], IngestMessage::Numbered { next: 36 });
    }

    #[test]
    fn preamble_has_the_main_tracks_however_many_others_there_are() {
        let config = |track, codec| Packet::Config { track, codec, data: vec![1].into() }.into();
        let mut replay = Replay::default();
        (0..=255).rev().for_each(|track| replay.push(0, config(track, Codec::Avc)));
        replay.push(0, config(0, Codec::Aac));
        replay.push(0, Packet::Hints(Hints::default()).into());
        let sent = replay.from(Some(1_000));
        assert_eq!(sent[1..3], [config(0, Codec::Avc), config(0, Codec::Aac)]);
        assert_eq!(sent.len(), 3 + MAX_OTHER_TRACKS + 1);
    }

    #[test]
    fn replay_is_bounded_by_age_or_bytes() {
        let mut replay = Replay::default();
        push(&mut replay, 200, 10);
        let IngestMessage::Numbered { next } = replay.from(Some(0))[1] else { panic!() };
        assert_eq!(next, 201 - 81, "eight seconds of them");
        let mut replay = Replay::default();
        push(&mut replay, 70, KEPT_BYTES / 4);
        let sent = replay.from(Some(0));
        assert_eq!(sent[0], video(HEADER, 0, 20));
        assert_eq!(sent.len(), 2 + 4);
    }

    #[test]
    fn messages_of_no_length_leave_by_their_number() {
        let mut replay = Replay::default();
        (0..=KEPT_MESSAGES).for_each(|_| replay.push(0, video(FRAME, 0, 0)));
        assert_eq!(replay.from(Some(0))[0], IngestMessage::Numbered { next: 1 });
    }

    #[test]
    fn replay_without_key_frame_begins_at_start() {
        let mut replay = Replay::default();
        replay.push(0, video(HEADER, 0, 20));
        assert_eq!(replay.from(None).len(), 2);
        for i in 0..100 {
            replay.push(i * 200, video(FRAME, 0, 10));
        }
        assert_eq!(replay.from(None)[1], IngestMessage::Numbered { next: 101 });
    }
}
