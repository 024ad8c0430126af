//! Faults of nodes that only the leader can see. It adds them to the nodes' own reports.

use std::time::Duration;

use wire::NodeId;
use wire::control::Roles;

use super::{Driver, Now};
use crate::facts::agreement::Findings;
use crate::leases::LEASE;
use crate::storage::Disk;

/// Subject of the fault of a running voter that takes no part in Raft.
pub const VOTE_FAULT: &str = "vote";
/// Subject of the fault of a node whose ID another process uses too.
pub const IDENTITY_FAULT: &str = "identity";

/// Time without a Raft message after which a voter is not counted, before the allowance for distance.
const VOTER_SILENCE: Duration = Duration::from_secs(3);

impl<D: Disk> Driver<D> {
    /// Whether expired leases say something about their nodes. A leader that only sends sees all of them expire, and its
    /// successor would commit its proposals to move every room to it.
    pub(super) fn hears_majority(&self, now: Now) -> bool {
        let (members, voters) = (self.state().members(), &self.state().conf().voters);
        let is_heard = |raft_id: &&u64| {
            members.get(raft_id).is_some_and(|member| member.node == self.me)
                || self.contacts.get(raft_id).is_some_and(|at| now.mono < *at + LEASE / 2)
        };
        voters.iter().filter(is_heard).count() > voters.len() / 2
    }

    pub(super) fn findings(&self, now: Now) -> Findings {
        let (state, mut findings) = (self.state(), Findings::new());
        let mut add = |node: &NodeId, subject: &str, detail: String| {
            findings.entry(node.clone()).or_default().push((subject.to_owned(), detail));
        };
        let limit = VOTER_SILENCE + self.leases.longest_allowance();
        for (raft_id, member) in state.members() {
            let (id, heard) = (&member.node, self.contacts.get(raft_id).copied());
            let is_silent = now.mono > heard.unwrap_or_default().max(self.led_since) + limit;
            let is_voter = member.wanted && state.conf().voters.contains(raft_id);
            let Some(row) = state.node(id).filter(|_| is_voter && is_silent && *id != self.me)
            else {
                continue;
            };
            let cause = match row.spec.roles.has(Roles::CONTROL) {
                true => format!(
                    "the leader has no Raft contact with it at {}; check that address, and \
                     tidewater cluster status",
                    row.spec.addr
                ),
                false => format!(
                    "it lacks the control role; join it again with tidewater cluster token --node \
                     {id} --roles control, or run tidewater cluster remove {id}"
                ),
            };
            if self.leases.has_heartbeat(id, now.mono) {
                add(id, VOTE_FAULT, format!("it is a voter but does not vote: {cause}"));
            }
        }
        for (node, address) in self.identities.duplicates(now.mono) {
            let detail = format!(
                "a second process uses its ID, and advertises {address}; on the copy, run \
                 tidewater join --replace with a new token"
            );
            add(node, IDENTITY_FAULT, detail);
        }
        findings
    }
}
