//! Runs the queries that both engines share on SQLite. No future here ever suspends.

use rusqlite::{Connection, Row, params_from_iter};

use crate::query::{Engine, Query};
use crate::rows::BadRow;
use crate::schema::{self, Totals};

/// Reasons why a statement failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error("{0}")]
    Row(String),
}

impl Engine for Connection {
    type Row<'a> = Row<'a>;
    type Failure = Failure;
    const TOTALS: Totals = schema::SQLITE_TOTALS;
    const ATTENDANCE: &'static str = crate::attendance::SQLITE;

    async fn select<T>(
        &self,
        query: &Query,
        read: fn(&Row<'_>) -> Result<T, BadRow>,
    ) -> Result<Vec<T>, Failure> {
        let mut statement = self.prepare_cached(query.sql)?;
        let rows = statement.query(params_from_iter(&query.parameters))?;
        rows.and_then(|row| read(row).map_err(Failure::Row)).collect()
    }

    async fn change_each(&self, queries: Vec<Query>) -> Result<Vec<u64>, Failure> {
        let run = |query: Query| {
            Ok(self.prepare_cached(query.sql)?.execute(params_from_iter(query.parameters))? as u64)
        };
        queries.into_iter().map(run).collect()
    }

    /// There is one writer, which commits in the order of ids.
    async fn wait_for_writers(&self) -> Result<(), Failure> {
        Ok(())
    }
}
