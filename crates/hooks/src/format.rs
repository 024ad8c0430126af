//! Requests and responses in each format. Pure. No other module knows what the formats of other servers contain.

mod native;
pub(crate) mod nginx;
mod srs;

use serde_json::Value;

use crate::client::{Body, Response};
use crate::endpoints::Endpoint;
use crate::error::Failure;
use crate::{Config, Event, Kind, Notification, Options};

/// Longest text of a back-end that is passed on, in bytes; longer ones are cut.
pub const MAX_TEXT_BYTES: usize = 256;

/// The ways in which a publisher loses its room to another, which continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The other one had it first.
    Refused,
    /// The other one has taken it.
    Replaced,
}

/// Formats of requests and responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Format {
    /// Our own.
    #[default]
    Tidewater,
    /// That of SRS's `http_hooks`. Events that SRS lacks are written in the same way.
    Srs,
    /// That of nginx-rtmp's notifications. Events that it lacks are in the native format.
    Nginx,
}

/// What a back-end adds when it allows a client.
#[derive(Clone, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub struct Approval {
    /// Another stream than the one that the client has named.
    pub redirect: Option<Redirect>,
    /// URLs to restream to.
    pub targets: Vec<String>,
}

/// The stream that a back-end has chosen for a client.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub enum Redirect {
    /// Another name in the same app.
    Name(String),
    /// A room, as `app/name`.
    Room(String),
    /// An RTMP URL, of this server or another.
    Url(String),
}

/// An approval, or the reason for a denial.
pub(crate) type Verdict = Result<Approval, String>;

impl Format {
    /// Whether another server has this event, so that its back-ends' conventions apply.
    pub(crate) fn defines(self, kind: Kind) -> bool {
        use Kind::{Connect, Disconnect, Done, Forward, Play, Publish, Stop, Unpublish, Update};
        match self {
            Self::Tidewater => false,
            _ if matches!(kind, Publish | Unpublish | Play | Stop | Connect | Disconnect) => true,
            Self::Srs => kind == Forward,
            Self::Nginx => matches!(kind, Update | Done),
        }
    }

    /// Whether `endpoint` receives `event`. Other servers report only finished recordings.
    pub(crate) fn has_request(self, endpoint: &Endpoint, event: &Event) -> bool {
        !self.is_file_event(endpoint) || matches!(detail(event, "state"), "ready" | "incomplete")
    }

    /// Whether a publisher that has lost its room to another is reported as ended, although that room is live.
    pub(crate) fn reports(self, loss: Loss) -> bool {
        matches!((self, loss), (Self::Tidewater, _) | (Self::Nginx, Loss::Refused))
    }

    pub(crate) fn is_file_event(self, endpoint: &Endpoint) -> bool {
        self != Self::Tidewater && endpoint.kind == Kind::Recording && !endpoint.is_default
    }
}

/// The body of a request; the same each time it is sent.
pub(crate) fn write(
    config: &Config,
    options: &Options,
    endpoint: &Endpoint,
    notification: &Notification,
) -> Body {
    let event = &notification.event;
    let file = config.format.is_file_event(endpoint).then_some(event.text.as_str());
    let mut value = match config.format {
        Format::Nginx if file.is_some() || Format::Nginx.defines(event.kind) => {
            return Body { text: nginx::form(event, file), is_form: true };
        }
        Format::Srs => srs::object(event, &config.node, file),
        _ => native::object(notification, &config.node, options.renames),
    };
    if let Some(detail) = &event.detail {
        value["user"] = event.user.as_str().into();
        value["detail"] = detail.clone();
    }
    Body { text: value.to_string(), is_form: false }
}

/// The meaning of a response.
///
/// # Errors
/// If it neither allows nor denies.
pub(crate) fn read(
    format: Format,
    options: &Options,
    kind: Kind,
    response: &Response,
) -> Result<Verdict, Failure> {
    let status = response.status;
    if format == Format::Nginx && format.defines(kind) {
        return nginx::verdict(kind, response);
    }
    if status == 403 || ((400..500).contains(&status) && format.defines(kind)) {
        let body = serde_json::from_slice::<Value>(&response.body).unwrap_or_default();
        return Ok(deny(body["reason"].as_str().unwrap_or_default()));
    }
    if !(200..300).contains(&status) {
        return Err(Failure::Status(status));
    }
    let text =
        std::str::from_utf8(&response.body).map_err(|_| Failure::Response("it is not text"))?;
    match format {
        Format::Srs => srs::verdict(kind, text.trim()),
        _ => native::verdict(text.trim(), options.renames && kind == Kind::Publish),
    }
}

/// A text field of an event's detail.
fn detail<'a>(event: &'a Event, key: &str) -> &'a str {
    event.detail.as_ref().and_then(|detail| detail[key].as_str()).unwrap_or_default()
}

/// The texts in a JSON array.
fn texts(array: &Value) -> Vec<String> {
    let items = array.as_array().into_iter().flatten();
    items.filter_map(Value::as_str).filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// A denial whose reason can be shown: without control characters, and short.
fn deny(reason: &str) -> Verdict {
    let mut shown: String = reason.chars().filter(|c| !c.is_control()).collect();
    shown.truncate(shown.floor_char_boundary(MAX_TEXT_BYTES));
    Err(if shown.is_empty() { "denied by the application".to_owned() } else { shown })
}

#[cfg(test)]
mod tests;
