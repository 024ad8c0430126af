//! Source of a room's stream: its home, or the regional relay, an edge that passes the room on to the others of its
//! region.
//!
//! In: the regional relays that placement names, and how the one in use has done. Out: the node to subscribe to. A
//! relay serves all edges, but takes its own stream from the home alone ([`RelayRole`]): so the way from home to viewer
//! has at most one relay in it, and no two relays ever feed each other.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster::{NodeState, RoomWatch};
use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use wire::NodeId;

/// Time for which an edge stays with its home when a relay is there, and as much again by chance: after a move of the
/// room all its edges go to the new home, which learns from them what there was, and a new relay does not receive all
/// requests at once.
const TO_RELAY_AFTER: Duration = Duration::from_secs(1);
/// The same on the way back from a relay that works but is no longer named.
const TO_HOME_AFTER: Duration = Duration::from_millis(100);
/// Time for which a relay that failed is not asked again, and as much again by chance. Twice as long each time it
/// fails again, up to [`MAX_BACK_OFF`]: each try may cost viewers a second. A failure is forgotten once the relay
/// has worked for as long as it was avoided.
const FIRST_BACK_OFF: Duration = Duration::from_secs(10);
/// See [`FIRST_BACK_OFF`].
const MAX_BACK_OFF: Duration = Duration::from_secs(1280);
/// Interval of checks whether an avoided relay may be used again.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a first subscription waits to hear of a relay. Placement was just asked for the home, so the answer
/// is on its way.
const FIRST_PLACEMENT_TIMEOUT: Duration = Duration::from_millis(50);

/// A node and where its QUIC endpoint is.
pub(super) type Target = (NodeId, SocketAddr);

/// The role of this edge for a room: its stream may come through a relay, or go on to other edges, but never both.
#[derive(Debug, Default)]
pub(super) struct RelayRole {
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    /// Subscriptions to relays.
    through: usize,
    /// Edges that are served from here.
    behind: usize,
}

/// Keeps this edge in one of the two roles.
#[derive(Debug)]
pub(super) struct RoleGuard {
    role: Arc<RelayRole>,
    is_behind: bool,
}

impl RelayRole {
    /// Takes the stream through a relay, unless this edge passes it on itself.
    pub(super) fn use_relay(self: &Arc<Self>) -> Option<RoleGuard> {
        self.take(false)
    }

    /// Serves another edge, unless the stream comes through a relay itself.
    pub(super) fn serve_edge(self: &Arc<Self>) -> Option<RoleGuard> {
        self.take(true)
    }

    fn take(self: &Arc<Self>, is_behind: bool) -> Option<RoleGuard> {
        let mut counts = self.counts.lock();
        let Counts { through, behind } = &mut *counts;
        let (mine, other) = if is_behind { (behind, through) } else { (through, behind) };
        if *other > 0 {
            return None;
        }
        *mine += 1;
        drop(counts);
        Some(RoleGuard { role: Arc::clone(self), is_behind })
    }

    fn serves_others(&self) -> bool {
        self.counts.lock().behind > 0
    }
}

impl Drop for RoleGuard {
    fn drop(&mut self) {
        let mut counts = self.role.counts.lock();
        if self.is_behind {
            counts.behind -= 1;
        } else {
            counts.through -= 1;
        }
    }
}

/// A node that has failed as a source.
#[derive(Debug)]
pub(super) struct BackOff {
    relay: NodeId,
    until: Instant,
    /// Its length without jitter.
    time: Duration,
}

impl BackOff {
    /// The back-off after a failure, longer than `last` if that is recent.
    pub(super) fn again(last: Option<Self>, relay: NodeId, now: Instant) -> Self {
        Self::starting_at(FIRST_BACK_OFF, last, relay, now)
    }

    /// The same with another `first` length.
    pub(super) fn starting_at(
        first: Duration,
        last: Option<Self>,
        relay: NodeId,
        now: Instant,
    ) -> Self {
        let is_same = |last: &Self| last.relay == relay && now < last.until + last.time;
        let longer = |last: Self| base::Backoff::new(last.time, MAX_BACK_OFF).pause_after(1);
        let time = last.filter(is_same).map_or(first, longer);
        Self { relay, until: now + jittered(time), time }
    }

    pub(super) fn is_active(&self, now: Instant) -> bool {
        now < self.until
    }
}

/// The choice for one room.
pub(super) struct Choice {
    client: cluster::Client,
    watch: RoomWatch,
    role: Arc<RelayRole>,
    backed_off: Option<BackOff>,
    /// Time at which to change to another source.
    due: Option<Instant>,
}

impl Choice {
    pub(super) fn new(client: cluster::Client, watch: RoomWatch, role: Arc<RelayRole>) -> Self {
        Self { client, watch, role, backed_off: None, due: None }
    }

    /// The relay to begin with, if there is one.
    pub(super) async fn first(&mut self) -> Option<Target> {
        if self.watch.current().is_none() {
            let _ = timeout(FIRST_PLACEMENT_TIMEOUT, self.watch.changed()).await;
        }
        self.relay()
    }

    /// The relay to use now; none is the home.
    fn relay(&self) -> Option<Target> {
        let relay = self.watch.relay(self.client.region())?;
        let is_backed_off = |last: &BackOff| last.relay == relay && last.is_active(Instant::now());
        if relay == *self.client.node()
            || self.backed_off.as_ref().is_some_and(is_backed_off)
            || self.role.serves_others()
        {
            return None;
        }
        let nodes = self.client.nodes();
        let row = nodes.borrow().get(&relay).cloned()?;
        (row.state != NodeState::Down).then_some((relay, row.spec.addr))
    }

    /// Waits until the stream should come from another node than `used`, and returns that one. None is the home.
    /// Cancel-safe.
    pub(super) async fn other_than(&mut self, used: Option<&NodeId>) -> Option<Target> {
        loop {
            let relay = self.relay();
            let look = Instant::now() + CHECK_INTERVAL;
            if relay.as_ref().map(|(node, _)| node) == used {
                self.due = None;
                if self.watch.relay(self.client.region()).is_some() {
                    let _ = timeout_at(look, self.watch.relays_changed()).await;
                } else {
                    self.watch.relays_changed().await;
                }
                continue;
            }
            let after = if relay.is_some() { TO_RELAY_AFTER } else { TO_HOME_AFTER };
            let due = *self.due.get_or_insert_with(|| Instant::now() + jittered(after));
            if Instant::now() >= due {
                self.due = None;
                return relay;
            }
            sleep_until(due.min(look)).await;
        }
    }

    /// Avoids this relay for a while.
    pub(super) fn back_off(&mut self, relay: NodeId) {
        self.backed_off = Some(BackOff::again(self.backed_off.take(), relay, Instant::now()));
        self.due = None;
    }
}

/// Once to twice `time`, by chance, so that edges do not move in step.
pub(super) fn jittered(time: Duration) -> Duration {
    time.mul_f64(rand::rng().random_range(1.0..=2.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_off_doubles_after_each_failure() {
        let [one, other] = ["e1", "e2"].map(|id| NodeId::new(id).unwrap());
        let first = BackOff::again(None, one.clone(), Instant::now());
        let fails = |last: BackOff| {
            let next = last.until;
            BackOff::again(Some(last), one.clone(), next)
        };
        let last = (0..3).fold(first, |last, _| fails(last));
        assert_eq!(last.time, FIRST_BACK_OFF * 8);
        let last = (0..9).fold(last, |last, _| fails(last));
        assert_eq!(last.time, MAX_BACK_OFF);
        let now = last.until;
        assert_eq!(BackOff::again(Some(last), other, now).time, FIRST_BACK_OFF);
    }

    #[test]
    fn back_off_resets_after_a_stable_period() {
        let relay = NodeId::new("e1").unwrap();
        let first = BackOff::again(None, relay.clone(), Instant::now());
        let later = first.until + first.time;
        assert_eq!(BackOff::again(Some(first), relay, later).time, FIRST_BACK_OFF);
    }

    #[test]
    fn edge_uses_a_relay_or_serves_edges() {
        let role = Arc::<RelayRole>::default();
        let first = role.use_relay().unwrap();
        let second = role.use_relay().expect("two while one replaces the other");
        assert!(role.serve_edge().is_none(), "no second relay on the way");
        drop(first);
        assert!(role.serve_edge().is_none());
        drop(second);
        let served = role.serve_edge().unwrap();
        assert!(role.use_relay().is_none() && role.serves_others());
        drop(served);
        assert!(role.use_relay().is_some());
    }
}
