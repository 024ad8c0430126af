//! Layers of the configuration: defaults, file, environment, arguments.
//!
//! In: text and names. Out: one value per key, read by its type, with its [`Place`]; or every [`Problem`] found, not
//! only the first. Rules between keys are in [`super::rules`].

use std::{
    collections::BTreeMap,
    fmt,
    ops::Range,
    path::{Path, PathBuf},
};

use serde::{Deserialize as _, de::IntoDeserializer as _};
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{
    keys,
    nearest::nearest,
    schema::Key,
    types::{Kind, Setting},
    value::Value,
};

/// Prefix of environment variables of the configuration.
const ENV_PREFIX: &str = "TIDEWATER_";
/// Substitute for the dot of a key in an environment variable. Variables without it are not configuration
/// (Kubernetes makes `TIDEWATER_SERVICE_HOST` for a service of that name).
const ENV_DOT: &str = "__";
/// Suffix of a key that names the file with a secret.
pub(super) const FILE_SUFFIX: &str = "_file";

/// Source of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// Built in.
    Default,
    /// A line of the configuration file, from 1.
    File {
        /// The file as it was named.
        path: PathBuf,
        /// The line.
        line: usize,
    },
    /// An environment variable.
    Env(String),
    /// A command-line argument, as it was written up to its value.
    Argument(String),
}

/// A problem of the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Its place.
    pub place: Place,
    /// Description and, where it helps, the right form.
    pub what: String,
}

/// All problems of the configuration, in the order of the layers. Never empty.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Problems(pub Vec<Problem>);

/// The source of each key's value.
pub(super) type Places = BTreeMap<&'static str, Place>;

/// The layers so far: of each key, the value of the highest one.
pub(super) struct Layers {
    values: BTreeMap<&'static str, (Value, Place)>,
    problems: Vec<Problem>,
    working_dir: PathBuf,
    secret_files: Vec<PathBuf>,
}

impl Layers {
    /// Starts with the built-in defaults, and `overrides` of them. Relative paths of the environment and of arguments
    /// start at `working_dir`.
    pub(super) fn new(overrides: &[(&str, &str)], working_dir: PathBuf) -> Self {
        let values = keys().map(|key| {
            let text = overrides.iter().find(|(name, _)| *name == key.name);
            let text = text.map_or(key.default, |(_, text)| text);
            (key.name, (Value::Text(text.to_owned()), Place::Default))
        });
        Self {
            values: values.collect(),
            problems: Vec::new(),
            working_dir,
            secret_files: Vec::new(),
        }
    }

    /// Adds the `text` of a configuration file; errors name its `path`.
    pub(super) fn add_file(&mut self, path: &Path, text: &str) {
        let (table, errors) = DeTable::parse_recoverable(text);
        let lines = Lines { path, text };
        for error in errors {
            let place = lines.place(error.span().unwrap_or(0..0));
            self.report(place, error.message().to_owned());
        }
        self.add_table(&lines, "", table.get_ref());
    }

    /// Adds the `TIDEWATER_SECTION__KEY` variables among `variables`.
    pub(super) fn add_env(&mut self, variables: impl IntoIterator<Item = (String, String)>) {
        for (variable, text) in variables {
            let Some(rest) = variable.strip_prefix(ENV_PREFIX) else { continue };
            if !rest.contains(ENV_DOT) {
                continue;
            }
            let name = rest.replace(ENV_DOT, ".").to_ascii_lowercase();
            self.add(&name, Value::Text(text), Place::Env(variable));
        }
    }

    /// Adds one `section.key=value`; errors name its `argument`.
    pub(super) fn add_argument(&mut self, name: &str, text: &str, argument: &str) {
        self.add(name, Value::Text(text.to_owned()), Place::Argument(argument.to_owned()));
    }

    /// Source of a key's value so far.
    pub(super) fn place(&self, name: &str) -> Option<&Place> {
        self.values.get(name).map(|(_, place)| place)
    }

    /// The value of `node.data`, if it is valid.
    pub(super) fn data_folder(&self) -> Option<PathBuf> {
        let (value, place) = self.values.get("node.data")?;
        Some(self.base(place).join(value.read::<PathBuf>().ok()?))
    }

    /// Adds a problem.
    pub(super) fn report(&mut self, place: Place, what: String) {
        self.problems.push(Problem { place, what });
    }

    /// Reads the value of a key; `None` is a problem.
    pub(super) fn read<T: Setting>(&mut self, name: &'static str) -> Option<T> {
        let (value, place) = &self.values[name];
        match value.read::<T>() {
            Ok(mut value) => {
                value.resolve(self.base(place));
                Some(value)
            }
            Err(error) => {
                // Lists report each invalid item on a line of its own.
                let problems = error.to_string();
                let problem =
                    |what| Problem { place: place.clone(), what: format!("{name} {what}") };
                self.problems.extend(problems.lines().map(problem));
                None
            }
        }
    }

    /// The files that secrets were read from.
    pub(super) fn secret_files(&self) -> &[PathBuf] {
        &self.secret_files
    }

    /// The keys that are set, each with its value and the folder at which its relative paths start.
    pub(super) fn given(&self) -> impl Iterator<Item = (&'static Key, &Value, &Path)> {
        keys().filter_map(|key| {
            let (value, place) = &self.values[key.name];
            (*place != Place::Default).then(|| (key, value, self.base(place)))
        })
    }

    /// Ends reading: the place of each value.
    ///
    /// # Errors
    /// All problems of all layers.
    pub(super) fn finish(self) -> Result<Places, Problems> {
        if !self.problems.is_empty() {
            return Err(Problems(self.problems));
        }
        Ok(self.values.into_iter().map(|(name, (_, place))| (name, place)).collect())
    }

    fn add_table(&mut self, lines: &Lines<'_>, prefix: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            let name = format!("{prefix}{}", key.get_ref());
            let place = lines.place(key.span());
            let is_section = keys().any(|key| key.name.starts_with(&format!("{name}.")));
            match value.get_ref() {
                DeValue::Table(inner) if is_section => {
                    self.add_table(lines, &format!("{name}."), inner);
                }
                DeValue::Table(_) if !self.values.contains_key(&*name) => {
                    let sections = keys().filter_map(|key| Some(key.name.rsplit_once('.')?.0));
                    self.report(place, unknown("section", &name, sections));
                }
                _ => match toml_value(value) {
                    Ok(value) => self.add(&name, Value::Toml(value), place),
                    Err(error) => self.report(place, format!("{name}: {}", error.message())),
                },
            }
        }
    }

    fn add(&mut self, name: &str, value: Value, place: Place) {
        let secret = name.strip_suffix(FILE_SUFFIX);
        let secret = keys().find(|key| key.kind == Kind::Secret && Some(key.name) == secret);
        match (self.values.get_mut(name), secret) {
            (Some(current), _) => *current = (value, place),
            (None, Some(key)) => {
                if let Err(why) = self.add_secret_file(key, &value, &place) {
                    self.report(place, format!("{name} {why}"));
                }
            }
            (None, None) => self.report(place, unknown("key", name, keys().map(|key| key.name))),
        }
    }

    /// Reads the secret of `key` from the file that `value` names. An empty file sets nothing.
    fn add_secret_file(&mut self, key: &Key, value: &Value, place: &Place) -> Result<(), String> {
        let path: Option<PathBuf> = value.read().map_err(|error| error.to_string())?;
        let Some(path) = path.map(|path| self.base(place).join(path)) else { return Ok(()) };
        let text = super::read_file(&path)
            .map_err(|error| format!("cannot be read: {}: {error}", path.display()))?;
        self.secret_files.push(path.clone());
        let text = text.trim();
        if text.contains(['\n', '\r']) {
            return Err(format!(
                "has several lines: {}; it must contain only the secret",
                path.display()
            ));
        }
        if !text.is_empty() {
            self.values
                .insert(key.name, (Value::Text(text.to_owned()), Place::File { path, line: 1 }));
        }
        Ok(())
    }

    fn base<'a>(&'a self, place: &'a Place) -> &'a Path {
        match place {
            Place::File { path, .. } => path.parent().unwrap_or(Path::new("")),
            _ => &self.working_dir,
        }
    }
}

/// The file being read, for turning byte offsets into lines.
struct Lines<'a> {
    path: &'a Path,
    text: &'a str,
}

impl Lines<'_> {
    fn place(&self, span: Range<usize>) -> Place {
        let before = &self.text.as_bytes()[..span.start.min(self.text.len())];
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        Place::File { path: self.path.to_owned(), line }
    }
}

fn toml_value(value: &Spanned<DeValue<'_>>) -> Result<toml::Value, toml::de::Error> {
    toml::Value::deserialize(value.clone().into_deserializer())
}

fn unknown(what: &str, name: &str, known: impl Iterator<Item = &'static str>) -> String {
    match nearest(name, known) {
        Some(right) => format!("unknown {what} {name}; did you mean {right}?"),
        None => format!("unknown {what} {name}"),
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { path, line } => write!(f, "{}:{line}", path.display()),
            Self::Env(variable) => f.write_str(variable),
            Self::Argument(argument) => f.write_str(argument),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place {
            Place::Default => f.write_str(&self.what),
            _ => write!(f, "{}: {}", self.place, self.what),
        }
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, problem) in self.0.iter().enumerate() {
            if at > 0 {
                f.write_str("\n")?;
            }
            problem.fmt(f)?;
        }
        Ok(())
    }
}
