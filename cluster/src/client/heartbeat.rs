//! This node's place in the node table: registration and heartbeats.
//!
//! In: the node's row and load. Out: [`Registration`]. A leader that does not know the node's
//! incarnation is told the row first; a node that was removed for good stays out until it is added.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use wire::ClusterId;
use wire::control::{Disk, Refusal, Request, Response};

use super::Shared;
use super::link::Recipient;
use crate::Error;
use crate::leases::{HEARTBEAT_EVERY, LEASE};

/// Time limit for one heartbeat: a later answer is as good as none.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which a node that was removed for good asks again.
const REMOVED_INTERVAL: Duration = Duration::from_secs(10);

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
    let mut last_answer: Option<Instant> = None;
    loop {
        every.tick().await;
        match send_heartbeat(&shared).await {
            HeartbeatResult::Known => {
                last_answer = Some(Instant::now());
                mark_registered(&shared).await;
            }
            HeartbeatResult::Unknown => {
                // Only a leader says so.
                last_answer = Some(Instant::now());
                register(&shared).await;
            }
            HeartbeatResult::Removed => {
                mark_removed(&shared);
                tokio::time::sleep(REMOVED_INTERVAL).await;
            }
            HeartbeatResult::Failed => {}
        }
        if last_answer.is_none_or(|at| at.elapsed() > LEASE) {
            update_registration(&shared, |registration| registration.sees_leader = false);
        }
    }
}

/// Results of a heartbeat.
enum HeartbeatResult {
    Known,
    Unknown,
    Removed,
    Failed,
}

async fn send_heartbeat(shared: &Shared) -> HeartbeatResult {
    let request = Request::Heartbeat {
        node: shared.spec.id.clone(),
        incarnation: shared.spec.incarnation,
        load: shared.load.read(),
    };
    let link = &shared.link;
    // The next heartbeat is the retry, so that only a hint is followed here.
    for _ in 0..2 {
        let target = link.target(Recipient::Leader);
        match timeout(HEARTBEAT_TIMEOUT, link.attempt(&target, request.clone())).await {
            Ok(Ok(Ok(Response::Heartbeat { revision, .. }))) => {
                shared.leader_revision.store(revision, Ordering::Relaxed);
                link.note_leader(target);
                return HeartbeatResult::Known;
            }
            Ok(Ok(Err(Refusal::Unregistered))) => return HeartbeatResult::Unknown,
            Ok(Ok(Err(Refusal::Removed(_)))) => {
                link.note_leader(target);
                return HeartbeatResult::Removed;
            }
            Ok(Ok(Err(Refusal::NotLeader { hint }))) => {
                if !link.note_hint(&target, hint) {
                    return HeartbeatResult::Failed;
                }
            }
            // An empty control node, or one that restarts: another one may know the leader.
            Ok(Ok(Err(Refusal::Unavailable(why)))) => {
                link.note_failure(&target, why);
                return HeartbeatResult::Failed;
            }
            // The leader is there but cannot answer now.
            Ok(Ok(_)) => return HeartbeatResult::Failed,
            Ok(Err(error)) => {
                tracing::debug!(node = %target.0, %error, "heartbeat failed");
                link.note_failure(&target, String::new());
                return HeartbeatResult::Failed;
            }
            Err(_) => {
                link.note_failure(&target, String::new());
                return HeartbeatResult::Failed;
            }
        }
    }
    HeartbeatResult::Failed
}

async fn register(shared: &Shared) {
    let request = Request::Register { spec: shared.spec.clone() };
    match shared.link.request(request, Recipient::Leader).await {
        Ok(_) => {
            tracing::info!(node = %shared.spec.id, "registered with the control plane");
            mark_registered(shared).await;
        }
        Err(Error::Refused(Refusal::Removed(_))) => mark_removed(shared),
        Err(Error::Refused(refusal)) => {
            tracing::warn!(node = %shared.spec.id, %refusal, "registration rejected");
        }
        Err(error) => tracing::debug!(%error, "registration failed"),
    }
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
    match timeout(HEARTBEAT_TIMEOUT, shared.link.attempt(&leader, Request::Probe)).await {
        Ok(Ok(Ok(Response::Probe(Disk::Member { cluster, .. })))) => Some(cluster),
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
