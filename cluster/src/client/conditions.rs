//! Nodes that should get no new work: this one's [`Conditions`] to the leader, and those of all nodes back.
//!
//! In: the conditions that the roles set. Out: the table that routing and `cluster status` read. A leader of a build
//! before [`Conditions::SINCE`] is told that all CPU is in use instead, which its placement avoids too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use wire::NodeId;
use wire::control::{Conditions, Request, Response};

use super::link::Recipient;
use super::{Client, Shared};
use crate::leases::CONDITIONS_LEASE;

/// Interval of exchanges; a change of this node's conditions is sent at once.
const EXCHANGE_EVERY: Duration = Duration::from_secs(1);
/// Time limit for an exchange.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(3);

/// The nodes that have a condition.
pub type ConditionTable = Arc<BTreeMap<NodeId, Conditions>>;

/// Exchanges for as long as the client lives.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut own = shared.own_conditions.subscribe();
    let mut received = Instant::now();
    loop {
        // Either ends the pause.
        let _ = timeout(EXCHANGE_EVERY, own.changed()).await;
        let conditions = *own.borrow_and_update();
        let table = timeout(EXCHANGE_TIMEOUT, exchange(&shared, conditions)).await.ok().flatten();
        if table.is_some() {
            received = Instant::now();
        }
        if table.is_some() || received.elapsed() > CONDITIONS_LEASE {
            *shared.conditions.lock() = Arc::new(table.into_iter().flatten().collect());
        }
    }
}

async fn exchange(shared: &Shared, conditions: Conditions) -> Option<Vec<(NodeId, Conditions)>> {
    // The heartbeats find the leader.
    if !shared.registration.borrow().sees_leader {
        return None;
    }
    let (link, leader) = (&shared.link, shared.link.target(Recipient::Leader));
    let is_supported = link.local(&leader.0).is_some()
        || link.links().get(&leader.0, leader.1).await.ok()?.version() >= Conditions::SINCE;
    shared.load.reports_full.store(!is_supported && !conditions.is_empty(), Ordering::Relaxed);
    if !is_supported {
        return None;
    }
    match link.attempt(&leader, Request::Conditions { conditions }).await {
        Ok(Ok(Response::Conditions(table))) => Some(table),
        response => {
            tracing::debug!(node = %leader.0, ?response, "conditions not exchanged");
            None
        }
    }
}

impl Client {
    /// Sets the reasons why this node should get no new work.
    pub fn set_conditions(&self, conditions: Conditions) {
        let own = &self.shared.own_conditions;
        own.send_if_modified(|own| std::mem::replace(own, conditions) != conditions);
    }

    /// The nodes that have a condition, about a second old. Empty without a leader, or under one of an older build.
    #[must_use]
    pub fn conditions(&self) -> ConditionTable {
        Arc::clone(&self.shared.conditions.lock())
    }
}
