//! Copies of a SQLite ledger on the other control nodes, so that the loss of its machine leaves a backup.
//!
//! Each ledger ID has a file of its own: an empty ledger that replaces a lost one never overwrites that one's copy.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base::Backoff;
use config::Role;
use tokio::time::sleep;
use wire::version::V0_3;
use wire::{NodeId, StreamKind};

use crate::Keeper;
use crate::transfer::{self, Staged, text};

/// Subject of the faults.
pub const NAME: &str = "ledger-copy";
const PREFIX: &str = "ledger-copy-";
/// Mean traffic for the copies of a large ledger, which are made less often.
const BYTES_PER_SECOND: u64 = 50_000;
const MAX_INTERVAL: Duration = Duration::from_secs(86_400);
/// Pauses between checks, and after failures.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// Failures in a row that are a fault: the ledger's node may be restarting.
const MAX_FAILURES: u32 = 6;

/// Keeps this node's copy current, until it is dropped.
pub async fn run(keeper: Arc<Keeper>) {
    let (config, cluster) = (&keeper.parts.config, &keeper.parts.cluster);
    if config.backup.copy_interval.is_zero() || !config.has(Role::Control) {
        return;
    }
    let mut failures = 0;
    loop {
        sleep(PAUSES.pause_after(failures)).await;
        let record = keeper.record().filter(|record| record.task.is_none());
        let holder = record.as_ref().and_then(|record| Some((record.holder()?, &record.id)));
        let is_able = |node: &NodeId| {
            let table = cluster.nodes().borrow().clone();
            table.up().any(|row| row.spec.id == *node && row.spec.versions.control >= V0_3)
        };
        let result = match holder.filter(|(node, _)| *node != keeper.node() && is_able(node)) {
            Some((holder, id)) => update(&keeper, holder, id).await,
            None => Ok(()),
        };
        failures = if result.is_ok() { 0 } else { failures + 1 };
        let fault = result.err().filter(|_| failures >= MAX_FAILURES);
        let fault = fault.map(|why| format!("cannot copy the ledger for a backup: {why}"));
        cluster.report_fault(NAME, fault.as_deref());
    }
}

async fn update(keeper: &Keeper, holder: &NodeId, id: &str) -> Result<(), String> {
    let config = &keeper.parts.config;
    let file = config.node.data.join(format!("{PREFIX}{id}.db"));
    if let Ok(last) = tokio::fs::metadata(&file).await
        && let Ok(Ok(age)) = last.modified().map(|time| time.elapsed())
        && age < interval(*config.backup.copy_interval, last.len())
    {
        return Ok(());
    }
    Staged::remove_all(&file).await;
    let staged = Staged::beside(&file, &base::clock::unix_ms().to_string());
    // A connection of its own, so that Raft and media do not wait behind the copy.
    let links = keeper.parts.links.separate();
    let peer = transfer::connect(keeper, &links, holder).await?;
    let received = transfer::receive(&peer, StreamKind::LedgerBackup, &id, Some(&staged)).await;
    links.clear("the ledger is copied");
    received?;
    tokio::fs::rename(&staged.0, &file).await.map_err(text)?;
    tokio::task::spawn_blocking(move || retire_others(&file)).await.map_err(text)?.map_err(text)
}

/// Renames the copies of former ledgers, so that `ledger-copy-*.db` names one file. Blocks.
fn retire_others(current: &Path) -> std::io::Result<()> {
    for other in all(current.parent().unwrap_or(current)).filter(|it| it.path() != current) {
        let name = format!("former-{}", other.file_name().display());
        std::fs::rename(other.path(), current.with_file_name(name))?;
    }
    Ok(())
}

fn all(data: &Path) -> impl Iterator<Item = std::fs::DirEntry> {
    std::fs::read_dir(data).into_iter().flatten().flatten().filter(|entry| {
        entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.path().extension().is_some_and(|it| it == "db")
    })
}

fn interval(shortest: Duration, bytes: u64) -> Duration {
    Duration::from_secs(bytes / BYTES_PER_SECOND).min(MAX_INTERVAL).max(shortest)
}

/// The newest copy in a data folder, and its time. Blocks.
#[must_use]
pub fn newest(data: &Path) -> Option<(PathBuf, SystemTime)> {
    let dated = all(data).filter_map(|it| Some((it.path(), it.metadata().ok()?.modified().ok()?)));
    dated.max_by_key(|(_, time)| *time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_of_former_ledgers_stay_under_another_name() {
        let data = tempfile::tempdir().unwrap();
        let [old, new] = ["a", "b"].map(|id| data.path().join(format!("{PREFIX}{id}.db")));
        std::fs::write(&old, "old").and(std::fs::write(&new, "new")).unwrap();
        retire_others(&new).unwrap();
        assert_eq!(Vec::from_iter(all(data.path()).map(|it| it.path())), [new]);
        assert_eq!(std::fs::read(data.path().join("former-ledger-copy-a.db")).unwrap(), b"old");
    }

    #[test]
    fn large_ledgers_are_copied_less_often_but_daily() {
        let minutes = |megabytes: u64| {
            interval(Duration::from_secs(300), megabytes * 1_000_000).as_secs() / 60
        };
        assert_eq!([1, 15, 900, 50_000].map(minutes), [5, 5, 300, 1440]);
    }
}
