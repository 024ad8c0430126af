//! The JSON of access: keys, tokens, what an app hands out, revocations.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;
use wire::room::model::json_text;

use super::format;

/// A request for a publish key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewKey {
    /// The room that the key may publish to, as `app/name`.
    #[schema(value_type = format::RoomName)]
    pub room: String,
    /// Restrictions.
    #[serde(flatten)]
    pub terms: KeyTerms,
}

/// Restrictions of a publish key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyTerms {
    /// Start of validity, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Unsigned>)]
    pub from_unix_s: Option<u64>,
    /// Expiry, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Unsigned>)]
    pub until_unix_s: Option<u64>,
    /// Whether the key is valid for one publishing session only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    /// Networks that may use the key, such as `203.0.113.0/24`. By default there is no restriction.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<format::Network>, max_items = 16)]
    pub allow: Vec<String>,
}

/// A request to rotate a publish key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Rotation {
    /// Seconds for which the old key stays valid. A running session continues.
    #[serde(default)]
    #[schema(maximum = 2592000)]
    pub overlap_s: u32,
}

/// A new publish key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedKey {
    /// Key ID.
    pub id: String,
    /// Room, as `app/name`.
    pub room: String,
    /// The secret. It is returned only once.
    pub key: String,
    /// Publish URL that includes the secret.
    pub push_url: String,
}

/// A publish key, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Key {
    /// Key ID.
    pub id: String,
    /// Room, as `app/name`.
    pub room: String,
    /// Creation time, in Unix seconds.
    pub created_unix_s: u64,
    /// Restrictions.
    #[serde(flatten)]
    pub terms: KeyTerms,
    /// Whether a single-use key has been used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub used: bool,
    /// Whether a revocation of its room or application blocks the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocked: bool,
}

/// A page of publish keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Keys {
    /// Keys, ordered by ID.
    pub keys: Vec<Key>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// A request for a room token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// `app/name`, or `app/*` for all rooms of an application.
    #[schema(value_type = format::RoomOrApp)]
    pub room: String,
    /// Role of the holder.
    #[schema(value_type = format::Role)]
    pub role: String,
    /// User ID of the holder.
    #[serde(default)]
    #[schema(value_type = Option<format::Id>)]
    pub user: Option<String>,
    /// Display name.
    #[serde(default)]
    #[schema(max_length = 128)]
    pub name: Option<String>,
    /// Expiry, in Unix seconds; at most a year from now.
    #[schema(value_type = format::Unsigned)]
    pub expires_unix_s: u64,
    /// Any JSON to attach to the user's messages.
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    #[schema(value_type = Value)]
    pub profile: String,
    /// Permissions and limits.
    #[serde(flatten)]
    pub terms: TokenTerms,
}

/// Permissions and limits of a token, and the holder's chat attributes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenTerms {
    /// Permissions that replace those of the role. `watch` includes `live`, `replay` and `download`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<format::Right>>)]
    pub caps: Option<Vec<String>>,
    /// Maximum number of the user's concurrent playback sessions, on all edges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u16>, minimum = 1, maximum = 65535)]
    pub max_sessions: Option<std::num::NonZeroU16>,
    /// Whether active playback sessions end when the token expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub end_at_expiry: bool,
    /// Whether the user follows the host, for followers-only chat.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
    /// The user's level, for chat with a minimum level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 4294967295_u32)]
    pub level: Option<u32>,
}

/// Whether a room, or all rooms of an application, allow guests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Visibility {
    /// `app/name`, or `app/*` for all rooms of an application.
    #[schema(value_type = format::RoomOrApp)]
    pub room: String,
    /// True allows guests; false requires a token or a signed URL.
    pub public: bool,
}

/// A page of visibility rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Visibilities {
    /// Rules, ordered by room.
    pub rules: Vec<Visibility>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// A request for a scoped API token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewAdminToken {
    /// Name of the caller in audit events.
    #[schema(value_type = format::Id)]
    pub name: String,
    /// Scopes to grant.
    #[schema(value_type = Vec<format::AdminScope>, min_items = 1)]
    pub scopes: Vec<String>,
    /// Expiry, in Unix seconds; at most a year from now.
    #[schema(value_type = format::Unsigned)]
    pub expires_unix_s: u64,
}

/// Metadata of a scoped API token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdminToken {
    /// Token ID (`jti`), used to revoke it.
    pub id: String,
    /// Name of the caller.
    pub name: String,
    /// Granted scopes.
    pub scopes: Vec<String>,
    /// Creation time, in Unix seconds.
    pub created_unix_s: u64,
    /// Expiry, in Unix seconds.
    pub expires_unix_s: u64,
    /// Whether the token is revoked.
    pub revoked: bool,
}

/// A page of scoped API tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AdminTokens {
    /// Tokens, ordered by ID.
    pub tokens: Vec<AdminToken>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// A new token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    /// The signed JWT.
    pub token: String,
    /// Token ID (`jti`), used to revoke it.
    #[serde(default)]
    #[schema(required)]
    pub id: String,
    /// Expiry, in Unix seconds.
    pub expires_unix_s: u64,
}

/// A request for a room's URLs and tokens.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RoomWanted {
    /// Lifetime of the publish URLs, in seconds; a day by default. Without this field only a host receives them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Lifetime>)]
    pub push_ttl_s: Option<u64>,
    /// Lifetime of the token and the playback URLs, in seconds; four hours by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Lifetime>)]
    pub ttl_s: Option<u64>,
    /// User ID. Without it the token is a guest token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Id>)]
    pub user: Option<String>,
    /// Display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 128)]
    pub name: Option<String>,
    /// Role; by default `member` with a user and `guest` without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::ChatRole>)]
    pub role: Option<String>,
    /// Whether to assign a home node now, before the first publisher or member arrives.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    /// Any JSON to attach to the user's messages.
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    #[schema(value_type = Value)]
    pub profile: String,
    /// Permissions and limits of the token.
    #[serde(flatten)]
    pub terms: TokenTerms,
}

/// The publish, playback and chat URLs of a room, with credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoomOpened {
    /// Room, as `app/name`.
    pub room: String,
    /// The room's home node, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// Publish URL, with credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_url: Option<String>,
    /// Publish URL with a Tencent-style signature, if `auth.tx_push_key` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_url_tx: Option<String>,
    /// `push_url` as OBS settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obs: Option<Obs>,
    /// SRT URL with the credentials of `push_url`, if this node has an SRT listener. It lacks `srt.passphrase`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub srt_url: Option<String>,
    /// WHIP URL with the credentials of `push_url`, if `webrtc.listen` is set on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub whip_url: Option<String>,
    /// URL of the page that publishes from a browser, with the same credentials, and `token` for its chat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub studio_url: Option<String>,
    /// URL of the stream health page. It contains a token with permission to publish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_url: Option<String>,
    /// Expiry of the publish URLs, in Unix seconds. Absent if they do not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_expires_unix_s: Option<u64>,
    /// Playback URLs, with credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub play: Option<Play>,
    /// Playback URLs with a Tencent-style signature, if `auth.tx_play_key` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub play_tx: Option<Play>,
    /// WebSocket URL for chat.
    pub ws: String,
    /// The user's token for chat and playback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Token ID (`jti`), used to revoke it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_id: Option<String>,
    /// Expiry of the token and the playback URLs, in Unix seconds. Absent if they do not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_unix_s: Option<u64>,
    /// The room's publishing ban, if one is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forbidden: Option<Forbidden>,
    /// Missing settings and how to set them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<String>,
}

/// Stream settings for OBS.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Obs {
    /// Value for "Server".
    pub server: String,
    /// Value for "Stream Key".
    pub key: String,
    /// Configuration override for "Multitrack Video".
    #[serde(default)]
    #[schema(required)]
    pub multitrack: Value,
}

/// Playback URLs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Play {
    /// HLS and low-latency HLS.
    pub hls: String,
    /// HTTP-FLV.
    pub flv: String,
    /// FLV over WebSocket.
    pub wsflv: String,
    /// WebRTC (WHEP), if `webrtc.listen` is set on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub whep: Option<String>,
}

/// The publishing status of a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Push {
    /// Room, as `app/name`.
    pub room: String,
    /// The active publishing ban, or null.
    #[schema(required)]
    pub forbidden: Option<Forbidden>,
}

/// A request for a publishing ban. Without `seconds` or `until_unix_s` it is permanent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewForbidden {
    /// Duration, in seconds. Mutually exclusive with `until_unix_s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Positive>)]
    pub seconds: Option<u64>,
    /// Expiry, in Unix seconds. Mutually exclusive with `seconds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Unsigned>)]
    pub until_unix_s: Option<u64>,
    /// Reason, which is sent to the publisher.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(value_type = format::Reason)]
    pub reason: String,
    /// Whether to also close chat, gifts and history. By default their state is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub close_chat: Option<bool>,
}

/// A publishing ban.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Forbidden {
    /// Room, as `app/name`.
    pub room: String,
    /// Expiry, in Unix seconds. Absent if the ban is permanent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_unix_s: Option<u64>,
    /// Start, in Unix seconds.
    pub since_unix_s: u64,
    /// Reason, if one was given.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Whether chat, gifts and history are closed too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub close_chat: bool,
}

/// A page of publishing bans.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AllForbidden {
    /// Bans, ordered by room.
    pub forbidden: Vec<Forbidden>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// A revocation of one token (`token`), of a user's tokens (`user`, optionally `room`) or of a room's (`room`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Revocation {
    /// ID (`jti`) of the revoked token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 256)]
    pub token: Option<String>,
    /// The user whose tokens are revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 256)]
    pub user: Option<String>,
    /// Affected rooms: `app/name` or `app/*`; with a user also `*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::RoomSelector>)]
    pub room: Option<String>,
    /// With a user or room: revokes tokens issued before this time, in Unix seconds; now by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Unsigned>)]
    pub before_unix_s: Option<u64>,
    /// Expiry of the revocation, in Unix seconds; in 366 days by default. It should outlast the tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<format::Unsigned>)]
    pub until_unix_s: Option<u64>,
    /// Reason, if one was given.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(value_type = format::Reason)]
    pub reason: String,
}

/// A page of revocations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Revocations {
    /// Revocations of single tokens, then of users, then of rooms.
    pub revocations: Vec<Revocation>,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}
