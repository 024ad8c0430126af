//! Copies a sealed SQLite store into PostgreSQL, in one transaction and in constant memory.

use std::path::Path;
use std::pin::pin;

use bytes::Bytes;
use futures_util::SinkExt as _;
use rusqlite::types::ValueRef;
use tokio::sync::mpsc;
use tokio_postgres::{Client, Transaction};

use super::{Server, chain, statement};
use crate::error::text;
use crate::identity::{self, Identity};
use crate::sqlite::existing;

const TABLES: &str = "
SELECT name, (SELECT group_concat(name) FROM pragma_table_info(tables.name)),
    (SELECT seq FROM sqlite_sequence WHERE name = tables.name)
FROM sqlite_master AS tables WHERE type = 'table' AND name NOT LIKE 'sqlite%' AND name <> 'tidewater_schema'";
const HAS_DATA: &str = "
SELECT 1 WHERE EXISTS (SELECT FROM gifts) OR EXISTS (SELECT FROM events) OR EXISTS (SELECT FROM counters)";
const SET_SEQUENCE: &str = "SELECT setval(pg_get_serial_sequence($1, 'id'), GREATEST($2, 1))";
/// A copy takes as long as the store is large. The sealed store takes no gifts meanwhile, so it blocks no node.
const LIMITS: &str = "
SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = '60s'; SET LOCAL idle_in_transaction_session_timeout = '60s'";
/// Size of the pieces in which rows are sent.
const CHUNK_BYTES: usize = 256 << 10;
/// Pieces that wait for the server; the reader waits for a further one.
const CHUNKS: usize = 8;

struct Table {
    name: String,
    columns: String,
    /// The highest id that it has given out, if it numbers its rows.
    last_id: Option<i64>,
}

impl Server {
    /// Copies the store in `file`, whose identity is `source`, into this database.
    ///
    /// # Errors
    /// If the database holds anything but an earlier copy of that store, or a store fails. It is then unchanged.
    pub async fn import(&self, file: &Path, source: &Identity) -> Result<(), String> {
        let (mut client, _driver) = self.connect().await?;
        let transaction = client.transaction().await.map_err(|error| chain(&error))?;
        transaction.batch_execute(LIMITS).await.map_err(|error| chain(&error))?;
        check_target(transaction.client(), source).await?;
        let path = file.to_owned();
        for table in tokio::task::spawn_blocking(move || tables(&path)).await.map_err(text)?? {
            let name = table.name.clone();
            let rows =
                copy(&transaction, file, table).await.map_err(|why| format!("{name}: {why}"))?;
            tracing::info!(table = name, rows, "table copied to PostgreSQL");
        }
        transaction.commit().await.map_err(|error| chain(&error))
    }

    /// Checks that [`Self::import`] can begin.
    ///
    /// # Errors
    /// As [`Self::import`].
    pub async fn check_import(&self, source: &Identity) -> Result<(), String> {
        let (client, _driver) = self.connect().await?;
        check_target(&client, source).await
    }
}

async fn check_target(client: &Client, source: &Identity) -> Result<(), String> {
    let is_free = match identity::read(client).await.map_err(text)? {
        Some(found) => found.id == source.id && found.writes <= source.writes,
        None => {
            statement::rows(client, HAS_DATA, &[]).await.map_err(|error| chain(&error))?.is_empty()
        }
    };
    is_free
        .then_some(())
        .ok_or_else(|| "the PostgreSQL database is not empty; specify a new one".to_owned())
}

fn tables(file: &Path) -> Result<Vec<Table>, String> {
    let connection = existing(file)?;
    let mut statement = connection.prepare(TABLES).map_err(text)?;
    let tables = statement.query_map([], |row| {
        Ok(Table { name: row.get(0)?, columns: row.get(1)?, last_id: row.get(2)? })
    });
    let mut tables: Vec<Table> = tables.map_err(text)?.collect::<Result<_, _>>().map_err(text)?;
    // Operators may keep tables of their own in the file.
    tables.retain(|table| crate::schema::has_table(&table.name));
    Ok(tables)
}

async fn copy(transaction: &Transaction<'_>, file: &Path, table: Table) -> Result<u64, String> {
    let Table { name, columns, last_id } = table;
    let failed = |error: tokio_postgres::Error| chain(&error);
    transaction.batch_execute(&format!("TRUNCATE {name}")).await.map_err(failed)?;
    let sink = transaction.copy_in(&format!("COPY {name} ({columns}) FROM STDIN")).await;
    let mut sink = pin!(sink.map_err(failed)?);
    let (sender, mut chunks) = mpsc::channel(CHUNKS);
    let (path, select) = (file.to_owned(), format!("SELECT {columns} FROM {name}"));
    let reading = tokio::task::spawn_blocking(move || read(&path, &select, &sender));
    while let Some(chunk) = chunks.recv().await {
        sink.send(chunk).await.map_err(failed)?;
    }
    let read = reading.await.map_err(text)??;
    let written = sink.finish().await.map_err(failed)?;
    if written != read {
        return Err(format!("{written} of {read} rows arrived"));
    }
    if let Some(last_id) = last_id {
        statement::rows(transaction, SET_SEQUENCE, &[&name, &last_id]).await.map_err(failed)?;
    }
    transaction.batch_execute(&format!("ANALYZE {name}")).await.map_err(failed)?;
    Ok(written)
}

/// Sends the rows in the text format of `COPY`, and returns their number.
fn read(file: &Path, select: &str, chunks: &mpsc::Sender<Bytes>) -> Result<u64, String> {
    let connection = existing(file)?;
    let mut statement = connection.prepare(select).map_err(text)?;
    let columns = statement.column_count();
    let mut rows = statement.query([]).map_err(text)?;
    let (mut chunk, mut count) = (Vec::new(), 0);
    while let Some(row) = rows.next().map_err(text)? {
        for column in 0..columns {
            encode(row.get_ref(column).map_err(text)?, &mut chunk);
            chunk.push(if column + 1 < columns { b'\t' } else { b'\n' });
        }
        count += 1;
        if chunk.len() >= CHUNK_BYTES {
            chunks.blocking_send(std::mem::take(&mut chunk).into()).map_err(text)?;
        }
    }
    chunks.blocking_send(chunk.into()).map_err(text)?;
    Ok(count)
}

fn encode(value: ValueRef<'_>, out: &mut Vec<u8>) {
    match value {
        ValueRef::Null => out.extend_from_slice(b"\\N"),
        ValueRef::Integer(number) => out.extend_from_slice(number.to_string().as_bytes()),
        ValueRef::Real(number) => out.extend_from_slice(number.to_string().as_bytes()),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => {
            for &byte in bytes {
                match byte {
                    b'\\' => out.extend_from_slice(b"\\\\"),
                    b'\t' => out.extend_from_slice(b"\\t"),
                    b'\n' => out.extend_from_slice(b"\\n"),
                    b'\r' => out.extend_from_slice(b"\\r"),
                    // PostgreSQL cannot store NUL.
                    0 => out.extend_from_slice("\u{fffd}".as_bytes()),
                    byte => out.push(byte),
                }
            }
        }
    }
}
