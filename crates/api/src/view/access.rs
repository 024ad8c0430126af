//! The JSON of access: keys, tokens, what an app hands out, revocations.

use serde::{Deserialize, Serialize};
use wire::room::model::json_text;

/// `POST /api/v1/keys`: what to make.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewKey {
    /// The room the key opens.
    pub room: String,
    /// Times and networks in which it opens.
    #[serde(flatten)]
    pub terms: KeyTerms,
}

/// Times and networks in which a key opens; left out, always and from anywhere.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTerms {
    /// Not before this time, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_unix_s: Option<u64>,
    /// Not from this time on, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_unix_s: Option<u64>,
    /// For one push only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    /// Only from these networks, as in `203.0.113.0/24`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
}

/// `POST /api/v1/keys/{id}/rotate`: how the new key takes over.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rotation {
    /// For how many seconds the old key still opens; a push that runs goes on.
    #[serde(default)]
    pub overlap_s: u32,
}

/// The answer to `POST /api/v1/keys`. The only time the secret is shown.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedKey {
    /// The key's public name.
    pub id: String,
    /// The room it opens.
    pub room: String,
    /// The secret.
    pub key: String,
    /// URL for a push with it.
    pub push_url: String,
}

/// An item of `GET /api/v1/keys`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// Its public name.
    pub id: String,
    /// The room it opens.
    pub room: String,
    /// Time of its creation, in seconds since 1970.
    pub created_unix_s: u64,
    /// Times and networks in which it opens.
    #[serde(flatten)]
    pub terms: KeyTerms,
    /// Whether it was for one push, which has been.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub used: bool,
}

/// `GET /api/v1/keys`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// One page, by id.
    pub keys: Vec<Key>,
    /// Value of `after` for the next page; absent on the last.
    pub next: Option<String>,
}

/// `POST /api/v1/tokens`: what to sign.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// `app/name`, or `app/*`.
    pub room: String,
    /// `guest`, `member`, `mod`, `host` or `publisher`.
    pub role: String,
    /// The holder.
    #[serde(default)]
    pub user: Option<String>,
    /// The name to show.
    #[serde(default)]
    pub name: Option<String>,
    /// Its end, in seconds since 1970.
    pub expires_unix_s: u64,
    /// The profile to show with each message: JSON, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    pub profile: String,
}

/// `POST /api/v1/admin-tokens`: a caller of this API, and its scopes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewAdminToken {
    /// The caller's name, for the audit.
    pub name: String,
    /// `read`, `rooms`, `keys`, `moderate`, `cluster`.
    pub scopes: Vec<String>,
    /// Its end, in seconds since 1970.
    pub expires_unix_s: u64,
}

/// An item of `GET /api/v1/admin-tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminToken {
    /// Its `jti`, by which it can be revoked.
    pub id: String,
    /// The holder.
    pub name: String,
    /// Its scopes.
    pub scopes: Vec<String>,
    /// Time of its creation, in seconds since 1970.
    pub created_unix_s: u64,
    /// Its end, in seconds since 1970.
    pub expires_unix_s: u64,
    /// Whether it was revoked.
    pub revoked: bool,
}

/// `GET /api/v1/admin-tokens`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminTokens {
    /// One page, by id.
    pub tokens: Vec<AdminToken>,
    /// Value of `after` for the next page; absent on the last.
    pub next: Option<String>,
}

/// The answer to `POST /api/v1/tokens` and `POST /api/v1/admin-tokens`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedToken {
    /// The token.
    pub token: String,
    /// Its `jti`, by which it can be revoked.
    #[serde(default)]
    pub id: String,
    /// Its end, in seconds since 1970.
    pub expires_unix_s: u64,
}

/// `PUT /api/v1/rooms/{app}/{name}`: the user and the lifetime.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoomWanted {
    /// For how many seconds the push URLs are good; a day unless said. Asks for them: without it only a
    /// host gets any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push_ttl_s: Option<u64>,
    /// For how many seconds the token and the play URLs are good; four hours unless said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_s: Option<u64>,
    /// The user of the token; without one it is a guest's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The name to show.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// `guest`, `member`, `mod` or `host`; a user is a member unless said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// Whether the room shall have its home now, before the first push or member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    /// The profile to show with each message: JSON, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty", with = "json_text")]
    pub profile: String,
}

/// The answer to `PUT /api/v1/rooms/{app}/{name}`: everything an app hands out.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomOpened {
    /// `app/name`.
    pub room: String,
    /// Its home, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// URLs for publishing, with credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_url: Option<String>,
    /// The same, signed as Tencent's live service does, where that is configured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_url_tx: Option<String>,
    /// `push_url` as OBS asks for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obs: Option<Obs>,
    /// The page with the health of the stream, with a token that may publish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_url: Option<String>,
    /// End of the push URLs, in seconds since 1970; absent where they have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub push_expires_unix_s: Option<u64>,
    /// URLs for watching, with credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub play: Option<Play>,
    /// The same, signed as Tencent's live service does, where that is configured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub play_tx: Option<Play>,
    /// URL of the room's WebSocket.
    pub ws: String,
    /// The user's token for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The token's `jti`, by which it can be revoked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_id: Option<String>,
    /// End of the token and the play URLs, in seconds since 1970; absent where they have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_unix_s: Option<u64>,
    /// Whether pushes are forbidden now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forbidden: Option<Forbidden>,
    /// Missing settings, and how to set them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<String>,
}

/// A push URL as OBS asks for it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obs {
    /// "Server".
    pub server: String,
    /// "Stream key".
    pub key: String,
    /// The configuration of "Multitrack Video".
    #[serde(default)]
    pub multitrack: serde_json::Value,
}

/// URLs for watching.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Play {
    /// HLS and low-latency HLS.
    pub hls: String,
    /// HTTP-FLV, for `<live-player>` and similar players.
    pub flv: String,
    /// FLV over WebSocket.
    pub wsflv: String,
}

/// `GET /api/v1/rooms/{app}/{name}/push`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    /// `app/name`.
    pub room: String,
    /// Whether pushes are forbidden now.
    pub forbidden: Option<Forbidden>,
}

/// `POST /api/v1/rooms/{app}/{name}/push/forbid`: for how long. With neither time, for good.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewForbidden {
    /// For how many seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// Until when, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_unix_s: Option<u64>,
    /// Why, as the publisher is told.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// Pushes to a room are forbidden.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forbidden {
    /// `app/name`.
    pub room: String,
    /// Until when, in seconds since 1970; absent for good.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_unix_s: Option<u64>,
    /// Since when, in seconds since 1970.
    pub since_unix_s: u64,
    /// Why.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// `GET /api/v1/forbidden`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllForbidden {
    /// One page, by room.
    pub forbidden: Vec<Forbidden>,
    /// Value of `after` for the next page; absent on the last.
    pub next: Option<String>,
}

/// `POST /api/v1/revocations`, and an item of `GET /api/v1/revocations`: of one token by `token`, of a user's
/// by `user` (and `room`), or of all for a room by `room` alone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Revocation {
    /// The `jti` of one token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The user whose tokens are meant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The rooms that are meant: `app/name` or `app/*`; with a user also `*`, for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<String>,
    /// Of a user or room, tokens issued before this time are meant, in seconds since 1970; now unless said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_unix_s: Option<u64>,
    /// Time at which it may be forgotten, in seconds since 1970: when all tokens that it means have ended. In 366
    /// days unless said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_unix_s: Option<u64>,
    /// Why.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// `GET /api/v1/revocations`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocations {
    /// One page: single tokens, users, rooms.
    pub revocations: Vec<Revocation>,
    /// Value of `after` for the next page; absent on the last.
    pub next: Option<String>,
}
