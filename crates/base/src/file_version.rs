//! Detection of changed files, for those that are read again without a restart: certificates, keys, word lists.
//!
//! In: paths. Out: a value that differs once a file is replaced, written, created or removed. Polled instead of
//! subscribed to, because mounted secrets and network file systems report no events.

use std::path::Path;
use std::time::SystemTime;

/// State of some files, by modification time and length.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileVersion(Vec<Option<(SystemTime, u64)>>);

impl FileVersion {
    /// The present state of the files at `paths`. Blocks, for ever on a hung mount: a running node calls it on a
    /// blocking thread.
    pub fn read<P: AsRef<Path>>(paths: impl IntoIterator<Item = P>) -> Self {
        let version = |path: P| {
            let metadata = std::fs::metadata(path).ok()?;
            Some((metadata.modified().ok()?, metadata.len()))
        };
        Self(paths.into_iter().map(version).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn differs_after_each_change() {
        let dir = tempfile::tempdir().unwrap();
        let [cert, key] = ["cert.pem", "key.pem"].map(|name| dir.path().join(name));
        let read = || FileVersion::read([&cert, &key]);
        fs::write(&cert, "one").unwrap();
        let mut versions = vec![read()];
        assert_eq!(read(), versions[0]);
        fs::write(&key, "one").unwrap();
        versions.push(read());
        fs::write(&cert, "longer").unwrap();
        versions.push(read());
        fs::remove_file(&key).unwrap();
        versions.push(read());
        for pair in versions.windows(2) {
            assert_ne!(pair[0], pair[1]);
        }
    }
}
