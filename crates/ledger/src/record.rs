//! The cluster's record of its ledger, and whether a store matches it. Pure.

use std::path::PathBuf;

use events::Content;
use serde::{Deserialize, Serialize};
use wire::NodeId;

/// Name of the fact, and subject of the faults.
pub const NAME: &str = "ledger";
/// Longest reason of a failure, in bytes: the whole record must fit a setting.
const MAX_FAILURE_BYTES: usize = 400;

/// The ledger of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// Its id. It changes only when a loss is accepted.
    pub id: String,
    /// Increases when a task begins and when it ends; a store that was sealed in an earlier one can be opened.
    pub generation: u64,
    /// Its place.
    pub place: Place,
    /// The node that the files named when the place last changed; the ledger follows when they name another.
    pub named: Option<String>,
    /// The task under way.
    pub task: Option<Task>,
    /// The reason why the last task failed.
    pub failure: Option<String>,
}

/// Place of a ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// A file on one node.
    Sqlite {
        /// The node.
        node: NodeId,
        /// The file, unless it is the default: needed once `events.store` names PostgreSQL.
        file: Option<PathBuf>,
    },
    /// The database of `events.store`.
    Postgres,
}

/// A change of the ledger's place or content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The node that performs it.
    pub node: NodeId,
    /// The change.
    pub action: Action,
}

/// Kinds of tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Fetch the file from its node.
    Move,
    /// Install a backup.
    Restore {
        /// The backup.
        from: Source,
        /// Whether it may lack acknowledged writes.
        accepts_loss: bool,
    },
    /// Copy the file into PostgreSQL.
    Migrate,
    /// Go on with the node's configured store, whatever it holds.
    Accept,
}

/// Place of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// A file on the node.
    File(PathBuf),
    /// The newest scheduled backup in `record.store`.
    Store,
}

impl Action {
    /// Its name in the API.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::Restore { .. } => "restore",
            Self::Migrate => "migrate",
            Self::Accept => "accept",
        }
    }
}

impl Record {
    /// The first record of a ledger.
    #[must_use]
    pub const fn new(id: String, place: Place, named: Option<String>) -> Self {
        Self { id, generation: 1, place, named, task: None, failure: None }
    }

    /// The node that has the file of a SQLite ledger.
    #[must_use]
    pub const fn holder(&self) -> Option<&NodeId> {
        match &self.place {
            Place::Sqlite { node, .. } => Some(node),
            Place::Postgres => None,
        }
    }

    /// This record with a task, in place of any other: that one can no longer end.
    #[must_use]
    pub fn begin(&self, task: Task) -> Self {
        Self { generation: self.generation + 1, task: Some(task), failure: None, ..self.clone() }
    }

    /// This record after its task has ended with the ledger's id and place, or with a reason.
    pub(crate) fn end(
        &self,
        result: Result<(String, Place), String>,
        named: Option<String>,
    ) -> Self {
        let ended = Self { generation: self.generation + 1, task: None, ..self.clone() };
        match result {
            Ok((id, place)) => Self { id, place, named, ..ended },
            Err(why) => {
                let why = why.replace(|c: char| c.is_control() || c == '"' || c == '\\', " ");
                Self {
                    failure: Some(why[..why.floor_char_boundary(MAX_FAILURE_BYTES)].to_owned()),
                    ..ended
                }
            }
        }
    }

    /// How a store differs from this ledger after so many `writes`; none if it is the ledger.
    pub(crate) fn mismatch(&self, content: &Content, writes: u64) -> Option<String> {
        Some(match content {
            Content::Missing => "is missing".to_owned(),
            Content::Anonymous => "is empty, or not the cluster's ledger".to_owned(),
            Content::Identified(found) if found.id != self.id => {
                format!("is the ledger {}, not the cluster's {}", found.id, self.id)
            }
            Content::Identified(found) if found.writes < writes => format!(
                "is an older copy of the cluster's ledger: it has {} of {writes} writes",
                found.writes
            ),
            Content::Identified(_) => return None,
        })
    }
}

/// A new id.
pub(crate) fn new_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

#[cfg(test)]
mod tests {
    use events::Identity;

    use super::*;

    #[test]
    fn only_the_current_ledger_matches() {
        let record = Record::new("a".to_owned(), Place::Postgres, None);
        let store = |id: &str, writes| {
            Content::Identified(Identity {
                id: id.to_owned(),
                cluster: String::new(),
                writes,
                sealed: 0,
            })
        };
        for (content, expected) in [
            (store("a", 7), None),
            (store("a", 8), None),
            (store("a", 6), Some("is an older copy of the cluster's ledger: it has 6 of 7 writes")),
            (store("b", 9), Some("is the ledger b, not the cluster's a")),
            (Content::Anonymous, Some("is empty, or not the cluster's ledger")),
            (Content::Missing, Some("is missing")),
        ] {
            assert_eq!(record.mismatch(&content, 7).as_deref(), expected);
        }
    }

    #[test]
    fn stored_form_is_stable() {
        let node = NodeId::new("o1").unwrap();
        let record =
            Record::new("a".to_owned(), Place::Sqlite { node: node.clone(), file: None }, None);
        let action = Action::Restore { from: Source::File("/b".into()), accepts_loss: true };
        let expected = r#"{"id":"a","generation":2,"place":{"sqlite":{"node":"o1","file":null}},"named":null,
            "task":{"node":"o1","action":{"restore":{"from":{"file":"/b"},"accepts_loss":true}}},"failure":null}"#;
        assert_eq!(
            serde_json::from_str::<Record>(expected).unwrap(),
            record.begin(Task { node, action })
        );
    }
}
