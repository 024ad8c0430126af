//! JSON of the cluster's state: settings, the ledger, the recording store, the upgrade.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::format;

/// The cluster-wide settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterConfig {
    /// The settings that a running node uses or that have a value.
    pub settings: Vec<ClusterSetting>,
    /// Version of the distributed settings; a node has them once its self-check names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// A cluster-wide setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterSetting {
    /// Configuration key.
    pub key: String,
    /// Cluster-wide value; null if the nodes' configuration files have never agreed on one.
    #[schema(required)]
    pub value: Option<String>,
    /// Source of the value: the nodes' configuration `files`, or `set` by an operator. Null without a value.
    #[schema(required)]
    pub source: Option<String>,
    /// Whether the value also applies on nodes whose configuration files differ.
    pub overrides: bool,
    /// Differing values in the configuration files of running nodes.
    pub files: Vec<FileValue>,
}

/// A value in the configuration files of some nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FileValue {
    /// The value.
    pub value: String,
    /// IDs of the nodes.
    pub nodes: Vec<String>,
    /// Whether this is reported as a difference. False for a value that an operator has overridden.
    pub differs: bool,
}

/// New values of cluster-wide settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewClusterConfig {
    /// Values by configuration key, in the syntax of `--set`. Other keys are unchanged.
    pub settings: BTreeMap<String, String>,
    /// For keys that name a file, such as `room.filter`: its content in Base64, up to 5 MiB.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    /// Distributed keys for which each node's own configuration applies again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unset: Vec<String>,
}

/// The ledger of gifts, counters and events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ledger {
    /// Ledger ID. It changes only when a loss is accepted.
    pub id: String,
    /// `sqlite` or `postgres`.
    pub engine: String,
    /// The node that hosts a SQLite ledger; null with PostgreSQL.
    #[schema(required)]
    pub node: Option<String>,
    /// Whether gifts, counters and history depend on a single node.
    pub single_point_of_failure: bool,
    /// Increases when a task begins and when it ends.
    pub generation: u64,
    /// The running task; null if there is none.
    #[schema(required)]
    pub task: Option<LedgerTask>,
    /// Reason why the last task failed; null if it succeeded.
    #[schema(required)]
    pub failure: Option<String>,
}

/// A running task on the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LedgerTask {
    /// `move`, `restore`, `migrate` or `accept`.
    pub action: String,
    /// The node that runs the task.
    pub node: String,
}

/// A request to move a SQLite ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LedgerMove {
    /// Destination node. Specify the ledger's current node to cancel a running task.
    #[schema(value_type = format::NodeId)]
    pub node: String,
}

/// A request to restore a SQLite ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LedgerRestore {
    /// The node to restore the ledger on. By default its current node if that is up, otherwise the responding node.
    #[schema(value_type = Option<format::NodeId>)]
    pub node: Option<String>,
    /// Absolute path of a backup on that node. By default the newest scheduled backup in `record.store`.
    pub file: Option<String>,
    /// Restore the backup even if it lacks acknowledged gifts.
    #[serde(default)]
    pub accept_loss: bool,
}

/// A request to continue without the lost ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LedgerLoss {
    /// The node whose `events.store` becomes the ledger. The default is the same as for a restore.
    #[schema(value_type = Option<format::NodeId>)]
    pub node: Option<String>,
}

/// The recording store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordingStore {
    /// Store ID.
    pub id: String,
}

/// Status of the upgrade to the responding node's release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Upgrade {
    /// Version of the responding node.
    pub version: String,
    /// Whether the upgrade is finished. Until then the cluster can be rolled back to the previous release.
    pub finished: bool,
    /// Nodes that must run this release before the upgrade can be finished.
    pub older_nodes: Vec<String>,
    /// Features that remain disabled until the upgrade is finished.
    pub waiting: Vec<String>,
    /// The release whose behaviour the responding node keeps, such as `0.2`: the value of `compat.release` in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compat_release: Option<String>,
}

impl Upgrade {
    /// A sentence that names the earlier release whose behaviour is in force, if there is one.
    #[must_use]
    pub fn earlier_behaviour(&self) -> Option<String> {
        let kept = self.compat_release.as_ref()?;
        (!self.version.starts_with(&format!("{kept}.")))
            .then(|| format!("the cluster keeps the behaviour of release {kept}"))
    }
}

/// A node fault that requires operator action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeFault {
    /// Affected component: `ledger`, `recordings`, `recorder`, `store`, `backup`, `config`, `certificate`, `acme`,
    /// `address` or `reload`.
    pub subject: String,
    /// Description and remedy. The wording may change.
    pub detail: String,
}

/// A renewal of the certificates of the ACME CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Renewal {
    /// A node has its new certificate once the `certificate_generation` in its self-check has reached this.
    pub generation: u32,
}
