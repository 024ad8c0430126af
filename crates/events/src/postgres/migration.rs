//! Brings the tables of a database up to this build.
//!
//! In: a new connection. Out: the schema of [`crate::schema`], or why not. Several nodes may start at once: an
//! advisory lock lets one migrate, and the rest find it done.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use tokio_postgres::{Client, Error};

use super::{chain, statement};
use crate::schema::{self, Dialect};

/// Time for the migration, another node's that is waited for included. It reads every gift once for an index.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(600);
/// The advisory lock under which one node migrates: `tide` and a number.
const MIGRATION_LOCK: i64 = 0x7469_6465_0000_0001;
/// Parts of the schema for PostgreSQL alone.
const DIALECT: Dialect =
    Dialect { serial: "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY", clustered: "" };

pub(super) async fn run(client: &mut Client) -> Result<(), String> {
    match timeout(MIGRATION_TIMEOUT, migrate(client)).await {
        Ok(Ok(found)) if found > schema::VERSION => Err(format!(
            "the database has schema {found}; this build knows up to {}, upgrade it",
            schema::VERSION
        )),
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(chain(&error)),
        Err(_) => Err(format!("not migrated within {} s", MIGRATION_TIMEOUT.as_secs())),
    }
}

/// Returns the version that was there.
async fn migrate(client: &mut Client) -> Result<i64, Error> {
    let started = Instant::now();
    let transaction = client.transaction().await?;
    // Released with the transaction.
    statement::rows(&transaction, "SELECT pg_advisory_xact_lock($1)", &[&MIGRATION_LOCK]).await?;
    transaction.batch_execute(schema::VERSION_TABLE).await?;
    let version = statement::row_or_none(&transaction, schema::READ_VERSION, &[]).await?;
    let found: i64 = version.map_or(0, |row| row.get(0));
    if (1..schema::VERSION).contains(&found) {
        tracing::info!(from = found, to = schema::VERSION, "migrating event store");
    }
    for (version, sql) in schema::after(found, &DIALECT) {
        transaction.batch_execute(&sql).await?;
        statement::execute(&transaction, schema::DELETE_VERSION, &[]).await?;
        statement::execute(&transaction, schema::WRITE_VERSION, &[&version]).await?;
        tracing::info!(version, took = ?started.elapsed(), "event store migrated");
    }
    if found <= schema::VERSION {
        transaction.batch_execute(schema::ADDITIONS).await?;
    }
    transaction.commit().await?;
    Ok(found)
}
