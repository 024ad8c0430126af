//! What a node remembers of its cluster between runs: the last facts, in its data folder.
//!
//! With them it finds voters that its configuration does not list, applies cluster-wide settings before it reaches a
//! leader, and neither founds nor joins another cluster.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::facts::Facts;
use crate::storage::open_private;

/// Name of the file in the data folder.
const FILE: &str = "cluster.json";
/// Version of its format.
const VERSION: u32 = 1;

/// The memory in one data folder.
#[derive(Debug, Clone)]
pub struct Memory {
    path: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u32,
    facts: Facts,
}

impl Memory {
    /// The memory in `data`; reads nothing yet.
    #[must_use]
    pub fn of(data: &Path) -> Self {
        Self { path: data.join(FILE) }
    }

    /// The remembered facts; none if the node has never been in a cluster.
    ///
    /// # Errors
    /// If the file exists and cannot be read.
    pub fn load(&self) -> io::Result<Option<Facts>> {
        let bytes = match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| self.named(error))?,
        };
        match serde_json::from_slice(&bytes) {
            Ok(Stored { version: VERSION, facts }) => Ok(Some(facts)),
            _ => Err(self.named("is damaged or was written by a newer release")),
        }
    }

    /// Forgets the cluster. Returns whether there was one.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn forget(&self) -> io::Result<bool> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            removed => removed.map(|()| true).map_err(|error| self.named(error)),
        }
    }

    /// Replaces the file atomically. Blocks.
    pub(crate) fn save(&self, facts: Facts) -> io::Result<()> {
        let staged = self.path.with_extension("json.new");
        let mut file = open_private(&staged)?;
        file.set_len(0)?;
        file.write_all(&serde_json::to_vec(&Stored { version: VERSION, facts })?)?;
        file.sync_all()?;
        fs::rename(&staged, &self.path)?;
        self.path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
    }

    fn named(&self, cause: impl std::fmt::Display) -> io::Error {
        io::Error::other(format!("{}: {cause}", self.path.display()))
    }
}
