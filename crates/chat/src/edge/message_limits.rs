//! Rate limits for the messages of a user, and of the edge to a room's home. Pure.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::second_count::SecondCount;

/// Milliseconds between two messages.
pub(crate) const CHAT_MS: u32 = 1_000;
/// Messages in [`RATE_MS`].
pub(crate) const CHAT_RATE: u32 = 5;
/// See [`CHAT_RATE`].
const RATE_MS: u64 = 10_000;
/// Time for which the same text is not taken again.
const SAME_MS: u64 = 30_000;
/// Gifts a second.
const GIFTS_PER_SECOND: u32 = 10;
/// Application events, additions to counters and pages of history in a second, together.
const REQUESTS_PER_SECOND: u32 = 10;
/// Likes in one frame; those beyond count nothing.
pub(crate) const MAX_LIKES: u32 = 50;
/// Milliseconds between two frames of likes; those that come sooner count nothing.
const LIKES_MS: u64 = 900;
/// Acts of one moderator in a second.
const MODERATIONS_PER_SECOND: u32 = 10;
/// Milliseconds between two requests for the list of members.
const WHO_MS: u64 = 2_000;
/// Factor of a moderator's rates.
const TRUSTED_FACTOR: u64 = 10;

/// Messages a second that a room's home looks at, from all edges; it orders fewer, and their senders are told what
/// became of them. Gifts and moderators are not counted.
const UPLINK_PER_SECOND: f64 = 8_000.0;
/// The least of them that an edge may send, however few of the room's members it has.
const MIN_UPLINK_PER_SECOND: f64 = 50.0;

/// Rate limit of an edge to the home of one room: its members' share.
#[derive(Debug, Default)]
pub(crate) struct UplinkLimit {
    charge: f64,
    last_ms: Option<u64>,
}

impl UplinkLimit {
    /// Takes one message, if there is one; `share` of the room's members are here.
    pub(crate) fn take(&mut self, now_ms: u64, share: f64) -> bool {
        let rate = (UPLINK_PER_SECOND * share).max(MIN_UPLINK_PER_SECOND);
        let passed_ms = self.last_ms.map_or(1_000, |last| now_ms.saturating_sub(last));
        self.last_ms = Some(now_ms);
        self.charge = (self.charge + rate * passed_ms as f64 / 1_000.0).min(rate);
        let may = self.charge >= 1.0;
        self.charge -= f64::from(u8::from(may));
        may
    }
}

/// Recent messages of one user.
#[derive(Debug, Clone, Default)]
pub(crate) struct MessageLimits {
    /// Times of the last accepted messages; 0 where there were fewer.
    chats_ms: [u64; CHAT_RATE as usize],
    /// Hashes of their texts and client ids.
    texts: [(u64, u64); CHAT_RATE as usize],
    requests: SecondCount,
    gifts: SecondCount,
    moderations: SecondCount,
    likes_ms: u64,
    who_ms: u64,
}

/// Reasons why a message is not taken now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageRejected {
    /// Too many; again after so many milliseconds.
    TooFrequent(u32),
    /// The same text; again after so many milliseconds.
    Repeated(u32),
}

impl MessageLimits {
    /// Takes a message. A repetition, and the last client id with another text, are for the home to answer.
    pub(crate) fn chat(
        &mut self,
        now_ms: u64,
        trusted: bool,
        cid: &str,
        text: &str,
    ) -> Result<(), MessageRejected> {
        // Time begins above zero, which stands for never.
        let now_ms = now_ms + RATE_MS;
        let (cid, text) = (hash(cid), hash(text));
        if self.texts.contains(&(text, cid))
            || self.texts.last().is_some_and(|(_, last)| *last == cid)
        {
            return Ok(());
        }
        let factor = if trusted { TRUSTED_FACTOR } else { 1 };
        let newest = self.chats_ms[self.chats_ms.len() - 1];
        let floor = newest + u64::from(CHAT_MS) / factor;
        let rate = self.chats_ms[0] + RATE_MS / factor;
        let free = floor.max(rate);
        if newest > 0 && now_ms < free {
            return Err(MessageRejected::TooFrequent(
                u32::try_from(free - now_ms).unwrap_or(u32::MAX),
            ));
        }
        if let Some((_, at)) =
            self.texts.iter().zip(self.chats_ms).rfind(|((same, _), _)| *same == text)
            && !trusted
            && now_ms < at + SAME_MS
        {
            return Err(MessageRejected::Repeated(
                u32::try_from(at + SAME_MS - now_ms).unwrap_or(u32::MAX),
            ));
        }
        self.chats_ms.rotate_left(1);
        self.chats_ms[CHAT_RATE as usize - 1] = now_ms;
        self.texts.rotate_left(1);
        self.texts[CHAT_RATE as usize - 1] = (text, cid);
        Ok(())
    }

    /// Takes a gift.
    pub(crate) fn gift(&mut self, now_ms: u64) -> Result<(), MessageRejected> {
        charge(&mut self.gifts, GIFTS_PER_SECOND, now_ms)
    }

    /// Takes an application event, an addition to a counter or a request for history.
    pub(crate) fn request(&mut self, now_ms: u64) -> Result<(), MessageRejected> {
        charge(&mut self.requests, REQUESTS_PER_SECOND, now_ms)
    }

    /// Takes an act of a moderator.
    pub(crate) fn moderation(&mut self, now_ms: u64) -> Result<(), MessageRejected> {
        charge(&mut self.moderations, MODERATIONS_PER_SECOND, now_ms)
    }

    /// Charges a request for the list of members.
    pub(crate) fn member_list(&mut self, now_ms: u64) -> Result<(), MessageRejected> {
        let now_ms = now_ms + WHO_MS;
        let left_ms = (self.who_ms + WHO_MS).saturating_sub(now_ms);
        if left_ms > 0 {
            return Err(MessageRejected::TooFrequent(u32::try_from(left_ms).unwrap_or(u32::MAX)));
        }
        self.who_ms = now_ms;
        Ok(())
    }

    /// The number of likes that count.
    pub(crate) fn likes(&mut self, now_ms: u64, n: u32) -> u32 {
        let now_ms = now_ms + LIKES_MS;
        if now_ms < self.likes_ms + LIKES_MS {
            return 0;
        }
        self.likes_ms = now_ms;
        n.min(MAX_LIKES)
    }
}

fn charge(count: &mut SecondCount, limit: u32, now_ms: u64) -> Result<(), MessageRejected> {
    count.take(limit, now_ms).then_some(()).ok_or(MessageRejected::TooFrequent(1000))
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chat_is_limited_to_five_in_ten_seconds() {
        let mut user = MessageLimits::default();
        let mut said = 0;
        for ms in (0..20_000).step_by(100) {
            said += u32::from(user.chat(ms, false, &format!("c{ms}"), &format!("t{ms}")).is_ok());
        }
        assert_eq!(said, 10);
        let mut user = MessageLimits::default();
        assert_eq!(user.chat(0, false, "a", "x"), Ok(()));
        assert_eq!(user.chat(300, false, "b", "y"), Err(MessageRejected::TooFrequent(700)));
        assert_eq!(user.chat(300, false, "a", "x"), Ok(()), "a repetition is the home's to answer");
        assert_eq!(user.chat(2_000, false, "c", "x"), Err(MessageRejected::Repeated(28_000)));
        assert_eq!(user.chat(30_000, false, "c", "x"), Ok(()));
        assert_eq!(user.chat(30_100, true, "d", "x"), Ok(()), "moderators may more");
    }

    #[test]
    fn alternating_texts_are_repetitions() {
        let mut user = MessageLimits::default();
        assert_eq!(user.chat(0, false, "a", "x"), Ok(()));
        assert_eq!(user.chat(2_000, false, "b", "y"), Ok(()));
        assert_eq!(user.chat(4_000, false, "c", "x"), Err(MessageRejected::Repeated(26_000)));
        assert_eq!(user.chat(4_000, false, "a", "x"), Ok(()), "the first one, sent again");
    }

    #[test]
    fn an_edge_sends_its_members_share() {
        for (share, per_second) in [(1.0, 8_000), (0.1, 800), (0.0001, 50)] {
            let mut uplink = UplinkLimit::default();
            let sent = (0..40_000).filter(|n| uplink.take(n / 10, share)).count();
            let expected = per_second * 5;
            assert!(
                (expected - 50..=expected).contains(&sent),
                "{sent} in four seconds and a burst"
            );
        }
    }

    #[test]
    fn likes_beyond_the_limit_count_nothing() {
        let mut user = MessageLimits::default();
        assert_eq!((user.likes(0, 17), user.likes(500, 9), user.likes(1_000, 70)), (17, 0, 50));
    }

    #[test]
    fn gifts_are_ten_a_second() {
        let mut user = MessageLimits::default();
        assert_eq!((0..20).filter(|_| user.gift(5_000).is_ok()).count(), 10);
        assert!(user.gift(6_000).is_ok());
        assert_eq!((0..20).filter(|_| user.moderation(5_000).is_ok()).count(), 10);
        assert_eq!(
            (user.member_list(0), user.member_list(500)),
            (Ok(()), Err(MessageRejected::TooFrequent(1_500)))
        );
        assert!(user.member_list(2_000).is_ok());
    }
}
