//! Copies a SQLite store while it is written.
//!
//! In: the store's file. Out: a file of its own with everything committed when the copy began. One read
//! transaction: writers do not wait for it and do not restart it. The time of the last one is kept beside the store,
//! as that of an empty file, for the metrics of the node.

use std::fs::{File, OpenOptions, remove_file, rename};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rusqlite::{Connection, OpenFlags};

use crate::{Error, schema};

/// Ending of the file that was changed when the last backup began.
const TIMESTAMP_SUFFIX: &str = ".last-backup";

/// Writes a copy of the store at `from` to `to`, which must not exist; returns its length in bytes. `to`
/// appears when the copy is complete and on the disk.
///
/// # Errors
/// [`Error::File`] names the file and what is wrong with it.
pub fn backup(from: &Path, to: &Path) -> Result<u64, Error> {
    let began = SystemTime::now();
    copy(from, to).inspect(|_| note_backup(from, began))
}

/// As [`backup`], for a copy that does not count as one.
///
/// # Errors
/// As [`backup`].
pub fn copy(from: &Path, to: &Path) -> Result<u64, Error> {
    let wrong = |path: &Path, why: String| Error::File { path: path.to_owned(), why };
    if to.exists() {
        return Err(wrong(to, "already exists; specify a new file".to_owned()));
    }
    let partial = with_suffix(to, ".partial");
    // Only the owner may read the gifts. What an interrupted backup has left is replaced.
    let made = remove_stale(&partial)
        .and_then(|()| OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial));
    let file = made.map_err(|error| wrong(&partial, error.to_string()))?;
    let copied = vacuum(from, &partial).map_err(|error| wrong(from, error.to_string()));
    let length = copied
        .and_then(|()| publish(&file, &partial, to).map_err(|error| wrong(to, error.to_string())));
    if length.is_err() {
        // It may be what has filled the disk.
        let _ = remove_file(&partial);
    }
    length
}

/// Records for the metrics that a backup of `store` from the time `began` is safe.
pub fn note_backup(store: &Path, began: SystemTime) {
    if let Err(error) = write_timestamp(&with_suffix(store, TIMESTAMP_SUFFIX), began) {
        tracing::warn!(%error, "cannot record the time of the backup for the metrics");
    }
}

/// Begin of the last backup of a store.
pub(crate) fn last(store: &Path) -> Option<SystemTime> {
    std::fs::metadata(with_suffix(store, TIMESTAMP_SUFFIX))
        .and_then(|write_timestamp| write_timestamp.modified())
        .ok()
}

fn with_suffix(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(ending);
    name.into()
}

/// Made anew each time: the last one may be another user's.
fn write_timestamp(path: &Path, began: SystemTime) -> std::io::Result<()> {
    remove_stale(path)?;
    File::create_new(path)?.set_modified(began)
}

fn remove_stale(path: &Path) -> std::io::Result<()> {
    match remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn vacuum(from: &Path, to: &Path) -> rusqlite::Result<()> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(from, flags)?;
    // Any other database fails here, before it is copied.
    connection.query_row(schema::READ_VERSION, [], |row| row.get::<_, i64>(0))?;
    connection.execute("VACUUM INTO ?1", [to.to_string_lossy()])?;
    Ok(())
}

fn publish(file: &File, partial: &Path, to: &Path) -> std::io::Result<u64> {
    file.sync_all()?;
    rename(partial, to)?;
    let folder = to.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()?;
    Ok(file.metadata()?.len())
}
