//! Detours: a room taken through another edge while the path to its home is cut or too slow.
//!
//! In: the node table, and whether the home responds. Out: a [`Session`] at the first candidate that receives the room
//! whole. Any edge serves as a relay on request, so a detour needs no decision of the control plane, which may be behind
//! the same bad link.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::{NodeState, Roles};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use media::feed::Feed;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use wire::NodeId;
use wire::control::NodeInfo;
use wire::replica::Resume;
use wire::version::V0_2;

use super::choice::{BackOff, Target};
use super::downlink::{self, Meter, Rates};
use super::session::{self, Route, Session};
use super::{Inner, Phase, Slot};

/// Candidates of this edge's region, and as many of other regions, whose paths differ more.
const CANDIDATES: usize = 2;
/// Head start of each candidate before the next is tried too.
const HEAD_START: Duration = Duration::from_millis(600);
/// Interval of checks whether a detour is needed.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Pause after all candidates have failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Time limit for a connection to the home.
const DIAL_TIMEOUT: Duration = Duration::from_millis(1500);
/// Silence of all control nodes after which a room whose home is unknown is requested from other edges.
const CONTROL_SILENCE: Duration = Duration::from_secs(3);
/// Time for which a room is suspended before a detour is sought; the link may recover.
const SUSPENDED_FOR: Duration = Duration::from_secs(1);
/// First pause of detours after they have shared a full downlink; each attempt delays the rooms that play.
const FULL_DOWNLINK_PAUSE: Duration = Duration::from_secs(60);

/// Reasons for a detour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The home does not respond.
    Cut,
    /// The home has suspended the room.
    Slow,
}

/// Detours that have not helped with a slow path.
#[derive(Debug, Default)]
pub(super) struct SlowDetours {
    /// Edges whose link to this one had no spare capacity either. Bounded by the node table.
    edges: Mutex<HashMap<NodeId, BackOff>>,
    /// Avoids all edges, because the bottleneck is this edge's downlink.
    all: Mutex<Option<BackOff>>,
    /// Held while the downlink is observed.
    observing: Arc<tokio::sync::Mutex<()>>,
    turns: Turns,
}

/// Rooms that may begin a detour: one, and more while the downlink shows no harm. All at once would displace the rooms
/// that play before there is a verdict.
#[derive(Debug)]
struct Turns(Semaphore);

impl Default for Turns {
    fn default() -> Self {
        Self(Semaphore::new(1))
    }
}

impl Turns {
    fn set(&self, turns: usize) {
        self.0.forget_permits(usize::MAX);
        self.0.add_permits(turns);
    }
}

impl SlowDetours {
    pub(super) fn avoid(&self, node: &NodeId) {
        let (mut slow, now) = (self.edges.lock(), Instant::now());
        if !slow.get(node).is_some_and(|last| last.is_active(now)) {
            let next = BackOff::again(slow.remove(node), node.clone(), now);
            slow.insert(node.clone(), next);
        }
    }

    fn avoid_all(&self, own: NodeId) {
        let mut all = self.all.lock();
        *all = Some(BackOff::starting_at(FULL_DOWNLINK_PAUSE, all.take(), own, Instant::now()));
    }

    pub(super) fn is_avoided(&self, node: &NodeId) -> bool {
        let is_active = |last: &BackOff| last.is_active(Instant::now());
        self.all.lock().as_ref().is_some_and(is_active)
            || self.edges.lock().get(node).is_some_and(is_active)
    }
}

/// Has all detours around slow paths end if the one that has just begun shares the downlink with them.
fn observe_downlink(inner: &Arc<Inner>, before: Rates) {
    let Ok(guard) = Arc::clone(&inner.slow_detours.observing).try_lock_owned() else { return };
    let edge = Arc::clone(inner);
    inner.tasks.spawn(inner.shutdown.clone().run_until_cancelled_owned(async move {
        // A direct path that all rooms have left loses its rate too, but nothing is displaced.
        let is_direct = |slot: &Slot| {
            matches!(*slot.phase.borrow(), Phase::Serving(_)) && !slot.is_on_detour.load(Ordering::Relaxed)
        };
        let turns = &edge.slow_detours.turns;
        let allow = |more: usize| turns.set(more.min(edge.rooms.len()));
        let is_full = downlink::is_full(edge.links.endpoint(), &before, allow).await;
        if is_full && edge.rooms.iter().any(|slot| is_direct(&slot)) {
            warn!("the downlink of this edge is full; detours are paused; add capacity or another edge");
            edge.slow_detours.avoid_all(edge.client.node().clone());
            // The detours take a moment to end.
            sleep(RETRY_PAUSE).await;
        } else {
            turns.set(edge.rooms.len());
        }
        drop(guard);
        // Rooms that have waited have got their turns.
        turns.set(1);
    }));
}

/// Time for which a candidate of this wire version leaves others to go first; none if it is of no use. Edges of 0.1
/// deliver almost nothing on a lossy link and cannot suspend rooms, so they are the last resort for a cut path.
fn further_wait(cause: Cause, version: u16) -> Option<Duration> {
    match cause {
        _ if version >= V0_2 => Some(Duration::ZERO),
        Cause::Cut => Some(HEAD_START * 2 * CANDIDATES as u32),
        Cause::Slow => None,
    }
}

/// A search for a detour for one room.
pub(super) struct Search {
    pub(super) inner: Arc<Inner>,
    pub(super) slot: Arc<Slot>,
    pub(super) feed: Feed,
    pub(super) resume: Option<Resume>,
    pub(super) cause: Cause,
}

impl Search {
    /// Waits until a detour is needed and one is found.
    pub(super) async fn run(self) -> Session {
        loop {
            let meter =
                (self.cause == Cause::Slow).then(|| Meter::start(self.inner.links.endpoint()));
            if self.is_needed().await {
                let turn = match self.cause {
                    Cause::Slow => self.inner.slow_detours.turns.0.acquire().await.ok(),
                    Cause::Cut => None,
                };
                let before = meter.as_ref().map(Meter::rates);
                let is_wanted = |session: &Session| {
                    let is_held_back =
                        self.cause == Cause::Slow && self.slot.standing.is_held_back();
                    !is_held_back && !session.relay.iter().any(|node| self.avoids(node))
                };
                // Boxed: every name without a stream has a search that only sleeps.
                if let Some(session) = Box::pin(self.race()).await.filter(is_wanted) {
                    turn.into_iter().for_each(SemaphorePermit::forget);
                    before.into_iter().for_each(|before| observe_downlink(&self.inner, before));
                    return session;
                }
                drop(turn);
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn is_needed(&self) -> bool {
        sleep(if self.cause == Cause::Slow { SUSPENDED_FOR } else { CHECK_INTERVAL }).await;
        // Otherwise edges that all lack the home would keep requesting the room from each other.
        if *self.slot.holders.borrow() <= self.slot.guests.load(Ordering::Relaxed) {
            return false;
        }
        let home = self.slot.home.lock().clone();
        match (self.cause, &home) {
            (Cause::Slow, _) => !self.slot.standing.is_held_back(),
            (Cause::Cut, None) => self.inner.client.silence() > CONTROL_SILENCE,
            (Cause::Cut, Some((node, address))) => {
                let dial = Box::pin(self.inner.links.get(node, *address));
                let is_cut = match timeout(DIAL_TIMEOUT, dial).await {
                    Ok(Ok(peer)) => !Box::pin(peer.is_responsive()).await,
                    _ => true,
                };
                is_cut && *self.slot.home.lock() == home
            }
        }
    }

    fn avoids(&self, node: &NodeId) -> bool {
        self.cause == Cause::Slow && self.inner.slow_detours.is_avoided(node)
    }

    /// The session of the first candidate that accepts.
    async fn race(&self) -> Option<Session> {
        let attempt = |(place, target): (u32, Target)| async move {
            sleep(HEAD_START * place).await;
            let peer = self.inner.links.get(&target.0, target.1).await.ok()?;
            sleep(further_wait(self.cause, peer.version())?).await;
            let (inner, slot) = (Arc::clone(&self.inner), Arc::clone(&self.slot));
            let (node, route) = (target.0.clone(), Route::Detour(self.cause));
            let opened = session::open(inner, slot, self.feed.clone(), self.resume, route, target);
            opened.await.inspect_err(|error| debug!(%node, %error, "no detour")).ok()
        };
        let mut attempts: FuturesUnordered<_> = (0..).zip(self.candidates()).map(attempt).collect();
        loop {
            if let Some(session) = attempts.next().await? {
                return Some(session);
            }
        }
    }

    /// Other edges, from this region and from other regions in turn. All rooms of this edge use the same order, and
    /// each edge has its own.
    fn candidates(&self) -> Vec<Target> {
        let client = &self.inner.client;
        let home = self.slot.home.lock().clone().map(|(node, _)| node);
        let is_usable = |row: &&NodeInfo| {
            let id = &row.spec.id;
            row.state == NodeState::Up
                && row.spec.roles.has(Roles::EDGE)
                && id != client.node()
                && Some(id) != home.as_ref()
                && !self.avoids(id)
        };
        let table = client.nodes().borrow().clone();
        let mut edges: Vec<_> = table.up().filter(is_usable).map(|row| &row.spec).collect();
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        edges.sort_by_cached_key(|spec| hasher.hash_one((client.node(), &spec.id)));
        let (near, far): (Vec<_>, Vec<_>) =
            edges.into_iter().partition(|spec| spec.region == *client.region());
        let in_turn = (0..2 * CANDIDATES).flat_map(|place| [near.get(place), far.get(place)]);
        in_turn.flatten().take(2 * CANDIDATES).map(|spec| (spec.id.clone(), spec.addr)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_edge_is_the_last_resort() {
        let last_place = HEAD_START * (2 * CANDIDATES as u32 - 1);
        assert!(further_wait(Cause::Cut, 3).unwrap() > last_place);
        assert_eq!(further_wait(Cause::Slow, 3), None);
        for cause in [Cause::Cut, Cause::Slow] {
            assert_eq!(further_wait(cause, V0_2), Some(Duration::ZERO));
        }
    }
}
