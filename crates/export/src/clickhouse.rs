//! A table of ClickHouse, over its HTTP interface. The table's engine merges rows that are inserted twice.

use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use events::erasure::{KEPT, target_prefix};
use transport::documents::Documents;
use wire::events::ERASED_USER;

use crate::erasure::Erasures;
use crate::row::{COLUMNS, Column, Row};
use crate::{Error, Result};

/// Time limit of a statement.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Users in one mutation, which must fit the server's `max_query_size`.
const USERS_PER_MUTATION: usize = 500;
/// [`events::erasure::without_address`] in SQL: the releases that stored addresses wrote `target` last.
const WITHOUT_ADDRESS: &str =
    r#"detail = replaceRegexpOne(detail, ' [0-9a-f]*[.:][0-9a-f.:]*"[}]$', '"}')"#;

/// The table and the way to it.
pub struct ClickHouse {
    http: Documents,
    url: String,
    authorization: String,
    pub(crate) table: String,
}

impl ClickHouse {
    /// Prepares the use of a table whose name [`Self::is_table_name`] accepts, without a request.
    ///
    /// # Errors
    /// If the URL or the certificates cannot be used.
    pub fn new(
        url: &str,
        table: &str,
        user: &str,
        password: &str,
        ca: Option<PathBuf>,
    ) -> Result<Self> {
        // The operator names the server, which is mostly in a private network.
        let http = Documents { allow_private: true, ca, timeout: TIMEOUT };
        http.check(url)?;
        let authorization =
            format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
        Ok(Self { http, url: url.to_owned(), authorization, table: table.to_owned() })
    }

    /// Whether this is `table` or `database.table`, and needs no quotes.
    #[must_use]
    pub fn is_table_name(name: &str) -> bool {
        let is_plain = |part: &str| {
            !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
        };
        name.len() <= 100 && name.splitn(2, '.').all(is_plain)
    }

    pub(crate) async fn write(&self, rows: Vec<Row>) -> Result<()> {
        self.create_table().await?;
        let mut insert = format!("INSERT INTO {} FORMAT JSONEachRow", self.table).into_bytes();
        let insert = tokio::task::spawn_blocking(move || {
            for row in rows {
                insert.push(b'\n');
                serde_json::to_writer(&mut insert, &row).expect("rows always serialise");
            }
            insert
        });
        self.change(insert.await?).await
    }

    /// Starts mutations, which the server completes by itself.
    pub(crate) async fn erase(&self, erasures: &Erasures) -> Result<()> {
        let (table, kept) = (&self.table, KEPT.map(|kind| literal(kind.name())).join(", "));
        let users = erasures
            .0
            .iter()
            .map(|(user, at_ms)| format!("(user = {} AND at_ms <= {at_ms})", literal(user)));
        for users in Vec::from_iter(users).chunks(USERS_PER_MUTATION) {
            let rows = format!("WHERE ({}) AND type", users.join(" OR "));
            self.change(format!("ALTER TABLE {table} DELETE {rows} NOT IN ('gift', {kept})"))
                .await?;
            let anonymous = format!("user = '{ERASED_USER}', detail = ''");
            self.change(format!("ALTER TABLE {table} UPDATE {anonymous} {rows} = 'gift'")).await?;
        }
        let targets = erasures
            .0
            .keys()
            .map(|user| format!("position(detail, {}) > 0", literal(&target_prefix(user))));
        for targets in Vec::from_iter(targets).chunks(USERS_PER_MUTATION) {
            let rows = format!("type = 'moderation' AND ({})", targets.join(" OR "));
            self.change(format!("ALTER TABLE {table} UPDATE {WITHOUT_ADDRESS} WHERE {rows}"))
                .await?;
        }
        Ok(())
    }

    /// Asks first, so that a table of the operator's needs no right to create one.
    async fn create_table(&self) -> Result<()> {
        let table = &self.table;
        if self.execute(format!("EXISTS TABLE {table} FORMAT TSV")).await?.trim_ascii() == b"1" {
            return Ok(());
        }
        let columns = COLUMNS.map(|(name, column)| match column {
            Column::Text(_) => format!("{name} String"),
            Column::Number(_) => format!("{name} Int64"),
        });
        let create = format!(
            "CREATE TABLE IF NOT EXISTS {table} ({}) ENGINE = ReplacingMergeTree
             PARTITION BY toYYYYMM(toDateTime(intDiv(at_ms, 1000), 'UTC'))
             ORDER BY (type, room, at_ms, id)",
            columns.join(", ")
        );
        self.change(create).await
    }

    /// Runs a statement that has no result. Any text is an error after the status, or the page of another server.
    async fn change(&self, statement: impl Into<Bytes>) -> Result<()> {
        let text = self.execute(statement).await?;
        if text.trim_ascii().is_empty() { Ok(()) } else { Err(refusal(200, &text)) }
    }

    async fn execute(&self, statement: impl Into<Bytes>) -> Result<Bytes> {
        match self.http.exchange(&self.url, Some(&self.authorization), statement.into()).await? {
            (200, result) => Ok(result),
            (status, text) => Err(refusal(status, &text)),
        }
    }
}

fn refusal(status: u16, text: &[u8]) -> Error {
    Error::ClickHouse(status, wire::node_api::clip(String::from_utf8_lossy(text).trim()))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}
