//! Frames as bytes, in either form.

use prost::Message;
use serde::Deserialize;

use super::{Client, Item, Server};

/// Encodings of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Form {
    /// `tidewater.v1.json`: text frames.
    Json,
    /// `tidewater.v1.pb`: binary frames.
    Protobuf,
}

/// The frame of a server in Protobuf: a message with one of its kinds.
#[derive(Clone, PartialEq, Message)]
struct ServerFrame {
    #[prost(oneof = "Server", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    frame: Option<Server>,
}

/// The frame of a client in Protobuf.
#[derive(Clone, PartialEq, Message)]
struct ClientFrame {
    #[prost(oneof = "Client", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12")]
    frame: Option<Client>,
}

/// Reasons why a frame cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadFrame(pub String);

/// The kinds of frames a client of this version sends.
const CLIENT_KINDS: [&str; 12] = [
    "hello", "chat", "like", "gift", "pong", "mod", "token", "who", "app", "count", "history",
    "report",
];

impl Server {
    /// The frame as a payload.
    #[must_use]
    pub fn write(&self, form: Form) -> Vec<u8> {
        match form {
            Form::Json => serde_json::to_vec(self).expect("strings, numbers and lists are JSON"),
            Form::Protobuf => ServerFrame { frame: Some(self.clone()) }.encode_to_vec(),
        }
    }

    /// Reads a payload; for clients and tests.
    ///
    /// # Errors
    /// [`BadFrame`].
    pub fn read(payload: &[u8], form: Form) -> Result<Option<Self>, BadFrame> {
        match form {
            Form::Json => serde_json::from_slice(payload).map(Some).map_err(|e| bad(&e)),
            Form::Protobuf => {
                ServerFrame::decode(payload).map(|frame| frame.frame).map_err(|e| bad(&e))
            }
        }
    }
}

impl Client {
    /// The frame as a payload; for clients and tests.
    #[must_use]
    pub fn write(&self, form: Form) -> Vec<u8> {
        match form {
            Form::Json => serde_json::to_vec(self).expect("strings, numbers and lists are JSON"),
            Form::Protobuf => ClientFrame { frame: Some(self.clone()) }.encode_to_vec(),
        }
    }

    /// Reads a payload; `None` is a frame of a kind that later clients send.
    ///
    /// # Errors
    /// [`BadFrame`] says what is wrong.
    pub fn read(payload: &[u8], form: Form) -> Result<Option<Self>, BadFrame> {
        match form {
            // A list of the fields would be read, too.
            Form::Json if payload.trim_ascii_start().first() != Some(&b'{') => {
                Err(BadFrame("a frame must be a JSON object".into()))
            }
            Form::Json => match serde_json::from_slice(payload) {
                Ok(frame) => Ok(Some(frame)),
                Err(error) => match kind(payload) {
                    Some(kind) if !CLIENT_KINDS.contains(&kind.as_str()) => Ok(None),
                    Some(_) => Err(bad(&error)),
                    None => {
                        Err(BadFrame(format!("expected an object with the field \"t\": {error}")))
                    }
                },
            },
            Form::Protobuf => {
                ClientFrame::decode(payload).map(|frame| frame.frame).map_err(|e| bad(&e))
            }
        }
    }
}

/// Reads a first frame. Halves of emoji are dropped from it: they come from a name that was cut, and a name is
/// only a wish.
///
/// # Errors
/// As [`Client::read`].
pub fn read_hello(payload: &[u8], form: Form) -> Result<Option<Client>, BadFrame> {
    Client::read(payload, form).or_else(|error| match (form, std::str::from_utf8(payload)) {
        (Form::Json, Ok(json)) => {
            Client::read(without_halves(json).as_bytes(), form).map_err(|_| error)
        }
        _ => Err(error),
    })
}

/// JSON without the escapes of surrogates that have no other half (RFC 8259, 8.2).
fn without_halves(json: &str) -> String {
    let unit = |rest: &str| {
        let digits = rest.strip_prefix("\\u")?.get(..4)?;
        u16::from_str_radix(digits, 16).ok()
    };
    let (mut out, mut rest) = (String::with_capacity(json.len()), json);
    while let Some(at) = rest.find('\\') {
        let (before, escape) = rest.split_at(at);
        out.push_str(before);
        let second = || escape.get(6..).and_then(unit);
        let (kept, length) = match unit(escape) {
            Some(0xd800..=0xdbff) if matches!(second(), Some(0xdc00..=0xdfff)) => (true, 12),
            Some(0xd800..=0xdfff) => (false, 6),
            _ => (true, 1 + escape.chars().nth(1).map_or(0, char::len_utf8)),
        };
        let (escape, after) = escape.split_at(length);
        out.push_str(if kept { escape } else { "" });
        rest = after;
    }
    out + rest
}

/// The client's id in a frame that cannot be read, so that the refusal can name it. JSON only.
#[must_use]
pub fn client_id(payload: &[u8], form: Form) -> Option<String> {
    #[derive(Deserialize)]
    struct Named {
        c: String,
    }
    match form {
        Form::Json => serde_json::from_slice::<Named>(payload).ok().map(|named| named.c),
        Form::Protobuf => None,
    }
}

impl Item {
    /// Whether it stands in for an application event at an edge of wire version 2.
    #[must_use]
    pub fn is_placeholder(&self) -> bool {
        matches!(&self.body, Some(super::Body::Del(del)) if del.ids.is_empty())
    }

    /// The item as nodes send it to each other.
    #[must_use]
    pub fn encode_shared(&self) -> bytes::Bytes {
        self.encode_to_vec().into()
    }

    /// Reads what [`Self::encode_shared`] wrote.
    ///
    /// # Errors
    /// [`BadFrame`].
    pub fn decode_shared(bytes: &[u8]) -> Result<Self, BadFrame> {
        Self::decode(bytes).map_err(|e| bad(&e))
    }
}

/// The kind of a JSON frame, if it is an object with one.
fn kind(payload: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Kind {
        t: String,
    }
    serde_json::from_slice::<Kind>(payload).ok().map(|kind| kind.t)
}

fn bad(error: &dyn std::fmt::Display) -> BadFrame {
    BadFrame(error.to_string())
}
