//! Converts the configuration of nginx-rtmp or SRS to ours.
//!
//! In: a file, and those that it includes. Out: TOML, and a [`Note`] for every directive that it does not carry over.
//! A directive is listed unless a conversion has used it, so none is dropped silently. If it restricts access, the import
//! fails.

mod nginx;
mod output;
mod srs;
mod syntax;

use std::fmt;
use std::path::{Path, PathBuf};

use output::Output;

/// Settings of an import.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Variables for `${NAME}`, which container images replace at their start, and the `SRS_…` overrides.
    pub env: Vec<(String, String)>,
    /// Whether all listeners move to loopback.
    pub is_local: bool,
}

/// A converted configuration.
#[derive(Clone)]
pub struct Imported {
    /// The keys that it sets. It may hold stream keys.
    pub toml: String,
    /// What the operator must know, in the order of the files.
    pub notes: Vec<Note>,
}

/// A remark on one line. It quotes no argument that may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
    /// The file, or the name of an environment variable.
    pub file: PathBuf,
    /// The line, from 1; 0 for a variable.
    pub line: usize,
    /// The remark.
    pub text: String,
}

/// Reasons why a configuration is not converted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// A file is malformed, or an included one is missing.
    #[error("{0}")]
    Syntax(Note),
    /// The file is of neither server.
    #[error("{} has neither the rtmp block of nginx nor a vhost of SRS", .0.display())]
    Unknown(PathBuf),
    /// The result would admit clients that the original refuses.
    #[error("{}{REMEDY}", .0.iter().map(|note| format!("{note}\n")).collect::<String>())]
    AccessRules(Vec<Note>),
}

const REMEDY: &str = "these lines restrict access and cannot be converted; import a copy without them, and \
                      protect the streams as docs/start/migration.md describes under \"Access rules\"";

/// Converts the configuration in `file`, which is recognised by its content.
///
/// # Errors
/// See [`Error`].
pub fn import(file: &Path, options: &Options) -> Result<Imported, Error> {
    let mut root = syntax::read(file, &options.env)?;
    let mut out = Output::new(options.is_local);
    let has = |name| root.children().iter().any(|directive| directive.name == name);
    let has_only_variables =
        root.children().is_empty() && options.env.iter().any(|(name, _)| name.starts_with("SRS_"));
    if has("vhost") || has("srs_log_tank") || has("http_server") || has_only_variables {
        srs::convert(&mut root, &options.env, &mut out);
    } else if has("rtmp") {
        nginx::convert(&root, &mut out);
    } else {
        return Err(Error::Unknown(file.to_owned()));
    }
    out.finish(&root)
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.file.display(), self.text),
            line => write!(f, "{}:{line}: {}", self.file.display(), self.text),
        }
    }
}

impl fmt::Debug for Imported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Imported").field("notes", &self.notes).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
