//! Placement's answer for a room, asked for until it is final.
//!
//! In: a room that is requested here. Out: the grant that holds, this node's or another's. Never one under which
//! the room was open here before: no URL may name two contents.

use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::Grant;
use rand::RngExt as _;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};
use wire::links::within;
use wire::{Epoch, NodeId, RoomId};

use super::Registry;
use base::{Backoff, Refusal};

/// Time for which a push is held while placement is settling.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The same at a node that has been without a leader for longer than that. It is probably cut off, and the encoder
/// should try another origin.
const ISOLATED_TIMEOUT: Duration = Duration::from_secs(1);

/// The first pause between two tries to place a room; doubles, each drawn from half to all.
const FIRST_PAUSE: Duration = Duration::from_millis(50);

/// Time for the leader to name the home of a room that a subscriber expects here.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);

impl Registry {
    /// The grant by which this node is the home. The caller may have heard of it sooner than the control node that
    /// is asked here, which is behind when it has just started: then the leader is asked.
    pub(super) async fn own_grant(
        &self,
        room: &RoomId,
        is_told: bool,
    ) -> Result<Grant, Option<Grant>> {
        let near = self.client.locate(room).await.map_err(|_| None)?.placement;
        let is_here = |grant: &Grant| grant.home == self.node;
        if !is_told || near.as_ref().is_some_and(is_here) {
            return near.clone().filter(is_here).ok_or(near);
        }
        let patience = || self.client.patience(LEADER_TIMEOUT);
        let first = within(LEADER_TIMEOUT, patience, self.client.locate_first(room)).await;
        let placed = first.ok().and_then(Result::ok).map_or(near, |location| location.placement);
        placed.clone().filter(is_here).ok_or(placed)
    }

    /// Claims the room, trying again for as long as a push is held.
    pub(super) async fn place(
        &self,
        room: &RoomId,
        ingest: Option<&NodeId>,
        spent: Epoch,
    ) -> Result<Grant, Refusal> {
        let is_isolated = !self.sees_leader() && self.client.state_age() > PLACEMENT_TIMEOUT;
        let limit = if is_isolated { ISOLATED_TIMEOUT } else { PLACEMENT_TIMEOUT };
        let give_up = Instant::now() + limit;
        let mut backoff = Backoff::new(FIRST_PAUSE, PLACEMENT_TIMEOUT);
        loop {
            let pause = backoff.next_pause();
            match tokio::time::timeout_at(give_up, self.claim_anew(room, ingest, spent)).await {
                Ok(Ok(grant)) => return Ok(grant),
                Ok(Err(error)) if error.is_retryable() && Instant::now() + pause < give_up => {
                    debug!(%room, %error, "room not placed yet");
                    let half = pause / 2;
                    let jitter = rand::rng().random_range(Duration::ZERO..=half);
                    sleep(half + jitter).await;
                }
                Ok(Err(error)) => {
                    warn!(%room, %error, "room cannot be placed");
                    return Err(unplaced(room, is_isolated));
                }
                Err(_) => {
                    warn!(%room, "control plane timed out");
                    return Err(unplaced(room, is_isolated));
                }
            }
        }
    }

    /// Claims the room: by a claim, the leader says what holds now. A grant under an epoch that is spent
    /// is given back first: no URL may name two contents.
    async fn claim_anew(
        &self,
        room: &RoomId,
        ingest: Option<&NodeId>,
        spent: Epoch,
    ) -> Result<Grant, cluster::Error> {
        let watched = self.watch(room).current().and_then(|location| location.placement);
        if let Some(grant) = watched.filter(|grant| self.is_new_takeover(grant, spent)) {
            return Ok(grant);
        }
        let Some(ingest) = ingest else {
            let unknown = || wire::control::Refusal::UnknownRoom(room.clone());
            let placed = self.own_grant(room, true).await.map_or_else(|other| other, Some);
            let grant = placed.filter(|grant| grant.epoch > spent).ok_or_else(unknown)?;
            let is_held = grant.home != self.node
                || self.is_new_takeover(&grant, spent)
                || self.client.confirm(room, grant.epoch).await?;
            return if is_held { Ok(grant) } else { Err(unknown().into()) };
        };
        let grant = self.client.claim(room, ingest).await?;
        if grant.home != self.node || grant.epoch > spent {
            return Ok(grant);
        }
        info!(%room, epoch = %grant.epoch, "releasing stale grant");
        self.client.release(room, grant.epoch).await?;
        self.client.claim(room, ingest).await
    }

    /// Whether `grant` moves a room here under an epoch that this node cannot have used. It then needs no confirmation,
    /// for which viewers would wait two round trips; if it is outdated, a later epoch replaces it as usual.
    fn is_new_takeover(&self, grant: &Grant, spent: Epoch) -> bool {
        let used = spent.0.max(self.forgotten.load(Ordering::Acquire)).max(grant.generation);
        let is_unused = |joined_at| grant.epoch.0 > used.max(joined_at);
        grant.home == self.node
            && self.sees_leader()
            && self.client.joined_at().is_some_and(is_unused)
    }
}

fn unplaced(room: &RoomId, is_isolated: bool) -> Refusal {
    let advice = if is_isolated { "try another origin, or later" } else { "try again in a moment" };
    Refusal::unavailable(format!("{room} cannot be placed now; {advice}"))
}
