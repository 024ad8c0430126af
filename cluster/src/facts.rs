//! Facts about the cluster that every node keeps a copy of: its stores, its settings, the state of its upgrade.
//!
//! Each fact is one setting of the replicated state, as versioned JSON. Every release keeps settings that it does not
//! know, so facts need no new log or state format and survive a rollback.

pub(crate) mod agreement;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use base::Release;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wire::control::{FACTS_SINCE, FactSheet};
use wire::{ClusterId, NodeId};

pub use self::agreement::{MAX_VALUE_BYTES, Setting, bounded, is_stopped};

/// Prefix of the settings that are facts.
const PREFIX: &str = "fact.";
/// Version of the JSON of facts.
const VERSION: u32 = 1;

/// Name of the [`Upgrade`].
pub const UPGRADE: &str = "upgrade";
/// Name of the [`Restore`].
pub const RESTORE: &str = "restore";
/// Name of the [`Restart`].
pub const RESTART: &str = "restart";
/// Name of the [`Baseline`].
const BASELINE: &str = "baseline";
/// The control version that `cluster upgrade finish` requires of all nodes.
pub const CURRENT_LEVEL: u16 = level_of(Release::CURRENT);

/// The last finished upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// Nodes below this wire and control version are refused.
    pub level: u16,
}

/// The last request that a node restart. As a fact, it also reaches nodes that accept no connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    /// The node.
    pub node: NodeId,
    /// The process that is to end.
    pub incarnation: u64,
}

/// The release whose behaviour the cluster keeps unless `compat.release` is set.
#[derive(Serialize, Deserialize)]
struct Baseline {
    release: Release,
}

/// State of the settings after a restore by a node that did not remember them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// Whether an operator has confirmed them. Until then a retention may be one that was extended after the backup.
    pub is_confirmed: bool,
}

/// A fact that this build cannot read. It never counts as absent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster's record of {0} is damaged or was written by a newer release; upgrade this node"
)]
pub struct Unreadable(String);

/// A node's copy of the facts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// The id of the cluster's first incarnation, which a restore keeps.
    pub lineage: ClusterId,
    /// The control nodes.
    pub voters: Vec<(NodeId, SocketAddr)>,
    pub(crate) values: BTreeMap<String, String>,
    /// A log index at which they were current.
    pub(crate) revision: u64,
    /// Where the copy comes from.
    #[serde(skip)]
    pub source: Source,
}

/// Origin of a copy of the facts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Source {
    /// The node's data folder: no leader has responded since the start.
    #[default]
    Memory,
    /// A leader of an older release, which keeps facts but cannot change them.
    OlderLeader,
    /// The leader.
    Leader,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    #[serde(flatten)]
    fact: T,
}

impl Facts {
    pub(crate) fn new(sheet: FactSheet, revision: u64, source: Source) -> Self {
        let FactSheet { lineage, voters, values } = sheet;
        let values = values.into_iter().filter(|(name, _)| is_fact(name)).collect();
        Self { lineage, voters, values, revision, source }
    }

    /// The fact of this name.
    ///
    /// # Errors
    /// If it exists and cannot be read.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Unreadable> {
        read(&self.values, name)
    }

    /// The cluster's value of a configuration key.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub fn setting(&self, key: &str) -> Result<Option<Setting>, Unreadable> {
        self.get(&Setting::name(key))
    }

    /// Whether the upgrade to this release is finished. True in clusters that this release founded.
    #[must_use]
    pub fn is_upgraded(&self) -> bool {
        self.is_upgraded_to(Release::CURRENT)
    }

    /// Whether the upgrade to `release` or a later one is finished, so that its formats may be written.
    #[must_use]
    pub fn is_upgraded_to(&self, release: Release) -> bool {
        self.level() >= level_of(release)
    }

    /// The release whose behaviour the cluster has had so far. 0.1 writes no facts, and 0.2 writes others than this one.
    #[must_use]
    pub fn baseline(&self) -> Release {
        match self.get(BASELINE) {
            Ok(Some(Baseline { release })) => release,
            Ok(None) if self.values.is_empty() => Release::V0_1,
            Ok(None) | Err(_) => Release::V0_2,
        }
    }

    /// Whether the settings come from a backup and may be outdated; see [`Restore`].
    #[must_use]
    pub fn is_unconfirmed(&self) -> bool {
        !matches!(self.get(RESTORE), Ok(None | Some(Restore { is_confirmed: true })))
    }

    pub(crate) fn is_only_voter(&self, node: &NodeId) -> bool {
        matches!(&self.voters[..], [(only, _)] if only == node)
    }

    pub(crate) fn level(&self) -> u16 {
        level(&self.values)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&String> {
        self.values.get(&setting_name(name))
    }
}

/// The facts in `state`.
pub(crate) fn sheet(state: &crate::state::State) -> FactSheet {
    let wanted = state.members().iter().filter(|(_, member)| member.wanted);
    let values = state.settings().iter().filter(|(name, _)| is_fact(name));
    FactSheet {
        lineage: state.lineage(),
        voters: wanted.filter_map(|(raft_id, _)| state.member_route(*raft_id)).collect(),
        values: values.map(|(name, value)| (name.clone(), value.clone())).collect(),
    }
}

pub(crate) fn sheet_digest(sheet: &FactSheet) -> u64 {
    digest(&postcard::to_vec(sheet).expect("plain data"))
}

/// The lowest version that the cluster with these settings admits. An unreadable record is of a later upgrade.
pub(crate) fn level(settings: &BTreeMap<String, String>) -> u16 {
    read(settings, UPGRADE)
        .map_or(CURRENT_LEVEL, |upgrade| upgrade.map_or(0, |Upgrade { level }| level))
}

/// The control version of a release's nodes; 0 admits all.
const fn level_of(release: Release) -> u16 {
    match release {
        Release::V0_1 => 0,
        Release::V0_2 => FACTS_SINCE,
        Release::V0_3 => wire::version::V0_3,
    }
}

/// The setting behind [`Facts::baseline`].
pub(crate) fn baseline(release: Release) -> (String, String) {
    (setting_name(BASELINE), encode(&Baseline { release }))
}

/// The setting that says that the upgrade to this release is finished.
pub(crate) fn upgraded() -> (String, String) {
    (setting_name(UPGRADE), encode(&Upgrade { level: CURRENT_LEVEL }))
}

/// The reason that a node of an older release is given after the upgrade is finished.
#[must_use]
pub fn too_old(node: &NodeId) -> String {
    format!(
        "{node} runs an older release, and this cluster has finished its upgrade to {}; upgrade {node}",
        env!("CARGO_PKG_VERSION")
    )
}

pub(crate) fn is_fact(setting: &str) -> bool {
    setting.starts_with(PREFIX)
}

pub(crate) fn setting_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}

pub(crate) fn encode(fact: &impl Serialize) -> String {
    serde_json::to_string(&Versioned { version: VERSION, fact }).expect("facts are plain structs")
}

fn read<T: DeserializeOwned>(
    settings: &BTreeMap<String, String>,
    name: &str,
) -> Result<Option<T>, Unreadable> {
    let Some(text) = settings.get(&setting_name(name)) else { return Ok(None) };
    match serde_json::from_str(text) {
        Ok(Versioned { version: VERSION, fact }) => Ok(Some(fact)),
        _ => Err(Unreadable(name.to_owned())),
    }
}

/// A digest that is the same in every build.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    digest.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(values: impl IntoIterator<Item = (String, String)>) -> Facts {
        let (lineage, values) = (ClusterId::from_bits(1), values.into_iter().collect());
        Facts { lineage, voters: Vec::new(), values, revision: 1, source: Source::Leader }
    }

    #[test]
    fn finished_upgrade_to_an_earlier_release_keeps_its_features() {
        let finished = facts([(setting_name(UPGRADE), r#"{"version":1,"level":6}"#.to_owned())]);
        assert!(finished.is_upgraded_to(Release::V0_2) && !finished.is_upgraded());
        assert!(!facts([]).is_upgraded_to(Release::V0_2));
        assert_eq!(CURRENT_LEVEL, wire::control::CONTROL_VERSION);
    }

    #[test]
    fn baseline_is_the_release_that_used_the_data() {
        assert_eq!(facts([]).baseline(), Release::V0_1);
        assert_eq!(facts([upgraded()]).baseline(), Release::V0_2);
        let (name, stored) = baseline(Release::V0_1);
        assert_eq!((&*name, &*stored), ("fact.baseline", r#"{"version":1,"release":"0.1"}"#));
        assert_eq!(facts([upgraded(), (name.clone(), stored)]).baseline(), Release::V0_1);
        assert_eq!(facts([(name, "damaged".to_owned())]).baseline(), Release::V0_2);
    }

    #[test]
    fn unreadable_fact_is_not_absent() {
        assert_eq!(
            upgraded(),
            ("fact.upgrade".to_owned(), r#"{"version":1,"level":12}"#.to_owned())
        );
        assert_eq!(level(&BTreeMap::new()), 0);
        for text in [r#"{"version":2,"level":1}"#, r#"{"level":1}"#, ""] {
            let settings = BTreeMap::from([(setting_name(UPGRADE), text.to_owned())]);
            assert!(read::<Upgrade>(&settings, UPGRADE).is_err(), "{text}");
            assert_eq!(level(&settings), CURRENT_LEVEL);
        }
    }
}
