//! Messages that wait: for the word of the application's back-end, and for a moderator's.
//!
//! In: messages that are within the room's rules, what the back-end says of them, what moderators do. Out:
//! questions, answers to authors, and the messages in their place. What one user says keeps its order,
//! whichever is answered first. Held messages live at this home alone: the next one does not know them.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use hooks::Review;
use wire::events::ClientInfo;
use wire::room::model::{Del, base36};
use wire::room::relay::{FromHome, MemberMessage, MessageContent, Verdict};
use wire::room::{Body, Code, Item, User};

use super::{Core, Count, EdgeId, MAX_WAITERS, Now, Output, refused};

/// Messages of one room that the back-end is asked about at once; beyond, they are held.
const MAX_ASKED: usize = 256;
/// Messages of one room held for moderators; beyond, the oldest is thrown away.
const MAX_HELD: usize = 200;
/// Time for which a message is held for a moderator.
const HELD_MS: u64 = 600_000;
/// Messages let through or thrown away at once.
const MAX_IDS: usize = 100;

/// A message on its way.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct AuthoredMessage {
    /// Its author.
    pub(crate) user: User,
    /// As it came.
    pub(crate) message: MemberMessage,
    /// Its source.
    pub(crate) client_info: ClientInfo,
}

impl AuthoredMessage {
    /// The name of its gift, if it is one.
    pub(crate) fn gift(&self) -> Option<&str> {
        match &self.message.content {
            MessageContent::Gift { gift, .. } => Some(gift),
            _ => None,
        }
    }
}

/// All that waits in one room.
#[derive(Debug, Default)]
pub(super) struct Reviews {
    next: u64,
    /// In the order in which they came.
    request: VecDeque<ReviewRequest>,
    /// In the order in which they were held.
    held: VecDeque<HeldMessage>,
}

#[derive(Debug)]
struct ReviewRequest {
    number: u64,
    message: AuthoredMessage,
    waiters: Vec<(EdgeId, u64)>,
    word: Option<Review>,
}

#[derive(Debug)]
struct HeldMessage {
    id: String,
    message: AuthoredMessage,
    item: Bytes,
    until_ms: u64,
    /// Whether it comes in when its time is over, or is thrown away.
    passes: bool,
}

impl Reviews {
    /// The same message again while it waits: Some(None) is answered with the first.
    pub(super) fn join_waiting(
        &mut self,
        message: &AuthoredMessage,
        edge: EdgeId,
    ) -> Option<Option<Verdict>> {
        let key = message.key();
        let request = self.request.iter_mut().find(|request| request.message.key() == key)?;
        if request.message.text() != message.text() {
            return Some(Some(super::reused_id()));
        }
        if request.waiters.len() >= MAX_WAITERS {
            return Some(Some(refused(Code::Unavailable, Some(1000))));
        }
        request.waiters.push((edge, message.message.request));
        Some(None)
    }

    /// The held messages, as moderators are shown them.
    pub(super) fn held(&self) -> Vec<Bytes> {
        self.held.iter().map(|held| held.item.clone()).collect()
    }

    /// The first message that has its word and no earlier one of its author before it.
    fn next_decided(&mut self) -> Option<(ReviewRequest, Review)> {
        let mut waiting = HashSet::new();
        let at = self.request.iter().position(|request| {
            let is_next = !waiting.contains(request.message.user.id.as_str());
            waiting.insert(request.message.user.id.as_str());
            is_next && request.word.is_some()
        })?;
        let request = self.request.remove(at)?;
        let word = request.word?;
        Some((request, word))
    }

    /// Takes out what is held and `matches`.
    fn take(&mut self, matches: impl Fn(&HeldMessage) -> bool) -> Vec<HeldMessage> {
        let (out, held) =
            std::mem::take(&mut self.held).into_iter().partition(|held| matches(held));
        self.held = held;
        Vec::from_iter::<VecDeque<_>>(out)
    }
}

impl Core {
    /// Asks the back-end about a message.
    pub(super) fn request_review(
        &mut self,
        now: Now,
        edge: EdgeId,
        message: AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Option<Verdict> {
        if self.reviews.request.len() >= MAX_ASKED {
            return Some(match message.gift() {
                Some(_) => refused(Code::Unavailable, Some(1000)),
                None => self.hold(now, message, None, out),
            });
        }
        self.reviews.next += 1;
        let (number, waiters) = (self.reviews.next, vec![(edge, message.message.request)]);
        out.push(Output::Review(number, message.clone()));
        self.reviews.request.push_back(ReviewRequest { number, message, waiters, word: None });
        None
    }

    /// The back-end has given its word on a message, or the fallback is it.
    pub(crate) fn reviewed(&mut self, now: Now, number: u64, word: Review, out: &mut Vec<Output>) {
        if let Some(request) =
            self.reviews.request.iter_mut().find(|request| request.number == number)
        {
            request.word = Some(word);
        }
        while let Some((ReviewRequest { message, waiters, .. }, word)) = self.reviews.next_decided()
        {
            if word == Review::Allow {
                self.approved.add(&message);
            }
            if message.gift().is_some() {
                // A gift has one waiter, and cannot be held for moderators.
                let verdict = match (word, waiters.first()) {
                    (Review::Allow, Some(&(edge, _))) => self.handle_gift(now, edge, &message, out),
                    _ => Some(refused(Code::Filtered, None)),
                };
                if let Some(verdict) = verdict {
                    self.answer_all(waiters, verdict, out);
                }
                continue;
            }
            // The user may have been muted meanwhile.
            let sanctioned = self.sanctioned(now, &message.user, &message.message);
            let verdict = match (sanctioned, word) {
                (Some(refusal), _) => refusal,
                (None, Review::Allow) => self.accept_or_delay(now, message, out),
                (None, Review::Hold) => self.hold(now, message, None, out),
                (None, Review::Deny) => self.remember(&message, refused(Code::Filtered, None)),
            };
            self.answer_all(waiters, verdict, out);
        }
    }

    /// Shows a message to moderators alone: until one of them decides, or, with `passes_ms`, until then.
    pub(super) fn hold(
        &mut self,
        now: Now,
        message: AuthoredMessage,
        passes_ms: Option<u64>,
        out: &mut Vec<Output>,
    ) -> Verdict {
        if self.reviews.held.len() >= MAX_HELD {
            let oldest = self.reviews.held.pop_front();
            self.tell_gone(now, oldest.into_iter().map(|held| held.id).collect(), out);
        }
        self.reviews.next += 1;
        let id = format!("{}-w{}", base36(self.epoch.0), self.reviews.next);
        let body = Some(Body::Wait(message.chat()));
        let item = Item { body, id: id.clone(), o: None, ts: now.unix_ms }.encode_shared();
        out.push(Output::Count(Count::HeldMessage));
        out.push(Output::All(FromHome::Ambient(vec![item.clone()])));
        self.remember(&message, Verdict::Held);
        let (until_ms, passes) = (passes_ms.unwrap_or(now.ms + HELD_MS), passes_ms.is_some());
        self.reviews.held.push_back(HeldMessage { id, message, item, until_ms, passes });
        Verdict::Held
    }

    /// A moderator lets held messages through, or throws them away.
    pub(super) fn decide(
        &mut self,
        now: Now,
        ids: &[String],
        is_good: bool,
        out: &mut Vec<Output>,
    ) -> Result<String, &'static str> {
        if ids.is_empty() || ids.len() > MAX_IDS {
            return Err("specify 1 to 100 ids");
        }
        let held = self.reviews.take(|held| ids.contains(&held.id));
        if held.is_empty() {
            return Err("no such message is held for review");
        }
        self.end_hold(now, held, |_| is_good, out);
        Ok(ids.join(" "))
    }

    /// Throws away what is held of a user.
    pub(super) fn drop_held(&mut self, now: Now, uid: &str, out: &mut Vec<Output>) {
        let held = self.reviews.take(|held| held.message.user.id == uid);
        self.end_hold(now, held, |_| false, out);
    }

    /// Releases messages whose time is over.
    pub(super) fn release_due(&mut self, now: Now, out: &mut Vec<Output>) {
        if self.reviews.held.iter().any(|held| held.until_ms <= now.ms) {
            let held = self.reviews.take(|held| held.until_ms <= now.ms);
            self.end_hold(now, held, |held| held.passes, out);
        }
    }

    fn end_hold(
        &mut self,
        now: Now,
        held: Vec<HeldMessage>,
        is_accepted: impl Fn(&HeldMessage) -> bool,
        out: &mut Vec<Output>,
    ) {
        let ids = held.iter().map(|held| held.id.clone()).collect();
        self.tell_gone(now, ids, out);
        for held in held {
            let HeldMessage { message, .. } = &held;
            if is_accepted(&held) && self.sanctioned(now, &message.user, &message.message).is_none()
            {
                self.approved.add(message);
                self.publish(now, message, out);
            }
        }
    }

    /// Tells moderators that these wait no longer.
    fn tell_gone(&self, now: Now, ids: Vec<String>, out: &mut Vec<Output>) {
        if let Some(first) = ids.first() {
            let id = format!("{first}-d");
            let item = Item { body: Some(Body::Del(Del { ids })), id, o: None, ts: now.unix_ms };
            out.push(Output::All(FromHome::Ambient(vec![item.encode_shared()])));
        }
    }
}
