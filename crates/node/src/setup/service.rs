//! The node as a systemd service.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};

use super::{Layout, account, run};
use crate::config::{Config, Role};

/// The unit of the node; its instance names `node.toml`.
pub(crate) const UNIT: &str = "tidewater@node";
const BACKUP_TIMER: &str = "tidewater-backup@node.timer";
const BACKUP_SERVICE: &str = "tidewater-backup@node.service";
/// The unit, for installations without the package, and the program that it names.
const TEMPLATE: &str = include_str!("../../../../deploy/systemd/tidewater@.service");
const TEMPLATE_PROGRAM: &str = "/usr/local/bin/tidewater";

/// Whether systemd manages this machine; see sd_booted(3).
pub(super) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Enables and starts the node, unless it runs.
///
/// # Errors
/// What would keep it from starting, or the failure of `systemctl`.
pub(crate) fn start(layout: &Layout, config: &Config) -> anyhow::Result<()> {
    if systemctl(&["cat", UNIT]).is_err() {
        install_unit()?;
    }
    if systemctl(&["is-active", UNIT]).is_err() {
        let retry =
            format!("or change it in {}; then run this command again", layout.config.display());
        if let Some(problem) = account::unreadable_files(config).first() {
            bail!("{problem}, {retry}");
        }
        // A unit that fails again and again holds its ports for moments.
        stop(layout);
        for (key, address) in config.listeners() {
            if std::net::TcpListener::bind(address)
                .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
            {
                bail!(
                    "{key}: another program listens on port {}; stop it, {retry}",
                    address.port()
                );
            }
        }
    }
    systemctl(&["enable", "--now", UNIT])
        .with_context(|| format!("the node did not start; see journalctl -u {UNIT}"))
}

/// Enables daily backups on a control node, and takes the first.
pub(crate) fn start_backups(config: &Config) {
    if !config.has(Role::Control) {
        return;
    }
    let started = systemctl(&["enable", "--now", BACKUP_TIMER])
        .and_then(|()| systemctl(&["start", BACKUP_SERVICE]));
    if let Err(error) = started {
        eprintln!(
            "warning: no daily backups ({error}); see \"Backup\" in docs/operate/recovery.md"
        );
    }
}

pub(super) fn stop(layout: &Layout) {
    if layout.has_service {
        // It fails if there is no such unit.
        let _ = systemctl(&["stop", UNIT]);
    }
}

fn install_unit() -> anyhow::Result<()> {
    let program = std::env::current_exe()?;
    ensure!(
        !["/home", "/root", "/tmp", "/var/tmp"].iter().any(|hidden| program.starts_with(hidden)),
        "the service cannot run {}; copy it to {TEMPLATE_PROGRAM}, and run this command from there",
        program.display()
    );
    let unit = TEMPLATE.replace(TEMPLATE_PROGRAM, &program.display().to_string());
    base::private_file::replace(
        Path::new("/etc/systemd/system/tidewater@.service"),
        unit.as_bytes(),
        0o644,
    )?;
    systemctl(&["daemon-reload"])
}

fn systemctl(args: &[&str]) -> anyhow::Result<()> {
    run("systemctl", args)
}
