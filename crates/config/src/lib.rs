//! The configuration of a node, composed for all roles and checked as a whole.
//!
//! In: built-in defaults < file < [`distributed`] < `TIDEWATER_SECTION__KEY` environment < `--set section.key=value`.
//! Out: one [`Config`] that every role's own settings are taken from, or all [`Problems`] at once,
//! each with its file and line. Sections of roles a node lacks are checked and then ignored.
//!
//! Reads the configuration file and the files of secrets, nothing else: whether certificates exist shows when a role starts, or
//! before by `check-config` ([`Config::preflight`]). A key is added in [`sections`] alone.

pub mod acme;
mod analytics;
pub mod distributed;
mod domain;
pub mod draft;
pub mod entries;
mod layers;
pub mod listeners;
mod logo;
mod nearest;
mod preflight;
pub mod record;
#[cfg(test)]
mod reference;
mod rules;
mod schema;
pub mod sections;
pub mod shared;
pub mod sharing;
pub mod timestamp;
mod traces;
pub mod types;
mod value;
mod warnings;

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
};

use base::text_file;
pub use domain::{
    ControlNode, EventStore, HookFallback, HookFormat, LogFormat, PublishPolicy, ReviewFallback,
    Role, Tls, TxSecrets,
};
use layers::Layers;
pub use layers::{Place, Problem, Problems};
pub use logo::Logo;
pub use record::RecordStore;
pub use sections::{Admin, Config, Events, Log, Traces};
use sections::{DEV_DEFAULTS, NOT_IN_DEV, SECTIONS};
pub use traces::Collector;
pub use types::Secret;

/// Largest configuration file that is read, in bytes; a larger one is not a configuration.
pub const MAX_FILE_BYTES: u64 = 1 << 20;

/// Sources of the configuration. Kept, so that a reload reads the same places again.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// The configuration file, if there is one.
    pub file: Option<PathBuf>,
    /// The TOML of `tidewater import`, which all other sources override.
    pub imported: Option<String>,
    /// The environment, all of it.
    pub env: Vec<(String, String)>,
    /// The `--set` arguments in order: key, value.
    pub set: Vec<(String, String)>,
    /// `--roles`, which goes over `node.roles`.
    pub roles: Option<String>,
    /// Whether the defaults are those of `tidewater dev`.
    pub dev: bool,
}

impl Sources {
    fn layers(&self) -> Result<Layers, Problems> {
        let layers = self.layers_with(None)?;
        let data = layers.data_folder().filter(|_| self.file.is_some() && !self.dev);
        let store = data.map(|data| distributed::Store::new(&data));
        match store.and_then(|store| Some(store.file(store.current()?))) {
            Some(file) => self.layers_with(Some(&file)),
            None => Ok(layers),
        }
    }

    fn layers_with(&self, distributed: Option<&Path>) -> Result<Layers, Problems> {
        let working_dir = std::env::current_dir().unwrap_or_default();
        let mut layers = Layers::new(if self.dev { DEV_DEFAULTS } else { &[] }, working_dir);
        self.imported
            .iter()
            .for_each(|text| layers.add_file(Path::new("the imported configuration"), text));
        for path in self.file.as_deref().into_iter().chain(distributed) {
            match read_file(path) {
                Ok(text) => layers.add_file(path, &text),
                Err(error) => {
                    let what = format!("cannot read the configuration {}: {error}", path.display());
                    return Err(Problems(vec![Problem { place: Place::Default, what }]));
                }
            }
        }
        layers.add_env(self.env.iter().cloned());
        for (key, value) in &self.set {
            layers.add_argument(key, value, &format!("--set {key}"));
        }
        if let Some(roles) = &self.roles {
            layers.add_argument("node.roles", roles, "--roles");
        }
        if self.dev {
            reject_fixed_in_dev(&mut layers);
        }
        Ok(layers)
    }
}

/// A key whose value a reload found different.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// `section.key`.
    pub key: &'static str,
    /// Whether it is in force now; otherwise it needs a restart.
    pub applied: bool,
}

impl Config {
    /// Reads and checks the configuration.
    ///
    /// # Errors
    /// All its problems.
    pub fn load(sources: &Sources) -> Result<Self, Problems> {
        Self::checked(sources.layers()?)
    }

    fn checked(layers: Layers) -> Result<Self, Problems> {
        let mut config = Self::read(layers)?;
        config.use_acme();
        let problems = rules::check(&config);
        if problems.is_empty() { Ok(config) } else { Err(Problems(problems)) }
    }

    /// Whether `key` has a value of its own, and not the default.
    #[must_use]
    pub fn is_set(&self, key: &str) -> bool {
        self.places[key] != Place::Default
    }

    /// Checks that this configuration may follow `last` in a running node.
    ///
    /// # Errors
    /// Secrets whose file has become empty, as it is while a program writes it. Only a backup key is retired that way.
    pub fn check_follows(&self, last: &Self) -> Result<(), Problems> {
        let is_emptied = |(key, place): &(&&str, &Place)| {
            matches!(place, Place::File { path, .. } if self.secret_files.contains(path))
                && self.places[**key] != **place
                && !key.contains("backup")
                && !self.has_distributed(key)
        };
        let problem = |(key, place): (&&str, &Place)| Problem {
            place: place.clone(),
            what: format!("the file is empty; to unset {key}, remove {key}_file"),
        };
        let problems: Vec<_> = last.places.iter().filter(is_emptied).map(problem).collect();
        if problems.is_empty() { Ok(()) } else { Err(Problems(problems)) }
    }

    /// Keys of secrets that were given as arguments, which every user of the machine can read.
    pub fn secrets_in_arguments(&self) -> impl Iterator<Item = &'static str> {
        let secrets = self.entries().into_iter().filter(|entry| entry.is_secret);
        let keys = secrets.map(|entry| entry.key);
        keys.filter(|key| matches!(self.places[key], Place::Argument(_)))
    }

    /// Whether this node has `role`.
    #[must_use]
    pub fn has(&self, role: Role) -> bool {
        self.node.roles.contains(&role)
    }

    /// Settings that leave something on this node open without credentials, for warnings.
    #[must_use]
    pub fn open_access(&self) -> Vec<&'static str> {
        let publish_open =
            self.auth.publish == PublishPolicy::Open && self.hooks.urls_on_publish.is_empty();
        let settings = [
            (publish_open && self.has(Role::Origin), "auth.publish=open"),
            (self.auth.allow_guests && self.has(Role::Edge), "auth.allow_guests=true"),
            (self.room.open_gifts && self.has(Role::Edge), "room.open_gifts=true"),
        ];
        settings.into_iter().filter(|(open, _)| *open).map(|(_, setting)| setting).collect()
    }

    /// A problem with the value of `key`, at the place of that value.
    fn problem(&self, key: &str, what: impl std::fmt::Display) -> Problem {
        Problem { place: self.places[key].clone(), what: format!("{key} {what}") }
    }
}

/// The default of every key, without the checks across keys. For tests of roles.
impl Default for Config {
    fn default() -> Self {
        Self::read(Layers::new(&[], PathBuf::new())).expect("the defaults are valid values")
    }
}

/// All keys, by section.
fn keys() -> impl Iterator<Item = &'static schema::Key> {
    SECTIONS.iter().flat_map(|section| section.keys)
}

fn reject_fixed_in_dev(layers: &mut Layers) {
    for key in NOT_IN_DEV {
        if let Some(place) = layers.place(key).filter(|place| **place != Place::Default).cloned() {
            layers.report(place, format!("{key} is chosen by tidewater dev; it cannot be set"));
        }
    }
}

fn read_file(path: &Path) -> std::io::Result<String> {
    let bytes = std::fs::metadata(path)?.len();
    if bytes > MAX_FILE_BYTES {
        let why = format!("{bytes} bytes is too large for a configuration");
        return Err(std::io::Error::other(why));
    }
    let text = std::fs::read(path)?;
    let text = text_file::decode(&text);
    text.map(Cow::into_owned).map_err(|error| std::io::Error::other(error.to_string()))
}

#[cfg(test)]
mod tests;
