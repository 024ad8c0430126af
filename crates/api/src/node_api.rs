//! Requests between nodes for the API: rooms and their messages at their home, backups of a control node.
//!
//! In: requests at any node's API, and those of other nodes. Out: the answer of this process where it is responsible,
//! else of the node that is. So every command works at every node. The responsible node comes from the control plane.

mod checkup;
mod erasure;
pub mod links;
mod older_home;
pub mod probe;
mod recording_hook;
mod survey;
mod thumbnail;
mod viewer_list;

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use chat::home::{ChatError, RoomActivity};
use cluster::{Backup, Backups, Client};
use futures_util::future::{join_all, select_ok};
use parking_lot::Mutex;
use prost::Message as _;
use recording::thumbnail::Thumbnails;
use tokio::time::timeout;
use wire::version::{V0_1, V0_2, V0_3};
use wire::{
    Links, NodeId, Peer, RoomId, Sender, Service, Stream, StreamKind,
    control::RecordKind,
    control::{ClusterStatus, Grant, MAX_SNAPSHOT_BYTES, NodeState, RaftRole, Roles},
    node_api::{
        BACKUP_FRAME_BYTES, ChatStats, MAX_GROUPS, MAX_NODE_REQUEST_BYTES, MAX_NODE_RESPONSE_BYTES,
        MAX_ROOMS, NodeRequest, NodeResponse, PushReport, RoomInfo, RoomReport, RoomState,
        TaskStatus, ViewerStats, clip,
    },
    room::{
        Code, User,
        relay::{OLDER_HOME, Verdict},
    },
    service::Serving,
};

pub use self::recording_hook::report_recording_at_origins;
pub use self::survey::source_address;
use crate::IdempotencyCache;
use crate::facts::Facts;
use crate::forward::Forwarded;

/// Time limit for a node's response; less than for an API call.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for the whole of a backup.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for a message at its home: longer than the ledger's for a gift.
const ROOM_REQUEST_TIMEOUT: Duration = Duration::from_secs(12);
/// Number of times a room is followed to another home before the caller is told to retry.
const MAX_HOPS: usize = 3;
/// Time for which an open stream may be silent.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Errors of requests to other nodes.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The node did not respond.
    #[error("{node} is not responding: {source}")]
    Unreachable {
        /// The node.
        node: NodeId,
        /// The cause.
        source: wire::Error,
    },
    /// The node refused the request.
    #[error("{node}: {why}")]
    Refused {
        /// The node.
        node: NodeId,
        /// Its words.
        why: String,
    },
    /// The control role of this node failed.
    #[error(transparent)]
    Cluster(#[from] cluster::Error),
    /// No node can answer now.
    #[error("{0}")]
    Unavailable(&'static str),
}

/// Client and server of requests between nodes. Clones share one state.
#[derive(Clone)]
pub struct NodeApi {
    inner: Arc<Inner>,
}

struct Inner {
    node: NodeId,
    client: Client,
    links: Links,
    facts: Facts,
    backups: Option<Backups>,
    thumbnails: Option<Arc<Thumbnails>>,
    /// Calls of the API, remembered while this node leads.
    idempotency: Mutex<IdempotencyCache>,
    survey: survey::Survey,
    sessions: audience::Registry,
    forwarded: Arc<Forwarded>,
    own_viewers: OnceLock<viewer_list::OwnViewers>,
    hooks: OnceLock<hooks::Hooks>,
}

impl NodeApi {
    /// For the node of `client`, which knows `facts` and, if it has the control role, takes `backups`.
    #[must_use]
    pub fn new(
        client: Client,
        links: Links,
        facts: Facts,
        backups: Option<Backups>,
        thumbnails: Option<Arc<Thumbnails>>,
    ) -> Self {
        let idempotency = Mutex::default();
        let survey = survey::Survey::new(&links);
        let (sessions, forwarded, own_viewers, hooks) = Default::default();
        let inner = Inner {
            node: client.node().clone(),
            client,
            links,
            facts,
            backups,
            thumbnails,
            idempotency,
            survey,
            sessions,
            forwarded,
            own_viewers,
            hooks,
        };
        Self { inner: Arc::new(inner) }
    }

    /// The services that respond to other nodes.
    #[must_use]
    pub fn services(&self) -> [Arc<dyn Service>; 2] {
        [Arc::clone(&self.inner) as _, Arc::clone(&self.inner.forwarded) as _]
    }

    pub(crate) fn forwarded(&self) -> &Arc<Forwarded> {
        &self.inner.forwarded
    }

    /// A connection to a control node of this release: the nearest of those that are connected, or else any.
    pub(crate) async fn control_node(&self) -> Option<Arc<Peer>> {
        let (table, links) = (Arc::clone(&self.inner.client.nodes().borrow()), &self.inner.links);
        let rows = table.nodes.values().filter(|row| row.state != NodeState::Down);
        let control: Vec<_> = rows
            .map(|row| &row.spec)
            .filter(|spec| spec.roles.has(Roles::CONTROL) && spec.versions.control >= V0_3)
            .collect();
        let connected = control.iter().filter_map(|spec| links.connected(&spec.id));
        let nearest = connected.min_by_key(|peer| peer.rtt());
        if nearest.is_some() || control.is_empty() {
            return nearest;
        }
        let dials = control.iter().map(|spec| Box::pin(links.get(&spec.id, spec.addr)));
        select_ok(Vec::from_iter(dials)).await.ok().map(|(peer, _)| peer)
    }

    /// Reports of these rooms' homes; none for a room whose home does not answer or holds it under another epoch by
    /// now.
    pub async fn rooms(&self, grants: &[Grant]) -> Vec<Option<RoomReport>> {
        let mut found: Vec<Option<RoomReport>> =
            grants.iter().map(|grant| self.inner.report(&grant.room)).collect();
        let mut homes: Vec<(&NodeId, SocketAddr)> = grants
            .iter()
            .zip(&found)
            .filter(|(grant, facts)| facts.is_none() && grant.home != self.inner.node)
            .map(|(grant, _)| (&grant.home, grant.home_addr))
            .collect();
        homes.sort();
        homes.dedup();
        let response = homes.into_iter().map(|(home, addr)| async move {
            let theirs = grants.iter().enumerate().filter(|(_, grant)| grant.home == *home);
            let (places, rooms): (Vec<_>, Vec<_>) =
                theirs.map(|(place, grant)| (place, grant.room.clone())).take(MAX_ROOMS).unzip();
            let response = match self.wire_version(home, addr).await {
                Ok(version) => self.request(home, addr, NodeRequest::reports(version, rooms)).await,
                Err(error) => Err(error),
            };
            match response {
                Ok(response) => {
                    places.into_iter().zip(response.into_reports().unwrap_or_default()).collect()
                }
                Err(error) => {
                    tracing::debug!(%home, %error, "no room reports from home");
                    Vec::new()
                }
            }
        });
        for (place, facts) in join_all(response).await.into_iter().flatten() {
            found[place] = found[place].take().or(facts);
        }
        for (facts, grant) in found.iter_mut().zip(grants) {
            let _ = facts.take_if(|report| report.facts.epoch != grant.epoch);
        }
        found
    }

    /// The viewers of a room, as its home knows, wherever that is; none where it does not tell.
    ///
    /// # Errors
    /// [`Error`] if the home does not answer.
    pub async fn viewers(&self, grant: &Grant) -> Result<Option<ViewerStats>, Error> {
        if let Some(viewers) = self.inner.viewers(&grant.room) {
            return Ok(Some(viewers));
        }
        let request = NodeRequest::Viewers { room: grant.room.clone() };
        match self.request(&grant.home, grant.home_addr, request).await? {
            NodeResponse::Viewers { viewers } => Ok(viewers),
            other => Err(unexpected(&grant.home, &other)),
        }
    }

    /// Statuses of a room's tasks of a kind, from its home.
    ///
    /// # Errors
    /// [`Error`] if the home does not answer, or is of a release that runs none.
    pub async fn tasks(&self, grant: &Grant, kind: RecordKind) -> Result<Vec<TaskStatus>, Error> {
        let (home, addr) = (&grant.home, grant.home_addr);
        if *home == self.inner.node {
            return Ok(self.inner.tasks(&grant.room, kind));
        }
        if self.wire_version(home, addr).await? < V0_1 {
            return Err(Error::Unavailable("the room's home runs an older release"));
        }
        let request = NodeRequest::Tasks { room: grant.room.clone(), kind };
        match self.request(home, addr, request).await? {
            NodeResponse::Tasks { tasks } => Ok(tasks),
            other => Err(unexpected(home, &other)),
        }
    }

    /// Starts or completes an idempotent API call at the leader.
    ///
    /// # Errors
    /// [`Error`] if there is no leader that answers.
    pub async fn idempotency_call(
        &self,
        client: &Client,
        request: NodeRequest,
    ) -> Result<NodeResponse, Error> {
        let timed_out = |_| Error::Unavailable("the control plane is not responding");
        let status = timeout(RESPONSE_TIMEOUT, client.status()).await.map_err(timed_out)??;
        let leader =
            status.leader.ok_or(Error::Unavailable("the cluster currently has no leader"))?;
        let member = status.members.iter().find(|member| member.node == leader);
        let elsewhere = member.filter(|_| leader != self.inner.node);
        let Some(member) = elsewhere else { return Ok(self.inner.idempotency_call(request)) };
        self.request(&leader, member.addr, request).await
    }

    /// The wire version spoken with a node.
    async fn wire_version(&self, node: &NodeId, addr: SocketAddr) -> Result<u16, Error> {
        let timed_out = || Err(wire::Error::TimedOut { what: "the node", after: RESPONSE_TIMEOUT });
        let peer = timeout(RESPONSE_TIMEOUT, self.inner.links.get(node, addr)).await;
        let peer = peer.unwrap_or_else(|_| timed_out());
        let unreachable = |source| Error::Unreachable { node: node.clone(), source };
        Ok(peer.map_err(unreachable)?.version())
    }

    /// Ends the stream of `room` at once if its home is in this process, and tells its publisher why.
    pub async fn stop_local(&self, room: &RoomId, why: &str) -> bool {
        self.inner.facts.stop(room, why).await
    }

    /// Ends the stream of a room at its home, wherever that is, and tells its publisher why. Whether it was
    /// there.
    ///
    /// # Errors
    /// [`Error`] if the home does not answer.
    pub async fn stop(&self, grant: &Grant, why: &str) -> Result<bool, Error> {
        let request = NodeRequest::Stop { room: grant.room.clone(), why: clip(why) };
        match self.request(&grant.home, grant.home_addr, request).await? {
            NodeResponse::Stopped { done } => Ok(done),
            other => Err(unexpected(&grant.home, &other)),
        }
    }

    /// Has something said, done or told about the members of a room by its home, wherever that is. The answer is
    /// [`NodeResponse::Posted`], [`NodeResponse::Moderated`], [`NodeResponse::Failed`] or [`NodeResponse::ChatStats`].
    /// Asked again because an answer was lost, what has a client's id is not done twice.
    ///
    /// # Errors
    /// [`Error`] if there is no home that answers now.
    pub async fn ask_home(
        &self,
        client: &Client,
        room: &RoomId,
        request: NodeRequest,
    ) -> Result<NodeResponse, Error> {
        let mut home = match self.inner.answer_for_room(request.clone()).await {
            NodeResponse::OtherHome { home } => Some(home),
            NodeResponse::ChatStats { figures: None } | NodeResponse::Refused { .. } => None,
            found => return Ok(found),
        };
        if home.is_none() {
            let located = timeout(RESPONSE_TIMEOUT, client.locate(room)).await;
            let located = located
                .map_err(|_| Error::Unavailable("the control plane is not responding"))??;
            home = located.placement.map(|grant| grant.home);
        }
        let mut home = match (home, &request) {
            (Some(home), _) => home,
            (None, NodeRequest::ChatStats { .. }) => {
                return Ok(NodeResponse::ChatStats { figures: None });
            }
            (None, _) => any_origin(client).ok_or(Error::Unavailable("no origin is up"))?,
        };
        for _ in 0..MAX_HOPS {
            let known = client.nodes().borrow().get(&home).map(|node| node.spec.addr);
            let addr = known.ok_or(Error::Unavailable("the room's home is not in the cluster"))?;
            let version = self.wire_version(&home, addr).await?;
            if matches!(&request, NodeRequest::Moderate { act, .. } if !act.is_known_to(version)) {
                return Err(Error::Unavailable(OLDER_HOME));
            }
            if version < V0_2 && older_home::needs_sales_version(&request) {
                let verdict = Verdict::invalid(Code::Unavailable, OLDER_HOME);
                return Ok(NodeResponse::Posted { verdict });
            }
            let request = older_home::for_version(request.clone(), version)
                .ok_or(Error::Unavailable(OLDER_HOME))?;
            let response = tokio::select! {
                response = self.request_within(&home, addr, request, ROOM_REQUEST_TIMEOUT) => response?,
                () = client.goes_down(&home) => return Err(Error::Unavailable("the room's home has failed; try again")),
            };
            match response {
                NodeResponse::OtherHome { home: next } => home = next,
                found @ (NodeResponse::Posted { .. }
                | NodeResponse::Moderated
                | NodeResponse::Failed { .. }
                | NodeResponse::ChatStats { .. }) => return Ok(found),
                other => return Err(unexpected(&home, &other)),
            }
        }
        Err(Error::Unavailable("the room is moving"))
    }

    /// A backup by the leader, or, while none leads or it does not answer, by the first voter that
    /// does: that one may not have heard of the last changes.
    ///
    /// # Errors
    /// The error of the last control node.
    pub async fn backup(&self, status: &ClusterStatus) -> Result<Backup, Error> {
        let mut voters: Vec<_> =
            status.members.iter().filter(|member| member.role == RaftRole::Voter).collect();
        voters.sort_by_key(|member| {
            (Some(&member.node) != status.leader.as_ref(), member.node != self.inner.node)
        });
        let why = "the cluster has no voter".to_owned();
        let mut last = Error::Refused { node: self.inner.node.clone(), why };
        for member in voters {
            match self.backup_of(&member.node, member.addr).await {
                Ok(backup) => return Ok(backup),
                Err(error) => {
                    tracing::warn!(node = %member.node, %error, "control node gave no backup");
                    last = error;
                }
            }
        }
        Err(last)
    }

    async fn backup_of(&self, node: &NodeId, addr: SocketAddr) -> Result<Backup, Error> {
        if let Some(backups) = self.inner.backups.as_ref().filter(|_| *node == self.inner.node) {
            return Ok(backups.take().await?);
        }
        let fetched = async {
            let peer = self.inner.links.get(node, addr).await?;
            let (mut sender, mut receiver) = peer.open_bi(StreamKind::NodeRequest).await?;
            sender.write_message(&NodeRequest::Backup).await?;
            sender.finish();
            let found = receiver.read_response(MAX_NODE_RESPONSE_BYTES, RESPONSE_TIMEOUT).await?;
            let NodeResponse::Backup { revision, bytes: promised } = found else {
                return Ok(Err(found));
            };
            let mut bytes = Vec::new();
            while let Some(frame) = receiver.read_frame(BACKUP_FRAME_BYTES).await? {
                if bytes.len() + frame.len() > MAX_SNAPSHOT_BYTES {
                    return Err(wire::Error::Truncated { what: "backup" });
                }
                bytes.extend_from_slice(&frame);
            }
            if bytes.len() as u64 != promised {
                return Err(wire::Error::Truncated { what: "backup" });
            }
            Ok(Ok(Backup { revision, bytes }))
        };
        let what = "the backup";
        let timed_out = || Err(wire::Error::TimedOut { what, after: BACKUP_TIMEOUT });
        match timeout(BACKUP_TIMEOUT, fetched).await.unwrap_or_else(|_| timed_out()) {
            Ok(Ok(backup)) => Ok(backup),
            Ok(Err(response)) => Err(unexpected(node, &response)),
            Err(source) => Err(Error::Unreachable { node: node.clone(), source }),
        }
    }

    async fn request(
        &self,
        node: &NodeId,
        addr: SocketAddr,
        request: NodeRequest,
    ) -> Result<NodeResponse, Error> {
        self.request_within(node, addr, request, RESPONSE_TIMEOUT).await
    }

    async fn request_within(
        &self,
        node: &NodeId,
        addr: SocketAddr,
        request: NodeRequest,
        limit: Duration,
    ) -> Result<NodeResponse, Error> {
        let response = async {
            let peer = self.inner.links.get(node, addr).await?;
            exchange(&peer, &request, limit).await
        };
        let found = self.inner.links.within(node, limit, response).await.flatten();
        found.map_err(|source| Error::Unreachable { node: node.clone(), source })
    }
}

async fn exchange(
    peer: &Peer,
    request: &NodeRequest,
    limit: Duration,
) -> Result<NodeResponse, wire::Error> {
    let (mut sender, mut receiver) = peer.open_bi(StreamKind::NodeRequest).await?;
    sender.write_message(request).await?;
    sender.finish();
    receiver.read_response(MAX_NODE_RESPONSE_BYTES, limit).await
}

/// An origin that may become the home of a room that has none.
fn any_origin(client: &Client) -> Option<NodeId> {
    let nodes = client.nodes().borrow().clone();
    let mut origins = nodes.up().filter(|node| node.spec.roles.has(Roles::ORIGIN));
    origins.next().map(|node| node.spec.id.clone())
}

fn unexpected(node: &NodeId, response: &NodeResponse) -> Error {
    let why = match response {
        NodeResponse::Refused { why } => why.clone(),
        _ => "unexpected response".to_owned(),
    };
    Error::Refused { node: node.clone(), why }
}

impl Service for Inner {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::NodeRequest]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            if let Err(error) = self.answer(&peer, stream).await {
                tracing::debug!(node = %peer.node(), %error, "peer request failed");
            }
        })
    }
}

impl Inner {
    fn tasks(&self, room: &RoomId, kind: RecordKind) -> Vec<TaskStatus> {
        self.facts.origin().map(|origin| origin.tasks(room, kind)).unwrap_or_default()
    }

    async fn answer(&self, peer: &Peer, stream: Stream) -> Result<(), wire::Error> {
        let (mut sender, mut receiver) = stream.both()?;
        let request: NodeRequest =
            receiver.read_response(MAX_NODE_REQUEST_BYTES, REQUEST_TIMEOUT).await?;
        let response = match request {
            _ if let Err(denied) = peer.authorize(&request) => {
                NodeResponse::Refused { why: denied.to_string() }
            }
            _ if let Some(reports) = request.respond_with_reports(|room| self.report(room)) => {
                reports
            }
            NodeRequest::Viewers { room } => NodeResponse::Viewers { viewers: self.viewers(&room) },
            NodeRequest::Tasks { room, kind } => {
                NodeResponse::Tasks { tasks: self.tasks(&room, kind) }
            }
            NodeRequest::Thumbnail { room } => {
                NodeResponse::Thumbnail { jpeg: self.thumbnail(&room).await }
            }
            NodeRequest::Pull { room } => {
                let is_live = match self.facts.origin() {
                    Some(origin) => origin.pull(&room).await,
                    None => false,
                };
                NodeResponse::Pulled { is_live }
            }
            NodeRequest::Links { to, limit } => {
                let (links, total) = self.own_links(to.as_ref(), limit);
                NodeResponse::Links { links: links.into_iter().map(|it| it.0).collect(), total }
            }
            NodeRequest::LinkReports { to, limit } => {
                let (links, total) = self.own_links(to.as_ref(), limit);
                NodeResponse::LinkReports { links, total }
            }
            NodeRequest::Checkup { salt } => checkup::for_peer(peer, self.own_checkup(salt).await),
            NodeRequest::ViewerList(query) => self.own_viewer_list(&query),
            NodeRequest::ReportRecording { room, file, detail } => {
                self.report_recording(&room, &file, &detail)
            }
            NodeRequest::Metrics => self.own_metrics().await,
            NodeRequest::SourceAddress => survey::source_of(peer),
            NodeRequest::DialBack => self.dial_back(peer.node()).await,
            NodeRequest::Relayed { to, request } => {
                checkup::for_peer(peer, self.relay(peer, &to, &request).await)
            }
            NodeRequest::Sessions(report) => NodeResponse::Sessions(self.sessions.decide(&report)),
            NodeRequest::Kick { room } => self.stop(peer, &room, "ended by the operator").await,
            NodeRequest::Stop { room, why } => self.stop(peer, &room, &clip(&why)).await,
            request @ (NodeRequest::BeginCall { .. } | NodeRequest::EndCall { .. }) => {
                self.idempotency_call(request)
            }
            NodeRequest::Backup => return self.send_backup(&mut sender).await,
            request => match self.answer_for_room(request).await {
                NodeResponse::Posted { verdict } if peer.version() < V0_1 => {
                    NodeResponse::Posted { verdict: verdict.for_version_2() }
                }
                response => response,
            },
        };
        sender.write_message(&response).await?;
        sender.finish();
        Ok(())
    }

    async fn stop(&self, peer: &Peer, room: &RoomId, why: &str) -> NodeResponse {
        let done = self.facts.stop(room, why).await;
        if done {
            tracing::info!(%room, by = %peer.node(), "stream ended by the operator");
        }
        NodeResponse::Stopped { done }
    }

    /// Answers a request about a room at the origin of this process.
    async fn answer_for_room(&self, request: NodeRequest) -> NodeResponse {
        let Some(origin) = self.facts.origin() else {
            return NodeResponse::Refused { why: "this node is not an origin".to_owned() };
        };
        let heard = match request {
            NodeRequest::PostMessage { room, cid, user, what } => match User::decode(&*user) {
                Ok(user) => {
                    let said = origin.post(&room, cid, user, what).await;
                    said.map(|verdict| NodeResponse::Posted { verdict })
                }
                Err(_) => Err(ChatError::Refused("invalid user")),
            },
            NodeRequest::Moderate { room, by, act } => {
                origin.moderate(&room, &by, act).await.map(|()| NodeResponse::Moderated)
            }
            NodeRequest::EraseUser { user } => {
                origin.erase_user(&user).await.map(|()| NodeResponse::Moderated)
            }
            NodeRequest::ChatStats { room } => {
                Ok(NodeResponse::ChatStats { figures: origin.activity(&room).await.map(activity) })
            }
            _ => Err(ChatError::Refused("unsupported request for a room's home")),
        };
        heard.unwrap_or_else(|unheard| match unheard {
            ChatError::OtherHome(home) => NodeResponse::OtherHome { home },
            ChatError::Refused(why) => NodeResponse::Failed { why: why.to_owned(), later: false },
            other => NodeResponse::Failed { why: other.to_string(), later: true },
        })
    }

    async fn send_backup(&self, sender: &mut Sender) -> Result<(), wire::Error> {
        let taken = match &self.backups {
            Some(backups) => backups.take().await.map_err(|error| error.to_string()),
            None => Err("this node has no control role".to_owned()),
        };
        match taken {
            Err(why) => sender.write_message(&NodeResponse::Refused { why }).await?,
            Ok(Backup { revision, bytes }) => {
                let bytes = bytes::Bytes::from(bytes);
                let head = NodeResponse::Backup { revision, bytes: bytes.len() as u64 };
                sender.write_message(&head).await?;
                for at in (0..bytes.len()).step_by(BACKUP_FRAME_BYTES) {
                    let end = bytes.len().min(at + BACKUP_FRAME_BYTES);
                    sender.write_frame(bytes.slice(at..end)).await?;
                }
            }
        }
        sender.finish();
        Ok(())
    }

    fn idempotency_call(&self, request: NodeRequest) -> NodeResponse {
        match request {
            NodeRequest::BeginCall { call, digest } => {
                NodeResponse::Call(self.idempotency.lock().begin(Instant::now(), &call, digest))
            }
            NodeRequest::EndCall { call, answer } => {
                self.idempotency.lock().complete(&call, answer);
                NodeResponse::CallEnded
            }
            _ => NodeResponse::Refused { why: "not an idempotency request".to_owned() },
        }
    }

    fn viewers(&self, room: &RoomId) -> Option<ViewerStats> {
        let origin::Viewers { mut groups, audience: share } = self.facts.origin()?.viewers(room)?;
        let viewers = groups.iter().map(|(_, count)| u64::from(count.viewers)).sum();
        groups.sort_by_key(|(_, count)| std::cmp::Reverse(count.viewers));
        groups.truncate(MAX_GROUPS);
        Some(ViewerStats {
            groups,
            viewers,
            since_unix_ms: share.map(|share| share.since_unix_ms),
            peak: share.map_or(0, |share| share.peak),
            watched_s: share.map_or(0, |share| share.watched_s),
        })
    }

    fn report(&self, room: &RoomId) -> Option<RoomReport> {
        let report = self.facts.room(room)?;
        let (facts, lag_ms) = (report.facts, report.lag_ms);
        let warnings = origin::describe_warnings(&facts.warnings);
        let (names, received_bytes) = (facts.details.names.clone(), facts.received_bytes);
        let (role, standby) = (facts.details.role, facts.standby);
        let push = facts.publish.map(|id| PushReport { id, names, received_bytes, role, standby });
        let admission = facts.admission;
        let uplink = facts.uplink.map(
            |media::packet::Uplink { rtt_ms, loss_permille, unrecovered, latency_ms }| {
                wire::health::Uplink { rtt_ms, loss_permille, unrecovered, latency_ms }
            },
        );
        let facts = RoomInfo {
            epoch: report.epoch,
            state: match facts.state {
                origin::State::Idle => RoomState::Idle,
                origin::State::Live => RoomState::Live,
                origin::State::Grace => RoomState::Grace,
            },
            ingest: facts.ingest,
            source: facts.source,
            encoder: facts.encoder.as_deref().map(clip),
            since_unix_ms: facts.since_unix_ms,
            advice: warnings.first().map(|warning| warning.text.clone()),
            viewers: report.viewers,
            subscribers: report.subscribers,
        };
        let origin = self.facts.origin()?;
        let (stream, title) = (origin.stream_info(room), origin.title(room));
        Some(RoomReport { facts, stream, warnings, lag_ms, admission, uplink, title, push })
    }
}

fn activity(activity: RoomActivity) -> ChatStats {
    let RoomActivity { members, likes, likes_per_s, edges, head, mode, sanctions, users } =
        activity;
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    ChatStats {
        members,
        likes,
        likes_per_s,
        edges: count(edges),
        head,
        mode,
        sanctions: count(sanctions),
        users,
        held: Vec::new(),
    }
}
