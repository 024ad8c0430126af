//! What members saw, read back from stored events: items, and the acts that hide them. Pure.
//!
//! The history of rooms and the chat of replays are both derived with these functions.

use std::net::IpAddr;

use serde_json::{Map, Value};
use wire::events::{Detail, Event, EventKind};
use wire::room::{Body, Item};

/// The effect of a moderation event on earlier items.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removal {
    /// The message, event or gift with this id is deleted.
    Item(String),
    /// The messages and events of this user are deleted; its gifts stay.
    Cleared(String),
    /// This user is banned. Replays omit its messages; the history keeps them, as the live room does.
    Banned(String),
}

/// Kind and detail of the event that records a message or an application event: the item's fields, its `x` as `text`.
#[must_use]
pub fn event_of(item: &Item) -> (EventKind, Option<Value>) {
    let is_app = matches!(item.body, Some(Body::App(_)));
    let kind = if is_app { EventKind::APP } else { EventKind::CHAT };
    let Ok(Value::Object(mut fields)) = serde_json::to_value(item) else { return (kind, None) };
    fields.retain(|name, _| name != "t" && name != "ts");
    rename(&mut fields, "x", "text");
    let mut detail = Value::Object(fields);
    if Detail::new(detail.to_string()).is_err()
        && let Some(id) = item.author()
    {
        // The content matters more than name and profile.
        detail["u"] = serde_json::json!({ "id": id });
    }
    (kind, Some(detail))
}

/// The message or public application event that an event records: the inverse of [`event_of`].
#[must_use]
pub fn item_of(event: &Event) -> Option<Item> {
    if !matches!(event.kind, EventKind::CHAT | EventKind::APP) {
        return None;
    }
    let mut fields: Map<String, Value> = serde_json::from_str(event.detail.as_str()).ok()?;
    rename(&mut fields, "text", "x");
    fields.insert("t".to_owned(), event.kind.name().into());
    fields.insert("ts".to_owned(), event.at_unix_ms.into());
    serde_json::from_value(Value::Object(fields)).ok()
}

/// What an event hides. A removal of a user applies to its items up to the time of the event.
#[must_use]
pub fn removals(event: &Event) -> Vec<Removal> {
    if event.kind != EventKind::MODERATION {
        return Vec::new();
    }
    let detail: Value = serde_json::from_str(event.detail.as_str()).unwrap_or_default();
    match (detail["action"].as_str(), detail["target"].as_str()) {
        (Some("delete"), Some(ids)) => ids.split(' ').map(|id| Removal::Item(id.into())).collect(),
        (Some("clear"), Some(user)) => vec![Removal::Cleared(user.into())],
        (Some("ban"), Some(target)) => {
            // The id of a user can itself end in an address.
            let users = [target].into_iter().chain(user_before_address(target));
            users.map(|user| Removal::Banned(user.into())).collect()
        }
        _ => Vec::new(),
    }
}

/// The user of a target `USER ADDRESS`, which earlier releases wrote for a ban or mute with `net`.
pub(crate) fn user_before_address(target: &str) -> Option<&str> {
    let (user, address) = target.rsplit_once(' ')?;
    address.parse::<IpAddr>().is_ok().then_some(user)
}

fn rename(fields: &mut Map<String, Value>, from: &str, to: &str) {
    if let Some(value) = fields.remove(from) {
        fields.insert(to.to_owned(), value);
    }
}
