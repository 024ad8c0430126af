//! Building blocks of applications as members see them: events, named counters, pages of history.

use std::collections::BTreeMap;

use prost::Message;
use serde::{Deserialize, Serialize};

use super::{Item, User};

/// Longest data of an application event, in bytes of compact JSON.
pub const MAX_DATA_BYTES: usize = 2048;
/// Longest profile of a user, in bytes of compact JSON.
pub const MAX_PROFILE_BYTES: usize = 512;

/// See [`super::Body::App`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct App {
    /// The member that sent it; none for an event of the back-end.
    #[prost(message, optional, tag = "1")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub u: Option<User>,
    /// Its kind.
    #[prost(string, tag = "2")]
    pub k: String,
    /// Its data: JSON, or empty.
    #[prost(string, tag = "3")]
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    pub d: String,
    /// The number of its [`super::Lane`].
    #[prost(uint32, tag = "4")]
    #[serde(default)]
    pub lane: u32,
    /// End of its time to live, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "5")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// The only user that receives it.
    #[prost(string, optional, tag = "6")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// All named counters of a room.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CounterValues {
    /// By name.
    #[prost(btree_map = "string, message", tag = "1")]
    pub all: BTreeMap<String, CounterValue>,
}

/// The value of a named counter.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct CounterValue {
    /// The sum.
    #[prost(uint64, tag = "1")]
    pub v: u64,
    /// Sums by option.
    #[prost(btree_map = "string, uint64", tag = "2")]
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub by: BTreeMap<String, u64>,
}

/// See [`super::Server::History`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct HistoryPage {
    /// The client's id of the request.
    #[prost(string, tag = "1")]
    pub c: String,
    /// Messages and application events, oldest first.
    #[prost(message, repeated, tag = "2")]
    #[serde(default)]
    pub m: Vec<Item>,
    /// The `before` of the next page, if there may be one.
    #[prost(string, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Serde adapter for opaque JSON: a value in JSON frames, its text in Protobuf and in memory. `null` is empty.
pub mod json_text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use serde_json::Value;

    /// Writes the text as the value it stands for; text that is no JSON as a string.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(text: &str, s: S) -> Result<S::Ok, S::Error> {
        match serde_json::from_str::<Value>(text) {
            Ok(value) => value.serialize(s),
            Err(_) => s.serialize_str(text),
        }
    }

    /// Reads any value as compact text.
    ///
    /// # Errors
    /// Those of the deserializer.
    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
        Ok(Option::<Value>::deserialize(d)?.map(|value| value.to_string()).unwrap_or_default())
    }
}
