//! The leader's part in facts: distribution, conditional writes, and the releases that may register.
//!
//! A conditional write is an ordinary `Set` in the log, which every release applies. The leader checks the condition,
//! and proposes no fact while another is uncommitted, so the entry commits on exactly the state that was checked.

use std::time::Duration;

use wire::NodeId;
use wire::control::{FactsUpdate, NodeReport, NodeSpec, NodeState, Refusal, Request, Response};

use super::pending::Proposer;
use super::{Driver, Now, Outputs, RequestId, Token};
use crate::command::{Command, RECORDS_FORMAT};
use crate::facts::{self, agreement::Reports};
use crate::scheduler::Subject;
use crate::storage::Disk;

/// Interval at which reports are compared with the state, unless one has changed.
const RECONCILE_EVERY: Duration = Duration::from_secs(1);

/// Soft state of the leader.
#[derive(Debug, Default)]
pub(super) struct FactKeeper {
    reports: Reports,
    /// Log index of the last fact that this leader proposed.
    proposed: u64,
    next_reconcile: Duration,
}

impl<D: Disk> Driver<D> {
    /// Takes [`Request::Facts`], [`Request::Swap`] or [`Request::Reports`].
    pub(super) fn fact_request(
        &mut self,
        now: Now,
        token: Token,
        id: Option<RequestId>,
        peer: &NodeId,
        request: Request,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let response = match request {
            Request::Facts { incarnation, report, digest } => {
                self.exchange_facts(peer, incarnation, report, digest)?
            }
            Request::Swap { name, seen, value } => {
                if self.check_swap(&name, seen.as_ref(), &value)? {
                    return self.propose_fact(now, name, value, Proposer::Client(token), id);
                }
                Response::Done
            }
            _ => Response::Reports(self.facts.reports.groups(self.state(), &self.findings(now))),
        };
        out.replies.push((token, Ok(response)));
        Ok(())
    }

    /// Proposes the settings that the nodes' files agree on. Returns their number.
    pub(super) fn reconcile_settings(&mut self, now: Now) -> usize {
        if now.mono < self.facts.next_reconcile || self.is_fact_pending() {
            return 0;
        }
        self.facts.next_reconcile = now.mono + RECONCILE_EVERY;
        let writes = self.facts.reports.reconcile(&self.replica.state);
        let count = writes.len();
        for (name, value) in writes {
            if let Err(refusal) =
                self.propose_fact(now, name, value, Proposer::Scheduler(Subject::Facts), None)
            {
                tracing::debug!(%refusal, "cluster-wide setting postponed");
            }
        }
        count
    }

    /// Refuses a node whose release would lose state or fail its viewers.
    pub(super) fn check_release(&self, spec: &NodeSpec) -> Result<(), Refusal> {
        let (state, id) = (self.state(), &spec.id);
        if spec.versions.control < facts::level(state.settings()) {
            return Err(Refusal::Conflict(facts::too_old(id)));
        }
        if spec.versions.log >= u16::from(RECORDS_FORMAT) {
            return Ok(());
        }
        let is_member = state.members().values().any(|member| member.node == *id);
        let goes_back = state.node(id).is_some()
            && state.nodes().all(|row| row.spec.versions.render > spec.versions.render);
        let lacks = if is_member && state.rooms_with_records().next().is_some() {
            "cannot store this cluster's bans and switches"
        } else if goes_back && state.room_count() > 0 {
            "cannot serve the open rooms"
        } else {
            return Ok(());
        };
        Err(Refusal::Conflict(format!("{id} runs an older release that {lacks}; upgrade {id}")))
    }

    fn exchange_facts(
        &mut self,
        peer: &NodeId,
        incarnation: u64,
        report: Option<NodeReport>,
        known: u64,
    ) -> Result<Response, Refusal> {
        let state = &self.replica.state;
        if state.node(peer).is_none_or(|row| row.spec.incarnation != incarnation) {
            return Err(Refusal::Unregistered);
        }
        if let Some(report) = report {
            self.facts.reports.insert(peer.clone(), incarnation, report);
            self.facts.next_reconcile = Duration::ZERO;
        }
        let sheet = facts::sheet(state);
        let digest = facts::sheet_digest(&sheet);
        Ok(Response::Facts(FactsUpdate {
            revision: (state.cluster(), state.revision()),
            digest,
            sheet: (digest != known).then_some(sheet),
            differences: self.facts.reports.differences(peer, incarnation),
        }))
    }

    /// Whether the value has to be written: a repeated request finds it there.
    fn check_swap(
        &self,
        name: &str,
        seen: Option<&String>,
        value: &String,
    ) -> Result<bool, Refusal> {
        if self.is_fact_pending() {
            return Err(Refusal::Overloaded("another cluster record is being written".to_owned()));
        }
        let state = self.state();
        let current = state.settings().get(name);
        if current == Some(value) {
            return Ok(false);
        }
        if current != seen {
            return Err(Refusal::Conflict("it was modified concurrently; try again".to_owned()));
        }
        if name == facts::setting_name(facts::UPGRADE) {
            let running = state.nodes().filter(|row| row.state != NodeState::Down);
            let members = state.members().values().map(|member| &member.node);
            let is_older = |node: &&NodeId| {
                state.node(node).is_none_or(|row| row.spec.versions.control < facts::CURRENT_LEVEL)
            };
            if let Some(node) = running.map(|row| &row.spec.id).chain(members).find(is_older) {
                return Err(Refusal::Conflict(format!("{node} has not run this release yet")));
            }
        }
        Ok(true)
    }

    fn is_fact_pending(&self) -> bool {
        self.state().revision() < self.facts.proposed
    }

    fn propose_fact(
        &mut self,
        now: Now,
        name: String,
        value: String,
        proposer: Proposer,
        id: Option<RequestId>,
    ) -> Result<(), Refusal> {
        // Only 0.1 leaves a state without facts. After the first one, it would look like a state of 0.2.
        if !self.is_fact_pending() && !self.state().settings().keys().any(|it| facts::is_fact(it)) {
            let (name, value) = facts::baseline(base::Release::V0_1);
            let baseline = Command::Set { name, value: Some(value) };
            self.propose(now, baseline, Proposer::Scheduler(Subject::Facts))?;
            self.facts.proposed = self.node.last_index();
        }
        self.propose_once(now, Command::Set { name, value: Some(value) }, proposer, id)?;
        self.facts.proposed = self.node.last_index();
        self.facts.next_reconcile = Duration::ZERO;
        Ok(())
    }
}
