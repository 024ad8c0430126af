//! Raft messages between voters, over the cluster's QUIC endpoint.
//!
//! In: messages of the driver, frames of peers. Out: frames to peers, messages for the driver. Each
//! peer has a lane: a bounded queue and one stream, so that order is mostly kept; a full queue or a
//! broken link drops, as Raft expects of a network. A snapshot has a stream of its own, since it may
//! take seconds, and its end is reported to Raft, which waits for that.
//!
//! Nothing is sent on a connection that receives nothing, so a leader that only sends is replaced like a dead one.
//!
//! Followers stay connected to each other, although they exchange nothing. So a cut between them is reported and
//! bypassed before an election depends on it.
//!
//! A member whose address fails is dialled where its frames come from. It cannot register a new address while the
//! quorum depends on it.
//!
//! A frame is refused unless it names this cluster and this member; raft ids are never reused, so
//! what is meant for a former member is not taken by a present one.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use protobuf::Message as _;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use wire::control::{MAX_SNAPSHOT_BYTES, RaftFrame, Roles};
use wire::{Links, NodeId, Peer, Receiver, Sender, StreamKind};

use crate::driver::Input;
use crate::metrics::Metrics;
use crate::raft::{Message, MessageType};
use crate::runtime::Call;
use crate::state::State;
use crate::storage::Identity;

/// Most messages waiting for one peer; a further one is dropped and counted.
const MAX_QUEUED: usize = 1024;
/// Time for which a write to a peer may hang before its link counts as broken.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which an idle lane without a connection dials.
const STANDBY_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

type Route = (NodeId, SocketAddr);

/// All lanes of a member.
pub(crate) struct Transport {
    /// Lanes hold this weakly, so that the last handle outside ends them.
    this: Weak<Transport>,
    runtime: Handle,
    links: Links,
    /// Connections to the sources of frames. In `links`, they would hide a wrong address from the health checks.
    fallback: Links,
    calls: SyncSender<Call>,
    metrics: Metrics,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    identity: Option<Identity>,
    queues: HashMap<u64, mpsc::Sender<Message>>,
    /// Addresses of members by the replicated state.
    routes: BTreeMap<u64, Route>,
    /// The source of each member's latest frame.
    learned: BTreeMap<u64, Route>,
    tasks: JoinSet<()>,
}

impl Transport {
    pub(crate) fn new(
        runtime: Handle,
        links: Links,
        calls: SyncSender<Call>,
        metrics: Metrics,
    ) -> Arc<Self> {
        let (inner, fallback) = (Mutex::default(), links.separate().direct());
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            runtime,
            links,
            fallback,
            calls,
            metrics,
            inner,
        })
    }

    /// Whose messages these are from now on.
    pub(crate) fn set_identity(&self, identity: Identity) {
        self.inner.lock().identity = Some(identity);
    }

    /// Sends messages to where members are.
    pub(crate) fn send(&self, messages: Vec<Message>, state: &State) {
        if messages.is_empty() {
            return;
        }
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        let own = inner.identity.map(|identity| identity.raft_id);
        let others = state.members().keys().copied().filter(|raft_id| Some(*raft_id) != own);
        for to in others {
            self.lane(inner, to, state);
        }
        for message in messages {
            let to = message.to;
            let sender = self.lane(inner, to, state);
            if message.get_msg_type() == MessageType::MsgSnapshot {
                if let Some(transport) = self.this.upgrade() {
                    inner.tasks.spawn_on(transport.send_snapshot(message), &self.runtime);
                }
                continue;
            }
            if sender.try_send(message).is_err() {
                self.metrics.messages_dropped.inc();
                self.push_input(Input::Unreachable { raft_id: to });
            }
        }
        while inner.tasks.try_join_next().is_some() {}
        inner.queues.retain(|raft_id, _| state.accepts_from(*raft_id));
    }

    /// The queue of a member, whose address is brought up to date.
    fn lane<'a>(&self, inner: &'a mut Inner, to: u64, state: &State) -> &'a mpsc::Sender<Message> {
        inner.routes.extend(state.member_route(to).map(|route| (to, route)));
        inner.queues.entry(to).or_insert_with(|| {
            let (sender, queue) = mpsc::channel(MAX_QUEUED);
            inner.tasks.spawn_on(run_queue(self.this.clone(), to, queue), &self.runtime);
            sender
        })
    }

    /// Takes the frames of a stream that a peer opened.
    pub(crate) async fn receive(
        &self,
        peer: &Peer,
        mut receiver: Receiver,
        may_vote: impl Fn() -> bool,
    ) {
        if !peer.hello().roles.has(Roles::CONTROL) {
            tracing::debug!(node = %peer.node(), "raft stream of a node without the control role");
            return;
        }
        loop {
            let frame: RaftFrame = match receiver.read_message(MAX_SNAPSHOT_BYTES).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(error) => {
                    tracing::debug!(node = %peer.node(), %error, "raft stream ended");
                    return;
                }
            };
            if !may_vote() || !self.is_for_me(peer, &frame) {
                tracing::debug!(
                    node = %peer.node(), cluster = %frame.cluster, to = frame.to, from = frame.from,
                    "raft frame refused"
                );
                self.metrics.messages_dropped.inc();
                return;
            }
            match Message::parse_from_bytes(&frame.message) {
                Ok(message) if (message.from, message.to) == (frame.from, frame.to) => {
                    self.push_input(Input::Message(Box::new(message)));
                }
                _ => {
                    tracing::debug!(node = %peer.node(), "malformed raft message");
                    self.metrics.messages_dropped.inc();
                    return;
                }
            }
        }
    }

    /// Whether a frame names this cluster, this member, and a sender that is the peer.
    fn is_for_me(&self, peer: &Peer, frame: &RaftFrame) -> bool {
        let mut inner = self.inner.lock();
        let mine =
            inner.identity.is_some_and(|me| (me.cluster, me.raft_id) == (frame.cluster, frame.to));
        let known = inner.routes.get(&frame.from);
        if !mine || known.is_some_and(|(node, _)| node != peer.node()) {
            return false;
        }
        let learned = inner.learned.entry(frame.from);
        let (node, source) = learned.or_insert_with(|| (peer.node().clone(), peer.address()));
        if node == peer.node() {
            *source = peer.direct_address().unwrap_or(*source);
        }
        true
    }

    fn push_input(&self, input: Input) {
        if self.calls.try_send(Call::Input(input)).is_err() {
            self.metrics.messages_dropped.inc();
        }
    }

    fn route(&self, raft_id: u64) -> Option<Route> {
        let inner = self.inner.lock();
        inner.routes.get(&raft_id).or_else(|| inner.learned.get(&raft_id)).cloned()
    }

    /// The source of a member's frames, unless that is `listed`.
    fn other_address(&self, raft_id: u64, node: &NodeId, listed: SocketAddr) -> Option<SocketAddr> {
        let inner = self.inner.lock();
        let (sender, source) = inner.learned.get(&raft_id)?;
        (sender == node && *source != listed).then_some(*source)
    }

    async fn open(&self, raft_id: u64) -> Option<Sender> {
        let (node, addr) = self.route(raft_id)?;
        let opened = async {
            let dialled = self.links.get(&node, addr).await;
            let peer = match (dialled, self.other_address(raft_id, &node, addr)) {
                (Err(_), Some(source)) => self.fallback.get(&node, source).await?,
                (dialled, _) => dialled.inspect(|_| self.fallback.forget(&node))?,
            };
            peer.open_bi(StreamKind::Raft).await
        };
        match opened.await {
            Ok((mut sender, _)) => {
                sender.set_timeout(self.links.patience(&node, WRITE_TIMEOUT));
                Some(sender)
            }
            Err(error) => {
                tracing::debug!(%node, %error, "no raft stream");
                None
            }
        }
    }

    /// Dials a member unless it is connected. Returns whether it was not.
    async fn stand_by(&self, raft_id: u64) -> bool {
        let route = self.route(raft_id).filter(|(node, _)| self.links.connected(node).is_none());
        let Some((node, addr)) = route else { return false };
        // The dial continues without this future, so messages do not wait for one that fails.
        let _ = tokio::time::timeout(Duration::ZERO, self.links.get(&node, addr)).await;
        true
    }

    fn is_silent(&self, raft_id: u64) -> bool {
        let route = self.route(raft_id);
        route.is_some_and(|(node, _)| self.links.is_silent(&node) || self.fallback.is_silent(&node))
    }

    /// Whether a member that was reached at the source of its frames is connected at its listed address again.
    fn is_back(&self, raft_id: u64) -> bool {
        let is_on = |links: &Links, node| links.connected(node).is_some();
        let Some((node, _)) = &self.route(raft_id) else { return false };
        is_on(&self.fallback, node) && is_on(&self.links, node)
    }

    fn frame(&self, message: &Message) -> Option<RaftFrame> {
        let cluster = self.inner.lock().identity?.cluster;
        let bytes = message.write_to_bytes().ok()?;
        Some(RaftFrame { cluster, from: message.from, to: message.to, message: bytes.into() })
    }

    async fn send_snapshot(self: Arc<Self>, message: Message) {
        let raft_id = message.to;
        let sent = async {
            let frame = self.frame(&message)?;
            let mut sender = self.open(raft_id).await?;
            sender.write_message(&frame).await.ok()?;
            sender.finish();
            // Until the peer has all of it; a code instead means it wants no more.
            sender.stopped().await.ok().filter(Option::is_none)
        };
        let arrived = matches!(tokio::time::timeout(SNAPSHOT_TIMEOUT, sent).await, Ok(Some(_)));
        tracing::info!(raft_id, arrived, "snapshot sent");
        self.push_input(Input::SnapshotSent { raft_id, arrived });
    }
}

/// Writes the messages of one lane, over one stream as long as it holds.
async fn run_queue(transport: Weak<Transport>, raft_id: u64, mut queue: mpsc::Receiver<Message>) {
    let mut stream: Option<Sender> = None;
    loop {
        let next = tokio::time::timeout(STANDBY_INTERVAL, queue.recv()).await;
        let Some(transport) = transport.upgrade() else { return };
        let message = match next {
            Ok(Some(message)) => message,
            Ok(None) => return,
            Err(_) => {
                // The first message of an election must not be lost on a stream whose connection has ended.
                if transport.stand_by(raft_id).await {
                    stream = None;
                }
                continue;
            }
        };
        if transport.is_back(raft_id) {
            stream = transport.open(raft_id).await;
        }
        if transport.is_silent(raft_id) {
            transport.metrics.messages_dropped.inc();
            transport.push_input(Input::Unreachable { raft_id });
            continue;
        }
        if stream.is_none() {
            stream = transport.open(raft_id).await;
        }
        let frame = transport.frame(&message);
        let written = match (&mut stream, frame) {
            (Some(sender), Some(frame)) => sender.write_message(&frame).await.is_ok(),
            _ => false,
        };
        if !written {
            // Messages that waited meanwhile are out of date; Raft sends again what is still needed.
            stream = None;
            let mut dropped = 1;
            while queue.try_recv().is_ok() {
                dropped += 1;
            }
            transport.metrics.messages_dropped.inc_by(dropped);
            transport.push_input(Input::Unreachable { raft_id });
        }
    }
}
