//! Work on a store as a whole, on connections of its own: reading and giving its identity, sealing it.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::error::text;
use crate::identity::{self, Identity};
use crate::query::{Engine, Query};
use crate::rows::unix_ms;
use crate::{Server, postgres, sqlite};

const CLAIM: &str = "INSERT INTO ledger_identity VALUES (1, $1, $2, 0, 0) ON CONFLICT DO NOTHING";
const RELEASE: &str = "DELETE FROM ledger_identity";
/// Epochs of another cluster would lock this one's homes out.
const CLEAR_FENCES: &str = "DELETE FROM fences";
const SEAL: &str = "UPDATE ledger_identity SET sealed = $1 WHERE id = $2 AND sealed < $1";
const UNSEAL: &str = "UPDATE ledger_identity SET sealed = 0";
const SQLITE_NEW_IDS: &str = "
INSERT INTO sqlite_sequence SELECT $1, 0 WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE name = $1)";
const SQLITE_SKIP_IDS: &str = "UPDATE sqlite_sequence SET seq = MAX(seq, $1) WHERE name = $2";
const POSTGRES_SKIP_IDS: &str = "
SELECT setval(pg_get_serial_sequence($2, 'id'), GREATEST($1, nextval(pg_get_serial_sequence($2, 'id'))))";

/// The place of a store.
#[derive(Debug, Clone)]
pub enum Location {
    /// A SQLite file.
    Sqlite(PathBuf),
    /// A PostgreSQL database.
    Postgres(Box<Server>),
}

/// What is found at a [`Location`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// No file.
    Missing,
    /// A store without an identity: a new one, or one that only older releases have used.
    Anonymous,
    /// A store with an identity.
    Identified(Identity),
}

impl Location {
    /// The file, if it is one.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        match self {
            Self::Sqlite(path) => Some(path),
            Self::Postgres(_) => None,
        }
    }

    /// Reads the identity. Neither creates nor migrates a file.
    ///
    /// # Errors
    /// The reason why the store cannot be read, as for all that follow.
    pub async fn inspect(&self) -> Result<Content, String> {
        let identity = match self {
            Self::Sqlite(path) if !path.try_exists().map_err(text)? => return Ok(Content::Missing),
            Self::Sqlite(path) => {
                on_file(path, async |path| {
                    let connection = sqlite::existing(path)?;
                    match connection.table_exists(None, "ledger_identity").map_err(text)? {
                        true => identity::read(&connection).await.map_err(text),
                        false => Ok(None),
                    }
                })
                .await?
            }
            Self::Postgres(server) => {
                let (client, _driver) = server.connect().await?;
                postgres::within(postgres::STATEMENT_TIMEOUT, &client, identity::read(&client))
                    .await?
            }
        };
        Ok(identity.map_or(Content::Anonymous, Content::Identified))
    }

    /// Creates or migrates the store, and gives it an identity unless it has one.
    pub async fn claim(&self, id: &str, cluster: &str) -> Result<(), String> {
        self.change(vec![Query::new(CLAIM).text(id).text(cluster)]).await
    }

    /// Creates or migrates the store, and replaces its identity. Later gifts and events get ids above any that a lost
    /// store can have given out, because shops and exports still know those.
    pub async fn reidentify(&self, id: &str, cluster: &str) -> Result<(), String> {
        let mut queries = Vec::new();
        for (table, first_id) in [("gifts", unix_ms()), ("events", unix_ms().saturating_mul(1000))]
        {
            let skip = match self {
                Self::Sqlite(_) => {
                    queries.push(Query::new(SQLITE_NEW_IDS).text(table));
                    SQLITE_SKIP_IDS
                }
                Self::Postgres(_) => POSTGRES_SKIP_IDS,
            };
            queries.push(Query::new(skip).number(first_id).text(table));
        }
        queries.extend([CLEAR_FENCES, RELEASE].map(Query::new));
        queries.push(Query::new(CLAIM).text(id).text(cluster));
        self.change(queries).await
    }

    /// Has the ledger `id` reject all transactions of `generation` and before, also after a restart.
    pub async fn seal(&self, id: &str, generation: u64) -> Result<(), String> {
        self.change(vec![Query::new(SEAL).unsigned(generation).text(id)]).await
    }

    /// Lifts the seal of a copy that becomes the ledger.
    pub async fn unseal(&self) -> Result<(), String> {
        self.change(vec![Query::new(UNSEAL)]).await
    }

    async fn change(&self, queries: Vec<Query>) -> Result<(), String> {
        match self {
            Self::Sqlite(path) => {
                on_file(path, async move |path| {
                    sqlite::create_folder(path).map_err(text)?;
                    let mut connection = sqlite::open(path).map_err(text)?;
                    connection.busy_timeout(postgres::STATEMENT_TIMEOUT).map_err(text)?;
                    let transaction = connection.transaction().map_err(text)?;
                    transaction.change(queries).await.map_err(text)?;
                    transaction.commit().map_err(text)
                })
                .await
            }
            Self::Postgres(server) => {
                let (client, _driver) = server.connect().await?;
                postgres::within(postgres::STATEMENT_TIMEOUT, &client, client.change(queries))
                    .await
                    .map(drop)
            }
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sqlite(path) => path.display().fmt(f),
            Self::Postgres(_) => f.write_str("the PostgreSQL database"),
        }
    }
}

async fn on_file<T: Send + 'static>(
    path: &Path,
    work: impl AsyncFnOnce(&Path) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let (path, runtime) = (path.to_owned(), tokio::runtime::Handle::current());
    tokio::task::spawn_blocking(move || runtime.block_on(work(&path))).await.map_err(text)?
}
