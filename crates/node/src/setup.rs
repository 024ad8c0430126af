//! The files of a node that `init` or `join` sets up.
//!
//! In: a draft of the configuration, and certificates. Out: `node.toml`, the folder `node` with keys and secrets, and the
//! data folder. Nothing is overwritten or deleted: what is in the way is refused or moved aside.

pub(crate) mod account;
pub(crate) mod init;
pub(crate) mod join;
mod path;
pub(crate) mod service;
pub(crate) mod urls;

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, ensure};
use base::private_file;
use wire::{NodeId, identity::enrol::SettingValue};

use self::account::Account;
use crate::{
    assemble::membership::WANTS_VOTE,
    config::{Config, Problems, Sources, draft::Draft},
};

const SYSTEM_CONFIG: &str = "/etc/tidewater/node.toml";
const SYSTEM_DATA: &str = "/var/lib/tidewater/node";
/// The folder of keys and secrets, beside the configuration.
const FILES: &str = "node";
/// Start of the name under which earlier files are kept.
const REPLACED: &str = "replaced-";
const HEADER: &str = "# Created by tidewater init or join; you may edit it. All keys: docs/reference/configuration.md\n";

/// The configuration of this machine's node, if there is one and this user can read it.
pub(crate) fn installed_config() -> Option<PathBuf> {
    fs::File::open(SYSTEM_CONFIG).is_ok().then(|| SYSTEM_CONFIG.into())
}

/// Items as the text of a list.
pub(crate) fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// The places of a node's files.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) config: PathBuf,
    /// Whether systemd runs the node.
    pub(crate) has_service: bool,
    /// The data folder, from the folder of the configuration.
    data: &'static str,
    /// The user that runs the node, unless it is this one.
    account: Option<Account>,
}

/// A node's keys and certificates, PEM.
struct Keys<'a> {
    ca: &'a str,
    ca_key: Option<&'a str>,
    cert: &'a str,
    key: &'a str,
}

impl Layout {
    /// The places in `dir`, or those of the system.
    ///
    /// # Errors
    /// If the system's are wanted without root, or the service's user cannot be created.
    pub(crate) fn new(dir: Option<&Path>) -> anyhow::Result<Self> {
        if let Some(dir) = dir {
            let config = std::path::absolute(dir)?.join("node.toml");
            return Ok(Self { config, has_service: false, data: "data", account: None });
        }
        ensure!(
            rustix::process::geteuid().is_root(),
            "writing to /etc/tidewater requires root; use sudo, or choose a folder with --dir"
        );
        let has_service = service::has_systemd();
        let account = if has_service { Some(Account::find_or_create()?) } else { Account::find() };
        Ok(Self { config: SYSTEM_CONFIG.into(), has_service, data: SYSTEM_DATA, account })
    }

    /// Reads the configuration as the service will, without this command's environment.
    ///
    /// # Errors
    /// Its problems on this machine.
    pub(crate) fn load(&self) -> anyhow::Result<Config> {
        let config =
            Config::load(&Sources { file: Some(self.config.clone()), ..Sources::default() })?;
        let problems = config.preflight();
        if problems.is_empty() { Ok(config) } else { Err(Problems(problems).into()) }
    }

    fn folder(&self) -> &Path {
        self.config.parent().expect("it is a file in a folder")
    }

    /// Sets the keys that all nodes have, unless the operator has set them.
    fn add_defaults(&self, draft: &mut Draft) {
        draft.default_to("node.id", new_id());
        draft.default_to("node.data", self.data);
        draft.default_to("cluster.managed", true);
    }

    fn data(&self, draft: &Draft) -> anyhow::Result<PathBuf> {
        Ok(self.folder().join(&draft.preview()?.node.data))
    }

    /// Checks that the folders can be written, and that the data folder is not that of an earlier node.
    fn prepare(&self, draft: &Draft, may_replace: bool) -> anyhow::Result<()> {
        let (folder, data) = (self.folder(), self.data(draft)?);
        let is_used = ["cluster.json", "control.redb", "events.db"]
            .iter()
            .any(|file| data.join(file).exists());
        ensure!(
            may_replace || !is_used,
            "{} contains the data of an earlier node; restore its {}, or move the folder",
            data.display(),
            self.config.display()
        );
        let is_new = !folder.exists();
        let writable = fs::create_dir_all(folder).and_then(|()| tempfile::tempfile_in(folder));
        writable.with_context(|| format!("cannot write to {}", folder.display()))?;
        if is_used {
            let writable = tempfile::tempfile_in(&data);
            writable.with_context(|| format!("cannot write to {}", data.display()))?;
        }
        if is_new && self.account.is_some() {
            fs::set_permissions(folder, Permissions::from_mode(0o755))?;
        }
        Ok(())
    }

    /// Writes the node's files, the configuration last: with it the node exists. A node that `wants_vote` adds itself to
    /// the voters of an existing cluster.
    fn write(&self, mut draft: Draft, keys: &Keys<'_>, wants_vote: bool) -> anyhow::Result<()> {
        let Keys { ca, ca_key, cert, key } = *keys;
        let pems = [("ca", Some(ca)), ("ca_key", ca_key), ("cert", Some(cert)), ("key", Some(key))];
        for (name, pem) in pems.into_iter().filter_map(|(name, pem)| Some((name, pem?))) {
            draft.replace(&format!("cluster.{name}"), SettingValue::File(pem.into()))?;
        }
        add_secrets(&mut draft);
        let (files, data) = (self.folder().join(FILES), self.data(&draft)?);
        move_aside(&files)?;
        fs::create_dir(&files).and_then(|()| fs::create_dir_all(&data))?;
        self.restrict(&files, 0o750)?;
        let rendered = draft.render(Path::new(FILES));
        for (path, content) in rendered.files {
            self.write_file(&self.folder().join(path), &content)?;
        }
        if wants_vote {
            fs::write(data.join(WANTS_VOTE), "")?;
        }
        if let Some(Account { uid, gid }) = self.account {
            chown(&data, Some(uid), Some(gid))?;
        }
        fs::set_permissions(&data, Permissions::from_mode(0o700))?;
        self.write_file(&self.config, format!("{HEADER}{}", rendered.toml).as_bytes())
    }

    fn write_file(&self, path: &Path, content: &[u8]) -> anyhow::Result<()> {
        let written =
            private_file::replace(path, content, 0o600).and_then(|()| self.restrict(path, 0o640));
        written.with_context(|| format!("cannot write {}", path.display()))
    }

    /// The service may read by its group, and not write. Without one, only the owner has access.
    fn restrict(&self, path: &Path, mode: u32) -> std::io::Result<()> {
        chown(path, None, self.account.map(|account| account.gid))?;
        let mode = if self.account.is_some() { mode } else { mode & 0o700 };
        fs::set_permissions(path, Permissions::from_mode(mode))
    }
}

/// Adds an admin token, which only control nodes share, and empty files for the second values of a rotation.
fn add_secrets(draft: &mut Draft) {
    draft.default_to("admin.require_token", true);
    draft.default_to("admin.token", new_secret());
    for (key, backup) in [
        ("admin.token", "admin.backup_token"),
        ("auth.token_secret", "auth.backup_token_secret"),
        ("room.shop_key", "room.backup_shop_key"),
    ] {
        if draft.has(key) {
            draft.default_to(backup, "");
        }
    }
}

pub(crate) fn new_secret() -> String {
    rand::random::<[u8; 32]>().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Machines from one image share a host name, and the ID of a removed node cannot be used again.
fn new_id() -> NodeId {
    let host =
        fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().to_ascii_lowercase();
    let label = host.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '-').take(24);
    let id = |label: &str| NodeId::new(&format!("{label}-{:04x}", rand::random::<u16>()));
    id(&label.collect::<String>()).or_else(|_| id("node")).expect("this is a DNS label")
}

fn move_aside(path: &Path) -> anyhow::Result<()> {
    if !path.exists() {
        return Ok(());
    }
    let name = format!("{REPLACED}{}", base::clock::unix_ms());
    let mut aside = path.with_added_extension(&name);
    let mut moved = fs::rename(path, &aside);
    // A mount point cannot be renamed.
    if moved.is_err() && path.is_dir() {
        aside = path.join(name);
        moved = move_contents(path, &aside);
    }
    moved.with_context(|| format!("cannot move {} aside", path.display()))?;
    eprintln!("moved {} to {}", path.display(), aside.display());
    Ok(())
}

fn move_contents(from: &Path, to: &Path) -> std::io::Result<()> {
    let names: Vec<_> = fs::read_dir(from)?.flatten().map(|entry| entry.file_name()).collect();
    fs::create_dir(to)?;
    let stays = |name: &str| name == "lost+found" || name.starts_with(REPLACED);
    let mut names = names.iter().filter(|name| !stays(&name.to_string_lossy()));
    names.try_for_each(|name| fs::rename(from.join(name), to.join(name)))
}

fn run(program: &str, args: &[&str]) -> anyhow::Result<()> {
    let output = std::process::Command::new(program)
        .args(args)
        .output()
        .with_context(|| format!("cannot run {program}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {}: {}", args.join(" "), error.trim());
    Ok(())
}
