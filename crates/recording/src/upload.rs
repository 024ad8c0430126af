//! Moves batches from the spool into the store. A file leaves the spool only after the store has confirmed its pack.

use std::collections::BTreeMap;
use std::time::Duration;

use base::Backoff;
use futures_util::future::join_all;

use crate::index::Index;
use crate::names::{Object, init_name};
use crate::spool::{Batch, Spool};
use crate::store::Store;
use crate::{Result, pack};

/// Uploads under way at once; further batches wait.
const MAX_UPLOADS: usize = 16;
/// Interval at which the spool is checked.
const INTERVAL: Duration = Duration::from_millis(250);
/// Pauses after failed rounds.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(4));
/// Packs after which the index is saved: a reader fetches at most so many headers.
const INDEX_EVERY: u64 = 30;

/// Uploads until it is dropped.
pub(crate) async fn run(spool: &Spool, store: &Store) {
    let mut backoff = BACKOFF;
    loop {
        // Keeps the gauge current; an append reports the error.
        let _ = spool.available().await;
        let was_failing = backoff != BACKOFF;
        let uploaded = upload_due(spool, store).await;
        match &uploaded {
            Ok(()) if was_failing => tracing::info!("recording uploads resumed"),
            Err(error) if !was_failing => {
                tracing::warn!(%error, "recording upload failed; retrying");
            }
            _ => {}
        }
        if uploaded.is_ok() {
            backoff.reset();
        }
        let pause = if uploaded.is_ok() { INTERVAL } else { backoff.next_pause() };
        tokio::time::sleep(pause).await;
    }
}

/// Uploads all batches that are due.
///
/// # Errors
/// When a round of uploads fails as a whole. Its batches stay in the spool.
pub async fn upload_due(spool: &Spool, store: &Store) -> Result<()> {
    loop {
        let batches = spool.due(MAX_UPLOADS);
        let results = join_all(batches.iter().map(|batch| upload(spool, store, batch))).await;
        for (batch, result) in batches.iter().zip(&results) {
            if result.is_err() {
                spool.metrics.upload_errors.inc();
                spool.requeue(&batch.id);
            }
        }
        if results.iter().all(Result::is_err) {
            return results.into_iter().collect();
        }
    }
}

async fn upload(spool: &Spool, store: &Store, batch: &Batch) -> Result<()> {
    let id = &batch.id.recording;
    let erased_ms: u64 = store.get_json(&id.key(Object::Erased)).await?.unwrap_or(0);
    let mut spooled = spool.read(batch).await?;
    spooled.retain(|spooled| spooled.segment.start_ms >= erased_ms);
    if spooled.is_empty() {
        return spool.remove(batch).await;
    }
    let inits: BTreeMap<_, _> =
        spooled.iter().map(|one| (one.segment.init, one.init.clone())).collect();
    for (hash, init) in inits {
        store.put_once(&format!("{}/{}", id.room, init_name(hash)), vec![init]).await?;
    }
    let segments: Vec<_> = spooled.into_iter().map(|one| (one.segment, one.bytes)).collect();
    let (name, pieces) = pack::encode(&segments);
    let written = store.put_once(&id.key(Object::Pack(name)), pieces).await?;
    spool.metrics.uploaded_bytes.inc_by(written);
    spool.remove(batch).await?;
    // Recordings take turns by their number.
    let is_turn = batch.id.period % INDEX_EVERY == id.broadcast % INDEX_EVERY;
    if written > 0 && (batch.is_last || is_turn) {
        Index::load(store, id, None).await?.save(store).await?;
    }
    Ok(())
}
