//! How the configuration files of the nodes seed and change cluster-wide settings. Pure.
//!
//! In: the replicated state and the nodes' reports. Out: the settings to write, and the nodes that differ. A value is
//! taken from the files only when every running node that uses it agrees. A value that overrides files also needs one of
//! the nodes that had the previous one, so that a newcomer which happens to be alone changes nothing.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use wire::NodeId;
use wire::control::{NodeInfo, NodeReport, NodeState, ReportGroup, ReportedSetting, Roles};

use super::{digest, encode, read, setting_name};
use crate::state::State;

/// Subjects and descriptions of the faults that the leader has found, by node.
pub(crate) type Findings = BTreeMap<NodeId, Vec<(String, String)>>;

/// Longest value of a setting, in bytes; with the rest of a [`Setting`] it fits the replicated state.
pub const MAX_VALUE_BYTES: usize = 700;
/// Nodes that are remembered as having had the value in their files.
const WITNESSES: usize = 3;
/// Most groups in a response; those with differences or faults come first.
const MAX_GROUPS: usize = 200;
/// Begin of the text that stands for a value over [`MAX_VALUE_BYTES`].
const DIGEST_PREFIX: &str = "digest:";

/// The cluster's value of a configuration key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The value, as [`bounded`] returns it.
    pub value: String,
    /// Whether an operator has set it.
    pub is_set: bool,
    /// Digest of the value that all files had last.
    files: Option<u64>,
    /// Nodes whose files had it.
    witnesses: Vec<NodeId>,
}

impl Setting {
    /// The name of the fact for a key.
    #[must_use]
    pub fn name(key: &str) -> String {
        format!("config.{key}")
    }

    /// This setting after an operator has set `value`.
    #[must_use]
    pub fn set(self, value: String) -> Self {
        Self { value, is_set: true, ..self }
    }

    /// The value, unless only its digest is known.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        Some(self.value.as_str()).filter(|value| !value.starts_with(DIGEST_PREFIX))
    }

    /// Whether a file with this value is as expected: it has the cluster's value, or the one that an operator overrode.
    #[must_use]
    pub fn accepts(&self, value: &str) -> bool {
        value == self.value
            || self.files.map_or(self.is_set, |files| files == digest(value.as_bytes()))
    }
}

/// A value as it is reported: itself, or its digest if it is too long to replicate.
#[must_use]
pub fn bounded(value: String) -> String {
    match serde_json::Value::from(value.as_str()).to_string().len() > MAX_VALUE_BYTES {
        true => format!("{DIGEST_PREFIX}{:016x}", digest(value.as_bytes())),
        false => value,
    }
}

/// Subject of the entry that ends the faults of a node that stops in order.
pub(crate) const STOPPED: &str = "stopped";

/// Whether this is the last report of a node that stopped in order.
#[must_use]
pub fn is_stopped(report: &NodeReport) -> bool {
    report.faults.iter().any(|(subject, _)| subject == STOPPED)
}

/// The reports that a leader has received.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// With the incarnation that sent it. Bounded by the node table.
    nodes: BTreeMap<NodeId, (u64, NodeReport)>,
    /// What each key is compared with, as of the last [`Self::reconcile`].
    references: BTreeMap<String, Setting>,
}

type Votes<'a> = Vec<(&'a NodeInfo, &'a ReportedSetting)>;

impl Reports {
    pub(crate) fn insert(&mut self, node: NodeId, incarnation: u64, report: NodeReport) {
        self.nodes.insert(node, (incarnation, report));
    }

    /// The keys on which a node differs; none without its report.
    pub(crate) fn differences(&self, node: &NodeId, incarnation: u64) -> Option<Vec<String>> {
        let (_, report) = self.nodes.get(node).filter(|(known, _)| *known == incarnation)?;
        Some(self.differing(report))
    }

    /// The reports of the nodes that are not down, and of those that stopped in order, with the leader's `findings`.
    pub(crate) fn groups(&self, state: &State, findings: &Findings) -> Vec<ReportGroup> {
        let mut groups: BTreeMap<(&NodeReport, &[_]), Vec<NodeId>> = BTreeMap::new();
        for row in state.nodes() {
            if let Some(report) = self.of(row)
                && (row.state != NodeState::Down || is_stopped(report))
            {
                let found = findings.get(&row.spec.id).filter(|_| !is_stopped(report));
                groups
                    .entry((report, found.map_or(&[], Vec::as_slice)))
                    .or_default()
                    .push(row.spec.id.clone());
            }
        }
        let group = |((report, found), nodes): ((&NodeReport, &[_]), _)| ReportGroup {
            nodes,
            differences: self.differing(report),
            report: NodeReport { faults: [&report.faults, found].concat(), ..report.clone() },
        };
        let mut groups: Vec<_> = groups.into_iter().map(group).collect();
        groups.sort_by_key(|ReportGroup { report, differences, .. }| {
            (is_stopped(report), differences.is_empty() && report.faults.is_empty())
        });
        groups.truncate(MAX_GROUPS);
        groups
    }

    /// Compares the reports with the state. Returns the settings to write, by name.
    pub(crate) fn reconcile(&mut self, state: &State) -> Vec<(String, String)> {
        self.nodes.retain(|node, _| state.node(node).is_some());
        let mut keys: BTreeMap<&str, Votes<'_>> = BTreeMap::new();
        let mut silent = Vec::new();
        for row in state.nodes() {
            match self.of(row) {
                None => silent.push(row),
                Some(report) => report.settings.iter().for_each(|setting| {
                    keys.entry(&setting.key).or_default().push((row, setting));
                }),
            }
        }
        let is_complete = silent.iter().all(|row| row.state == NodeState::Down)
            && state.members().values().all(|member| state.node(&member.node).is_some());
        let (mut writes, mut references) = (Vec::new(), BTreeMap::new());
        for (key, votes) in keys {
            let name = Setting::name(key);
            let Ok(current) = read::<Setting>(state.settings(), &name) else { continue };
            let next = agreed(current.as_ref(), &votes, &silent)
                .filter(|next| is_complete && Some(next) != current.as_ref());
            writes.extend(next.as_ref().map(|next| (setting_name(&name), encode(next))));
            references.insert(key.to_owned(), next.or(current).unwrap_or_else(|| majority(&votes)));
        }
        self.references = references;
        writes
    }

    fn of(&self, row: &NodeInfo) -> Option<&NodeReport> {
        let (incarnation, report) = self.nodes.get(&row.spec.id)?;
        (*incarnation == row.spec.incarnation).then_some(report)
    }

    fn differing(&self, report: &NodeReport) -> Vec<String> {
        let differs = |own: &&ReportedSetting| {
            self.references.get(&own.key).is_some_and(|reference| !reference.accepts(&own.value))
        };
        report.settings.iter().filter(differs).map(|own| own.key.clone()).collect()
    }
}

/// The setting by the files, if they may decide it. `silent` nodes have not reported.
fn agreed(current: Option<&Setting>, votes: &Votes<'_>, silent: &[&NodeInfo]) -> Option<Setting> {
    let is_guarded = current.is_some_and(|current| current.is_set)
        || votes.iter().any(|(_, vote)| vote.is_binding);
    let is_witness =
        |row: &NodeInfo| current.is_some_and(|current| current.witnesses.contains(&row.spec.id));
    // Before there are witnesses, any node that is down may be the one with the right value.
    let has_witnesses = current.is_some_and(|current| !current.witnesses.is_empty());
    let counts = |row: &NodeInfo| {
        row.state != NodeState::Down || is_guarded && (!has_witnesses || is_witness(row))
    };
    let mut counted: Votes<'_> = votes.iter().filter(|(row, _)| counts(row)).copied().collect();
    let value = &counted.first()?.1.value;
    if counted.iter().any(|(_, vote)| vote.value != *value) {
        return None;
    }
    let files = Some(digest(value.as_bytes()));
    let is_edit = current.is_none_or(|current| current.files != files);
    let is_witnessed = !has_witnesses || counted.iter().any(|(row, _)| is_witness(row));
    if is_edit && (silent.iter().any(|row| counts(row)) || is_guarded && !is_witnessed) {
        return None;
    }
    // Other nodes come and go, and one that is gone would hold changes up.
    let is_control = |row: &NodeInfo| row.spec.roles.has(Roles::CONTROL);
    if counted.iter().any(|(row, _)| is_control(row)) {
        counted.retain(|(row, _)| is_control(row));
    }
    counted.sort_by_key(|(row, _)| row.state);
    let witnesses = counted.iter().take(WITNESSES).map(|(row, _)| row.spec.id.clone()).collect();
    Some(match current {
        // A witness that is silent stays one.
        Some(current) if !is_edit && silent.iter().any(|row| is_witness(row)) => current.clone(),
        // The files have not changed, or are seen for the first time since an operator set the value.
        Some(current) if !is_edit || current.files.is_none() => {
            Setting { files, witnesses, ..current.clone() }
        }
        _ => Setting { value: value.clone(), is_set: false, files, witnesses },
    })
}

/// A reference for a key that the cluster has no value for: the value of most files. A tie accepts none.
fn majority(votes: &Votes<'_>) -> Setting {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    votes.iter().for_each(|(_, vote)| *counts.entry(&vote.value).or_default() += 1);
    let most = counts.values().max().copied();
    counts.retain(|_, count| Some(*count) == most);
    let value = counts.keys().next().filter(|_| counts.len() == 1);
    Setting { value: value.map_or(DIGEST_PREFIX, |value| value).to_owned(), ..Setting::default() }
}
