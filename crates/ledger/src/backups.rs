//! Scheduled backups to the store of recordings: of a SQLite ledger by its node, of the cluster's state by the leader.
//!
//! The store's listing says when one is due, so a restart or another leader neither skips nor repeats one. Each ledger
//! and each cluster has a folder of its own: one that replaces a lost one never prunes that one's backups.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cluster::Health;
use store::Store;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::Keeper;
use crate::record::Record;
use crate::transfer::{Staged, text};

/// Subject of the faults.
pub const NAME: &str = "backup";
/// Folder of all backups, beside the recordings, with the version of its layout.
const ROOT: &str = "tidewater-backups-v1";
/// Longest time between two looks at the store, and before a failed backup is tried again.
const CHECK_EVERY: Duration = Duration::from_secs(60);
/// Interval at which a node looks whether it has come to lead or to keep the ledger.
const ROLE_EVERY: Duration = Duration::from_secs(1);

/// The control role of a node.
pub struct ControlRole {
    /// Takes the backups.
    pub backups: cluster::Backups,
    /// Says whether the node leads.
    pub health: watch::Receiver<Health>,
    /// Called after each backup.
    pub on_backup: Box<dyn Fn() + Send + Sync>,
}

/// Makes the backups that fall to this node, until it is dropped.
pub async fn run(keeper: Arc<Keeper>, control: Option<ControlRole>) {
    let config = &keeper.parts.config.backup;
    let Some(store) = folder(&keeper).filter(|_| !config.interval.is_zero()) else { return };
    let schedule = Schedule { store, interval: *config.interval, keep: *config.keep as usize };
    let mut last: Option<(_, Instant)> = None;
    loop {
        sleep(ROLE_EVERY).await;
        let is_open = *keeper.is_open().borrow() == Some(true);
        let ledger =
            keeper.record().filter(|record| is_open && record.holder() == Some(keeper.node()));
        let leader =
            control.as_ref().filter(|control| control.health.borrow().leadership.is_leader);
        let roles = (ledger.as_ref().map(|record| record.id.clone()), leader.is_some());
        if last.as_ref().is_some_and(|(known, at)| {
            *known == roles && at.elapsed() < CHECK_EVERY.min(schedule.interval)
        }) {
            continue;
        }
        last = Some((roles, Instant::now()));
        let mut failure = None;
        if let Some(record) = ledger {
            failure = schedule.ledger(&keeper, &record).await.err();
        }
        if let Some(control) = leader {
            failure = schedule.state(&keeper, control).await.err().or(failure);
        }
        let fault =
            failure.map(|why| format!("the scheduled backup to record.store has failed: {why}"));
        keeper.parts.cluster.report_fault(NAME, fault.as_deref());
    }
}

/// Fills `staged` with the newest backup of the ledger.
pub(crate) async fn download(
    keeper: &Keeper,
    record: &Record,
    staged: &Staged,
) -> Result<(), String> {
    let store =
        folder(keeper).ok_or_else(|| format!("record.store of {} is off", keeper.node()))?;
    let folder = format!("ledger-{}", record.id);
    let newest = list(&store, &folder).await?.pop();
    let (_, key) =
        newest.ok_or_else(|| format!("record.store has no backup in {ROOT}/{folder}"))?;
    tracing::info!(key, "downloading the backup");
    let mut file = staged.create().await?;
    store.download(&key, &mut file).await.map_err(text)?;
    file.sync_all().await.map_err(text)
}

struct Schedule {
    store: Store,
    interval: Duration,
    keep: usize,
}

impl Schedule {
    async fn ledger(&self, keeper: &Keeper, record: &Record) -> Result<(), String> {
        let file = keeper.file(record);
        self.make(&format!("ledger-{}", record.id), "db", async |key| {
            let (began, staged) = (SystemTime::now(), Staged::beside(&file, "backup"));
            staged.copy_from(&file).await?;
            self.store.upload(&key, &staged.0).await.map_err(text)?;
            events::note_backup(&file, began);
            Ok(())
        })
        .await
    }

    async fn state(&self, keeper: &Keeper, control: &ControlRole) -> Result<(), String> {
        let Some((cluster, _)) = control.health.borrow().member else { return Ok(()) };
        if !keeper.parts.cluster.has_fresh_facts() {
            return Ok(());
        }
        self.make(&format!("cluster-{cluster}"), "backup", async |key| {
            let backup = control.backups.take().await.map_err(text)?;
            self.store.put(&key, vec![backup.bytes.into()]).await.map_err(text)?;
            (control.on_backup)();
            Ok(())
        })
        .await
    }

    /// Writes a backup into `folder` if one is due, then deletes the oldest.
    async fn make(
        &self,
        folder: &str,
        extension: &str,
        write: impl AsyncFnOnce(String) -> Result<(), String>,
    ) -> Result<(), String> {
        let (existing, now_ms) = (list(&self.store, folder).await?, base::clock::unix_ms());
        let newest = existing.last().map(|(name, _)| *name);
        // Times are compared both ways, and names only rise: a clock that was ahead must not stop backups.
        if newest
            .is_some_and(|(_, at_ms)| Duration::from_millis(now_ms.abs_diff(at_ms)) < self.interval)
        {
            return Ok(());
        }
        let key = format!(
            "{folder}/{:08}-{now_ms}.{extension}",
            newest.map_or(1, |(number, _)| number + 1)
        );
        write(key.clone()).await?;
        tracing::info!(key, "backup stored");
        for (_, key) in existing.iter().rev().skip(self.keep - 1) {
            self.store.delete(key).await.map_err(text)?;
        }
        Ok(())
    }
}

/// Backups must be reachable also when the store is not the cluster's, or the cluster is new.
fn folder(keeper: &Keeper) -> Option<Store> {
    Some(keeper.parts.objects.as_ref()?.sibling(ROOT).ungated())
}

/// The number, time and key of the backups in a folder, oldest first.
async fn list(store: &Store, folder: &str) -> Result<Vec<((u64, u64), String)>, String> {
    let parse = |name: &str| {
        let (number, at_ms) = name.split_once('.')?.0.split_once('-')?;
        Some(((number.parse().ok()?, at_ms.parse().ok()?), format!("{folder}/{name}")))
    };
    let mut found: Vec<_> = store
        .objects(folder)
        .await
        .map_err(text)?
        .iter()
        .filter_map(|(name, _)| parse(name))
        .collect();
    found.sort();
    Ok(found)
}
