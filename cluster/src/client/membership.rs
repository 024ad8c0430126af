//! Check for a control store of a former membership.
//!
//! In: the raft id in this process's control store, and the members that the leader lists. Out:
//! [`Registration::has_stale_store`]. A node that was removed and kept its store never votes again, and without this
//! check its own log would not say why.
//!
//! [`Registration::has_stale_store`]: super::Registration::has_stale_store

use std::sync::Arc;
use std::time::Duration;

use wire::NodeId;
use wire::control::{ClusterStatus, Disk, Refusal, Request, Response};

use super::link::Recipient;
use super::{Shared, heartbeat};
use crate::Error;
use crate::server::Core;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Checks for as long as the client lives. Returns at once on a node without the control role.
pub(super) async fn run(shared: Arc<Shared>) {
    let me = &shared.spec.id;
    let Some(core) = shared.link.local(me).cloned() else { return };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(has_stale_store) = check(&shared, &core, me).await else { continue };
        if has_stale_store && !shared.registration.borrow().has_stale_store {
            tracing::warn!(
                node = %me,
                "the control store is of a former membership; stop this node, delete control.redb alone in its \
                 data folder, start it, and `tidewater cluster add` it"
            );
        }
        heartbeat::update_registration(&shared, |registration| {
            registration.has_stale_store = has_stale_store;
        });
    }
}

/// One check. None while the answer is unknown.
async fn check(shared: &Shared, core: &Core, me: &NodeId) -> Option<bool> {
    let Ok(Response::Probe(disk)) = core.handle(me, Request::Probe).await else { return None };
    let Ok(Response::Status(own)) = core.handle(me, Request::Status).await else {
        return Some(false);
    };
    if own.leader.is_some() {
        return Some(false);
    }
    let registration = *shared.registration.borrow();
    if !registration.sees_leader && !registration.is_removed {
        return None;
    }
    match shared.link.request(Request::Status, Recipient::LeaderFirst).await {
        Ok(Response::Status(status)) if status.leader.is_some() => Some(is_stale(disk, &status)),
        Err(Error::Refused(Refusal::Removed(_))) => Some(matches!(disk, Disk::Member { .. })),
        _ => None,
    }
}

/// Whether the raft id in `disk` is missing among the members.
fn is_stale(disk: Disk, status: &ClusterStatus) -> bool {
    let Disk::Member { cluster, raft_id } = disk else { return false };
    let is_member = status.members.iter().any(|member| member.raft_id == raft_id);
    cluster != status.cluster || !is_member
}
