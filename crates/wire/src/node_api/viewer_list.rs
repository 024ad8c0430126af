//! The individual viewers of an edge.

use std::net::IpAddr;

use base::Protocol;
use serde::{Deserialize, Serialize};

use crate::RoomId;

/// Most viewers in a [`ViewerList`].
pub const MAX_LISTED_VIEWERS: usize = 10_000;

/// Selects the viewers that match all its fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewerQuery {
    /// The app of their room.
    pub app: Option<String>,
    /// The name of their room.
    pub name: Option<String>,
    /// Their address.
    pub address: Option<IpAddr>,
    /// Their ID, and a mask of the bits that are compared.
    pub id: Option<(u64, u64)>,
    /// How many of them are listed.
    pub limit: usize,
    /// Whether all of them are disconnected.
    pub disconnect: bool,
}

/// The viewers that a [`ViewerQuery`] has selected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewerList {
    /// The oldest first.
    pub viewers: Vec<ListedViewer>,
    /// Their number without the limit.
    pub total: usize,
}

/// One viewer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedViewer {
    /// Its session in webhooks.
    pub id: u64,
    /// Its room.
    pub room: RoomId,
    /// Its protocol.
    pub protocol: Protocol,
    /// Its address.
    pub address: IpAddr,
    /// The time since it was admitted.
    pub age_ms: u64,
}

impl ViewerQuery {
    /// Whether it selects a viewer.
    #[must_use]
    pub fn matches(&self, id: u64, room: &RoomId, address: IpAddr) -> bool {
        self.app.as_ref().is_none_or(|app| app == room.app())
            && self.name.as_ref().is_none_or(|name| name == room.name())
            && self.address.is_none_or(|wanted| wanted == address)
            && self.id.is_none_or(|(wanted, mask)| wanted == id & mask)
    }
}
