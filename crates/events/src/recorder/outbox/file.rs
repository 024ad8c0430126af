//! The outbox on disk: a SQLite database whose commits are synced.
//!
//! Format 1, named by `user_version`: a row for each event, encoded as on the wire. `is_sent` marks the batch that
//! the store may have received already.

use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rusqlite::Connection;
use wire::events::{Event, EventKind, MAX_BATCH};
use wire::frame::{decode_message, encode_body};

const VERSION: i64 = 1;
const CREATE: &str = "
PRAGMA auto_vacuum = FULL;
BEGIN;
CREATE TABLE events (id INTEGER PRIMARY KEY, is_sent INTEGER NOT NULL, event BLOB NOT NULL);
PRAGMA user_version = 1;
COMMIT";

/// Reasons why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error("{} has format {found}, and this release reads format {VERSION}", path.display())]
    Version { path: PathBuf, found: i64 },
}

/// The file, which is opened at its first use and again after a failure.
#[derive(Debug)]
pub(super) struct File {
    path: PathBuf,
    max_bytes: usize,
    connection: Option<Connection>,
    bytes: usize,
}

impl File {
    pub(super) fn new(path: PathBuf, max_bytes: usize) -> Self {
        Self { path, max_bytes, connection: None, bytes: 0 }
    }

    /// Size of the events, as of the last use.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&mut self) -> Result<bool, FileError> {
        self.transact(|connection, _| {
            connection.query_row("SELECT NOT EXISTS (SELECT 1 FROM events)", [], |row| row.get(0))
        })
    }

    /// Appends events, and returns those that do not fit. The last quarter is reserved for moderation, because every
    /// call of a busy back-end is an audit event.
    pub(super) fn append(&mut self, events: Vec<Event>) -> Result<Vec<Event>, FileError> {
        let max_bytes = self.max_bytes;
        self.transact(|connection, bytes| {
            let mut insert =
                connection.prepare_cached("INSERT INTO events VALUES (NULL, 0, $1)")?;
            let mut left = Vec::new();
            for event in events {
                let body = encode_body("Event", &event).expect("events always serialise");
                let reserve = if event.kind == EventKind::MODERATION { 0 } else { max_bytes / 4 };
                if *bytes + body.len() + reserve > max_bytes {
                    left.push(event);
                } else {
                    insert.execute([&body[..]])?;
                    *bytes += body.len();
                }
            }
            Ok(left)
        })
    }

    /// The oldest events and the number of unreadable ones among them; the same until [`Self::remove_batch`].
    pub(super) fn batch(&mut self) -> Result<(Vec<Event>, usize), FileError> {
        self.transact(|connection, _| {
            let rows = oldest(connection)?;
            if rows.iter().all(|row| !row.is_sent) {
                let last = rows.last().map_or(0, |row| row.id);
                connection.execute("UPDATE events SET is_sent = 1 WHERE id <= $1", [last])?;
            }
            let rows = Vec::from_iter(oldest(connection)?.into_iter().filter(|row| row.is_sent));
            let events = rows.iter().filter_map(|row| decode_message("Event", &row.event).ok());
            let events = Vec::from_iter(events);
            let unreadable = rows.len() - events.len();
            Ok((events, unreadable))
        })
    }

    /// Removes the batch. Users' data must not stay in the write-ahead log, where no erasure would reach it.
    pub(super) fn remove_batch(&mut self) -> Result<(), FileError> {
        let has_user_data = self.transact(|connection, bytes| {
            let mut has_user_data = false;
            for row in oldest(connection)?.into_iter().filter(|row| row.is_sent) {
                let event = decode_message::<Event>("Event", &row.event);
                has_user_data |= !event.is_ok_and(|event| event.kind == EventKind::AUDIT);
                connection.execute("DELETE FROM events WHERE id = $1", [row.id])?;
                *bytes = bytes.saturating_sub(row.event.len());
            }
            Ok(has_user_data)
        })?;
        if let Some(connection) = self.connection.as_ref().filter(|_| has_user_data) {
            crate::sqlite::truncate_wal(connection)?;
        }
        Ok(())
    }

    fn transact<T>(
        &mut self,
        work: impl FnOnce(&Connection, &mut usize) -> rusqlite::Result<T>,
    ) -> Result<T, FileError> {
        let (mut connection, mut bytes) = match self.connection.take() {
            Some(connection) => (connection, self.bytes),
            None => open(&self.path)?,
        };
        let transaction = connection.transaction()?;
        let result = work(&transaction, &mut bytes)?;
        transaction.commit()?;
        (self.connection, self.bytes) = (Some(connection), bytes);
        Ok(result)
    }
}

struct Row {
    id: i64,
    is_sent: bool,
    event: Vec<u8>,
}

fn oldest(connection: &Connection) -> rusqlite::Result<Vec<Row>> {
    let mut select =
        connection.prepare_cached("SELECT id, is_sent, event FROM events ORDER BY id LIMIT $1")?;
    let rows = select.query_map([MAX_BATCH as i64], |row| {
        Ok(Row { id: row.get(0)?, is_sent: row.get(1)?, event: row.get(2)? })
    });
    rows?.collect()
}

/// Opens or creates the file, and returns it with the size of its events.
fn open(path: &Path) -> Result<(Connection, usize), FileError> {
    // Events name users. SQLite gives its other files the mode of this one.
    std::fs::File::options().create(true).append(true).mode(0o600).open(path)?;
    let connection = Connection::open(path)?;
    match connection.pragma_query_value(None, "user_version", |row| row.get(0))? {
        0 => connection.execute_batch(CREATE)?,
        VERSION => {}
        found => return Err(FileError::Version { path: path.to_owned(), found }),
    }
    connection.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA secure_delete = ON",
    )?;
    let size = "SELECT COALESCE(SUM(LENGTH(event)), 0) FROM events";
    let bytes: i64 = connection.query_row(size, [], |row| row.get(0))?;
    Ok((connection, usize::try_from(bytes).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use wire::events::{ClientInfo, Detail, Id};

    use super::*;

    fn event(kind: EventKind, at_unix_ms: u64) -> Event {
        let (client_info, detail) = (ClientInfo::default(), Detail::clip(&"x".repeat(80)));
        Event { kind, at_unix_ms, room: None, user: Id::default(), client_info, detail }
    }

    #[test]
    fn sent_batch_is_the_same_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let open = || File::new(dir.path().join("outbox.db"), 1 << 20);
        let events = Vec::from_iter((0..300).map(|at| event(EventKind::AUDIT, at)));
        let mut file = open();
        file.append(events[..2].to_vec()).unwrap();
        assert_eq!(file.batch().unwrap(), (events[..2].to_vec(), 0));
        file.append(events[2..].to_vec()).unwrap();
        drop(file);
        let mut file = open();
        for expected in [0..2, 2..258, 258..300] {
            assert_eq!(file.batch().unwrap().0, events[expected]);
            file.remove_batch().unwrap();
        }
        assert_eq!((file.is_empty().unwrap(), file.bytes()), (true, 0));
    }

    #[test]
    fn audit_leaves_space_for_moderation() {
        let dir = tempfile::tempdir().unwrap();
        let size = encode_body("Event", &event(EventKind::AUDIT, 1)).unwrap().len();
        let mut file = File::new(dir.path().join("outbox.db"), 8 * size);
        for (kind, taken) in [(EventKind::AUDIT, 6), (EventKind::MODERATION, 2)] {
            assert_eq!(file.append(vec![event(kind, 1); 10]).unwrap().len(), 10 - taken);
        }
    }

    #[test]
    fn later_format_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("outbox.db");
        Connection::open(&path).unwrap().pragma_update(None, "user_version", 2).unwrap();
        let before = std::fs::read(&path).unwrap();
        let refused = File::new(path.clone(), 1 << 20).is_empty();
        assert!(matches!(refused, Err(FileError::Version { found: 2, .. })), "{refused:?}");
        assert_eq!(std::fs::read(&path).unwrap(), before);
    }
}
