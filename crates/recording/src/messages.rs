//! The messages of a replay, derived from stored events. Pure.

use std::collections::{HashMap, HashSet};

use events::visibility::{self, Removal};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::events::{ERASED_USER, EventKind, Record};
use wire::room::Body;

/// Messages of one day of a replay; later ones are left out.
const MAX_MESSAGES: usize = 200_000;

/// A chat message, a gift or an application event. Prices and orders are not for viewers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Message {
    /// Its time, on the clock of `EXT-X-PROGRAM-DATE-TIME`.
    pub at_ms: u64,
    /// Id of the sender.
    pub user: String,
    /// Display name of the sender, where the event has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Text of a chat message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// Kind of a gift.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gift: Option<String>,
    /// Number of gifts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// An application event, as members received it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<Value>,
    /// Id of its item.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A moderator has removed it; only a legal hold keeps it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    /// Its sender has been erased; only a legal hold keeps it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub erased: bool,
}

/// Collects the messages up to a time, and what moderators did to them.
pub(crate) struct Log {
    until_ms: u64,
    messages: Vec<Message>,
    deleted: HashSet<String>,
    /// Time up to which a user's messages are removed.
    cleared: HashMap<String, u64>,
}

impl Log {
    pub(crate) fn new(until_ms: u64) -> Self {
        Self { until_ms, messages: Vec::new(), deleted: HashSet::new(), cleared: HashMap::new() }
    }

    pub(crate) fn add(&mut self, record: &Record) {
        let at_ms = record.event.at_unix_ms;
        for removal in visibility::removals(&record.event) {
            match removal {
                Removal::Item(id) => drop(self.deleted.insert(id)),
                Removal::Cleared(user) | Removal::Banned(user) => {
                    self.cleared.insert(user, at_ms);
                }
            }
        }
        if at_ms <= self.until_ms && self.messages.len() < MAX_MESSAGES {
            self.messages.extend(message(record));
        }
    }

    /// The messages by time, with those of a legal hold's copy that the event store has lost.
    pub(crate) fn finish(mut self, mut preserved: Vec<Message>) -> Vec<Message> {
        let known: HashSet<_> = self.messages.iter().map(|message| &message.id).collect();
        preserved.retain(|message| !known.contains(&message.id));
        self.messages
            .extend(preserved.into_iter().map(|message| Message { erased: true, ..message }));
        self.messages.sort_by_key(|message| message.at_ms);
        for message in &mut self.messages {
            let is_cleared = self.cleared.get(&message.user) >= Some(&message.at_ms);
            message.removed |= message.id.as_ref().is_some_and(|id| self.deleted.contains(id))
                || message.gift.is_none() && is_cleared;
        }
        self.messages
    }
}

fn message(Record { cursor, event, .. }: &Record) -> Option<Message> {
    let message = Message {
        at_ms: event.at_unix_ms,
        user: event.user.as_str().to_owned(),
        ..Message::default()
    };
    let nonempty = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    if event.kind == EventKind::GIFT && message.user != ERASED_USER {
        let detail: Value = serde_json::from_str(event.detail.as_str()).ok()?;
        let name = detail["sender"]["n"].as_str().and_then(nonempty);
        let (gift, count) = (Some(detail["gift"].as_str()?.to_owned()), detail["count"].as_u64());
        return Some(Message {
            id: Some(events::export::id(*cursor)),
            name,
            gift,
            count,
            ..message
        });
    }
    let item = visibility::item_of(event)?;
    let message = Message { id: Some(item.id.clone()), ..message };
    match &item.body {
        Some(Body::Chat(chat)) => {
            let name = chat.u.as_ref().and_then(|user| nonempty(&user.n));
            Some(Message { name, text: Some(chat.x.clone()), ..message })
        }
        Some(Body::App(_)) => Some(Message { event: serde_json::to_value(&item).ok(), ..message }),
        _ => None,
    }
}
