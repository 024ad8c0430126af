//! Messages of members, in both forms.
//!
//! In: payloads of frames. Out: [`Client`]. What a field may hold beyond its type is checked where it is used.

use prost::Message;
use serde::{Deserialize, Serialize};

use super::{Empty, Mode, NewReport, Position, json_text};

/// Messages of a member: one frame.
#[derive(Clone, PartialEq, prost::Oneof, Serialize, Deserialize)]
#[serde(tag = "t", rename_all = "lowercase")]
pub enum Client {
    /// The first frame.
    #[prost(message, tag = "1")]
    Hello(Hello),
    /// A message.
    #[prost(message, tag = "2")]
    Chat(Say),
    /// Likes, coalesced.
    #[prost(message, tag = "3")]
    Like(Like),
    /// A gift.
    #[prost(message, tag = "4")]
    Gift(Give),
    /// A sign of life.
    #[prost(message, tag = "5")]
    Pong(Empty),
    /// A moderator acts.
    #[prost(message, tag = "6")]
    Mod(Moderate),
    /// A newer token of the same member.
    #[prost(message, tag = "7")]
    Token(Renew),
    /// Asks for the members.
    #[prost(message, tag = "8")]
    Who(Who),
    /// An application event.
    #[prost(message, tag = "9")]
    App(Emit),
    /// Adds to a named counter.
    #[prost(message, tag = "10")]
    Count(Count),
    /// Asks for older messages.
    #[prost(message, tag = "11")]
    History(History),
    /// Reports the room or a message.
    #[prost(message, tag = "12")]
    Report(NewReport),
}

/// See [`Client::Hello`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct Hello {
    /// The protocol's version: 1.
    #[prost(uint32, tag = "1")]
    pub v: u32,
    /// `app/name`.
    #[prost(string, tag = "2")]
    pub room: String,
    /// Credentials that name the member and its rights.
    #[prost(string, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Features that the client can show.
    #[prost(string, repeated, tag = "4")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cap: Vec<String>,
    /// Its last position.
    #[prost(message, optional, tag = "5")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pos: Option<Position>,
    /// A guest's secret: the same one is the same guest.
    #[prost(string, optional, tag = "6")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guest: Option<String>,
    /// The name a guest wants.
    #[prost(string, optional, tag = "7")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub n: Option<String>,
    /// The connection that this one replaces, as its welcome named it.
    #[prost(string, optional, tag = "8")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sid: Option<String>,
}

/// See [`Client::Chat`].
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Say {
    /// The client's id of it: the same again is the same message.
    #[prost(string, tag = "1")]
    pub c: String,
    /// Plain text.
    #[prost(string, tag = "2")]
    pub x: String,
    /// Stream time, in milliseconds.
    #[prost(uint64, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pts: Option<u64>,
    /// Id of the message that it replies to.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub re: Option<String>,
}

/// See [`Client::Like`].
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Like {
    /// Their number.
    #[prost(uint32, tag = "1")]
    pub n: u32,
}

/// See [`Client::Gift`].
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Give {
    /// The client's id of it: the same again is the same gift.
    #[prost(string, tag = "1")]
    pub c: String,
    /// What.
    #[prost(string, tag = "2")]
    pub g: String,
    /// Their number.
    #[prost(uint32, tag = "3")]
    pub n: u32,
    /// The shop's order.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<String>,
}

/// See [`Client::Mod`]. Which fields count depends on the act.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Moderate {
    /// The client's id of it.
    #[prost(string, tag = "1")]
    pub c: String,
    /// `delete clear mute ban unmute unban pardon list kick mode pin set approve reject poll`.
    #[prost(string, tag = "2")]
    pub a: String,
    /// Of `delete`, `approve`, `reject`: items. Of `poll`: options.
    #[prost(string, repeated, tag = "3")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ids: Vec<String>,
    /// Of actions on a user: the user. Of `list`: the end of the previous page.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// Of `mute` and `ban`: for how many seconds; without it until a pardon.
    #[prost(uint32, optional, tag = "5")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s: Option<u32>,
    /// Of `mute` and `ban`: the address the user spoke from, too.
    #[prost(bool, optional, tag = "6")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub net: Option<bool>,
    /// Of `mode`.
    #[prost(message, optional, tag = "7")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
    /// Of `set`: the key.
    #[prost(string, optional, tag = "8")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub k: Option<String>,
    /// Of `set` and `pin`: the value; empty takes it away. Of `poll`: `open`, `close` or `remove`.
    #[prost(string, optional, tag = "9")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub v: Option<String>,
    /// Of `set` and `pin`: seconds after which the value is removed.
    #[prost(uint32, optional, tag = "10")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u32>,
}

/// See [`Client::Token`].
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Renew {
    /// The client's id of it.
    #[prost(string, tag = "1")]
    pub c: String,
    /// The token.
    #[prost(string, tag = "2")]
    pub token: String,
}

/// See [`Client::Who`].
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Who {
    /// The client's id of it.
    #[prost(string, tag = "1")]
    pub c: String,
    /// Asks about the member itself instead of the list.
    #[prost(bool, tag = "2")]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub me: bool,
}

/// See [`Client::App`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct Emit {
    /// The client's id of it.
    #[prost(string, tag = "1")]
    pub c: String,
    /// Its kind.
    #[prost(string, tag = "2")]
    pub k: String,
    /// Its data: JSON, or empty.
    #[prost(string, tag = "3")]
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    pub d: String,
    /// Of moderators: seconds for which new members receive it, too.
    #[prost(uint32, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u32>,
    /// Of moderators: the only user that receives it.
    #[prost(string, optional, tag = "5")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// See [`Client::Count`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct Count {
    /// The client's id of it.
    #[prost(string, tag = "1")]
    pub c: String,
    /// The counter.
    #[prost(string, tag = "2")]
    pub k: String,
    /// The amount; 1 without it.
    #[prost(uint32, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub n: Option<u32>,
    /// The option, of a counter that has options.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opt: Option<String>,
}

/// See [`Client::History`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct History {
    /// The client's id of it.
    #[prost(string, tag = "1")]
    pub c: String,
    /// `ts-o` of the oldest item that the client has; the newest page without it.
    #[prost(string, optional, tag = "2")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Most items.
    #[prost(uint32, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub n: Option<u32>,
}
