//! A configuration that `init` and `join` are about to write: its values, and the files that hold them.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use wire::identity::enrol::SettingValue;

use super::{
    Config, Problems, Sources, keys,
    layers::{FILE_SUFFIX, Layers},
    schema::Key,
    sections::SECTIONS,
    types::{Kind, List},
    value::Value,
};

/// Largest file whose content is copied.
pub(super) const MAX_COPIED_BYTES: u64 = 5 << 20;

/// Values by key.
#[derive(Debug, Clone, Default)]
pub struct Draft(BTreeMap<&'static str, SettingValue>);

/// A draft as files.
#[derive(Debug)]
pub struct Rendered {
    /// The configuration file.
    pub toml: String,
    /// The files that it names, by their paths from its folder.
    pub files: Vec<(PathBuf, Vec<u8>)>,
}

impl Draft {
    /// The keys that `sources` set. Paths become absolute; the files of keys for which `copies` holds are read.
    ///
    /// # Errors
    /// Invalid values, or a file that cannot be copied.
    pub fn of(sources: &Sources, copies: impl Fn(&str) -> bool) -> anyhow::Result<Self> {
        Config::read(sources.layers()?)?;
        Self::of_layers(&sources.layers()?, copies)
    }

    pub(super) fn of_layers(
        layers: &Layers,
        copies: impl Fn(&str) -> bool,
    ) -> anyhow::Result<Self> {
        let mut draft = Self::default();
        for (key, value, base) in layers.given() {
            let path = value.read::<Option<PathBuf>>().ok().flatten().map(|path| base.join(path));
            let value = match (key.kind, path) {
                (Kind::File, Some(path)) if copies(key.name) => {
                    SettingValue::File(copy(key, &path)?)
                }
                (Kind::File | Kind::Folder, Some(path)) => {
                    portable(key, &Value::Text(std::path::absolute(path)?.display().to_string()))
                }
                _ => portable(key, value),
            };
            draft.0.insert(key.name, value);
        }
        Ok(draft)
    }

    /// Sets `name` to `text`, written as for `--set`, unless it has a value.
    ///
    /// # Panics
    /// If there is no such key.
    pub fn default_to(&mut self, name: &str, text: impl ToString) {
        let key = find(name).expect("the caller names a key");
        self.0.entry(key.name).or_insert_with(|| portable(key, &Value::Text(text.to_string())));
    }

    /// As [`Self::default_to`], replacing a value.
    pub fn set(&mut self, name: &str, text: impl ToString) {
        self.0.remove(name);
        self.default_to(name, text);
    }

    /// Adds a value from another node, unless the key has one.
    ///
    /// # Errors
    /// If the key is unknown, or the value is not of its kind.
    pub fn inherit(&mut self, name: &str, value: SettingValue) -> anyhow::Result<()> {
        let key = find(name).filter(|key| match &value {
            SettingValue::Toml(text) => text.parse::<toml::Value>().is_ok(),
            SettingValue::Secret(_) => key.kind == Kind::Secret,
            SettingValue::File(_) => key.kind == Kind::File,
        });
        let Some(key) = key else {
            anyhow::bail!(
                "the cluster sets {name}, which this build cannot use; install the cluster's version"
            );
        };
        self.0.entry(key.name).or_insert(value);
        Ok(())
    }

    /// As [`Self::inherit`], replacing a value.
    ///
    /// # Errors
    /// As [`Self::inherit`].
    pub fn replace(&mut self, name: &str, value: SettingValue) -> anyhow::Result<()> {
        self.0.remove(name);
        self.inherit(name, value)
    }

    /// Whether `name` has a value.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// The values, by key.
    pub fn into_values(self) -> impl Iterator<Item = (&'static str, SettingValue)> {
        self.0.into_iter()
    }

    /// The configuration with the TOML values alone, and without the checks across keys.
    ///
    /// # Errors
    /// Invalid values.
    pub fn preview(&self) -> Result<Config, Problems> {
        let mut plain = self.clone();
        plain.0.retain(|_, value| matches!(value, SettingValue::Toml(_)));
        let mut layers = Sources::default().layers()?;
        layers.add_file(Path::new("the new configuration"), &plain.render(Path::new("")).toml);
        let mut config = Config::read(layers)?;
        config.use_acme();
        Ok(config)
    }

    /// The files; those of secrets and copies go into `folder`, a path from the configuration's folder.
    #[must_use]
    pub fn render(&self, folder: &Path) -> Rendered {
        let (mut toml, mut files) = (String::new(), Vec::new());
        for section in SECTIONS {
            let mut lines = String::new();
            for key in section.keys {
                let (name, path) = (&key.name[section.name.len() + 1..], folder.join(key.name));
                let quoted = toml::Value::from(path.display().to_string());
                match self.0.get(key.name) {
                    Some(SettingValue::Toml(value)) => lines += &format!("{name} = {value}\n"),
                    Some(SettingValue::Secret(secret)) => {
                        lines += &format!("{name}{FILE_SUFFIX} = {quoted}\n");
                        files.push((path, format!("{secret}\n").into_bytes()));
                    }
                    Some(SettingValue::File(content)) => {
                        lines += &format!("{name} = {quoted}\n");
                        files.push((path, content.clone()));
                    }
                    None => {}
                }
            }
            if !lines.is_empty() {
                toml += &format!("\n[{}]\n{lines}", section.name);
            }
        }
        Rendered { toml, files }
    }
}

fn find(name: &str) -> Option<&'static Key> {
    keys().find(|key| key.name == name)
}

pub(super) fn copy(key: &Key, path: &Path) -> anyhow::Result<Vec<u8>> {
    let read = || match std::fs::metadata(path)?.len() {
        ..=MAX_COPIED_BYTES => std::fs::read(path),
        _ => Err(std::io::Error::other("it is larger than 5 MiB")),
    };
    read().map_err(|error| anyhow::anyhow!("{}: cannot copy {}: {error}", key.name, path.display()))
}

/// A valid value as a configuration file has it.
pub(super) fn portable(key: &Key, value: &Value) -> SettingValue {
    let text = value.read::<String>().unwrap_or_default();
    SettingValue::Toml(match (key.kind, value) {
        (Kind::Secret, _) => return SettingValue::Secret(text),
        (_, Value::Toml(value)) => value.to_string(),
        (Kind::Bare, _) => text.parse::<u64>().map_or(text, |number| number.to_string()),
        (Kind::List, _) => {
            let items = value.read::<List<String>>().map(|items| items.to_vec());
            toml::Value::from(items.unwrap_or_default()).to_string()
        }
        _ => toml::Value::from(text).to_string(),
    })
}
