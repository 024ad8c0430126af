//! Runs the queries that both engines share on PostgreSQL.

use futures_util::future::try_join_all;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Row};

use super::chain;
use super::statement::{self, Value};
use crate::query::{Engine, Parameter, Query};
use crate::rows::BadRow;
use crate::schema::{self, Totals};

/// The advisory lock that transactions share while they draw ids: `tide` and a number.
pub(super) const IDS_LOCK: i64 = 0x7469_6465_0000_0003;

/// Reasons why a statement failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{}", chain(.0))]
    Postgres(#[from] tokio_postgres::Error),
    #[error("{0}")]
    Row(String),
}

impl Failure {
    /// The code with which the server rejected the statement.
    pub(super) fn code(&self) -> Option<&SqlState> {
        match self {
            Self::Postgres(error) => error.code(),
            Self::Row(_) => None,
        }
    }

    /// Whether the connection ended under the statement: class 57P is a shutdown or a terminated session.
    pub(super) fn is_disconnect(&self) -> bool {
        matches!(self, Self::Postgres(_))
            && self.code().is_none_or(|code| code.code().starts_with("57P"))
    }
}

/// Statements are part of the connection's open transaction. Those of concurrent futures are pipelined.
impl Engine for Client {
    type Row<'a> = Row;
    type Failure = Failure;
    const TOTALS: Totals = schema::POSTGRES_TOTALS;
    const ATTENDANCE: &'static str = crate::attendance::POSTGRES;

    async fn select<T>(
        &self,
        query: &Query,
        read: fn(&Row) -> Result<T, BadRow>,
    ) -> Result<Vec<T>, Failure> {
        let rows = statement::rows(self, query.sql, &values(query)).await?;
        rows.iter().map(|row| read(row).map_err(Failure::Row)).collect()
    }

    async fn change_each(&self, queries: Vec<Query>) -> Result<Vec<u64>, Failure> {
        let run = |query: Query| async move {
            statement::execute(self, query.sql, &values(&query)).await
        };
        Ok(try_join_all(queries.into_iter().map(run)).await?)
    }

    /// Later transactions queue up behind this one, so it gives up soon, and the rollback releases the lock at once.
    async fn wait_for_writers(&self) -> Result<(), Failure> {
        let sql = format!(
            "SAVEPOINT wait; SET LOCAL lock_timeout = 500; SELECT pg_advisory_xact_lock({IDS_LOCK}); ROLLBACK TO wait"
        );
        Ok(self.batch_execute(&sql).await?)
    }
}

fn values(query: &Query) -> Vec<&dyn Value> {
    let values = query.parameters.iter().map(|parameter| match parameter {
        Parameter::Number(number) => number as &dyn Value,
        Parameter::Text(text) => text,
    });
    values.collect()
}
