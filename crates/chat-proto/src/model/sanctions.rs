//! Bans and mutes, as moderators list them.

use prost::Message;
use serde::{Deserialize, Serialize};

/// The bans and mutes of some users, ordered by user id. Addresses are never listed.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct SanctionPage {
    /// The bans and mutes.
    #[prost(message, repeated, tag = "1")]
    #[serde(default)]
    pub all: Vec<ListedSanction>,
    /// The `uid` of the request for the next page, if there is one.
    #[prost(string, optional, tag = "2")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A ban or mute of a user.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct ListedSanction {
    /// The user.
    #[prost(string, tag = "1")]
    pub uid: String,
    /// `ban` or `mute`.
    #[prost(string, tag = "2")]
    pub a: String,
    /// Its end, in milliseconds since 1970.
    #[prost(uint64, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// `mod`, `host` or `api`; absent if an older release imposed it.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}
