//! The system user that runs the service, and whether it can read a configuration's files.

use std::{fs::File, os::unix::fs::MetadataExt as _, process::Command};

use anyhow::Context as _;
use rustix::{
    process::{Gid, Uid},
    thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid},
};

use crate::config::Config;

const USER: &str = "tidewater";

/// A user and its group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Account {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Account {
    pub(super) fn find() -> Option<Self> {
        Some(Self { uid: *ids("-u", USER).first()?, gid: *ids("-g", USER).first()? })
    }

    pub(super) fn find_or_create() -> anyhow::Result<Self> {
        if Self::find().is_none() {
            let options = [
                "--system",
                "--user-group",
                "--home-dir",
                "/var/lib/tidewater",
                "--shell",
                "/usr/sbin/nologin",
            ];
            super::run("useradd", &[&options[..], &[USER]].concat())?;
        }
        Self::find().with_context(|| format!("there is no user {USER}; create it"))
    }
}

/// The numbers that `id` prints for `user`.
fn ids(flag: &str, user: &str) -> Vec<u32> {
    let output = Command::new("id").args([flag, user]).output().map(|output| output.stdout);
    let output = String::from_utf8(output.unwrap_or_default()).unwrap_or_default();
    output.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// For root, who can read everything: warnings about the files that the node's own user cannot read. That user owns
/// `node.data`, or is that of the service.
pub(crate) fn unreadable_files(config: &Config) -> Vec<String> {
    let data = &config.node.data;
    let owner = data.metadata().ok().map(|data| Account { uid: data.uid(), gid: data.gid() });
    let account = owner.or_else(|| data.starts_with("/var/lib/tidewater").then(Account::find)?);
    let Some(Account { uid, gid }) = account.filter(|_| rustix::process::geteuid().is_root())
    else {
        return Vec::new();
    };
    let groups: Vec<_> = ids("-G", &uid.to_string()).into_iter().map(Gid::from_raw).collect();
    // On Linux, credentials belong to a thread.
    let check = || {
        let (user, group) = (Uid::from_raw(uid), Gid::from_raw(gid));
        set_thread_groups(&groups).ok()?;
        set_thread_res_gid(group, group, group).ok()?;
        set_thread_res_uid(user, user, user).ok()?;
        let secrets = config.secret_files.iter().map(|file| ("a secret", file.as_path()));
        let denied = config.files().chain(secrets).filter(|(_, file)| {
            File::open(file)
                .is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
        });
        let warning = |(key, file): (&str, &std::path::Path)| {
            format!(
                "the node's user (uid {uid}) cannot read {key}, {}; change the owner or group of the file and its folders",
                file.display()
            )
        };
        Some(denied.map(warning).collect())
    };
    std::thread::scope(|scope| scope.spawn(check).join()).ok().flatten().unwrap_or_default()
}
