//! Release of rooms that are placed here without a stream.
//!
//! In: rooms that ended while no leader could be told, rooms that an operator ends, and rooms that moved here without
//! anyone following. Out: releases under the epoch that was seen, so that a newer grant stays. A first grant that was
//! never used is not released by itself: applications open rooms before they are published.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::info;
use wire::control::{MAX_PAGE, NodeState, Refusal, Roles};
use wire::{Epoch, RoomId};

use super::Registry;

/// Pause between two tries to release a room.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Least time for which a room that has moved here waits for its publisher or a subscriber.
const MIN_WAIT: Duration = Duration::from_secs(10);

/// Checks after each change of the nodes. The moves of a drain may come after the first.
const CHECKS: u32 = 3;

/// Releases the rooms that moved here and that nobody asks for within `room.publish_grace`, until it is dropped.
/// Only an open room closes by itself.
pub(crate) async fn release_abandoned(rooms: Arc<Registry>) {
    let mut nodes = rooms.client.nodes();
    let (mut waiting, mut checks) = (HashSet::new(), CHECKS);
    loop {
        sleep(rooms.config.publish_grace.max(MIN_WAIT)).await;
        if nodes.has_changed().unwrap_or(false) {
            checks = CHECKS;
        }
        // An origin that is down may only be cut off, and hand its streams over when it returns.
        let table = Arc::clone(&nodes.borrow_and_update());
        let mut origins = table.nodes.values().filter(|node| node.spec.roles.has(Roles::ORIGIN));
        if origins.any(|node| node.state == NodeState::Down) || !rooms.sees_leader() {
            waiting.clear();
            checks = CHECKS;
        } else if (checks > 0 || !waiting.is_empty())
            && let Ok(unopened) = rooms.unopened_takeovers().await
        {
            for (room, epoch) in unopened.intersection(&waiting) {
                // A failure is retried by the next check.
                let _ = rooms.release_unused(room, *epoch, 0).await;
            }
            (waiting, checks) = (unopened, checks.saturating_sub(1));
        }
    }
}

impl Registry {
    /// Releases a room that has ended, as soon as there is a leader.
    pub(super) async fn release_later(&self, room: &RoomId, epoch: Epoch, next_msn: u64) {
        loop {
            tokio::select! {
                () = sleep(RETRY_EVERY) => {}
                () = self.leaving.cancelled() => return,
            }
            if self.sees_leader() && self.release_unused(room, epoch, next_msn).await.is_ok() {
                return;
            }
        }
    }

    /// Releases a room that has no stream here, for an operator. Returns whether it was placed here.
    pub(crate) async fn discard(&self, room: &RoomId) -> bool {
        match self.own_grant(room, false).await {
            Ok(grant) => self.release_unused(room, grant.epoch, 0).await.unwrap_or(false),
            Err(_) => false,
        }
    }

    /// The grants that moved a room here, where it is not open.
    async fn unopened_takeovers(&self) -> Result<HashSet<(RoomId, Epoch)>, cluster::Error> {
        let (mut found, mut after) = (HashSet::new(), None);
        loop {
            let page = self.client.rooms(after.as_ref(), MAX_PAGE).await?;
            after = page.get(usize::from(MAX_PAGE) - 1).map(|last| last.room.clone());
            let unopened = page.into_iter().filter(|it| {
                it.home == self.node && it.epoch.0 != it.generation && self.get(&it.room).is_none()
            });
            found.extend(unopened.map(|grant| (grant.room, grant.epoch)));
            if after.is_none() {
                return Ok(found);
            }
        }
    }

    /// Releases the grant under `epoch` unless the room is open. Returns whether it did; an error is worth another
    /// try.
    async fn release_unused(
        &self,
        room: &RoomId,
        epoch: Epoch,
        next_msn: u64,
    ) -> Result<bool, cluster::Error> {
        let Ok(slot) = self.slot(room) else { return Ok(false) };
        let _turn = slot.gate.lock().await;
        let is_known = self.slots.get(room).is_some_and(|known| Arc::ptr_eq(&known, &slot));
        if !is_known || slot.room.lock().is_some() {
            return Ok(false);
        }
        let released = match self.client.release_at(room, epoch, next_msn).await {
            Ok(()) => Ok(true),
            Err(cluster::Error::Refused(Refusal::StaleEpoch { .. })) => Ok(false),
            Err(error) => Err(error),
        };
        if let Ok(true) = released {
            info!(%room, %epoch, "room without a stream released");
        }
        // A used epoch is remembered for as long as its grant may come back.
        if released.is_ok() || *slot.spent.lock() == Epoch(0) {
            self.slots.remove_if(room, |_, known| Arc::ptr_eq(known, &slot));
        }
        released
    }
}
