//! Messages in a room: which ones are accepted, and their place in the order.
//!
//! In: messages of members. Out: their place, a refusal, or a question: the application's back-end may want to see
//! them first, and moderators may want time to ([`super::review`]).

use std::sync::Arc;

use sha1::{Digest as _, Sha1};
use wire::room::model::{Chat, Mode, base36};
use wire::room::relay::{MemberMessage, MessageContent, Verdict};
use wire::room::{Body, Code, Item, Role, User};

use super::authority::id_mark;
use super::review::AuthoredMessage;
use super::{API, Core, Count, EdgeId, Now, Output, placed, refused};
use crate::home::emotes::is_emotes;
use crate::home::ledger::EventKind;

/// Messages a room orders per second; those beyond are shown on the sender's edge alone.
pub(super) const MAX_PER_SECOND: u64 = 400;
/// Messages in a burst.
pub(super) const BURST: u64 = 100;
/// The key of the room's state that says which level one needs to talk.
const LEVEL: &str = "level";
/// The key that says for how many seconds only moderators see a message.
const DELAY: &str = "delay_s";
/// The longest such time.
const MAX_DELAY_S: u64 = 6;

impl Core {
    /// A message comes. None: its author is answered later.
    pub(super) fn chat(
        &mut self,
        now: Now,
        edge: EdgeId,
        message: AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Option<Verdict> {
        let user = &message.user;
        let inherited = || self.inherited.find(now, &user.id, &message.short_digest());
        if let Some(known) = self.repetition(&message).or_else(inherited) {
            return Some(known);
        }
        if let Some(request) = self.reviews.join_waiting(&message, edge) {
            return request;
        }
        let trusted = user.r() >= Role::Mod;
        if let Some(refusal) = self.sanctioned(now, user, &message.message) {
            return Some(refusal);
        }
        if !trusted {
            if let Some(refusal) = self.mode_violation(now, user, message.text()) {
                return Some(refusal);
            }
            if self.rules.filter.matches(message.text()) {
                return Some(refused(Code::Filtered, None));
            }
        }
        self.last_spoke_ms.insert(user.id.clone(), now.ms);
        match trusted || edge == API {
            true => Some(self.accept(now, message, out)),
            false if self.rules.reviews => self.request_review(now, edge, message, out),
            false => Some(self.accept_or_delay(now, message, out)),
        }
    }

    /// Lets a message that is in order come in, unless moderators have time to see it first.
    pub(super) fn accept_or_delay(
        &mut self,
        now: Now,
        message: AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Verdict {
        match self.delay_ms() {
            0 => self.accept(now, message, out),
            delay_ms => self.hold(now, message, Some(now.ms + delay_ms), out),
        }
    }

    /// Gives a message its place, or has it shown to some where the room takes no more.
    pub(super) fn accept(
        &mut self,
        now: Now,
        message: AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Verdict {
        let trusted = message.user.r() >= Role::Mod;
        let verdict = if trusted || self.take_capacity(now) {
            self.publish(now, &message, out)
        } else {
            out.push(Output::Count(Count::Local));
            self.next_local += 1;
            let id = format!("{}-l{}", base36(self.epoch.0), self.next_local);
            let body = Some(Body::Chat(message.chat()));
            let item = Item { body, id, o: None, ts: now.unix_ms };
            Verdict::Local { item: item.encode_shared() }
        };
        self.remember(&message, verdict)
    }

    /// Gives a message its place, however many there are.
    pub(super) fn publish(
        &mut self,
        now: Now,
        message: &AuthoredMessage,
        out: &mut Vec<Output>,
    ) -> Verdict {
        let (epoch, offset) = (base36(self.epoch.0), self.ring.head() + 1);
        let body = Body::Chat(message.chat());
        let id = format!("{epoch}-{offset}{}-{}", id_mark(&body), message.short_digest());
        let item = self.append(now, Some(id), body, out);
        let verdict = placed(&item);
        out.push(message.note(item));
        verdict
    }

    /// Takes one message from the bucket, if there is one.
    pub(super) fn take_capacity(&mut self, now: Now) -> bool {
        let now_us = now.ms.saturating_mul(1000);
        let cost_us = 1_000_000 / MAX_PER_SECOND;
        let from = self.busy_until_us.max(now_us);
        if from + cost_us > now_us + BURST * cost_us {
            return false;
        }
        self.busy_until_us = from + cost_us;
        true
    }

    /// The reason why this member may not talk at all, if so.
    pub(super) fn sanctioned(
        &self,
        now: Now,
        user: &User,
        message: &MemberMessage,
    ) -> Option<Verdict> {
        self.penalised(now, user, message.address)
    }

    fn mode_violation(&self, now: Now, user: &User, text: &str) -> Option<Verdict> {
        let mode = self.mode();
        let refusal = Some(refused(Code::ModeRefused, None));
        let is_stranger = mode.members && user.r() < Role::Member;
        if is_stranger || (mode.followers && !user.follows) || user.lv.unwrap_or(0) < self.level() {
            return refusal;
        }
        if (mode.emotes && !is_emotes(text, &self.rules.emotes)) || (mode.links && has_link(text)) {
            return refusal;
        }
        let slow_ms = u64::from(mode.slow_s) * 1000;
        let last = self.last_spoke_ms.get(&user.id).copied().filter(|_| slow_ms > 0)?;
        let left = (last + slow_ms).saturating_sub(now.ms);
        let left_ms = u32::try_from(left).unwrap_or(u32::MAX);
        (left > 0).then(|| refused(Code::SlowMode, Some(left_ms)))
    }

    pub(super) fn mode(&self) -> Mode {
        serde_json::from_str(self.state.get("mode")).unwrap_or_default()
    }

    /// The level one needs to talk.
    fn level(&self) -> u32 {
        self.state.get(LEVEL).parse().unwrap_or(0)
    }

    /// Time by which moderators see messages earlier than other members.
    fn delay_ms(&self) -> u64 {
        self.state.get(DELAY).parse().unwrap_or(0).min(MAX_DELAY_S) * 1000
    }
}

impl AuthoredMessage {
    /// Key by which a repeated message is recognised.
    pub(super) fn key(&self) -> (String, String) {
        (self.user.id.clone(), self.message.cid.clone())
    }

    /// The text.
    pub(crate) fn text(&self) -> &str {
        match &self.message.content {
            MessageContent::Chat { text, .. } | MessageContent::Reply { text, .. } => text,
            _ => "",
        }
    }

    /// A hash of user, client id and content; the same in every build.
    pub(super) fn digest(&self) -> u64 {
        let content = match &self.message.content {
            MessageContent::App(event) => {
                [&event.kind, &event.data, event.to.as_deref().unwrap_or("")]
            }
            _ => ["", self.text(), ""],
        };
        let mut hash = Sha1::new();
        for part in [self.user.id.as_str(), &self.message.cid].into_iter().chain(content) {
            hash.update(part.as_bytes());
            // No text has this byte.
            hash.update([0xff]);
        }
        hash.finalize().first_chunk().copied().map_or(0, u64::from_be_bytes)
    }

    /// The end of a chat message's id. It only has to tell apart the recent messages of one user.
    fn short_digest(&self) -> String {
        base36(self.digest() >> 32)
    }

    /// The event that records its item.
    pub(super) fn note(&self, item: Arc<Item>) -> Output {
        Output::Note(self.user.id.clone(), self.client_info.clone(), EventKind::Message(item))
    }

    /// As members are shown it.
    pub(super) fn chat(&self) -> Chat {
        let (pts, re) = match &self.message.content {
            MessageContent::Chat { pts, .. } => (*pts, None),
            MessageContent::Reply { pts, to, .. } => (*pts, Some(to.clone())),
            _ => (None, None),
        };
        Chat { u: Some(self.user.clone()), x: self.text().to_owned(), pts, n: None, re }
    }
}

/// Whether a text names an address that people could follow.
pub(super) fn has_link(text: &str) -> bool {
    let lower = text.to_lowercase();
    lower.contains("://")
        || lower.contains("www.")
        || lower.split(|c: char| c.is_whitespace() || matches!(c, '/' | ',' | '(' | ')')).any(
            |word| {
                let word = word.trim_end_matches(['.', '!', '?']);
                word.rsplit_once('.').is_some_and(|(host, top)| {
                    !host.is_empty()
                        && host.chars().next_back().is_some_and(|c| c.is_ascii_alphanumeric())
                        && (2..=12).contains(&top.len())
                        && top.chars().all(|c| c.is_ascii_lowercase())
                })
            },
        )
}
