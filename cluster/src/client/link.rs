//! A request, sent until it is answered: targets, streams, retries.
//!
//! In: requests. Out: answers. The control node in the same process is a target like the rest. Idle streams are
//! kept for the next request, so that a heartbeat costs no new stream.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use base::Backoff;
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use tokio::time::{Instant, sleep, timeout_at};
use wire::control::{
    MAX_RESPONSE_BYTES, NodeInfo, Refusal, Request, RequestFrame, Response, ResponseFrame, Roles,
};
use wire::links::within;
use wire::{Links, NodeId, Receiver, Sender, StreamKind};

use super::NodeTable;
use crate::Error;
use crate::driver::RequestId;
use crate::metrics::Metrics;
use crate::server::Core;

/// Time for which a request is tried: a push is held for as long while placement is settling.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for one control node to answer before the request is sent again, to the leader of that moment: a leader
/// that died says nothing, and another is elected within about a second. [`ControlLink::patience`] extends it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a hand-over of leadership, which is answered when it is done or given up: 3 s.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(4);
/// Pauses between attempts, before jitter.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(400));
/// Hints followed without a pause, before it is taken that the control nodes do not agree.
const MAX_HINTS: u32 = 3;
/// Idle streams kept for one control node; further ones are finished.
const MAX_IDLE_STREAMS: usize = 8;

tokio::task_local! {
    static LONGER_TIMEOUT: Duration;
}

/// Runs `work` with another time for which each of its requests is tried.
pub async fn with_request_timeout<T>(limit: Duration, work: impl Future<Output = T>) -> T {
    LONGER_TIMEOUT.scope(limit, work).await
}

/// The time for which a request of the current task is tried.
#[must_use]
pub fn request_timeout() -> Duration {
    LONGER_TIMEOUT.try_get().unwrap_or(REQUEST_TIMEOUT)
}

/// Control nodes that may answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// The leader alone.
    Leader,
    /// Any, the leader preferred.
    LeaderFirst,
    /// Any, the nearest preferred.
    Any,
}

pub(crate) type Target = (NodeId, SocketAddr);

/// The line to the control plane.
pub(crate) struct ControlLink {
    node_id: NodeId,
    /// The one in this process first, then the rest in an order of this client's own, so that clients do not all
    /// begin with the same.
    control: Vec<Target>,
    links: Links,
    local: Option<Core>,
    pub(crate) metrics: Metrics,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The leader by the last hint or answer.
    leader: Option<Target>,
    /// The control node that is asked when no leader is known, and the one for requests that any may answer. Each
    /// moves on when its own fails.
    turn: usize,
    any_turn: usize,
    /// Control nodes of the node table that are not among the configured: asked after those.
    unlisted: Vec<Target>,
    idle: HashMap<NodeId, Vec<(Sender, Receiver)>>,
    /// The last error of each control node, since a leader has responded.
    errors: std::collections::BTreeMap<NodeId, String>,
}

impl ControlLink {
    pub(crate) fn new(
        node_id: NodeId,
        mut control: Vec<Target>,
        links: Links,
        local: Option<Core>,
        metrics: Metrics,
    ) -> Self {
        control.shuffle(&mut rand::rng());
        control.sort_by_key(|(node, _)| local.is_none() || *node != node_id);
        Self { node_id, control, links, local, metrics, state: Mutex::default() }
    }

    /// Asks until there is an answer or a refusal that no one else would make better. All attempts have one
    /// id, by which a leader recognises a command that has taken effect.
    pub(crate) async fn request(&self, request: Request, to: Recipient) -> Result<Response, Error> {
        let deadline = Instant::now() + request_timeout();
        let (id, mut backoff, mut hints) = (rand::random(), BACKOFF, 0);
        loop {
            let target = self.target(to);
            let outcome = timeout_at(deadline, self.attempt_of(id, &target, request.clone())).await;
            let last = match outcome {
                Ok(Ok(Ok(response))) => {
                    if to == Recipient::Leader {
                        self.note_leader(target);
                    }
                    return Ok(response);
                }
                Ok(Ok(Err(refusal))) if !refusal.is_retryable() => return Err(refusal.into()),
                Ok(Ok(Err(refusal))) => {
                    if let Refusal::NotLeader { hint } = &refusal {
                        let is_new = self.note_hint(&target, hint.clone());
                        if is_new && hints < MAX_HINTS {
                            hints += 1;
                            continue;
                        }
                    }
                    // An empty control node, or one that restarts, must not delay the request.
                    if let Refusal::Unavailable(_) = &refusal {
                        self.note_failure(&target, String::new());
                    }
                    refusal.to_string()
                }
                Ok(Err(wire::Error::TimedOut { .. })) | Err(_) => {
                    let (links, node) = (self.links.clone(), target.0.clone());
                    // Beside the next attempt; the time limit of a dial ends it.
                    tokio::spawn(async move { links.look_again(&node).await });
                    self.note_failure(&target, "no response in time".to_owned())
                }
                Ok(Err(error)) => self.note_failure(&target, error.to_string()),
            };
            self.metrics.attempts_failed.inc();
            tracing::debug!(node = %target.0, why = %last, "retrying a control request");
            let pause = backoff.next_pause();
            if Instant::now() + pause >= deadline {
                return Err(Error::TimedOut { after: request_timeout(), last });
            }
            sleep(jittered(pause)).await;
        }
    }

    /// The next node to ask.
    pub(crate) fn target(&self, to: Recipient) -> Target {
        let state = self.state.lock();
        if to != Recipient::Any
            && let Some(leader) = &state.leader
        {
            return leader.clone();
        }
        // The turn of the search for a leader passes over control nodes that do not lead: while none does,
        // heartbeats would take it away from the one that could answer.
        let turn = if to == Recipient::Leader { state.turn } else { state.any_turn };
        self.at(turn, &state.unlisted).clone()
    }

    /// Whether a control node is taken for the leader, and has not failed since.
    pub(super) fn knows_leader(&self) -> bool {
        self.state.lock().leader.is_some()
    }

    /// All known control nodes.
    pub(super) fn targets(&self) -> Vec<Target> {
        self.control.iter().chain(&self.state.lock().unlisted).cloned().collect()
    }

    /// `base` plus the allowance for the most distant control node that this node is connected to: a response may
    /// depend on any of them, through a commit.
    pub(super) fn patience(&self, base: Duration) -> Duration {
        let state = self.state.lock();
        let known = self.control.iter().chain(&state.unlisted).chain(&state.leader);
        known.map(|(node, _)| self.links.patience(node, base)).max().unwrap_or(base)
    }

    /// The allowance for the most distant node that any role of this one is connected to.
    pub(super) fn longest_allowance(&self) -> Duration {
        let links = self.links.endpoint().link_stats();
        wire::links::allowance(links.iter().map(|link| link.rtt_us).max().unwrap_or(0))
    }

    fn at<'a>(&'a self, turn: usize, unlisted: &'a [Target]) -> &'a Target {
        let at = turn % (self.control.len() + unlisted.len());
        self.control.get(at).unwrap_or_else(|| &unlisted[at - self.control.len()])
    }

    /// Takes note of the control nodes in the node table: the configured ones may all have been replaced.
    pub(super) fn note_table(&self, table: &NodeTable) {
        // Before the table has been received, the remembered voters stay.
        if table.nodes.is_empty() {
            return;
        }
        let is_new = |row: &&NodeInfo| {
            row.spec.roles.has(Roles::CONTROL)
                && !self.control.iter().any(|(listed, _)| *listed == row.spec.id)
        };
        let unlisted = table.nodes.values().filter(is_new);
        let unlisted = unlisted.map(|row| (row.spec.id.clone(), row.spec.addr)).collect();
        self.state.lock().unlisted = unlisted;
    }

    /// Takes note of the voters of an earlier run, until the node table is known.
    pub(super) fn note_voters(&self, voters: &[Target]) {
        let is_new = |(node, _): &&Target| !self.control.iter().any(|(listed, _)| listed == node);
        self.state.lock().unlisted = voters.iter().filter(is_new).cloned().collect();
    }

    /// The control node in this process, if `node` is it.
    pub(crate) fn local(&self, node: &NodeId) -> Option<&Core> {
        self.local.as_ref().filter(|_| *node == self.node_id)
    }

    pub(crate) const fn links(&self) -> &Links {
        &self.links
    }

    /// A target failed: ask another one next.
    pub(crate) fn note_failure(&self, target: &Target, why: String) -> String {
        let mut state = self.state.lock();
        if state.leader.as_ref().is_some_and(|leader| leader == target) {
            state.leader = None;
        }
        let State { turn, any_turn, unlisted, .. } = &mut *state;
        self.move_on(turn, target, unlisted);
        self.move_on(any_turn, target, unlisted);
        why
    }

    fn move_on(&self, turn: &mut usize, from: &Target, unlisted: &[Target]) {
        if self.at(*turn, unlisted) == from {
            *turn = turn.wrapping_add(1);
        }
    }

    /// A target answered as leader.
    pub(crate) fn note_leader(&self, target: Target) {
        let mut state = self.state.lock();
        state.leader = Some(target);
        state.errors.clear();
    }

    /// A target did not respond to a heartbeat.
    pub(crate) fn note_unreachable(&self, target: &Target, error: &impl std::fmt::Display) {
        let (node, address) = target;
        self.state.lock().errors.insert(node.clone(), format!("{node} at {address}/udp: {error}"));
        self.note_failure(target, String::new());
    }

    /// The errors of [`Self::note_unreachable`], if there are any.
    pub(crate) fn unreachable(&self) -> Option<String> {
        let errors: Vec<_> = self.state.lock().errors.values().cloned().collect();
        (!errors.is_empty()).then(|| errors.join("; "))
    }

    /// A target says that another one leads. True if that is news.
    pub(crate) fn note_hint(&self, target: &Target, hint: Option<Target>) -> bool {
        let mut state = self.state.lock();
        let hint = hint.filter(|hint| hint.0 != target.0);
        if hint.is_none() {
            let State { turn, unlisted, .. } = &mut *state;
            self.move_on(turn, target, unlisted);
        }
        let is_new = hint.is_some() && hint != state.leader;
        state.leader = hint;
        is_new
    }

    /// Asks one control node, once and within a time limit.
    pub(crate) async fn attempt(
        &self,
        target: &Target,
        request: Request,
    ) -> Result<Result<Response, Refusal>, wire::Error> {
        self.attempt_of(rand::random(), target, request).await
    }

    async fn attempt_of(
        &self,
        id: RequestId,
        target: &Target,
        request: Request,
    ) -> Result<Result<Response, Refusal>, wire::Error> {
        let base = response_timeout(&request);
        within(base, || self.patience(base), self.send(id, target, request)).await?
    }

    async fn send(
        &self,
        id: RequestId,
        target: &Target,
        request: Request,
    ) -> Result<Result<Response, Refusal>, wire::Error> {
        let (node, addr) = target;
        if let Some(core) = self.local(node) {
            return Ok(core.handle_attempt(Some(id), &self.node_id, request).await);
        }
        let idle = self.state.lock().idle.get_mut(node).and_then(Vec::pop);
        if let Some(mut stream) = idle {
            // The stream may have ended with its connection; then a new one is tried at once.
            if let Ok(response) = exchange(&mut stream.0, &mut stream.1, id, request.clone()).await
            {
                self.keep(node, stream);
                return Ok(response);
            }
            self.state.lock().idle.remove(node);
        }
        let peer = self.links.get(node, *addr).await?;
        let mut stream = peer.open_bi(StreamKind::Control).await?;
        let response = exchange(&mut stream.0, &mut stream.1, id, request).await?;
        self.keep(node, stream);
        Ok(response)
    }

    fn keep(&self, node: &NodeId, mut stream: (Sender, Receiver)) {
        let mut state = self.state.lock();
        let idle = state.idle.entry(node.clone()).or_default();
        if idle.len() < MAX_IDLE_STREAMS {
            idle.push(stream);
        } else {
            stream.0.finish();
        }
    }
}

/// Asks a node once over a stream of its own. The caller sets the time limit.
pub(crate) async fn request_once(
    links: &Links,
    node: &NodeId,
    addr: SocketAddr,
    request: Request,
) -> Result<Result<Response, Refusal>, wire::Error> {
    let peer = links.get(node, addr).await?;
    let mut stream = peer.open_bi(StreamKind::Control).await?;
    let response = exchange(&mut stream.0, &mut stream.1, rand::random(), request).await?;
    stream.0.finish();
    Ok(response)
}

async fn exchange(
    sender: &mut Sender,
    receiver: &mut Receiver,
    id: RequestId,
    request: Request,
) -> Result<Result<Response, Refusal>, wire::Error> {
    sender.write_message(&RequestFrame { id, request }).await?;
    // An answer to a request that was given up may still be on its way, ahead of this one.
    loop {
        let response: ResponseFrame =
            receiver.read_response(MAX_RESPONSE_BYTES, REQUEST_TIMEOUT).await?;
        if response.id == id {
            return Ok(response.result);
        }
    }
}

/// Time limit for one control node to answer a request.
fn response_timeout(request: &Request) -> Duration {
    match request {
        Request::TransferLeader { .. } => TRANSFER_TIMEOUT,
        _ => ATTEMPT_TIMEOUT,
    }
}

/// A pause between half of `pause` and all of it, so that clients do not come back in step.
pub(crate) fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(rand::rng().random_range(0.5..=1.0))
}
