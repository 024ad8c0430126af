//! Statements without names: each is parsed, bound and run in one round trip.
//!
//! A pooler in transaction mode (pgbouncer, and those of hosting providers) gives every transaction another
//! connection to the server, where a named prepared statement is missing or already taken.

use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Error, GenericClient, Row};

/// A parameter, with the type that the server is told.
pub(super) trait Value: ToSql + Sync {
    fn sql_type(&self) -> Type;
}

impl Value for i64 {
    fn sql_type(&self) -> Type {
        Type::INT8
    }
}

impl Value for &str {
    fn sql_type(&self) -> Type {
        Type::TEXT
    }
}

impl Value for String {
    fn sql_type(&self) -> Type {
        Type::TEXT
    }
}

impl Value for Vec<&str> {
    fn sql_type(&self) -> Type {
        Type::TEXT_ARRAY
    }
}

impl Value for Vec<i64> {
    fn sql_type(&self) -> Type {
        Type::INT8_ARRAY
    }
}

fn typed<'a>(values: &[&'a dyn Value]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    values.iter().map(|value| (*value as &(dyn ToSql + Sync), value.sql_type())).collect()
}

/// All rows.
pub(super) async fn rows(
    client: &impl GenericClient,
    sql: &str,
    values: &[&dyn Value],
) -> Result<Vec<Row>, Error> {
    client.query_typed(sql, &typed(values)).await
}

/// The only row, or none.
pub(super) async fn row_or_none(
    client: &impl GenericClient,
    sql: &str,
    values: &[&dyn Value],
) -> Result<Option<Row>, Error> {
    client.query_typed_opt(sql, &typed(values)).await
}

/// The number of rows changed.
pub(super) async fn execute(
    client: &impl GenericClient,
    sql: &str,
    values: &[&dyn Value],
) -> Result<u64, Error> {
    client.execute_typed(sql, &typed(values)).await
}
