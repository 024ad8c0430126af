//! What each peer may request: the nodes that were removed, and the roles that a node is permitted.
//!
//! A node's hello and its registration only claim roles. Those that count are in its certificate. For a certificate
//! without any, they are the roles with which the cluster knows the node.

use std::collections::HashSet;
use std::sync::{OnceLock, RwLock};

use prometheus::IntCounterVec;

use super::{read, write};
use crate::NodeId;
use crate::control::Roles;
use crate::permissions::{Denied, Guarded, Requester};

/// The roles of a node of which nothing is known.
const LEAST: Roles = Roles::EDGE.with(Roles::TRANSCODE);

/// Finds the roles with which the cluster knows a node.
pub type KnownRoles = Box<dyn Fn(&NodeId) -> Option<Roles> + Send + Sync>;

/// Limits by role that are in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoleLimits {
    /// Whether the cluster records, for which its origins and edges need more.
    pub records: bool,
}

/// What an endpoint knows of the rights of its peers.
pub struct Roster {
    /// Bounded by the replicated state.
    removed: RwLock<HashSet<NodeId>>,
    limits: RwLock<Option<RoleLimits>>,
    known: OnceLock<KnownRoles>,
    refused: IntCounterVec,
}

impl Roster {
    pub(super) fn new(refused: IntCounterVec) -> Self {
        let (removed, limits, known) = Default::default();
        Self { removed, limits, known, refused }
    }

    /// Turns the limits by role on or off.
    pub fn set_limits(&self, limits: Option<RoleLimits>) {
        *write(&self.limits) = limits;
    }

    /// Whether they are on.
    #[must_use]
    pub fn has_limits(&self) -> bool {
        read(&self.limits).is_some()
    }

    /// Sets the source of roles for certificates without any. The first one stays.
    pub fn follow(&self, known: KnownRoles) {
        let _ = self.known.set(known);
    }

    /// Whether the node was removed from the cluster.
    #[must_use]
    pub fn is_removed(&self, node: &NodeId) -> bool {
        read(&self.removed).contains(node)
    }

    pub(super) fn change_removed(&self, change: impl FnOnce(&mut HashSet<NodeId>)) {
        change(&mut write(&self.removed));
    }

    /// The roles that a node with the `certified` ones is permitted; none without limits.
    pub(super) fn roles(&self, node: &NodeId, certified: Option<Roles>) -> Option<Roles> {
        let limits = (*read(&self.limits))?;
        let roles = certified.or_else(|| self.known.get()?(node)).unwrap_or(LEAST);
        let roles = Roles(roles.0 & !Roles::RECORDER.0);
        let records = limits.records && (roles.has(Roles::ORIGIN) || roles.has(Roles::EDGE));
        Some(if records { roles.with(Roles::RECORDER) } else { roles })
    }

    pub(super) fn authorize(
        &self,
        node: &NodeId,
        certified: Option<Roles>,
        request: &impl Guarded,
    ) -> Result<(), Denied> {
        if self.is_removed(node) {
            self.refused.with_label_values(&["removed"]).inc();
            return Err(Denied::Removed(node.clone()));
        }
        let Some(roles) = self.roles(node, certified) else { return Ok(()) };
        let rule = request.rule(Requester { node, roles });
        if rule.permits(roles) {
            return Ok(());
        }
        self.refused.with_label_values(&["role"]).inc();
        Err(Denied::Role { node: node.clone(), request: rule.request })
    }
}

impl std::fmt::Debug for Roster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Roster").field("limits", &self.limits).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StreamKind;

    #[test]
    fn certificate_overrides_the_registered_roles() {
        let roster = Roster::new(crate::Metrics::new().streams_refused);
        let [origin, unknown] = ["o1", "n2"].map(|id| NodeId::new(id).unwrap());
        roster.follow(Box::new(|node| (node.as_str() == "o1").then_some(Roles::ORIGIN)));
        let may_push = |node, roles| roster.authorize(node, roles, &StreamKind::Contribute).is_ok();
        assert!(may_push(&unknown, Some(Roles::EDGE)), "no limits");
        roster.set_limits(Some(RoleLimits { records: false }));
        assert!(may_push(&origin, None) && may_push(&unknown, Some(Roles::ORIGIN)));
        assert!(!may_push(&origin, Some(Roles::EDGE)) && !may_push(&unknown, None));
    }

    #[test]
    fn claim_to_record_counts_only_where_the_cluster_does() {
        let roster = Roster::new(crate::Metrics::new().streams_refused);
        roster.follow(Box::new(|_| Some(Roles::EDGE.with(Roles::RECORDER))));
        for records in [false, true] {
            roster.set_limits(Some(RoleLimits { records }));
            let roles = roster.roles(&NodeId::new("e1").unwrap(), None).unwrap();
            assert_eq!(roles.has(Roles::RECORDER), records);
        }
    }
}
