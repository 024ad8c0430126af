//! Brings the tables of a database up to this build.
//!
//! In: a new connection. Out: the schema of [`crate::schema`], or why not. Several nodes may start at once: an
//! advisory lock lets one migrate, and the rest find it done.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

use super::queries::Failure;
use super::{statement, transaction};
use crate::schema::{self, Dialect};

/// Time for the migration, another node's that is waited for included. It reads every gift once for an index.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(600);
/// The advisory lock under which one node migrates: `tide` and a number.
const MIGRATION_LOCK: i64 = 0x7469_6465_0000_0001;
/// Parts of the schema for PostgreSQL alone.
const DIALECT: Dialect =
    Dialect { serial: "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY", clustered: "" };
/// The limits of [`transaction`], with time for a migration.
const BEGIN: &str = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '3s';
SET LOCAL lock_timeout = '4s'; SET LOCAL statement_timeout = '600s'";

pub(super) async fn run(client: &Client) -> Result<(), String> {
    match timeout(MIGRATION_TIMEOUT, migrate(client)).await {
        Ok(Ok(found)) if found > schema::VERSION => Err(format!(
            "the database has schema {found}; this build supports up to {}, upgrade it",
            schema::VERSION
        )),
        Ok(Ok(_)) => Ok(()),
        Ok(Err(failure)) => Err(failure.to_string()),
        Err(_) => {
            Err(format!("the migration did not finish within {} s", MIGRATION_TIMEOUT.as_secs()))
        }
    }
}

/// Returns the version that was there. Waits for another node's migration, unless that node is frozen.
async fn migrate(client: &Client) -> Result<i64, Failure> {
    loop {
        match attempt(client).await.map_err(Failure::from) {
            Err(failure) if failure.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => {
                transaction::roll_back(client, &failure).await;
            }
            done => return done,
        }
    }
}

async fn attempt(client: &Client) -> Result<i64, Error> {
    let started = Instant::now();
    client
        .batch_execute(&format!("{BEGIN}; SELECT pg_advisory_xact_lock({MIGRATION_LOCK})"))
        .await?;
    client.batch_execute(schema::VERSION_TABLE).await?;
    let version = statement::row_or_none(client, schema::READ_VERSION, &[]).await?;
    let found: i64 = version.map_or(0, |row| row.get(0));
    if (1..schema::VERSION).contains(&found) {
        tracing::info!(from = found, to = schema::VERSION, "migrating event store");
    }
    for (version, sql) in schema::after(found, &DIALECT) {
        client.batch_execute(&sql).await?;
        statement::execute(client, schema::DELETE_VERSION, &[]).await?;
        statement::execute(client, schema::WRITE_VERSION, &[&version]).await?;
        tracing::info!(version, took = ?started.elapsed(), "event store migrated");
    }
    if found <= schema::VERSION {
        client.batch_execute(schema::ADDITIONS).await?;
        // Even with IF NOT EXISTS, the statement would lock the table at every connection.
        let exists = "SELECT 1 WHERE to_regclass('events_addresses') IS NOT NULL";
        if statement::row_or_none(client, exists, &[]).await?.is_none() {
            client.batch_execute(crate::erasure::ADDRESS_INDEX).await?;
        }
        let exists = "SELECT 1 WHERE to_regclass('recordings') IS NOT NULL";
        if statement::row_or_none(client, exists, &[]).await?.is_none() {
            // Rooms are listed in the order of their bytes, whatever the database's locale.
            let tables = crate::catalog::TABLES.replace(" TEXT ", " TEXT COLLATE \"C\" ");
            client.batch_execute(&tables).await?;
        }
    }
    client.batch_execute("COMMIT").await?;
    Ok(found)
}
