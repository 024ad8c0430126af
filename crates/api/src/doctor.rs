//! The checks of `tidewater doctor` and of the console that need no test stream. Pure.
//!
//! In: what the API reports about the cluster. Out: [`Finding`]s, each with its remedy.

mod cluster;
mod nodes;

use serde::Serialize;
use utoipa::ToSchema;

pub use self::cluster::links;
use crate::view::{Checkup, Cluster};

/// Subject of the fault of a node to which no other can connect.
pub const REACHABILITY_FAULT: &str = "reachability";
/// Subject of the fault of a configuration that could not be reloaded.
pub const RELOAD_FAULT: &str = "reload";
/// End of the warning of a voter that cannot vote.
pub const VOTER_WITHOUT_ROLE: &str = "is a voter, but lacks the control role";

/// The checks, in the order of the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each names its subject")]
pub enum Check {
    Nodes,
    Links,
    Versions,
    Settings,
    Certificates,
    Limits,
    Stores,
    Backups,
    Stream,
}

/// Severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    /// Something does not work.
    Error,
    /// Something is at risk, or could not be checked.
    Warning,
    /// The check has passed, perhaps with a recommendation.
    Ok,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct Finding {
    /// The subject of the check.
    #[schema(inline)]
    pub check: Check,
    /// Severity.
    #[schema(inline)]
    pub status: Status,
    /// The node concerned, or null.
    #[schema(required)]
    pub node: Option<String>,
    /// What was found.
    pub message: String,
    /// What to do about it; null if the status is `ok`.
    #[schema(required)]
    pub remedy: Option<String>,
}

/// The findings from the cluster's status and the nodes' self-checks, at `now_s`.
#[must_use]
pub fn examine(status: &Cluster, checkup: &Checkup, now_s: u64) -> Vec<Finding> {
    let mut findings = Vec::from_iter(nodes::isolation(status, checkup));
    findings.extend(cluster::status(status));
    findings.extend(nodes::findings(status, checkup, now_s));
    findings
}

/// Whether the queried node reaches no other one, so that further checks would only repeat that.
#[must_use]
pub fn is_isolated(status: &Cluster, checkup: &Checkup) -> bool {
    nodes::isolation(status, checkup).is_some()
}

/// Adds the checks of [`examine`] that have no finding as passed. Without reports, nothing is known to pass.
pub fn add_passed(findings: &mut Vec<Finding>, status: &Cluster, checkup: &Checkup) {
    let count @ 1.. = checkup.nodes.len() else { return };
    let stopped = status.nodes.iter().filter(|node| node.stopped).map(|node| node.id.as_str());
    let stopped = match stopped.collect::<Vec<_>>().join(", ") {
        none if none.is_empty() => none,
        ids => format!("; stopped: {ids}"),
    };
    for passed in [
        Check::Nodes.ok(format!("{count} ready, with a leader{stopped}")),
        Check::Settings.ok("the nodes agree"),
        Check::Certificates.ok("all are valid, and none needs attention"),
        Check::Limits.ok("file limits, UDP buffers and disk space are sufficient"),
    ] {
        pass(findings, passed);
    }
}

impl Check {
    /// A check that has passed.
    pub fn ok(self, message: impl Into<String>) -> Finding {
        Finding {
            check: self,
            status: Status::Ok,
            node: None,
            message: message.into(),
            remedy: None,
        }
    }

    /// A risk.
    pub fn warning(self, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { status: Status::Warning, remedy: Some(remedy.into()), ..self.ok(message) }
    }

    /// A failure.
    pub fn error(self, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { status: Status::Error, ..self.warning(message, remedy) }
    }
}

impl Finding {
    /// The same finding about `node`.
    #[must_use]
    pub fn at(self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self }
    }
}

/// Adds `passed` if its check has no other finding.
fn pass(findings: &mut Vec<Finding>, passed: Finding) {
    if findings.iter().all(|finding| finding.check != passed.check) {
        findings.push(passed);
    }
}

/// A node's description of a fault as the problem and the remedy, which follows its last semicolon.
fn split_remedy<'a>(text: &'a str, fallback: &'a str) -> (&'a str, &'a str) {
    text.rsplit_once("; ").unwrap_or((text, fallback))
}
