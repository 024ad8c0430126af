//! Statements with their parameters, which either engine runs: logic that is written with them exists once.

use rusqlite::types::Assign;
use wire::events::ClientInfo;

use crate::rows::{BadRow, Columns, signed};
use crate::schema::Totals;

/// Most rows that one statement deletes for retention.
pub(crate) const PRUNE_BATCH: i64 = 2000;

/// A connection, within a transaction or not.
pub(crate) trait Engine {
    type Row<'a>: Columns;
    type Failure;
    /// The sums of gifts, written for this engine's query planner.
    const TOTALS: Totals;
    /// The statement of [`crate::attendance`], which reads JSON.
    const ATTENDANCE: &'static str;

    /// The rows of a query.
    async fn select<T>(
        &self,
        query: &Query,
        read: fn(&Self::Row<'_>) -> Result<T, BadRow>,
    ) -> Result<Vec<T>, Self::Failure>;

    /// Runs statements in order, in one round trip; returns the number of rows that each has changed.
    async fn change_each(&self, queries: Vec<Query>) -> Result<Vec<u64>, Self::Failure>;

    /// Like [`Self::change_each`], and returns the sum.
    async fn change(&self, queries: Vec<Query>) -> Result<u64, Self::Failure> {
        Ok(self.change_each(queries).await?.into_iter().sum())
    }

    /// Waits for open transactions that may commit ids below those that are visible now.
    async fn wait_for_writers(&self) -> Result<(), Self::Failure>;
}

/// A statement and its parameters, by the rules of [`crate::schema`].
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) sql: &'static str,
    pub(crate) parameters: Vec<Parameter>,
}

/// A parameter.
#[derive(Debug)]
pub(crate) enum Parameter {
    Number(i64),
    Text(String),
}

impl Query {
    pub(crate) fn new(sql: &'static str) -> Self {
        Self { sql, parameters: Vec::new() }
    }

    pub(crate) fn text(mut self, text: &str) -> Self {
        self.parameters.push(Parameter::Text(text.to_owned()));
        self
    }

    pub(crate) fn number(mut self, number: i64) -> Self {
        self.parameters.push(Parameter::Number(number));
        self
    }

    pub(crate) fn unsigned(self, number: u64) -> Self {
        self.number(signed(number))
    }

    /// The columns `region, client, address`.
    pub(crate) fn client_info(self, info: &ClientInfo) -> Self {
        self.text(info.region.as_str()).number(info.client.0.into()).number(info.address.0.into())
    }
}

impl rusqlite::ToSql for Parameter {
    fn to_sql(&self, assign: Assign) -> rusqlite::Result<()> {
        match self {
            Self::Number(number) => number.to_sql(assign),
            Self::Text(text) => text.to_sql(assign),
        }
    }
}
