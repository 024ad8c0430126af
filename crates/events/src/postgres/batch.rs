//! The transactions of a batch, and their locks.
//!
//! Statements are pipelined: a transaction costs a few round trips, however many requests it has. Commits of a room
//! share an advisory lock that a take-over holds exclusively, so a take-over sees every gift of the earlier home or
//! that gift is refused. All nodes lock rooms in the order of their names, and the sums, which cover all rooms, last.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{try_join, try_join_all, try_join3};
use tokio_postgres::Client;
use wire::events::{PositionUpdate, Request, Response};
use wire::{Epoch, RoomId};

use super::queries::{Failure, IDS_LOCK};
use super::{backlog, statement};
use crate::gifts::{self, Commit, Now};
use crate::identity::{self, Guard};
use crate::rows::unsigned;
use crate::write_queue::{Batch, Job, Outcome};
use crate::{requests, stats, sums};

/// The advisory lock under which one node deletes expired rows: `tide` and a number.
const RETENTION_LOCK: i64 = 0x7469_6465_0000_0004;
/// The advisory lock under which one node changes the catalog: two could lock its rows in different orders.
const CATALOG_LOCK: i64 = 0x7469_6465_0000_0005;
/// Most changes of the catalog in one transaction, for which gifts may wait.
const MAX_CATALOG_CHANGES: usize = 64;
/// Most rooms that one transaction locks exclusively: the server's lock table has 64 slots for each connection.
const MAX_LOCKED_ROOMS: usize = 256;

const SHARE_GIFTS: &str = "
SELECT pg_advisory_xact_lock_shared(hashtextextended(room, 0)) FROM unnest($1::text[]) AS room";
const LOCK_GIFTS: &str =
    "SELECT pg_advisory_xact_lock(hashtextextended(room, 0)) FROM unnest($1::text[]) AS room";
const LOCK_COUNTERS: &str =
    "SELECT pg_advisory_xact_lock(hashtextextended(room, 1)) FROM unnest($1::text[]) AS room";

/// The kind of a transaction. They run in this order, so that gifts wait for nothing else.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// Gifts, their positions, and events.
    Gifts,
    TakeOvers,
    Counters,
    /// Changes of the catalog of recordings.
    Catalog,
    /// An erasure, or the state of an export.
    Change,
}

/// Divides a batch into its transactions.
pub(super) fn split(batch: Batch) -> Vec<(Step, Batch)> {
    let Batch { ledger, events } = batch;
    let mut steps = vec![(Step::Gifts, Batch { ledger: Vec::new(), events })];
    for job in ledger {
        let (step, most) = match &job.request {
            Request::Commit(_) | Request::SetPositions(_) | Request::Find { .. } => {
                (Step::Gifts, usize::MAX)
            }
            Request::TakeOver { .. } => (Step::TakeOvers, MAX_LOCKED_ROOMS),
            Request::Counters { .. } => (Step::Counters, MAX_LOCKED_ROOMS),
            Request::ChangeCatalog(_) => (Step::Catalog, MAX_CATALOG_CHANGES),
            _ => (Step::Change, 1),
        };
        match steps.iter_mut().find(|(of, jobs)| *of == step && jobs.ledger.len() < most) {
            Some((_, jobs)) => jobs.ledger.push(job),
            None => steps.push((step, Batch { ledger: vec![job], events: Vec::new() })),
        }
    }
    steps.retain(|(_, jobs)| !jobs.is_empty());
    steps.sort_by_key(|(step, _)| *step);
    steps
}

/// The statements of one transaction. Returns the ledger's count of writes, and an outcome for each ledger request.
pub(super) async fn apply(
    client: &Client,
    step: Step,
    batch: &Batch,
    guard: &Guard,
    now: Now,
) -> Result<(u64, Vec<Outcome>), Failure> {
    let jobs = &batch.ledger;
    let outcomes = async {
        match step {
            Step::Gifts => store(client, batch, now).await,
            Step::TakeOvers => take_over(client, jobs, now).await,
            Step::Counters => change_counters(client, jobs, now).await,
            Step::Catalog => {
                let lock = advisory(client, "SELECT pg_advisory_xact_lock($1)", CATALOG_LOCK);
                Ok(try_join(lock, change(client, jobs)).await?.1)
            }
            Step::Change => change(client, jobs).await,
        }
    };
    // Every writer holds this lock: exports wait for it, and it identifies the session of a frozen node.
    let lock = advisory(client, "SELECT pg_advisory_xact_lock_shared($1)", IDS_LOCK);
    let ((), outcomes) = try_join(lock, outcomes).await?;
    let events = requests::store_events(client, &batch.events).await?;
    let minutes = stats::changes(&events, outcomes.iter().flatten());
    let is_change = jobs.iter().any(|job| identity::is_change(&job.request));
    // In this order: `check` counts a change in a row that all nodes share.
    let sums = backlog::add(client, sums::stored(outcomes.iter().flatten()), minutes);
    let ((), writes) = try_join(sums, check(guard, client, is_change)).await?;
    Ok((writes, outcomes))
}

async fn change(client: &Client, jobs: &[Job]) -> Result<Vec<Outcome>, Failure> {
    try_join_all(jobs.iter().map(|job| requests::change(client, &job.request))).await
}

/// Checks that the database is still the cluster's ledger.
pub(super) async fn check(guard: &Guard, client: &Client, is_change: bool) -> Result<u64, Failure> {
    guard.check(client, is_change).await?.ok_or_else(|| Failure::Row(identity::REJECTED.to_owned()))
}

/// Keeps two nodes from deleting the same rows, which could deadlock.
pub(super) async fn lock_retention(client: &Client) -> Result<(), Failure> {
    advisory(client, "SELECT pg_advisory_xact_lock($1)", RETENTION_LOCK).await
}

async fn advisory(client: &Client, sql: &str, lock: i64) -> Result<(), Failure> {
    Ok(statement::rows(client, sql, &[&lock]).await.map(drop)?)
}

async fn lock_rooms(client: &Client, sql: &str, rooms: BTreeSet<&str>) -> Result<(), Failure> {
    if !rooms.is_empty() {
        statement::rows(client, sql, &[&Vec::from_iter(rooms)]).await?;
    }
    Ok(())
}

async fn store(client: &Client, batch: &Batch, now: Now) -> Result<Vec<Outcome>, Failure> {
    let mut outcomes = vec![Ok(Response::Done); batch.ledger.len()];
    let (mut commits, mut positions, mut finds) =
        (Vec::new(), Vec::<PositionUpdate>::new(), Vec::new());
    for (at, Job { from, request, .. }) in batch.ledger.iter().enumerate() {
        match request {
            Request::Commit(gift) => commits.push((at, Commit { from, gift, fence: None })),
            Request::SetPositions(updates) => positions.extend(updates.iter().copied()),
            Request::Find { room, user, client_id } => finds.push(async move {
                Ok::<_, Failure>((at, Ok(gifts::find(client, room, user, client_id, now).await?)))
            }),
            _ => {}
        }
    }
    // The same order on all nodes, so that two transactions with the same keys cannot deadlock. Stable, so that
    // repeats within a batch keep their order.
    commits.sort_by_key(|(_, Commit { gift, .. })| {
        (gift.room.as_str(), gift.user.as_str(), gift.client_id.as_str())
    });
    let (places, mut commits): (Vec<usize>, Vec<Commit<'_>>) = commits.into_iter().unzip();
    let rooms: BTreeSet<&str> = commits.iter().map(|commit| commit.gift.room.as_str()).collect();
    let lock = lock_rooms(client, SHARE_GIFTS, rooms.clone());
    let ((), fences, _) =
        try_join3(lock, fences(client, rooms), gifts::set_positions(client, &positions)).await?;
    for commit in &mut commits {
        commit.fence = fences.get(commit.gift.room.as_str()).copied();
    }
    let committed = places.into_iter().zip(gifts::commit(client, &commits, now).await?);
    for (at, outcome) in committed.chain(try_join_all(finds).await?) {
        outcomes[at] = outcome;
    }
    Ok(outcomes)
}

async fn fences(
    client: &Client,
    rooms: BTreeSet<&str>,
) -> Result<BTreeMap<String, Epoch>, Failure> {
    if rooms.is_empty() {
        return Ok(BTreeMap::new());
    }
    let sql = "SELECT room, epoch FROM fences WHERE room = ANY($1)";
    let rows = statement::rows(client, sql, &[&Vec::from_iter(rooms)]).await?;
    Ok(rows.iter().map(|row| (row.get(0), Epoch(unsigned(row.get(1))))).collect())
}

async fn take_over(client: &Client, jobs: &[Job], now: Now) -> Result<Vec<Outcome>, Failure> {
    let (mut rooms, mut pages) = (BTreeSet::new(), Vec::new());
    for job in jobs {
        if let Request::TakeOver { room, epoch, after, limit } = &job.request {
            rooms.insert(room.as_str());
            pages.push(gifts::take_over(client, room, *epoch, *after, *limit, now.unix_ms));
        }
    }
    Ok(try_join(lock_rooms(client, LOCK_GIFTS, rooms), try_join_all(pages)).await?.1)
}

/// The changes of one room run in their order, and rooms side by side.
async fn change_counters(client: &Client, jobs: &[Job], now: Now) -> Result<Vec<Outcome>, Failure> {
    let (mut changed, mut by_room) = (BTreeSet::new(), BTreeMap::<&RoomId, Vec<_>>::new());
    for (at, job) in jobs.iter().enumerate() {
        if let Request::Counters { room, change } = &job.request {
            changed.extend(identity::is_change(&job.request).then_some(room.as_str()));
            by_room.entry(room).or_default().push((at, change));
        }
    }
    let rooms = Vec::from_iter(by_room.into_iter().map(|(room, changes)| async move {
        let mut responses = Vec::new();
        for (at, change) in changes {
            responses
                .push((at, requests::change_counters(client, room, change, now.unix_ms).await?));
        }
        Ok(responses)
    }));
    let ((), rooms) =
        try_join(lock_rooms(client, LOCK_COUNTERS, changed), try_join_all(rooms)).await?;
    let in_order: BTreeMap<usize, Response> = rooms.into_iter().flatten().collect();
    Ok(in_order.into_values().map(Ok).collect())
}
