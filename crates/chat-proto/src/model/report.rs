//! Reports of a room or a message: as a viewer sends one, and as moderators see it.

use prost::Message;
use serde::{Deserialize, Serialize};

use super::User;

/// See [`super::Client::Report`].
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct NewReport {
    /// The client's id of it.
    #[prost(string, tag = "1")]
    pub c: String,
    /// The reason: an identifier, such as `spam`.
    #[prost(string, tag = "2")]
    pub reason: String,
    /// The viewer's own words.
    #[prost(string, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Id of the message; none for the room.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// See [`super::Body::Report`]. It does not name the reporter: the host that it is about receives it too.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub struct Report {
    /// The reason.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// The viewer's own words.
    #[prost(string, optional, tag = "2")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Id of the message; none for the room.
    #[prost(string, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Author of the message, if the home still has it.
    #[prost(message, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub u: Option<User>,
    /// Its text.
    #[prost(string, optional, tag = "5")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub x: Option<String>,
}
