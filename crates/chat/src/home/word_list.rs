//! Follows the file with the words that may not be said.
//!
//! In: `room.filter`, looked at every [`LOOK_EVERY`]. Out: new rules for all rooms, and the [`ListStatus`]. A file
//! that cannot be used changes no rules and is logged once.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::{info, warn};
use wire::file_version::FileVersion;
use wire::text_file::{self, EncodingError};

use super::core::Rules;
use super::filter::Filter;
use super::metrics::Metrics;

/// Interval of checks whether the file has changed.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The largest list that is read.
const MAX_LIST_BYTES: u64 = 32 << 20;

/// Reasons a word list cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ListError {
    /// The file cannot be read.
    #[error("cannot be read: {0}")]
    Read(#[from] io::Error),
    /// It is too large.
    #[error("is larger than {} MiB", MAX_LIST_BYTES >> 20)]
    TooLarge,
    /// Its encoding is not known, such as GBK.
    #[error("cannot be read: {0}")]
    Encoding(#[from] EncodingError),
    /// Nothing would be filtered.
    #[error("has no words; list one per line, or unset room.filter")]
    Empty,
}

/// Whether the words of `room.filter` are in force.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListStatus {
    /// They are, or no list is configured.
    Current,
    /// The file has changed and cannot be used, for this reason; the former words are in force.
    Outdated(String),
    /// No words are in force, for this reason.
    Unfiltered(String),
}

/// Reads a word list.
///
/// # Errors
/// [`ListError`] says why it cannot be used.
pub fn read_list(file: &Path) -> Result<Filter, ListError> {
    if std::fs::metadata(file)?.len() > MAX_LIST_BYTES {
        return Err(ListError::TooLarge);
    }
    let filter = Filter::new(&text_file::decode(&std::fs::read(file)?)?);
    if filter.is_empty() { Err(ListError::Empty) } else { Ok(filter) }
}

/// Reads the list whenever it changes.
pub(super) async fn follow(
    file: PathBuf,
    rules: watch::Sender<Rules>,
    status: watch::Sender<ListStatus>,
    metrics: Arc<Metrics>,
) {
    let mut seen = None;
    loop {
        let (path, known) = (file.clone(), seen.clone());
        let read = tokio::task::spawn_blocking(move || read_changed(&path, known.as_ref())).await;
        match read {
            Ok(Ok(Some((version, filter)))) => {
                info!(phrases = filter.len(), left_out = filter.left_out(), "word filter read");
                metrics.phrases(filter.len());
                seen = Some(version);
                let filter = Arc::new(filter);
                rules.send_modify(|rules| rules.filter = filter);
                status.send_replace(ListStatus::Current);
            }
            Ok(Ok(None)) => drop(status.send_replace(ListStatus::Current)),
            Ok(Err(error)) => {
                let why = format!("room.filter: {} {error}", file.display());
                let now = match seen {
                    Some(_) => ListStatus::Outdated(why),
                    None => ListStatus::Unfiltered(why),
                };
                if status.send_replace(now.clone()) != now {
                    warn!(file = %file.display(), %error, "word filter unchanged");
                }
            }
            Err(_) => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The list, if it is another than the one `seen`.
fn read_changed(
    file: &Path,
    seen: Option<&FileVersion>,
) -> Result<Option<(FileVersion, Filter)>, ListError> {
    let version = FileVersion::read([file]);
    if seen == Some(&version) {
        return Ok(None);
    }
    Ok(Some((version, read_list(file)?)))
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;

    fn write(file: &Path, bytes: &[u8]) {
        // Replaced as a whole, so that no half of it is read.
        let fresh = file.with_extension("new");
        std::fs::write(&fresh, bytes).unwrap();
        std::fs::rename(fresh, file).unwrap();
    }

    #[test]
    fn lists_that_filter_nothing_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("words.txt");
        let message = |file: &Path| read_list(file).unwrap_err().to_string();
        assert!(message(&file).contains("No such file"));
        // "\u{574f}\u{8bcd}" in GBK.
        for (bytes, why) in [
            (&b""[..], "no words"),
            (b"# none\r\n\r\n", "no words"),
            (b"\xBB\xB5\xB4\xCA\r\n", "save it as UTF-8"),
            (b"b\0a\0d\0", "save it as UTF-8"),
        ] {
            write(&file, bytes);
            assert!(message(&file).contains(why), "{}", message(&file));
        }
        let text = "\u{feff}\u{574f}\u{8bcd}\r\nbadword\r\n";
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &wide] {
            write(&file, bytes);
            let filter = read_list(&file).unwrap();
            assert_eq!(filter.len(), 2);
            assert!(
                filter.matches("\u{8fd9}\u{662f}\u{574f}\u{8bcd}") && filter.matches("a badword")
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn status_tells_whether_words_are_in_force() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("words.txt");
        let rules = watch::Sender::new(Rules::default());
        let (status, mut seen) = watch::channel(ListStatus::Current);
        let metrics = Arc::new(Metrics::register(&Registry::new()).unwrap());
        let task = tokio::spawn(follow(file.clone(), rules.clone(), status, metrics));
        let missing = |status: &ListStatus| matches!(status, ListStatus::Unfiltered(why) if why.contains("room.filter"));
        seen.wait_for(missing).await.unwrap();
        write(&file, b"badword");
        seen.wait_for(|status| *status == ListStatus::Current).await.unwrap();
        assert!(rules.borrow().filter.matches("badword"));
        write(&file, b"");
        seen.wait_for(|status| matches!(status, ListStatus::Outdated(_))).await.unwrap();
        assert!(rules.borrow().filter.matches("badword"), "the former words stay");
        task.abort();
    }
}
