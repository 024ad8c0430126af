//! The checks of `tidewater doctor`.
//!
//! In: what the API reports about the cluster ([`cluster`], [`nodes`], both pure), and a test stream ([`stream`]). Out:
//! [`Finding`]s, each with its remedy.

pub(crate) mod cluster;
mod media_ports;
pub(crate) mod nodes;
pub(crate) mod stream;

use serde::Serialize;

/// The checks, in the order of the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Check {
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Status {
    /// Something does not work.
    Error,
    /// Something is at risk, or could not be checked.
    Warning,
    Ok,
}

/// One result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub(crate) check: Check,
    pub(crate) status: Status,
    pub(crate) node: Option<String>,
    pub(crate) message: String,
    /// None only if the status is ok.
    pub(crate) remedy: Option<String>,
}

impl Check {
    pub(crate) fn ok(self, message: impl Into<String>) -> Finding {
        Finding {
            check: self,
            status: Status::Ok,
            node: None,
            message: message.into(),
            remedy: None,
        }
    }

    pub(crate) fn warning(self, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { status: Status::Warning, remedy: Some(remedy.into()), ..self.ok(message) }
    }

    pub(crate) fn error(self, message: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { status: Status::Error, ..self.warning(message, remedy) }
    }
}

impl Finding {
    fn at(self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self }
    }
}

/// Adds `passed` if its check has no other finding.
pub(crate) fn pass(findings: &mut Vec<Finding>, passed: Finding) {
    if findings.iter().all(|finding| finding.check != passed.check) {
        findings.push(passed);
    }
}

/// A node's description of a fault as the problem and the remedy, which follows its last semicolon.
fn split_remedy<'a>(text: &'a str, fallback: &'a str) -> (&'a str, &'a str) {
    text.rsplit_once("; ").unwrap_or((text, fallback))
}
