//! The native format: docs/reference/webhooks.md.

use serde::Deserialize;
use serde_json::{Value, json};

use super::{Approval, Redirect, Verdict, deny, texts};
use crate::error::Failure;
use crate::{Event, Kind, Notification};

#[derive(Deserialize)]
struct Response {
    #[serde(default = "default_true")]
    allow: bool,
    #[serde(default)]
    reason: String,
    #[serde(default)]
    room: Value,
    #[serde(default)]
    forward: Value,
}

fn default_true() -> bool {
    true
}

pub(super) fn object(notification: &Notification, node: &str, renames: bool) -> Value {
    let Notification { event, id, at_s, .. } = notification;
    let Event { kind, user, protocol, session, text, image, .. } = event;
    let (app, name) = match kind {
        Kind::Publish | Kind::Connect if renames => event.client_path(),
        _ => (&*event.app, &*event.name),
    };
    let mut value = json!({
        "event": kind.name(),
        "id": id,
        "time": at_s,
        "node": node,
        "room": format!("{app}/{name}"),
        "app": app,
        "name": name,
    });
    let optional = [
        ("user", &**user),
        ("protocol", protocol),
        ("session", session),
        ("text", text),
        ("image", image),
        ("address", &event.ip()),
    ];
    for (key, text) in optional.into_iter().filter(|(_, text)| !text.is_empty()) {
        value[key] = text.into();
    }
    value
}

/// The body of a 2xx response.
pub(super) fn verdict(text: &str, renames: bool) -> Result<Verdict, Failure> {
    let response: Response = serde_json::from_str(if text.is_empty() { "{}" } else { text })
        .map_err(|_| Failure::Response("expected a JSON object with allow and reason"))?;
    let redirect = match response.room {
        _ if !response.allow => return Ok(deny(&response.reason)),
        Value::String(room) if renames => Some(Redirect::Room(room)),
        // An approval would publish under the secret name.
        other if renames && !other.is_null() => {
            return Ok(deny("the application named no valid room"));
        }
        _ => None,
    };
    Ok(Ok(Approval { redirect, targets: texts(&response.forward) }))
}
