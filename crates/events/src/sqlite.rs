//! SQLite as the store: two threads, one that writes and one that reads.
//!
//! In: batches and queries. Out: rows on the disk, answers. WAL with `synchronous = FULL`: a commit
//! has been fsynced when it returns, and readers never wait for the writer. A failed transaction
//! closes the file; it is opened again when there is something to do, at most every
//! [`REOPEN_PAUSE`], and what comes in between is refused at once.

mod queries;
mod reader;
mod writer;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rusqlite::{Connection, ErrorCode, OpenFlags, Row};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use self::queries::Failure;
use crate::Error;
use crate::identity::Guard;
use crate::metrics::Metrics;
use crate::retention::Retention;
use crate::rows::Columns;
use crate::schema::{self, Dialect};
use crate::status::Status;
use crate::write_queue::{Job, WriteQueue};

/// Time for which a transaction waits for another process that has the file locked: a backup, a shell.
const BUSY_TIMEOUT: Duration = Duration::from_millis(500);
/// The least time between two tries to open a file that failed.
const REOPEN_PAUSE: Duration = Duration::from_millis(500);
/// Size to which the WAL is cut back after a checkpoint, in bytes.
const WAL_LIMIT_BYTES: i64 = 64 << 20;
/// `tide` in ASCII: marks the file as ours for `file(1)` and for us.
const APPLICATION_ID: i32 = 0x7469_6465;

/// Parts of the schema for SQLite alone.
const DIALECT: Dialect =
    Dialect { serial: "INTEGER PRIMARY KEY AUTOINCREMENT", clustered: "WITHOUT ROWID" };

/// Starts both threads.
pub(crate) fn start(
    path: &Path,
    write_queue: WriteQueue,
    queries: mpsc::Receiver<Job>,
    retention: Retention,
    guard: Guard,
    metrics: &Metrics,
) -> Result<Vec<JoinHandle<()>>, Error> {
    let file = |why: String| Error::File { path: path.to_owned(), why };
    check(path)?;
    create_folder(path).map_err(|error| file(error.to_string()))?;
    let connection = match open(path) {
        Ok(connection) => {
            metrics.up.set(1);
            Some(connection)
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "event store not available");
            None
        }
    };
    let file = || File { path: path.to_owned(), connection: None, failed: None };
    let (mut written, read) = (file(), file());
    written.connection = connection;
    let runtime = Handle::current();
    let status =
        Status { metrics: metrics.clone(), is_available: written.connection.is_some(), guard };
    let metrics = metrics.clone();
    let writing = {
        let runtime = runtime.clone();
        tokio::task::spawn_blocking(move || {
            writer::run(&runtime, written, write_queue, retention, status);
        })
    };
    let reading =
        tokio::task::spawn_blocking(move || reader::run(&runtime, read, queries, &metrics));
    Ok(vec![writing, reading])
}

/// Checks that `path` can be or become a store of this build. Changes nothing.
///
/// # Errors
/// If the configuration names the wrong file, so that trying again cannot help.
pub fn check(path: &Path) -> Result<(), Error> {
    let read = |connection: Connection| {
        connection.query_row(schema::READ_VERSION, [], |row| row.get::<_, i64>(0))
    };
    let why = match existing(path).map(read) {
        _ if path.is_dir() => "is a folder; specify a file".to_owned(),
        Ok(Ok(version)) if version > schema::VERSION => {
            format!(
                "has schema {version}; this build supports up to {}, upgrade it",
                schema::VERSION
            )
        }
        Ok(Err(error)) if error.sqlite_error_code() == Some(ErrorCode::NotADatabase) => {
            error.to_string()
        }
        _ => return Ok(()),
    };
    Err(Error::File { path: path.to_owned(), why })
}

/// Opens a file as it is. Read-only access would fail where the write-ahead log needs recovery.
pub(crate) fn existing(path: &Path) -> Result<Connection, String> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    Connection::open_with_flags(path, flags).map_err(|error| error.to_string())
}

pub(crate) fn create_folder(path: &Path) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)
}

/// The file and, while all is well, its connection.
struct File {
    path: PathBuf,
    connection: Option<Connection>,
    failed: Option<Instant>,
}

impl File {
    /// The connection, opened if the last failure is long enough ago.
    fn connection(&mut self) -> Result<&mut Connection, String> {
        if self.connection.is_none() {
            if self.failed.is_some_and(|at| at.elapsed() < REOPEN_PAUSE) {
                return Err("the file failed a moment ago".to_owned());
            }
            match open(&self.path) {
                Ok(connection) => self.connection = Some(connection),
                Err(error) => {
                    self.failed = Some(Instant::now());
                    return Err(error.to_string());
                }
            }
        }
        Ok(self.connection.as_mut().expect("opened above"))
    }

    /// Closes the file after a failure. A lock held by another process is none of the file's, nor is an
    /// interrupted query.
    fn note_failure(&mut self, failure: &Failure) {
        let Failure::Sqlite(error) = failure else { return };
        let passing =
            [ErrorCode::DatabaseBusy, ErrorCode::DatabaseLocked, ErrorCode::OperationInterrupted];
        if !error.sqlite_error_code().is_some_and(|code| passing.contains(&code)) {
            self.connection = None;
            self.failed = Some(Instant::now());
        }
    }
}

/// Reasons why a file is not open.
pub(crate) enum OpenError {
    Sqlite(rusqlite::Error),
    Newer(i64),
}

impl From<rusqlite::Error> for OpenError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

impl Display for OpenError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Sqlite(error) => error.fmt(f),
            Self::Newer(version) => {
                write!(f, "the file has schema {version}, newer than this build")
            }
        }
    }
}

/// Opens the file, makes it what it must be, and migrates it.
pub(crate) fn open(path: &Path) -> Result<Connection, OpenError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_CREATE
        | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let mut connection = Connection::open_with_flags(path, flags)?;
    connection.busy_timeout(BUSY_TIMEOUT)?;
    connection.pragma_update(None, "journal_mode", "WAL")?;
    connection.pragma_update(None, "synchronous", "FULL")?;
    connection.pragma_update(None, "journal_size_limit", WAL_LIMIT_BYTES)?;
    // Deleted text must not stay readable in free pages.
    connection.pragma_update(None, "secure_delete", "ON")?;
    connection.set_prepared_statement_cache_capacity(64);
    migrate(&mut connection)?;
    connection.execute_batch(schema::ADDITIONS)?;
    if !connection.table_exists(None, "recordings")? {
        let transaction = connection.transaction()?;
        transaction.execute_batch(crate::catalog::TABLES)?;
        transaction.commit()?;
    }
    // A full disk must not keep the file from being read; without the index, erasures are only slower.
    if let Err(error) = connection.execute_batch(crate::erasure::ADDRESS_INDEX) {
        tracing::warn!(%error, "cannot create the index for erasures");
    }
    Ok(connection)
}

/// Empties the write-ahead log, which holds earlier versions of pages. Returns false if a reader still uses it.
pub(crate) fn truncate_wal(connection: &Connection) -> rusqlite::Result<bool> {
    connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| Ok(!row.get::<_, bool>(0)?))
}

fn migrate(connection: &mut Connection) -> Result<(), OpenError> {
    let read = |connection: &Connection| {
        connection.query_row(schema::READ_VERSION, [], |row| row.get::<_, i64>(0))
    };
    // The usual case writes nothing, so that a full disk does not keep the file from being read.
    if let Ok(version) = read(connection) {
        match version {
            schema::VERSION => return Ok(()),
            version if version > schema::VERSION => return Err(OpenError::Newer(version)),
            _ => {}
        }
    }
    let transaction =
        connection.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate)?;
    transaction.pragma_update(None, "application_id", APPLICATION_ID)?;
    transaction.execute_batch(schema::VERSION_TABLE)?;
    let version = match read(&transaction) {
        Ok(version) => version,
        Err(rusqlite::Error::QueryReturnedNoRows) => 0,
        Err(error) => return Err(error.into()),
    };
    if version > 0 {
        tracing::info!(from = version, to = schema::VERSION, "migrating event store");
    }
    for (version, sql) in schema::after(version, &DIALECT) {
        transaction.execute_batch(&sql)?;
        transaction.execute(schema::DELETE_VERSION, [])?;
        transaction.execute(schema::WRITE_VERSION, [version])?;
        tracing::info!(version, "event store migrated");
    }
    Ok(transaction.commit()?)
}

impl Columns for Row<'_> {
    type Error = rusqlite::Error;

    fn text(&self, at: usize) -> Result<String, Self::Error> {
        self.get(at)
    }

    fn number(&self, at: usize) -> Result<i64, Self::Error> {
        self.get(at)
    }

    fn optional(&self, at: usize) -> Result<Option<i64>, Self::Error> {
        self.get(at)
    }
}
