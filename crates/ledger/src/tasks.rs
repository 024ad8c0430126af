//! Move, restore, migrate and accept, on the node that the cluster's record names for the task.
//!
//! Each can be repeated from its start, so a node that restarts goes on with its task. The record changes last, and
//! only if the task is still the current one. After a failure the next generation reopens the sealed store.

use cluster::facts::Facts;
use events::{Content, Location};

use crate::keeper::named;
use crate::record::{Action, NAME, Place, Record, Source, new_id};
use crate::transfer::{self, Staged, text};
use crate::{Keeper, backups, high_water};

/// The id and the place of the ledger afterwards.
type Outcome = Result<(String, Place), String>;

/// Performs the task of `record` and ends it, unless it is replaced.
pub(crate) async fn perform(keeper: &Keeper, facts: &Facts, record: &Record) {
    let Some(task) = &record.task else { return };
    let (cluster, action) = (&keeper.parts.cluster, task.action.name());
    tracing::info!(action, "ledger task started");
    let work = async {
        let outcome = match &task.action {
            Action::Move => move_here(keeper, record).await,
            Action::Restore { from, accepts_loss } => {
                restore(keeper, facts, record, from, *accepts_loss).await
            }
            Action::Migrate => migrate(keeper, record).await,
            Action::Accept => accept(keeper, facts, record).await,
        };
        match &outcome {
            Ok((id, _)) => tracing::info!(action, id, "ledger task finished"),
            Err(why) => tracing::warn!(action, why, "ledger task failed"),
        }
        let by_file = keeper.parts.config.ledger_nodes().first().map(ToString::to_string);
        let ended = record.end(outcome, named(facts).or(by_file));
        // Success changes the record, which ends this loop from outside.
        loop {
            if let Err(error) = cluster.swap_fact(facts, NAME, &ended).await {
                tracing::debug!(%error, "end of the ledger task not stored yet");
            }
            tokio::time::sleep(cluster::LEASE).await;
        }
    };
    let mut current = cluster.facts();
    let is_replaced = |facts: &Option<std::sync::Arc<Facts>>| {
        facts.as_ref().is_some_and(|facts| facts.get(NAME).ok().flatten().as_ref() != Some(record))
    };
    tokio::select! {
        never = work => never,
        _ = async { current.wait_for(is_replaced).await.map(drop) } => {}
    }
}

async fn move_here(keeper: &Keeper, record: &Record) -> Outcome {
    let holder =
        record.holder().ok_or("the ledger is in PostgreSQL, which all control nodes share")?;
    if holder == keeper.node() {
        return Ok((record.id.clone(), record.place.clone()));
    }
    let file = keeper.file(record);
    let (location, staged) = (Location::Sqlite(file.clone()), Staged::beside(&file, "in"));
    match transfer::seal_at(keeper, record, holder, Some(&staged)).await {
        Ok(writes) => {
            if let Some(mismatch) =
                record.mismatch(&Location::Sqlite(staged.0.clone()).inspect().await?, writes)
            {
                return Err(format!("the copy from {holder} {mismatch}"));
            }
            staged.install(&file).await?;
        }
        // The operator may have stopped the holder and brought the file here.
        Err(why) => {
            let known = high_water::read(&keeper.parts.cluster, &record.id).await?;
            if record.mismatch(&location.inspect().await?, known).is_some() {
                return Err(why);
            }
        }
    }
    location.unseal().await?;
    Ok((record.id.clone(), keeper.place(&location)))
}

async fn restore(
    keeper: &Keeper,
    facts: &Facts,
    record: &Record,
    from: &Source,
    accepts_loss: bool,
) -> Outcome {
    if record.holder().is_none() && matches!(keeper.configured, Location::Postgres(_)) {
        return Err("the ledger is in PostgreSQL; restore it with pg_restore".to_owned());
    }
    let file = keeper.file(record);
    let (location, staged) = (Location::Sqlite(file.clone()), Staged::beside(&file, "in"));
    match from {
        Source::File(backup) => drop(staged.copy_from(backup).await?),
        Source::Store => backups::download(keeper, record, &staged).await?,
    }
    events::check_file(&staged.0).map_err(text)?;
    let backup = Location::Sqlite(staged.0.clone());
    let known = high_water::read(&keeper.parts.cluster, &record.id).await?;
    let writes = known.max(seal(keeper, record).await);
    let id = match record.mismatch(&backup.inspect().await?, writes) {
        None => backup.unseal().await.map(|()| record.id.clone())?,
        Some(mismatch) if !accepts_loss => {
            return Err(format!("the backup {mismatch}; to restore it anyway, add --accept-loss"));
        }
        Some(_) => reidentify(&backup, facts).await?,
    };
    keeper.pause(&location).await;
    staged.install(&file).await?;
    Ok((id, keeper.place(&location)))
}

async fn migrate(keeper: &Keeper, record: &Record) -> Outcome {
    let Location::Postgres(server) = &keeper.configured else {
        return Err(format!("events.store on {} is not set to PostgreSQL", keeper.node()));
    };
    let file = keeper.file(record);
    // Gifts go on if the database cannot take the ledger.
    if let Content::Identified(identity) = Location::Sqlite(file.clone()).inspect().await? {
        server.check_import(&identity).await?;
    }
    let identity = transfer::seal_here(keeper, record).await?;
    server.import(&file, &identity).await?;
    Ok((record.id.clone(), Place::Postgres))
}

async fn accept(keeper: &Keeper, facts: &Facts, record: &Record) -> Outcome {
    seal(keeper, record).await;
    let location = &keeper.configured;
    keeper.pause(location).await;
    if let Location::Sqlite(file) = location
        && !matches!(location.inspect().await, Ok(Content::Anonymous | Content::Identified(_)))
    {
        transfer::set_aside(file, "damaged").await?;
    }
    Ok((reidentify(location, facts).await?, keeper.place(location)))
}

/// Seals the ledger if it can be reached. Returns its number of writes, or 0.
async fn seal(keeper: &Keeper, record: &Record) -> u64 {
    let sealed = match record.holder() {
        Some(holder) if holder == keeper.node() => {
            transfer::seal_here(keeper, record).await.map(|found| found.writes)
        }
        Some(holder) => transfer::seal_at(keeper, record, holder, None).await,
        None => Ok(0),
    };
    sealed.inspect_err(|why| tracing::info!(why, "former ledger not sealed")).unwrap_or(0)
}

async fn reidentify(location: &Location, facts: &Facts) -> Result<String, String> {
    let id = new_id();
    location.reidentify(&id, &facts.lineage.to_string()).await.map(|()| id)
}
