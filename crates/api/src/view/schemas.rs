//! Schemas of JSON that lower crates serialize, which do not depend on utoipa. These types are never constructed; a
//! black-box test compares them with real responses.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::format;

/// The versions of a build.
#[derive(ToSchema)]
pub struct Version {
    /// Release version.
    pub version: String,
    /// Version of the protocol between nodes.
    pub wire: u16,
    /// Format version of the replicated log.
    pub log: u16,
    /// Format version of playlists and segments.
    pub render: u16,
}

/// A chat user.
#[derive(ToSchema)]
pub struct User {
    /// User ID.
    #[schema(value_type = format::Id)]
    pub id: String,
    /// Display name.
    pub n: Option<String>,
    /// Role in the room.
    #[schema(value_type = Option<format::ChatRole>)]
    pub r: Option<String>,
    /// Level, as defined by the application.
    #[schema(value_type = Option<format::U32>)]
    pub lv: Option<u32>,
    /// Whether the user follows the host.
    pub follows: Option<bool>,
    /// Profile: any JSON defined by the application.
    pub p: Option<Value>,
}

/// The chat restrictions of a room.
#[derive(Default, Deserialize, ToSchema)]
#[serde(default)]
pub struct Mode {
    /// Slow mode: minimum seconds between two messages of a user, or 0.
    #[schema(value_type = format::U32)]
    pub slow_s: u32,
    /// Only followers may chat.
    pub followers: bool,
    /// Only members may chat.
    pub members: bool,
    /// Only emotes are allowed.
    pub emotes: bool,
    /// Links are not allowed.
    pub links: bool,
}

/// A named counter of a room.
#[derive(ToSchema)]
pub struct Counter {
    /// Name, unique in the room.
    pub name: String,
    /// Current total.
    pub value: u64,
    /// Totals by option.
    pub options: BTreeMap<String, u64>,
    /// Number of additions.
    pub entries: u64,
    /// Least privileged kind of sender that may add to the counter.
    #[schema(value_type = format::Adder)]
    pub open_to: String,
    /// Whether each user may add only once.
    pub once: bool,
    /// Maximum value, or null.
    #[schema(required)]
    pub max: Option<u64>,
    /// Expiry, in Unix milliseconds.
    pub until_unix_ms: u64,
}

/// An addition to a counter.
#[derive(ToSchema)]
pub struct CounterEntry {
    /// Sequence number, from 1.
    pub number: u64,
    /// User ID, or empty.
    pub user: String,
    /// Chosen option, or empty.
    pub option: String,
    /// Amount added.
    pub amount: i64,
    /// Value of the counter after the addition.
    pub value: u64,
}

/// A gift or an event, in the export format.
#[derive(ToSchema)]
pub struct Event {
    /// Format version.
    pub v: u32,
    /// Unique ID: `g…` for gifts, `e…` for events.
    pub id: String,
    /// Time, in Unix milliseconds.
    pub at_ms: u64,
    /// Event type, such as `gift`, `chat` or `audit`.
    pub r#type: String,
    /// Room, as `app/name`, or null.
    #[schema(required)]
    pub room: Option<String>,
    /// User ID, or null.
    #[schema(required)]
    pub user: Option<String>,
    /// Region of the node that the user is connected to.
    pub region: String,
    /// Client type, such as `web`, `app` or `encoder`.
    pub client: String,
    /// Class of the client's address: `v4`, `v6`, `private`, `loopback` or `none`.
    pub address: String,
    /// The node that wrote the record, or null.
    #[schema(required)]
    pub node: Option<String>,
    /// Details, which depend on the type.
    pub detail: Option<Value>,
}
