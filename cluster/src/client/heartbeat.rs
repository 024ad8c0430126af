//! This node's place in the node table: registration and heartbeats.
//!
//! In: the node's row and load. Out: [`Registration`]. A leader that does not know the node's
//! incarnation is told the row first; a node that was removed for good stays out until it is added.
//!
//! A distant node must renew its lease as regularly as a near one, and reach a new leader before that one's grace
//! time ends. So its heartbeats overlap, each on its own stream, and go to all control nodes while the leader is
//! silent.
//!
//! A node that sends but does not receive must lose its rooms. So on a connection that has fallen silent it sends
//! probes, which renew nothing.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::{self, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval};
use wire::control::{Disk, Refusal, Request, Response};
use wire::{ClusterId, NodeId};

use super::Shared;
use super::link::{ControlLink, Recipient, Target};
use crate::Error;
use crate::leases::{HEARTBEAT_EVERY, LEASE};

/// Silence of the leader after which heartbeats go to all control nodes.
const SEARCH_AFTER: Duration = Duration::from_millis(750);
/// Allowance for round trips from which a node counts as distant: that of a round trip of 25 ms.
const DISTANT: Duration = Duration::from_millis(100);
/// Interval at which a distant node sends a heartbeat to all control nodes, so that it is connected to the next
/// leader already. With a shorter one, a single dead control node would raise the alert on failed dials everywhere.
const CONNECT_EVERY: Duration = Duration::from_secs(10);
/// Time without a leader after which unreachable control nodes are logged, and the interval of that warning.
const WARN_AFTER: Duration = Duration::from_secs(5);
const WARN_EVERY: Duration = Duration::from_secs(60);
/// Interval at which a node that was removed for good asks again.
const REMOVED_INTERVAL: Duration = Duration::from_secs(10);

const FURTHER_ROLES: &str = "node.roles has a role that its certificate does not permit; see \"Change \
                             a node's roles\" in docs/operate/fleets.md";

/// Registration of a node with the control plane.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Registration {
    /// Whether a leader has the node in its table.
    pub is_registered: bool,
    /// Whether a leader answered within the last lease. A home that cannot reach the leader keeps
    /// its rooms but takes no new one.
    pub sees_leader: bool,
    /// Whether the node was removed from the cluster for good.
    pub is_removed: bool,
    /// Whether the control store of this process is of a former membership: it must be deleted before the node can
    /// vote again.
    pub has_stale_store: bool,
    /// The cluster, as its leader names it.
    pub cluster: Option<ClusterId>,
}

/// Registers and heartbeats for as long as the client lives.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut every = interval(HEARTBEAT_EVERY);
    every.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut in_flight = InFlight::default();
    // At most one request that a response calls for. It may take longer than a lease, so heartbeats continue beside it.
    let mut follow_up = JoinSet::new();
    let mut registered_at = Instant::now();
    let mut leader_seen = Instant::now();
    let mut next_connect = Instant::now();
    let mut next_warning = Instant::now();
    loop {
        let result = tokio::select! {
            biased;
            Some(ended) = follow_up.join_next() => {
                registered_at = ended.ok().flatten().unwrap_or(registered_at);
                continue;
            }
            Some(result) = in_flight.next() => result,
            now = every.tick() => {
                let allowance = shared.link.patience(Duration::ZERO);
                let silence = leader_seen.elapsed();
                let to_all = silence > SEARCH_AFTER || (allowance >= DISTANT && now >= next_connect);
                if to_all {
                    next_connect = now + CONNECT_EVERY;
                }
                for target in recipients(&shared.link, to_all) {
                    in_flight.send(&shared, target, allowance);
                }
                if silence > LEASE + allowance {
                    update_registration(&shared, |registration| registration.sees_leader = false);
                }
                if silence > WARN_AFTER + allowance
                    && now >= next_warning
                    && let Some(errors) = shared.link.unreachable()
                {
                    tracing::warn!(errors, "no leader reachable; check cluster.control and firewalls");
                    next_warning = now + WARN_EVERY;
                }
                continue;
            }
        };
        match result {
            HeartbeatResult::Known if follow_up.is_empty() => {
                let shared = Arc::clone(&shared);
                follow_up.spawn(async move {
                    mark_registered(&shared).await;
                    None
                });
            }
            HeartbeatResult::Unknown { sent } if follow_up.is_empty() && sent >= registered_at => {
                follow_up.spawn(register(Arc::clone(&shared)));
            }
            HeartbeatResult::Removed => {
                follow_up.shutdown().await;
                mark_removed(&shared);
                in_flight = InFlight::default();
                tokio::time::sleep(REMOVED_INTERVAL).await;
            }
            _ => {}
        }
        if !matches!(result, HeartbeatResult::Received | HeartbeatResult::Failed) {
            leader_seen = Instant::now();
        }
    }
}

/// The presumed leader, and the other control nodes if `to_all`.
fn recipients(link: &ControlLink, to_all: bool) -> Vec<Target> {
    let leader = link.target(Recipient::Leader);
    let mut targets = if to_all { link.targets() } else { Vec::new() };
    targets.retain(|(node, _)| *node != leader.0);
    targets.push(leader);
    targets
}

/// Heartbeats that wait for their responses.
#[derive(Default)]
struct InFlight {
    tasks: JoinSet<HeartbeatResult>,
    recipients: HashMap<task::Id, NodeId>,
}

impl InFlight {
    /// Sends a heartbeat or a probe, unless more wait at `target` than its round trips explain: on a LAN that is one,
    /// so that a slow leader receives no additional load.
    fn send(&mut self, shared: &Arc<Shared>, target: Target, allowance: Duration) {
        let is_silent = shared.link.links().is_silent(&target.0);
        let waiting = self.recipients.values().filter(|node| **node == target.0).count();
        if waiting as u128 > allowance.as_millis() / HEARTBEAT_EVERY.as_millis() {
            return;
        }
        let (shared, node) = (Arc::clone(shared), target.0.clone());
        let task = self.tasks.spawn(async move {
            match is_silent {
                true => send_probe(&shared, target).await,
                false => send_heartbeat(&shared, target).await,
            }
        });
        self.recipients.insert(task.id(), node);
    }

    /// The next result; none if no heartbeat waits. Cancel-safe.
    async fn next(&mut self) -> Option<HeartbeatResult> {
        let ended = self.tasks.join_next_with_id().await?;
        let (id, result) = ended.unwrap_or_else(|error| (error.id(), HeartbeatResult::Failed));
        self.recipients.remove(&id);
        Some(result)
    }
}

/// Results of a heartbeat.
#[derive(Clone, Copy)]
enum HeartbeatResult {
    Known,
    /// The leader did not know the node. A registration after `sent` has changed that.
    Unknown {
        sent: Instant,
    },
    Removed,
    /// A response that renews nothing.
    Received,
    Failed,
}

async fn send_probe(shared: &Shared, target: Target) -> HeartbeatResult {
    let Err(error) = shared.link.attempt(&target, Request::Probe).await else {
        return HeartbeatResult::Received;
    };
    note_failure(shared, target, &error)
}

fn note_failure(shared: &Shared, target: Target, error: &wire::Error) -> HeartbeatResult {
    tracing::debug!(node = %target.0, %error, "heartbeat failed");
    shared.link.note_unreachable(&target, error);
    if shared.link.knows_leader() {
        shared.unresponsive.send_replace(Some(target.0));
    }
    HeartbeatResult::Failed
}

async fn send_heartbeat(shared: &Shared, mut target: Target) -> HeartbeatResult {
    let request = Request::Heartbeat {
        node: shared.spec.id.clone(),
        incarnation: shared.spec.incarnation,
        load: shared.load.read(),
    };
    let (link, sent) = (&shared.link, Instant::now());
    // The next heartbeat is the retry, so that only a hint is followed here.
    for _ in 0..2 {
        match link.attempt(&target, request.clone()).await {
            Ok(Ok(Response::Heartbeat { revision, .. })) => {
                shared.leader_revision.store(revision, Ordering::Relaxed);
                shared.joined_at.get_or_init(|| revision);
                shared.currency.lock().note_leader(revision, Instant::now());
                link.note_leader(target);
                return HeartbeatResult::Known;
            }
            Ok(Err(Refusal::Unregistered)) => {
                link.note_leader(target);
                return HeartbeatResult::Unknown { sent };
            }
            Ok(Err(Refusal::Removed(_))) => {
                link.note_leader(target);
                return HeartbeatResult::Removed;
            }
            Ok(Err(Refusal::NotLeader { hint })) => {
                compare_revision(shared, &target).await;
                // The hint of any other node may be older than a response of the leader.
                if target != link.target(Recipient::Leader) || !link.note_hint(&target, hint) {
                    return HeartbeatResult::Received;
                }
                target = link.target(Recipient::Leader);
                // A voter that receives nothing still gets this hint from its own member.
                if link.links().is_silent(&target.0) {
                    return send_probe(shared, target).await;
                }
            }
            // An empty control node, or one that restarts: another one may know the leader.
            Ok(Err(Refusal::Unavailable(why))) => {
                link.note_failure(&target, why);
                return HeartbeatResult::Received;
            }
            // The leader is there but cannot answer now.
            Ok(_) => return HeartbeatResult::Received,
            Err(error) => return note_failure(shared, target, &error),
        }
    }
    HeartbeatResult::Failed
}

/// Without a leader, notes how far another control node has come, so that the watch leaves one that is behind it.
async fn compare_revision(shared: &Shared, target: &Target) {
    let Registration { is_registered, sees_leader, .. } = *shared.registration.borrow();
    // Any control node has answered this since the first release.
    let request = Request::Rooms { after: None, limit: 0 };
    if is_registered
        && !sees_leader
        && let Ok(Ok(Response::Rooms { revision, .. })) = shared.link.attempt(target, request).await
    {
        shared.leader_revision.fetch_max(revision, Ordering::Relaxed);
    }
}

/// Returns the time of the registration, if it succeeded.
async fn register(shared: Arc<Shared>) -> Option<Instant> {
    let request = Request::Register { spec: shared.spec.clone() };
    match shared.link.request(request, Recipient::Leader).await {
        Ok(_) => {
            tracing::info!(node = %shared.spec.id, "registered with the control plane");
            let at = Instant::now();
            mark_registered(&shared).await;
            return Some(at);
        }
        Err(Error::Refused(Refusal::Removed(_))) => mark_removed(&shared),
        Err(Error::Refused(refusal)) => {
            let why = match refusal {
                Refusal::Forbidden(_) => FURTHER_ROLES.to_owned(),
                other => other.to_string(),
            };
            if shared.rejection.lock().replace(why.clone()).as_ref() != Some(&why) {
                tracing::warn!(node = %shared.spec.id, refusal = why, "registration rejected");
            }
            update_registration(&shared, |registration| registration.is_registered = false);
        }
        Err(error) => tracing::debug!(%error, "registration failed"),
    }
    None
}

/// Takes note of an answer by a leader that has the node in its table.
async fn mark_registered(shared: &Shared) {
    let known = *shared.registration.borrow();
    // After a time without a leader the cluster may have been restored, which gives it another id.
    let cluster = match known.cluster.filter(|_| known.sees_leader) {
        Some(cluster) => Some(cluster),
        None => cluster_id(shared).await,
    };
    update_registration(shared, |registration| {
        *registration = Registration {
            is_registered: true,
            sees_leader: true,
            is_removed: false,
            cluster,
            ..*registration
        };
    });
}

/// Asks the leader for the id of its cluster.
async fn cluster_id(shared: &Shared) -> Option<ClusterId> {
    let leader = shared.link.target(Recipient::Leader);
    match shared.link.attempt(&leader, Request::Probe).await {
        Ok(Ok(Response::Probe(Disk::Member { cluster, .. }))) => Some(cluster),
        _ => None,
    }
}

fn mark_removed(shared: &Shared) {
    if !shared.registration.borrow().is_removed {
        tracing::warn!(
            node = %shared.spec.id,
            "node was removed from the cluster; add it again with `tidewater cluster add`"
        );
    }
    update_registration(shared, |registration| {
        let has_stale_store = registration.has_stale_store;
        *registration =
            Registration { is_removed: true, has_stale_store, ..Registration::default() };
    });
}

pub(super) fn update_registration(shared: &Shared, change: impl FnOnce(&mut Registration)) {
    shared.registration.send_if_modified(|registration| {
        let before = *registration;
        change(registration);
        *registration != before
    });
    let sees_leader = shared.registration.borrow().sees_leader;
    shared.link.metrics.leader_seen.set(i64::from(sees_leader));
}
