//! The highest number of writes that the ledger is known to have reached, in the replicated state.
//!
//! It is written behind the gifts, which never wait for Raft. It is a plain setting and no fact: only the nodes of the
//! store read it, so the other nodes are not sent every change.

use std::time::Duration;

use cluster::{Client, LEDGER_WRITES as SETTING};
use events::{Expected, Progress};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::record::Record;

/// Least interval between writes under sustained load.
const INTERVAL: Duration = Duration::from_secs(1);
/// Writes that may follow each other at once after a pause.
const BURST: u32 = 20;

/// The number for the ledger `id`.
pub(crate) async fn read(cluster: &Client, id: &str) -> Result<u64, String> {
    let settings = cluster
        .settings()
        .await
        .map_err(|error| format!("cannot confirm the ledger with a leader: {error}"))?;
    let Some((_, value)) = settings.iter().find(|(name, _)| name == SETTING) else { return Ok(0) };
    match value.split_once(' ').map(|(of, writes)| (of, writes.parse())) {
        Some((of, Ok(writes))) => Ok(if of == id { writes } else { 0 }),
        _ => Err("the cluster's count of ledger writes is damaged".to_owned()),
    }
}

/// The higher of the number and what this node has `seen`. Under a leader of an older release, the nodes of a
/// shared database overwrite each other's numbers, so each puts its own back while the stored one is lower.
pub(crate) async fn raise(
    cluster: &Client,
    record: &Record,
    seen: Option<&Expected>,
) -> Result<u64, String> {
    let known = read(cluster, &record.id).await?;
    let Some(seen) = seen.filter(|seen| seen.writes > known) else { return Ok(known) };
    if record.holder().is_none() {
        // The next check repeats it.
        let _ = write(cluster, seen).await;
    }
    Ok(seen.writes)
}

pub(crate) async fn write(cluster: &Client, reached: &Expected) -> Result<(), cluster::Error> {
    cluster.set(SETTING, Some(&format!("{} {}", reached.id, reached.writes))).await
}

/// Follows a store until it is dropped.
pub(crate) async fn follow(cluster: &Client, mut progress: watch::Receiver<Progress>) {
    let (mut written, mut paid_until) = (None, Instant::now());
    loop {
        let reached = progress.borrow_and_update().expected.clone();
        if let Some(reached) = reached.filter(|now| now.writes > 0 && written.as_ref() != Some(now))
        {
            paid_until = paid_until.max(Instant::now()) + INTERVAL;
            match write(cluster, &reached).await {
                Ok(()) => written = Some(reached),
                Err(error) => {
                    tracing::debug!(%error, "count of ledger writes not stored yet");
                    sleep(INTERVAL).await;
                }
            }
            sleep_until(paid_until.checked_sub(INTERVAL * BURST).unwrap_or_else(Instant::now))
                .await;
        } else if progress.changed().await.is_err() {
            return;
        }
    }
}
