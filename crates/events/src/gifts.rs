//! Rules of the gift ledger: fences, repeats, orders, positions and take-overs.
//!
//! The caller provides the transaction, and the locks that keep a commit and a take-over of one room apart.

use futures_util::future::try_join_all;
use wire::events::{Gift, GiftRow, Id, PositionUpdate, REPEAT_WINDOW_MS, Refusal, Response};
use wire::{Epoch, NodeId, RoomId};

use crate::query::{Engine, Query};
use crate::rows::{self, StoredGift, unsigned};
use crate::schema;
use crate::write_queue::Outcome;

/// A gift to commit.
pub(crate) struct Commit<'a> {
    pub(crate) from: &'a NodeId,
    pub(crate) gift: &'a Gift,
    /// The epoch of the room's last take-over, read under the room's lock.
    pub(crate) fence: Option<Epoch>,
}

/// The time of a transaction, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Now {
    /// By the wall clock.
    pub(crate) unix_ms: i64,
    /// By the clock of retention, which ignores jumps: a repeated gift must not count twice because of one.
    pub(crate) steady_ms: i64,
}

/// Stores gifts in one pipeline and returns their outcomes in order. Conflicts share further round trips.
pub(crate) async fn commit<E: Engine>(
    engine: &E,
    commits: &[Commit<'_>],
    now: Now,
) -> Result<Vec<Outcome>, E::Failure> {
    let inserts = commits.iter().map(async |commit| match commit.fence {
        // Epoch 0 marks a gift that does not come from a home.
        Some(current) if commit.gift.epoch.0 != 0 && current > commit.gift.epoch => {
            Ok(Some(Err(Refusal::Stale { current })))
        }
        _ => insert(engine, commit, 0, now.unix_ms).await,
    });
    let inserted = try_join_all(inserts).await?;
    let mut outcomes = Vec::new();
    for (commit, outcome) in commits.iter().zip(inserted) {
        outcomes.push(async move {
            match outcome {
                Some(outcome) => Ok(outcome),
                None => resolve_conflict(engine, commit, now).await,
            }
        });
    }
    try_join_all(outcomes).await
}

/// The outcome of a gift whose key or order is taken.
async fn resolve_conflict<E: Engine>(
    engine: &E,
    commit: &Commit<'_>,
    now: Now,
) -> Result<Outcome, E::Failure> {
    let Gift { room, user, client_id, .. } = commit.gift;
    // The second round covers another node that was faster with the next reuse of the key.
    for _ in 0..2 {
        let Some(found) = newest(engine, room, user, client_id).await? else { break };
        if is_repeat(engine, &found, now).await? {
            return Ok(Ok(Response::Gift { row: Box::new(found.row), is_repeat: true }));
        }
        if let Some(outcome) = insert(engine, commit, found.reuse + 1, now.unix_ms).await? {
            return Ok(outcome);
        }
    }
    // The key is free, so the conflict is with the order.
    Ok(Err(Refusal::OrderUsed))
}

/// Inserts a gift; `None` if its key or order is taken.
async fn insert<E: Engine>(
    engine: &E,
    &Commit { from, gift, .. }: &Commit<'_>,
    reuse: i64,
    now_ms: i64,
) -> Result<Option<Outcome>, E::Failure> {
    let query = Query::new(schema::INSERT_GIFT)
        .number(now_ms)
        .text(gift.room.as_str())
        .text(gift.user.as_str())
        .text(gift.client_id.as_str())
        .number(reuse)
        .text(gift.gift.as_str())
        .number(gift.count.into())
        .text(gift.order.as_str())
        .unsigned(gift.value)
        .client_info(&gift.client_info)
        .text(gift.detail.as_str())
        .text(from.as_str())
        .unsigned(gift.epoch.0);
    let id = engine.select(&query, |row| rows::number(row, 0)).await?.pop();
    Ok(id.map(|id| {
        let row = GiftRow { id, at_unix_ms: unsigned(now_ms), gift: gift.clone(), position: None };
        Ok(Response::Gift { row: Box::new(row), is_repeat: false })
    }))
}

/// The stored gift that a commit with this key would repeat, if any.
pub(crate) async fn find<E: Engine>(
    engine: &E,
    room: &RoomId,
    user: &Id,
    client_id: &Id,
    now: Now,
) -> Result<Response, E::Failure> {
    Ok(Response::Rows(match newest(engine, room, user, client_id).await? {
        Some(found) if is_repeat(engine, &found, now).await? => vec![found.row],
        _ => Vec::new(),
    }))
}

async fn newest<E: Engine>(
    engine: &E,
    room: &RoomId,
    user: &Id,
    client_id: &Id,
) -> Result<Option<StoredGift>, E::Failure> {
    let query = Query::new(schema::FIND_GIFT)
        .text(room.as_str())
        .text(user.as_str())
        .text(client_id.as_str());
    Ok(engine.select(&query, |row| rows::gift(row)).await?.pop())
}

/// A key names one gift within the repeat window, and also if the clock has gone back since. A gift that a slow clock
/// has dated is within the window if it was stored after one that is.
///
/// Searching the whole window for such a gift would read a day of gifts for each reused key. The earliest of the window
/// covers a long time under a slow clock. The direct predecessors cover a window that begins with another slow date.
async fn is_repeat<E: Engine>(
    engine: &E,
    found: &StoredGift,
    now: Now,
) -> Result<bool, E::Failure> {
    let start_ms = unsigned(now.steady_ms).saturating_sub(REPEAT_WINDOW_MS);
    if found.row.at_unix_ms > start_ms {
        return Ok(true);
    }
    let first = Query::new(schema::FIRST_GIFT).unsigned(start_ms).number(now.steady_ms);
    let preceding = Query::new(schema::PRECEDING_GIFT).unsigned(found.row.id);
    let preceding = preceding.unsigned(start_ms).number(now.steady_ms);
    let ids = [&first, &preceding].map(|query| engine.select(query, |row| rows::number(row, 0)));
    Ok(try_join_all(ids).await?.concat().iter().any(|&id| id < found.row.id))
}

/// The epoch of the room's last take-over.
pub(crate) async fn fence<E: Engine>(
    engine: &E,
    room: &RoomId,
) -> Result<Option<Epoch>, E::Failure> {
    let query = Query::new(schema::READ_FENCE).text(room.as_str());
    Ok(engine.select(&query, |row| rows::number(row, 0)).await?.pop().map(Epoch))
}

/// Records where gifts stand in their rooms' logs.
pub(crate) async fn set_positions<E: Engine>(
    engine: &E,
    updates: &[PositionUpdate],
) -> Result<Response, E::Failure> {
    // The same order on all nodes, so that two that update the same gifts cannot deadlock.
    let mut updates: Vec<_> = updates.iter().collect();
    updates.sort_by_key(|update| update.id);
    let query = |PositionUpdate { id, position }: &PositionUpdate| {
        let update = Query::new(schema::SET_POSITION);
        update.unsigned(position.epoch.0).unsigned(position.offset).unsigned(*id)
    };
    engine.change(updates.into_iter().map(query).collect()).await?;
    Ok(Response::Done)
}

/// Fences off earlier homes of a room and returns a page of its gifts that have no position.
pub(crate) async fn take_over<E: Engine>(
    engine: &E,
    room: &RoomId,
    epoch: Epoch,
    after: u64,
    limit: u16,
    now_ms: i64,
) -> Result<Outcome, E::Failure> {
    let of_room = |sql| Query::new(sql).text(room.as_str());
    engine.change(vec![of_room(schema::RAISE_FENCE).unsigned(epoch.0).number(now_ms)]).await?;
    if let Some(current) = fence(engine, room).await?
        && current > epoch
    {
        return Ok(Err(Refusal::Stale { current }));
    }
    let page = of_room(schema::UNSEQUENCED).unsigned(after).number(limit.into());
    Ok(Ok(Response::Rows(engine.select(&page, |row| Ok(rows::gift(row)?.row)).await?)))
}
