//! The JSON of a room's bans, mutes and keys.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire::room::model::Mode;

use super::schemas;

/// A page of the users and addresses that are banned or muted in a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sanctions {
    /// Users ordered by ID, then addresses.
    pub sanctions: Vec<Sanction>,
    /// Number of matching users and addresses on all pages.
    pub total: u64,
    /// Value of `after` for the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// The bans and mutes of a user or an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sanction {
    /// User ID; null for an address.
    #[schema(required)]
    pub user: Option<String>,
    /// IP address; null for a user.
    #[schema(required)]
    pub address: Option<String>,
    /// Bans and mutes, which expire independently.
    pub penalties: Vec<Penalty>,
}

/// One ban or mute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Penalty {
    /// `ban` or `mute`.
    pub kind: String,
    /// Expiry, in Unix milliseconds; null if it lasts until lifted.
    #[schema(required)]
    pub until_unix_ms: Option<u64>,
    /// Who imposed it: `mod`, `host` or `api`; null if it was stored by an older release.
    #[schema(required)]
    pub by: Option<String>,
    /// With `api`, the caller's name as in audit events; null if it was imposed through an older release.
    #[schema(required)]
    pub caller: Option<String>,
    /// For an address, the user who was sanctioned together with it.
    #[schema(required)]
    pub with_user: Option<String>,
}

/// The restrictions and keys of a room's chat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChatState {
    /// Active chat restrictions.
    #[schema(value_type = schemas::Mode)]
    pub mode: Mode,
    /// Keys ordered by name, including `pin`.
    pub keys: Vec<ChatKey>,
}

/// A key of a room's persistent state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChatKey {
    /// Key name.
    pub key: String,
    /// Value.
    pub value: String,
    /// Version, which increases with each change.
    pub version: u64,
    /// Expiry, in Unix milliseconds; null if the key does not expire.
    #[schema(required)]
    pub until_unix_ms: Option<u64>,
    /// Whether the host or the API set it, so that moderators cannot change it.
    pub protected: bool,
}
