//! The bodies of requests: our own form, and the one that back-ends of SRS know. Pure.

use serde_json::json;

use crate::{Event, Kind, Notification};

/// Longest text of a back-end that is passed on, in bytes; longer ones are cut.
pub const MAX_TEXT_BYTES: usize = 256;

/// Forms of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Format {
    /// Our own.
    #[default]
    Tidewater,
    /// As SRS's `http_hooks` writes them. Kinds that SRS does not have are written in the same way.
    Srs,
}

/// The body of the request about `notification`, as JSON; the same each time it is sent.
pub(crate) fn write(format: Format, notification: &Notification, node: &str) -> Vec<u8> {
    let mut value = match format {
        Format::Tidewater => tidewater(notification, node),
        Format::Srs => srs(&notification.event, node),
    };
    if let Some(detail) = &notification.event.detail {
        value["user"] = notification.event.user.as_str().into();
        value["detail"] = detail.clone();
    }
    value.to_string().into_bytes()
}

fn tidewater(notification: &Notification, node: &str) -> serde_json::Value {
    let Notification { event, id, at_s, .. } = notification;
    let Event { kind, app, name, address, user, protocol, session, text, image, .. } = event;
    let mut value = json!({
        "event": kind.name(),
        "id": id,
        "time": at_s,
        "node": node,
        "room": format!("{app}/{name}"),
        "app": app,
        "name": name,
    });
    let mut put = |key: &str, text: &str| {
        if !text.is_empty() {
            value[key] = text.into();
        }
    };
    put("user", user);
    put("protocol", protocol);
    put("session", session);
    put("text", text);
    put("image", image);
    if let Some(address) = address {
        put("address", &address.ip().to_canonical().to_string());
    }
    value
}

/// The fields of SRS 5's `on_publish`, `on_unpublish`, `on_play` and `on_stop`.
fn srs(event: &Event, node: &str) -> serde_json::Value {
    let Event { kind, app, name, address, user, session, text, query, .. } = event;
    let ip = address.map_or_else(String::new, |address| address.ip().to_canonical().to_string());
    let param = if query.is_empty() { String::new() } else { format!("?{query}") };
    let mut value = json!({
        "server_id": node,
        "action": kind.name(),
        "client_id": session,
        "ip": ip,
        "vhost": "__defaultVhost__",
        "app": app,
        "tcUrl": format!("rtmp://__defaultVhost__/{app}"),
        "stream": name,
        "param": param,
        "stream_url": format!("/{app}/{name}"),
        "stream_id": format!("{app}/{name}"),
    });
    if !event.image.is_empty() {
        value["image"] = event.image.as_str().into();
    }
    if *kind == Kind::MessageReview {
        value["user"] = user.as_str().into();
        value["text"] = text.as_str().into();
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notification() -> Notification {
        let event = Event {
            address: Some("[::ffff:203.0.113.9]:50000".parse().unwrap()),
            user: "u7".to_owned(),
            protocol: "rtmp",
            session: "5".to_owned(),
            query: "token=secret".to_owned(),
            ..Event::new(Kind::Publish, "live", "c")
        };
        Notification { id: "1f".to_owned(), at_s: 9, ..Notification::new(event) }
    }

    #[test]
    fn native_format_omits_credentials() {
        let body = String::from_utf8(write(Format::Tidewater, &notification(), "o1")).unwrap();
        let expected = json!({
            "event": "on_publish", "id": "1f", "time": 9, "node": "o1", "room": "live/c", "app": "live",
            "name": "c", "user": "u7", "protocol": "rtmp", "session": "5", "address": "203.0.113.9",
        });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&body).unwrap(), expected);
        assert!(!body.contains("secret"));
    }

    #[test]
    fn srs_format_has_the_fields_of_srs() {
        let body = write(Format::Srs, &notification(), "o1");
        let value: serde_json::Value = serde_json::from_slice(&body).unwrap();
        for (key, expected) in [
            ("action", "on_publish"),
            ("client_id", "5"),
            ("ip", "203.0.113.9"),
            ("vhost", "__defaultVhost__"),
            ("app", "live"),
            ("stream", "c"),
            ("param", "?token=secret"),
        ] {
            assert_eq!(value[key], expected, "{key}");
        }
    }
}
