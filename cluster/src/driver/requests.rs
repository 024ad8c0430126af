//! A leader's answer to each request.
//!
//! In: a request and the certified name of its sender. Out: an answer at once, a proposal whose outcome is the
//! answer, or a read that is answered once leadership is confirmed. A request about the past ("is this still so")
//! is never answered from a leader's own belief: another one may have been elected meanwhile.

use wire::control::{
    Load, MAX_PAGE, MAX_SUBSCRIBER_COUNTS, NodeSpec, NodeState, Refusal, RegionSubscribers,
    Request, Response, Roles,
};
use wire::{NodeId, RoomId};

use super::pending::Proposer;
use super::{Driver, Now, Outputs, RequestId, Token};
use crate::command::Command;
use crate::injected_bugs::{Bug, is_injected};
use crate::placement;
use crate::scheduler::{candidates, origins};
use crate::state::KeyCheck;
use crate::storage::Disk;

impl<D: Disk> Driver<D> {
    /// Takes a request. An error is the answer; otherwise the answer is in `out` or comes later.
    pub(super) fn request(
        &mut self,
        now: Now,
        token: Token,
        id: Option<RequestId>,
        peer: &NodeId,
        request: Request,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        match request {
            Request::Status => return out.respond(token, Response::Status(self.status())),
            Request::Locate { .. }
            | Request::Rooms { .. }
            | Request::Denylist { .. }
            | Request::Records { .. }
            | Request::Sources { .. }
            | Request::Probe
            | Request::Adopt { .. } => {
                return Err(Refusal::Invalid("not a request for the leader".to_owned()));
            }
            _ => {}
        }
        if !self.node.is_leader() {
            return Err(self.not_leader());
        }
        if let Request::Clock { node, unix_ms, round_trip_ms } = request {
            let response = self.compare_clock(now, peer, node, unix_ms, round_trip_ms)?;
            return out.respond(token, response);
        }
        if !self.is_settled() {
            return self.deferred.insert(token, id, peer.clone(), request, now.mono);
        }
        if let Some(id) = id
            && self.answer_repetition(now, token, id, out)?
        {
            return Ok(());
        }
        let command = match request {
            Request::Heartbeat { node, incarnation, load } => {
                let response = self.renew_lease(now, peer, &node, incarnation, load)?;
                return out.respond(token, response);
            }
            Request::Subscribers { node, after, upto, subscribers } => {
                self.check_speaker(peer, &node)?;
                return self.report_subscribers(token, &node, after, upto, subscribers, out);
            }
            Request::Loads | Request::Clocks | Request::Transcoders { .. } => {
                return out.respond(token, self.soft_state(now, peer, &request));
            }
            Request::Conditions { conditions } => {
                let table = self.leases.exchange_conditions(peer, conditions, now.mono);
                return out.respond(token, Response::Conditions(table));
            }
            Request::Facts { .. } | Request::Swap { .. } | Request::Reports => {
                return self.fact_request(now, token, id, peer, request, out);
            }
            Request::Register { spec } => return self.register(now, token, peer, spec, out),
            Request::Claim { room, ingest } => return self.claim(now, token, room, ingest),
            Request::Confirm { .. } | Request::CheckKey { .. } if is_injected(Bug::StaleRead) => {
                let response = self.read(now, token, request)?;
                out.replies.extend(response.map(|response| (token, Ok(response))));
                return Ok(());
            }
            Request::Confirm { .. }
            | Request::CheckKey { .. }
            | Request::UseKey { .. }
            | Request::ListKeys { .. }
            | Request::KeyDetails { .. }
            | Request::FindKey { .. }
            | Request::Settings => {
                return self.reads.insert(token, request, now.mono);
            }
            Request::AddMember { node, addr } => {
                return self.add_member(now, token, node, addr, out);
            }
            Request::TransferLeader { to } => return self.transfer_leadership(now, token, to, out),
            other => self.written(now, other)?,
        };
        self.propose_once(now, command, Proposer::Client(token), id)
    }

    /// Whether the request is in the log already. It then gets the result of that entry, now or when it is applied.
    fn answer_repetition(
        &mut self,
        now: Now,
        token: Token,
        id: RequestId,
        out: &mut Outputs,
    ) -> Result<bool, Refusal> {
        let receipts = &mut self.replica.receipts;
        if let Some(result) = receipts.get(id) {
            out.replies.push((token, result.clone()));
            return Ok(true);
        }
        let Some(repetition) = receipts.uncommitted.get_mut(&id) else { return Ok(false) };
        let context = *repetition.insert(self.proposals.reserve()?);
        self.proposals.insert(context, Proposer::Client(token), now.mono);
        Ok(true)
    }

    /// Clock offsets of the nodes, or loads of the edges, as reported to this leader.
    fn soft_state(&self, now: Now, peer: &NodeId, request: &Request) -> Response {
        if let Request::Transcoders { room } = request {
            let region = self.state().node(peer).map(|home| &home.spec.region);
            let nodes = candidates(Roles::TRANSCODE, now.mono, self.state(), &self.leases);
            let best = placement::transcoders(room, region, nodes).into_iter();
            return Response::Transcoders(
                best.map(|row| (row.spec.id.clone(), row.spec.addr)).collect(),
            );
        }
        if *request == Request::Clocks {
            return Response::Clocks(self.clocks.offsets().collect());
        }
        let edges = self.state().nodes().filter(|row| row.spec.roles.has(Roles::EDGE));
        let load = |id: &NodeId| Some((id.clone(), self.leases.load(id)?));
        Response::Loads(edges.filter_map(|row| load(&row.spec.id)).collect())
    }

    /// Renews the lease of a node that is alive and keeps its load for the scheduler.
    fn renew_lease(
        &mut self,
        now: Now,
        peer: &NodeId,
        node: &NodeId,
        incarnation: u64,
        load: Load,
    ) -> Result<Response, Refusal> {
        self.check_speaker(peer, node)?;
        let row = self.state().node(node);
        if row.is_none_or(|row| row.spec.incarnation != incarnation) {
            return Err(self.removed_or(node, Refusal::Unregistered));
        }
        self.leases.renew(node, Some(load), now.mono);
        Ok(Response::Heartbeat { term: self.node.term(), revision: self.state().revision() })
    }

    /// Offset of a node's clock from the median. Never waits: the time it was asked with grows old.
    fn compare_clock(
        &mut self,
        now: Now,
        peer: &NodeId,
        node: NodeId,
        unix_ms: u64,
        round_trip_ms: u32,
    ) -> Result<Response, Refusal> {
        self.check_speaker(peer, &node)?;
        if !self.is_settled() {
            return Err(Refusal::Unavailable("the leader was just elected".to_owned()));
        }
        if self.state().node(&node).is_none() {
            return Err(Refusal::Unregistered);
        }
        let client_ms = i128::from(unix_ms) + i128::from(round_trip_ms / 2);
        // Against the monotonic clock, so that a jump of the leader's own leaves the other rows true.
        let ahead_ms = client_ms - now.mono.as_millis().cast_signed();
        let bounded = ahead_ms.clamp(i64::MIN.into(), i64::MAX.into());
        self.clocks.note(node.clone(), i64::try_from(bounded).unwrap_or_default());
        Ok(Response::Clock { ahead_ms: self.clocks.offset(&node) })
    }

    /// A node reports the receivers of its rooms.
    fn report_subscribers(
        &mut self,
        token: Token,
        node: &NodeId,
        after: Option<RoomId>,
        upto: Option<RoomId>,
        subscribers: Vec<RegionSubscribers>,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        if self.state().node(node).is_none() || subscribers.len() > MAX_SUBSCRIBER_COUNTS {
            return Err(Refusal::Unregistered);
        }
        self.scheduler.relays.report(node, after, upto, subscribers);
        out.replies.push((token, Ok(Response::Done)));
        Ok(())
    }

    /// The log entry of a request that changes the state.
    fn written(&mut self, now: Now, request: Request) -> Result<Command, Refusal> {
        Ok(match request {
            Request::Release { room, epoch, next_msn } => {
                Command::Release { room, epoch, next_msn }
            }
            Request::CreateKey { id, room, hash } => Command::CreateKey { id, room, hash },
            Request::StoreKey { id, room, hash, terms, replaces } => {
                Command::StoreKey { id, room, hash, terms, replaces }
            }
            Request::RevokeKey { id } => Command::RevokeKey { id },
            Request::SetDenial { on, denial } => Command::SetDenial { on, denial },
            Request::ChangeDenial { on, seen, denial } => {
                Command::ChangeDenial { on, seen, denial }
            }
            Request::Move { room, to, epoch } => {
                let current = self.state().room(&room).map(|placed| placed.epoch);
                if current != Some(epoch) {
                    return Err(Refusal::StaleEpoch { current });
                }
                self.move_to(now, room, to)?
            }
            Request::Place { room, to } => self.move_to(now, room, to)?,
            Request::Remove { room } => Command::Remove { room },
            Request::Drain { node, draining } => self.drain(&node, draining)?,
            Request::Set { name, value: Some(value) } if name == crate::LEDGER_WRITES => {
                let applied = self.replica.state.settings().get(&name);
                Command::Set { value: Some(self.ledger_writes.raise(applied, &value)), name }
            }
            Request::Set { name, value } => {
                if value.is_none() {
                    self.redemptions.note_removal(&self.replica.state, &name);
                }
                Command::Set { name, value }
            }
            Request::SetRecord { room, kind, id, value, until_unix_s, most } => {
                Command::SetRecord { room, kind, id, value, until_unix_s, most }
            }
            Request::RemoveNode { node } => Command::RemoveNode { node },
            Request::Recall { node } => Command::Register { spec: self.recalled(node)? },
            Request::CreateJoinToken { .. } | Request::RedeemJoinToken { .. } => {
                self.join_token(now, request)?
            }
            _ => return Err(Refusal::Invalid("not a request for the leader".to_owned())),
        })
    }

    /// The row for a node that the cluster may have forgotten. The versions are this leader's, so that they hold back
    /// nothing.
    fn recalled(&self, node: NodeId) -> Result<NodeSpec, Refusal> {
        if let Some(known) = self.state().node(&node) {
            return Ok(known.spec.clone());
        }
        let leader = self.state().member_route(self.node.raft_id());
        let own = leader.and_then(|(id, _)| self.state().node(&id));
        let own = own.ok_or_else(|| Refusal::Unavailable("the leader is starting".to_owned()))?;
        Ok(NodeSpec {
            id: node,
            roles: Roles::default(),
            viewer_urls: Vec::new(),
            ..own.spec.clone()
        })
    }

    /// Answers a read, now that leadership at the time of the request is confirmed. None means the
    /// answer comes with a proposal.
    pub(super) fn read(
        &mut self,
        now: Now,
        token: Token,
        request: Request,
    ) -> Result<Option<Response>, Refusal> {
        let state = self.state();
        match request {
            Request::Confirm { room, epoch } => {
                let holds = state.room(&room).is_some_and(|placed| placed.epoch == epoch);
                Ok(Some(Response::Bool(holds)))
            }
            Request::CheckKey { room, hash } => {
                Ok(Some(Response::Bool(state.accepts_key(&room, &hash))))
            }
            Request::UseKey { room, hash, from, push } => {
                match state.check_key(&room, &hash, now.unix_s(), from, push) {
                    KeyCheck::Decided(verdict) => Ok(Some(Response::Key(verdict))),
                    KeyCheck::Consumes(id) => {
                        let command = Command::UseKey { id, push };
                        self.propose(now, command, Proposer::Client(token)).map(|()| None)
                    }
                }
            }
            Request::KeyDetails { room, after, limit } => {
                let limit = usize::from(limit.min(MAX_PAGE));
                let keys = state.key_details(room.as_ref(), after, limit);
                Ok(Some(Response::KeyDetails(keys)))
            }
            Request::FindKey { room, hash } => {
                Ok(Some(Response::Keys(state.find_key(&room, &hash).into_iter().collect())))
            }
            Request::ListKeys { room, after, limit } => {
                let limit = usize::from(limit.min(MAX_PAGE));
                Ok(Some(Response::Keys(state.keys(room.as_ref(), after, limit))))
            }
            Request::Settings => {
                let settings = state.settings().iter();
                let settings = settings.map(|(name, value)| (name.clone(), value.clone()));
                Ok(Some(Response::Settings(settings.collect())))
            }
            Request::Claim { room, ingest } => match self.settled_grant(now, &room) {
                Some(grant) => Ok(Some(Response::Grant(grant))),
                None => self.activate(now, token, room, &ingest).map(|()| None),
            },
            other => Err(Refusal::Invalid(format!("not a read: {other:?}"))),
        }
    }

    fn check_speaker(&self, peer: &NodeId, claimed: &NodeId) -> Result<(), Refusal> {
        if peer == claimed {
            Ok(())
        } else {
            Err(Refusal::WrongNode { peer: peer.clone(), claimed: claimed.clone() })
        }
    }

    fn removed_or(&self, node: &NodeId, refusal: Refusal) -> Refusal {
        if self.state().is_removed(node) { Refusal::Removed(node.clone()) } else { refusal }
    }

    /// A registration that changes nothing is a heartbeat and costs no write.
    fn register(
        &mut self,
        now: Now,
        token: Token,
        peer: &NodeId,
        spec: NodeSpec,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        self.check_speaker(peer, &spec.id)?;
        let known = self.state().node(&spec.id);
        let same = known.is_some_and(|row| row.spec == spec && row.state != NodeState::Down);
        if self.state().is_removed(&spec.id) {
            return Err(Refusal::Removed(spec.id));
        }
        self.check_release(&spec)?;
        self.check_identity(now, &spec)?;
        self.leases.renew(&spec.id, None, now.mono);
        if same {
            return out.respond(token, Response::Done);
        }
        self.propose(now, Command::Register { spec }, Proposer::Client(token))
    }

    /// Refuses the later of two running processes with one ID.
    fn check_identity(&mut self, now: Now, spec: &NodeSpec) -> Result<(), Refusal> {
        let (state, id) = (&self.replica.state, &spec.id);
        self.identities.retain(|node| state.node(node).is_some());
        match state.node(id).filter(|_| self.leases.has_heartbeat(id, now.mono)) {
            Some(row) if !self.identities.may_replace(row.spec.incarnation, spec, now.mono) => {
                Err(Refusal::Conflict(format!(
                    "another running process has the ID {id}, and advertises {}; if this disk is \
                     a copy, run tidewater join --replace with a new token",
                    row.spec.addr
                )))
            }
            _ => Ok(()),
        }
    }

    /// The grant of a room whose home can be counted on.
    fn settled_grant(&self, now: Now, room: &RoomId) -> Option<wire::control::Grant> {
        let grant = self.state().grant(room)?;
        let row = self.state().node(&grant.home)?;
        let alive = row.state != NodeState::Down && self.leases.is_alive(&grant.home, now.mono);
        alive.then_some(grant)
    }

    fn claim(
        &mut self,
        now: Now,
        token: Token,
        room: RoomId,
        ingest: NodeId,
    ) -> Result<(), Refusal> {
        if self.state().node(&ingest).is_none() {
            return Err(self.removed_or(&ingest, Refusal::Unregistered));
        }
        if self.settled_grant(now, &room).is_some() {
            // The publisher has come back elsewhere: where the room goes when it has to move.
            if self.state().node(&ingest).is_some_and(|row| row.spec.roles.has(Roles::ORIGIN)) {
                self.scheduler.claimed(&room, &ingest);
            }
            return self.reads.insert(token, Request::Claim { room, ingest }, now.mono);
        }
        self.activate(now, token, room, &ingest)
    }

    /// Proposes a home for a room that has none it can count on. The proposal names the epoch it
    /// was decided against, so that a leader that is out of date cannot do harm.
    fn activate(
        &mut self,
        now: Now,
        token: Token,
        room: RoomId,
        ingest: &NodeId,
    ) -> Result<(), Refusal> {
        let state = self.state();
        let is_origin = state.node(ingest).is_some_and(|row| row.spec.roles.has(Roles::ORIGIN));
        let ingest = is_origin.then_some(ingest);
        let current = state.room(&room);
        let avoid = current.map(|placed| &placed.home);
        let nodes = origins(now.mono, state, &self.leases);
        let home = placement::home(&room, ingest, avoid, nodes).ok_or(Refusal::NoHome)?;
        let replaces = current.map(|placed| placed.epoch);
        let ingest = ingest.cloned();
        if let Some(ingest) = &ingest {
            self.scheduler.claimed(&room, ingest);
        }
        let msn_floor = self.leases.head_msn();
        let command = Command::Place { room, home, ingest, replaces, msn_floor };
        self.propose(now, command, Proposer::Client(token))
    }

    /// The move of a room that an operator asked for.
    fn move_to(&mut self, now: Now, room: RoomId, to: Option<NodeId>) -> Result<Command, Refusal> {
        let state = self.state();
        let placed = state.room(&room).ok_or_else(|| Refusal::UnknownRoom(room.clone()))?;
        let home = match to {
            Some(to) => match state.node(&to) {
                None => return Err(Refusal::UnknownNode(to)),
                Some(row) if !row.spec.roles.has(Roles::ORIGIN) => {
                    return Err(Refusal::Invalid(format!("node {to} is not an origin")));
                }
                Some(row)
                    if row.state == NodeState::Down || !self.leases.is_alive(&to, now.mono) =>
                {
                    return Err(Refusal::Conflict(format!("node {to} is down")));
                }
                Some(_) => to,
            },
            None => {
                let nodes = origins(now.mono, state, &self.leases);
                placement::home(&room, None, Some(&placed.home), nodes).ok_or(Refusal::NoHome)?
            }
        };
        // A room that is there already keeps its epoch: a decision against another one changes
        // nothing and answers with the grant as it is.
        let replaces = (home != placed.home).then_some(placed.epoch);
        let ingest = placed.ingest.clone();
        let msn_floor = self.leases.head_msn();
        if replaces.is_some() {
            self.scheduler.moves.begin(&room, now.mono, self.leases.longest_allowance());
        }
        Ok(Command::Place { room, home, ingest, replaces, msn_floor })
    }

    fn join_token(&mut self, now: Now, request: Request) -> Result<Command, Refusal> {
        if let Request::RedeemJoinToken { id, hash, node, .. } = &request
            && let Some(command) =
                self.redemptions.redeem(&self.replica.state, (*id, hash), node, now.unix_s())?
        {
            return Ok(command);
        }
        self.all_read(match request {
            Request::CreateJoinToken { id, hash, node, ttl_s } => {
                Command::CreateJoinToken { id, hash, node, ttl_s }
            }
            Request::RedeemJoinToken { id, hash, node, key } => {
                Command::RedeemJoinToken { id, hash, node, key }
            }
            other => return Err(Refusal::Invalid(format!("not about a join token: {other:?}"))),
        })
    }

    /// The command, if every member knows its format: one that does not would stop at it.
    fn all_read(&self, command: Command) -> Result<Command, Refusal> {
        let state = self.state();
        for member in state.members().values() {
            let knows = state.node(&member.node).map_or(0, |row| row.spec.versions.log);
            if knows < u16::from(command.format()) {
                return Err(Refusal::Conflict(format!(
                    "control node {} may not support this; start and upgrade it first",
                    member.node
                )));
            }
        }
        Ok(command)
    }

    fn drain(&self, node: &NodeId, draining: bool) -> Result<Command, Refusal> {
        let row = self.state().node(node).ok_or_else(|| Refusal::UnknownNode(node.clone()))?;
        if row.state == NodeState::Down {
            return Err(Refusal::Conflict(format!("node {node} is down")));
        }
        let state = if draining { NodeState::Draining } else { NodeState::Up };
        Ok(Command::SetState { node: node.clone(), incarnation: row.spec.incarnation, state })
    }
}

impl Outputs {
    /// Responds to a request at once.
    #[expect(clippy::unnecessary_wraps, reason = "ends a branch of a handler")]
    fn respond(&mut self, token: Token, response: Response) -> Result<(), Refusal> {
        self.replies.push((token, Ok(response)));
        Ok(())
    }
}
