//! The identity of a store, and the check that every transaction makes against it.
//!
//! One row holds the ledger's id and counts the transactions that changed gifts or counters. A database that was
//! replaced, restored or sealed under a running node fails the check, and the transaction is rolled back.

use tokio::sync::watch;
use wire::events::{CounterChange, Request};

use crate::query::{Engine, Query};
use crate::rows::{self, BadRow, Columns};

const READ: &str = "SELECT id, cluster, writes, sealed FROM ledger_identity";
const CHECK: &str =
    "SELECT writes FROM ledger_identity WHERE id = $1 AND writes >= $2 AND sealed < $3";
const COUNT: &str = "
UPDATE ledger_identity SET writes = writes + 1 WHERE id = $1 AND writes >= $2 AND sealed < $3 RETURNING writes";

/// The reason that a transaction which fails the check is given.
pub(crate) const REJECTED: &str = "the store is sealed, or no longer the cluster's ledger";

/// What a store says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The id of the ledger.
    pub id: String,
    /// The cluster that gave it the id.
    pub cluster: String,
    /// Number of transactions that have changed gifts or counters under this id.
    pub writes: u64,
    /// The last generation in which it must not be written, because it is being copied; 0 for none.
    pub sealed: u64,
}

/// What the cluster expects of a store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Expected {
    /// The id of the ledger.
    pub id: String,
    /// The highest number of writes that is known to have been reached.
    pub writes: u64,
    /// Increases with each step of a move, restore or migration.
    pub generation: u64,
}

/// State of the checks of an open store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Progress {
    /// None for a store that is not checked.
    pub expected: Option<Expected>,
    /// Whether a check has failed.
    pub is_rejected: bool,
}

/// The writer's side of [`Progress`].
#[derive(Debug, Clone, Default)]
pub(crate) struct Guard(pub(crate) watch::Sender<Progress>);

impl Guard {
    /// Checks the store, and counts a change. Returns its number of writes, or none if it is rejected.
    pub(crate) async fn check<E: Engine>(
        &self,
        engine: &E,
        is_change: bool,
    ) -> Result<Option<u64>, E::Failure> {
        let Some(expected) = self.0.borrow().expected.clone() else { return Ok(Some(0)) };
        let query = Query::new(if is_change { COUNT } else { CHECK })
            .text(&expected.id)
            .unsigned(expected.writes)
            .unsigned(expected.generation);
        let writes = engine.select(&query, |row| rows::number(row, 0)).await?.pop();
        if writes.is_none() {
            self.0.send_if_modified(|progress| !std::mem::replace(&mut progress.is_rejected, true));
        }
        Ok(writes)
    }

    /// Notes the result of [`Self::check`] after its transaction has been committed.
    pub(crate) fn note(&self, writes: u64) {
        self.0.send_if_modified(|progress| match &mut progress.expected {
            Some(expected) if writes > expected.writes => {
                expected.writes = writes;
                true
            }
            _ => false,
        });
    }
}

/// Whether a request may change what users have paid for or won.
pub(crate) fn is_change(request: &Request) -> bool {
    match request {
        Request::Counters { change: CounterChange::Add(additions), .. } => !additions.is_empty(),
        Request::Commit(_) | Request::Counters { .. } => true,
        _ => false,
    }
}

pub(crate) async fn read<E: Engine>(engine: &E) -> Result<Option<Identity>, E::Failure> {
    Ok(engine.select(&Query::new(READ), |row| identity(row)).await?.pop())
}

fn identity(row: &impl Columns) -> Result<Identity, BadRow> {
    Ok(Identity {
        id: rows::text(row, 0)?,
        cluster: rows::text(row, 1)?,
        writes: rows::number(row, 2)?,
        sealed: rows::number(row, 3)?,
    })
}
