//! The main and the backup encoder of a room.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire::contribute::PushRole;
use wire::node_api::PushReport;

/// One of the two encoders of a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum EncoderRole {
    /// The publisher without `backup=1`, or the pull source.
    Main,
    /// The publisher with `backup=1`.
    Backup,
}

/// The state of a room's two encoders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Encoders {
    /// The encoder that is on air. The room's other fields describe it.
    pub active: EncoderRole,
    /// The other one, if it is connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<Standby>,
}

/// An encoder that is connected but not on air.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Standby {
    /// The node that it is connected to.
    pub ingest: String,
    /// Its address.
    pub source: String,
    /// Whether its media arrives steadily.
    pub ready: bool,
}

/// A request to switch a room's encoder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewEncoder {
    /// The encoder to prefer for the rest of the broadcast.
    pub to: EncoderRole,
}

impl EncoderRole {
    /// The word in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        if self == Self::Main { "main" } else { "backup" }
    }
}

impl Encoders {
    pub(crate) fn of(push: &PushReport) -> Option<Self> {
        let standby = push.standby.as_ref().map(|it| Standby {
            ingest: it.ingest.to_string(),
            source: it.source.to_string(),
            ready: it.is_ready,
        });
        match push.role {
            PushRole::Backup => Some(Self { active: EncoderRole::Backup, standby }),
            PushRole::Playout => None,
            PushRole::Main => {
                standby.is_some().then_some(Self { active: EncoderRole::Main, standby })
            }
        }
    }
}
