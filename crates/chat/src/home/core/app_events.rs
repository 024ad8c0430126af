//! Application events: which ones are accepted, in which lane, and under which id.

use serde_json::Value;
use wire::room::model::{App, MAX_DATA_BYTES};
use wire::room::relay::{AppEvent, Verdict};
use wire::room::text::{IDENTIFIER, is_identifier};
use wire::room::{Body, Code, Item, Lane, Role};

use super::review::AuthoredMessage;
use super::{API, Core, EdgeId, MAX_USER_BYTES, Now, Output, refused};
use crate::home::ledger::EventKind;

/// The key of the room's state that lists the kinds which members may send.
const MEMBER_KINDS: &str = "events";
/// The key that lists the kinds which members send to the back-end only.
const PRIVATE_KINDS: &str = "private_events";
/// Deepest nesting of data: parsers of clients refuse a whole batch over a deep one.
const MAX_DEPTH: u32 = 16;
/// The longest time to live, in seconds.
const MAX_TTL_S: u32 = 86_400;
/// Events for single members or the back-end in one room in a second; more are refused for a moment.
const MAX_DIRECT_PER_SECOND: u32 = 400;

impl Core {
    /// Gives an event its place, or refuses it.
    pub(super) fn app_event(
        &mut self,
        now: Now,
        edge: EdgeId,
        message: &AuthoredMessage,
        event: &AppEvent,
        out: &mut Vec<Output>,
    ) -> Verdict {
        if let Some(verdict) = self.repetition(message).or_else(|| malformed(event)) {
            return verdict;
        }
        // The same at every home, so that a retry after a move finds the first.
        let id = format!("a{:016x}", message.digest());
        let known = self.find(&id).map(|item| super::placed(item));
        if let Some(verdict) = known.or_else(|| self.inherited.find(now, &message.user.id, &id)) {
            return verdict;
        }
        if edge != API
            && let Some(refusal) = self.member_violation(now, message, event)
        {
            return refusal;
        }
        if edge != API && event.to.is_none() && self.lists(PRIVATE_KINDS, &event.kind) {
            return self.private_event(now, id, message, event, out);
        }
        let lane = match message.user.r() {
            _ if edge == API => event.lane,
            Role::Mod | Role::Host => Lane::Trusted.number(),
            _ => Lane::Chat.number(),
        };
        let is_important = lane < Lane::Chat.number();
        let has_capacity = match event.to {
            Some(_) => self.direct_events.take(MAX_DIRECT_PER_SECOND, now.ms),
            None if is_important => self.app_events.take(self.rules.app_events_per_second, now.ms),
            None => self.take_capacity(now),
        };
        if !has_capacity {
            return refused(Code::RateLimited, Some(1000));
        }
        let AppEvent { kind: k, data: d, ttl_s, to, .. } = event.clone();
        let until = ttl_s.map(|ttl_s| now.unix_ms + u64::from(ttl_s) * 1000);
        let u = (edge != API).then(|| message.user.clone());
        let item = self.append(now, Some(id), Body::App(App { u, k, d, lane, until, to }), out);
        let verdict = super::placed(&item);
        if is_important && event.to.is_none() {
            out.push(message.note(item));
        }
        self.remember(message, verdict)
    }

    /// Passes an event to the back-end and the event store. It gets no place, so no edge ever has it.
    fn private_event(
        &mut self,
        now: Now,
        id: String,
        message: &AuthoredMessage,
        event: &AppEvent,
        out: &mut Vec<Output>,
    ) -> Verdict {
        if !self.direct_events.take(MAX_DIRECT_PER_SECOND, now.ms) {
            return refused(Code::RateLimited, Some(1000));
        }
        let (u, k, d) = (Some(message.user.clone()), event.kind.clone(), event.data.clone());
        let body = Some(Body::App(App { u, k, d, ..App::default() }));
        let kind = EventKind::PrivateEvent(Box::new(Item { body, id, o: None, ts: now.unix_ms }));
        out.push(Output::Note(message.user.id.clone(), message.client_info.clone(), kind));
        self.remember(message, Verdict::Done)
    }

    fn lists(&self, key: &str, kind: &str) -> bool {
        self.state.get(key).split([',', ' ']).any(|listed| listed == kind)
    }

    fn member_violation(
        &self,
        now: Now,
        message: &AuthoredMessage,
        event: &AppEvent,
    ) -> Option<Verdict> {
        let sanctioned = self.sanctioned(now, &message.user, &message.message);
        if sanctioned.is_some() || message.user.r() >= Role::Mod {
            return sanctioned;
        }
        if event.to.is_some() || event.ttl_s.is_some() {
            return Some(Verdict::invalid(
                Code::Unauthorised,
                "only moderators can set to and ttl",
            ));
        }
        if !self.lists(MEMBER_KINDS, &event.kind) && !self.lists(PRIVATE_KINDS, &event.kind) {
            let why = "the room's key \"events\" does not list this kind";
            return Some(Verdict::invalid(Code::Unauthorised, why));
        }
        self.rules.filter.matches(&event.data).then(|| refused(Code::Filtered, None))
    }
}

fn malformed(event: &AppEvent) -> Option<Verdict> {
    if event.data.len() > MAX_DATA_BYTES {
        return Some(Verdict::invalid(
            Code::TooLong,
            format!("d must be at most {MAX_DATA_BYTES} bytes"),
        ));
    }
    let why = if !is_identifier(&event.kind) {
        format!("k must be {IDENTIFIER}")
    } else if !event.data.is_empty()
        && !serde_json::from_str(&event.data).is_ok_and(|data| is_shallow(&data, MAX_DEPTH))
    {
        format!("d must be JSON nested at most {MAX_DEPTH} levels deep")
    } else if event.lane > Lane::Chat.number() {
        "lane must be from 0 to 3".to_owned()
    } else if event.ttl_s.is_some_and(|ttl_s| !(1..=MAX_TTL_S).contains(&ttl_s)) {
        format!("ttl must be from 1 to {MAX_TTL_S} seconds")
    } else if event.to.as_ref().is_some_and(|to| !(1..=MAX_USER_BYTES).contains(&to.len())) {
        format!("to must be 1 to {MAX_USER_BYTES} bytes long")
    } else {
        return None;
    };
    Some(Verdict::invalid(Code::BadRequest, why))
}

fn is_shallow(value: &Value, levels: u32) -> bool {
    let fits = |inner| levels > 0 && is_shallow(inner, levels - 1);
    match value {
        Value::Array(all) => all.iter().all(fits),
        Value::Object(all) => all.values().all(fits),
        _ => true,
    }
}
