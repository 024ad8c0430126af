//! Settings that an operator has distributed to all nodes: a layer between the file and the environment.
//!
//! Each version is a configuration file in the folder `settings` of `node.data`, and the file `current` names the one in
//! force. The files that keys name lie beside them, under the digest of their content.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs, io,
    net::{SocketAddr, ToSocketAddrs as _},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use base::private_file;
use wire::{control::Roles, credentials::SettingValue};

use super::{
    Config, Place, Problem, Sources,
    draft::{self, Draft, MAX_COPIED_BYTES},
    keys,
    layers::{FILE_SUFFIX, Layers},
    nearest::nearest,
    schema::Key,
    shared, sharing,
    types::Kind,
    value::Value,
};

const FOLDER: &str = "settings";
const CURRENT: &str = "current";
/// Age from which a version that is not in use is deleted. A younger one may be about to be announced.
const KEEP_UNUSED: Duration = Duration::from_secs(600);

/// The values of one version, by key.
pub type Values = BTreeMap<String, SettingValue>;

/// A new value of a key.
#[derive(Clone, PartialEq, Eq)]
pub enum Input {
    /// In the syntax of `--set`.
    Text(String),
    /// The content of the file that the key names.
    File(Vec<u8>),
    /// None: each node's own configuration applies again.
    Unset,
}

impl Input {
    /// The key and value of an argument `name=text`. Reads the file that `text` names, if it names one.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a secret.
    pub fn of_argument(name: &str, text: &str) -> anyhow::Result<(String, Self)> {
        let of_kind = |name: &str, kind| keys().find(|key| key.name == name && key.kind == kind);
        if let Some(key) = name.strip_suffix(FILE_SUFFIX).and_then(|it| of_kind(it, Kind::Secret)) {
            let secret = super::read_file(Path::new(text))
                .with_context(|| format!("{name}: cannot read {text}"))?;
            ensure!(secret.trim().lines().count() == 1, "{name}: {text} must contain one line");
            return Ok((key.name.to_owned(), Self::Text(secret.trim().to_owned())));
        }
        let input = match of_kind(name, Kind::File).filter(|_| !text.is_empty()) {
            Some(key) => Self::File(draft::copy(key, Path::new(text))?),
            None => Self::Text(text.to_owned()),
        };
        Ok((name.to_owned(), input))
    }
}

/// Whether `name` is a key that is distributed. The other [cluster-wide keys](crate::shared) are facts.
#[must_use]
pub fn is_distributed(name: &str) -> bool {
    keys().any(|key| key.name == name) && find(name).is_ok()
}

fn find(name: &str) -> anyhow::Result<&'static Key> {
    let Some(key) = keys().find(|key| key.name == name) else {
        let hint = nearest(name, keys().map(|key| key.name));
        let hint = hint.map(|key| format!("; did you mean {key}?")).unwrap_or_default();
        bail!("{name:?} is not a cluster-wide setting{hint}");
    };
    let is_store = ["record.store", shared::LEDGER_ENGINE].contains(&name);
    ensure!(is_store || shared::Key::named(name).is_none(), "{name} can be changed, but not unset");
    ensure!(
        sharing::recipients(name) != Roles::default(),
        "{name} is not a cluster-wide setting; set it in each node's file"
    );
    Ok(key)
}

/// Applies `input` to `values`.
///
/// # Errors
/// A key that is not distributed, or a value that is not of its type.
pub fn change(values: &mut Values, name: &str, input: Input) -> anyhow::Result<()> {
    let key = find(name)?;
    let value = match (input, key.kind) {
        (Input::Unset, _) => {
            values.remove(name);
            return Ok(());
        }
        (Input::File(content), Kind::File) => {
            ensure!(content.len() as u64 <= MAX_COPIED_BYTES, "{name} is larger than 5 MiB");
            SettingValue::File(content)
        }
        (Input::File(_), _) => bail!("{name} does not name a file"),
        (Input::Text(text), Kind::File) if !text.is_empty() => {
            bail!("{name} names a file; send its content in files")
        }
        (Input::Text(text), _) => {
            Config::default().assign(name, &text).map_err(anyhow::Error::msg)?;
            let is_own = text.parse::<SocketAddr>().is_ok_and(|it| !it.ip().is_unspecified());
            ensure!(
                !(is_own && name.ends_with(".listen")),
                "{name} with the address of one machine is not a cluster-wide setting"
            );
            draft::portable(key, &Value::Text(text))
        }
    };
    values.insert(name.to_owned(), value);
    Ok(())
}

/// Removes the values that a node with `roles` does not get.
pub fn restrict(values: &mut Values, roles: Roles) {
    values.retain(|key, _| sharing::recipients(key).0 & roles.0 != 0);
}

/// A value as anyone with read access may see it.
#[must_use]
pub fn shown(value: &SettingValue) -> String {
    match value {
        SettingValue::Secret(secret) if secret.is_empty() => String::new(),
        SettingValue::Toml(text) if !(text.contains("://") && text.contains(['@', '?'])) => {
            match text.parse() {
                Ok(toml::Value::String(text)) => text,
                _ => text.clone(),
            }
        }
        SettingValue::Secret(_) | SettingValue::Toml(_) => "(secret)".to_owned(),
        SettingValue::File(content) => format!("(file of {} bytes)", content.len()),
    }
}

/// The versions on one node. All methods block.
#[derive(Debug, Clone)]
pub struct Store(PathBuf);

impl Store {
    /// The store in a node's data folder.
    #[must_use]
    pub fn new(data: &Path) -> Self {
        Self(data.join(FOLDER))
    }

    /// The file that names the version in force.
    #[must_use]
    pub fn pointer(&self) -> PathBuf {
        self.0.join(CURRENT)
    }

    /// The version in force.
    #[must_use]
    pub fn current(&self) -> Option<u64> {
        u64::from_str_radix(fs::read_to_string(self.pointer()).ok()?.trim(), 16).ok()
    }

    pub(super) fn file(&self, version: u64) -> PathBuf {
        self.0.join(format!("{version:016x}.toml"))
    }

    /// The values of `version`; none if it is not here.
    ///
    /// # Errors
    /// If its files are damaged.
    pub fn read(&self, version: u64) -> anyhow::Result<Option<Values>> {
        let path = self.file(version);
        let text = match super::read_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let mut layers = Layers::new(&[], PathBuf::new());
        layers.add_file(&path, &text);
        let draft = Draft::of_layers(&layers, |_| true)?;
        layers.finish()?;
        Ok(Some(draft.into_values().map(|(key, value)| (key.to_owned(), value)).collect()))
    }

    /// Stores `version` without putting it in force.
    ///
    /// # Errors
    /// A key that this build does not know, or a failure of the disk.
    pub fn write(&self, version: u64, values: &Values) -> anyhow::Result<()> {
        let mut draft = Draft::default();
        for (key, value) in values {
            find(key)?;
            let text = match value {
                SettingValue::Toml(text) => text.clone(),
                SettingValue::Secret(secret) => toml::Value::from(&**secret).to_string(),
                SettingValue::File(content) => {
                    let name = file_name(content);
                    self.replace(&self.0.join(&name), content)?;
                    format!("{name:?}")
                }
            };
            draft.inherit(key, SettingValue::Toml(text))?;
        }
        self.replace(&self.file(version), draft.render(Path::new("")).toml.as_bytes())
    }

    /// Puts `version` in force for the next load of the configuration.
    ///
    /// # Errors
    /// A failure of the disk.
    pub fn activate(&self, version: u64) -> anyhow::Result<()> {
        self.replace(&self.pointer(), format!("{version:016x}\n").as_bytes())
    }

    /// Deletes the old versions other than those `in_use`, and the files that only they name.
    pub fn prune(&self, in_use: &[u64]) {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let is_old = |path: &Path| {
            let age = fs::metadata(path).and_then(|it| it.modified()).map(|it| it.elapsed());
            matches!(age, Ok(Ok(age)) if age > KEEP_UNUSED)
        };
        let (mut files, mut kept) = (Vec::new(), String::new());
        for path in entries.map(|entry| entry.path()) {
            match path.extension().and_then(|extension| extension.to_str()) {
                Some("file") if is_old(&path) => files.push(path),
                Some("toml") if is_old(&path) && in_use.iter().all(|it| self.file(*it) != path) => {
                    // The next call tries again.
                    let _ = fs::remove_file(path);
                }
                Some("toml") => match fs::read_to_string(path) {
                    Ok(text) => kept += &text,
                    Err(_) => return,
                },
                _ => {}
            }
        }
        for file in files {
            if !kept.contains(&*file.file_name().unwrap_or_default().to_string_lossy()) {
                let _ = fs::remove_file(file);
            }
        }
    }

    /// The configuration that `sources` give under `version`.
    ///
    /// # Errors
    /// Its problems, other than those that the files have without it.
    pub fn check(&self, sources: &Sources, version: u64) -> anyhow::Result<Config> {
        let describe = |problems: Vec<Problem>| {
            anyhow::anyhow!(Vec::from_iter(problems.into_iter().map(|it| it.what)).join("; "))
        };
        let layers = sources.layers_with(Some(&self.file(version)));
        let config = layers.and_then(Config::checked).map_err(|all| describe(all.0))?;
        let known = Config::load(sources).map(|last| last.preflight()).unwrap_or_default();
        let mut problems = config.preflight();
        problems.retain(|problem| known.iter().all(|known| known.what != problem.what));
        if problems.is_empty() { Ok(config) } else { Err(describe(problems)) }
    }

    fn replace(&self, path: &Path, content: &[u8]) -> anyhow::Result<()> {
        fs::create_dir_all(&self.0)
            .and_then(|()| private_file::replace(path, content, 0o600))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

fn file_name(content: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, content);
    let hex = digest.as_ref()[..16].iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    });
    hex + ".file"
}

impl Config {
    /// Checks that the URLs of webhooks may be called. Resolves their names.
    ///
    /// # Errors
    /// If all addresses of one are private, and those are not allowed.
    pub fn check_webhook_address(&self) -> anyhow::Result<()> {
        let routes = self.hooks.routes();
        let urls = self.hooks.url.iter().map(|url| ("url", &**url));
        let urls = urls.chain(routes.iter().map(|route| ("urls", &route.url)));
        for (key, url) in urls.filter(|_| !self.hooks.allow_private) {
            let Ok(uri) = url.uri() else { continue };
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let found = Vec::from_iter((host, 0).to_socket_addrs().into_iter().flatten());
            ensure!(
                found.is_empty() || found.iter().any(|it| transport::outbound::is_public(it.ip())),
                "hooks.{key}: {host} is a private address; also set hooks.allow_private=true"
            );
        }
        Ok(())
    }

    /// Whether the value of `key` is a distributed one.
    #[must_use]
    pub fn has_distributed(&self, key: &str) -> bool {
        let folder = self.node.data.join(FOLDER);
        matches!(self.places.get(key), Some(Place::File { path, .. }) if path.starts_with(&folder))
    }

    /// The keys whose distributed value has changed since `running`, and needs a restart. Reads files.
    #[must_use]
    pub fn keys_to_restart_for(&self, running: &Self) -> Vec<&'static str> {
        let content = |config: &Self, key| {
            config.files().find(|(name, _)| *name == key).and_then(|(_, file)| fs::read(file).ok())
        };
        let changes = self.changes_from(running).into_iter().filter(|change| !change.applied);
        changes
            .map(|change| change.key)
            .filter(|key| !sharing::is_unread(running, key))
            .filter(|key| self.has_distributed(key) || running.has_distributed(key))
            .filter(|key| content(self, *key).is_none_or(|new| Some(new) != content(running, *key)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "a \"secret\" of sufficient length \\ 0123";

    fn node(folder: &Path, lines: &str) -> (Sources, Store) {
        let file = folder.join("node.toml");
        fs::write(&file, format!("node.data = \"data\"\n{lines}")).unwrap();
        (Sources { file: Some(file), ..Sources::default() }, Store::new(&folder.join("data")))
    }

    fn values(inputs: &[(&str, Input)]) -> Values {
        let mut values = Values::new();
        inputs.iter().for_each(|(key, input)| change(&mut values, key, input.clone()).unwrap());
        values
    }

    fn text(text: &str) -> Input {
        Input::Text(text.to_owned())
    }

    #[test]
    fn values_override_the_file_but_not_the_environment() {
        let folder = tempfile::tempdir().unwrap();
        let (mut sources, store) = node(folder.path(), "backup.keep = 1\nroute.steering = false");
        sources.env.push(("TIDEWATER_BACKUP__KEEP".to_owned(), "3".to_owned()));
        let values = values(&[
            ("route.steering", text("true")),
            ("backup.keep", text("2")),
            ("auth.token_secret", text(SECRET)),
            ("auth.backup_token_secret", text("")),
            ("http.trusted_proxies", text("10.0.0.0/8, 192.0.2.1")),
            ("room.filter", Input::File(b"word\n".to_vec())),
        ]);
        let before = Config::load(&sources).unwrap();
        store.write(7, &values).unwrap();
        assert!(!Config::load(&sources).unwrap().route.steering);
        store.activate(7).unwrap();

        let config = Config::load(&sources).unwrap();
        assert_eq!(store.read(7).unwrap(), Some(values));
        assert_eq!((config.route.steering, *config.backup.keep), (true, 3));
        assert_eq!(config.auth.token_secret.as_ref().unwrap().reveal(), SECRET);
        assert_eq!(
            config.keys_to_restart_for(&before),
            ["http.trusted_proxies", "route.steering", "room.filter"]
        );
    }

    #[test]
    fn settings_for_phones_concern_only_edges() {
        let values = values(&[
            ("http.congestion_control", text("bbr")),
            ("pages.protocol", text("auto")),
            ("room.max_guests_per_address", text("5000")),
        ]);
        for (role, restart_keys) in [("origin", 0), ("edge", values.len())] {
            let folder = tempfile::tempdir().unwrap();
            let lines = format!("node.roles = ['control', '{role}']");
            let (sources, store) = node(folder.path(), &lines);
            store.write(1, &values).unwrap();
            let mut running = Config::load(&sources).unwrap();
            let next = store.check(&sources, 1).unwrap();
            assert_eq!(next.keys_to_restart_for(&running).len(), restart_keys, "{role}");
            running.cluster.managed = true;
            let compared = sharing::compared(&running);
            let compared = compared.iter().filter(|(key, _)| values.contains_key(*key));
            assert_eq!(compared.count(), restart_keys, "{role}");
        }
    }

    #[test]
    fn copy_of_a_file_that_a_node_has_needs_no_restart() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("words"), "word\n").unwrap();
        let (sources, store) = node(folder.path(), "room.filter = \"words\"");
        store.write(1, &values(&[("room.filter", Input::File(b"word\n".to_vec()))])).unwrap();
        let (running, next) = (Config::load(&sources).unwrap(), store.check(&sources, 1).unwrap());
        assert!(next.keys_to_restart_for(&running).is_empty());
    }

    #[test]
    fn distributed_secret_may_follow_one_from_a_file() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("secret"), "b".repeat(32)).unwrap();
        let (sources, store) = node(folder.path(), "auth.token_secret_file = \"secret\"");
        store.write(1, &values(&[("auth.token_secret", text(SECRET))])).unwrap();
        let (running, next) = (Config::load(&sources).unwrap(), store.check(&sources, 1).unwrap());
        assert_eq!(next.check_follows(&running), Ok(()));
    }

    #[test]
    fn each_key_that_join_copies_can_be_changed_for_the_cluster() {
        let copied = keys().filter(|key| sharing::recipients(key.name) != Roles::default());
        let is_fact =
            |name| shared::Key::named(name).is_some_and(|it| it.mode != shared::Mode::Compared);
        let others = copied.map(|key| key.name).filter(|it| !is_distributed(it) && !is_fact(it));
        // `cluster ledger move` changes that one.
        assert_eq!(Vec::from_iter(others), [shared::LEDGER_NODE]);
    }

    #[test]
    fn invalid_changes_are_refused_by_name() {
        for (key, input, words) in [
            ("hooks.ulr", text("x"), "did you mean hooks.url?"),
            ("http.listen", text("10.0.0.1:80"), "address of one machine"),
            ("node.id", text("x"), "each node's file"),
            ("backup.keep", text("many"), "backup.keep is \"many\""),
            ("room.filter", text("/etc/passwd"), "send its content"),
            ("hooks.url", Input::File(Vec::new()), "does not name a file"),
        ] {
            let error = change(&mut Values::new(), key, input).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn pruning_keeps_what_is_in_use() {
        let folder = tempfile::tempdir().unwrap();
        let (_, store) = node(folder.path(), "");
        for version in 1..=3 {
            let words = Input::File(format!("word{version}").into_bytes());
            store.write(version, &values(&[("room.filter", words)])).unwrap();
            for entry in fs::read_dir(&store.0).unwrap().flatten().filter(|_| version < 3) {
                let file = fs::File::open(entry.path()).unwrap();
                file.set_modified(std::time::UNIX_EPOCH).unwrap();
            }
        }
        store.prune(&[2]);
        assert_eq!([1, 2, 3].map(|it| store.read(it).unwrap().is_some()), [false, true, true]);
        assert_eq!(fs::read_dir(&store.0).unwrap().count(), 4);
    }
}
