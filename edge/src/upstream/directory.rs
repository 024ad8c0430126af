//! Rooms that are live in the cluster, for the room list of this edge.
//!
//! In: the placed rooms, from any control node; what their homes know of them. Out: a list at most
//! [`FRESH`] old. It is made on demand only, once for all requests meanwhile, so a front page with many
//! visitors costs one request per home every few seconds, and one without visitors costs nothing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use cluster::{Client, Grant};
use futures_util::future::join_all;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};
use tracing::debug;
use wire::control::{MAX_PAGE, RecordKind};
use wire::links::Links;
use wire::node_api::{self, MAX_NODE_RESPONSE_BYTES, NodeRequest, NodeResponse};
use wire::service::StreamKind;
use wire::version::V0_1;
use wire::{NodeId, RoomId};

use crate::room::{OpenError, RoomState, RoomSummary};

/// Age at which the list is made anew.
const FRESH: Duration = Duration::from_secs(2);

/// Placed rooms that are looked at, in the order of their names. Those beyond are not listed.
const MAX_PLACED: usize = 2 * MAX_PAGE as usize;

/// Time a home has to answer; the rooms of a slower one are missing until the next list.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Time the control plane has to answer; then the last list stands.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// Time a home has for a thumbnail, which may wait for those of other rooms.
const THUMBNAIL_TIMEOUT: Duration = Duration::from_secs(8);

/// Stored titles that are read at once. Anybody can ask for one, and it comes with the room's bans.
const MAX_TITLE_READS: usize = 2;

const UNAVAILABLE: OpenError = OpenError::Unavailable { retry_after: ANSWER_TIMEOUT };

/// The list and how to make it.
#[derive(Debug)]
pub(super) struct Directory {
    client: Client,
    links: Links,
    known: Mutex<Known>,
    title_reads: Semaphore,
}

#[derive(Debug, Default)]
struct Known {
    rooms: Option<Vec<RoomSummary>>,
    asked: Option<Instant>,
}

impl Directory {
    pub(super) fn new(client: Client, links: Links) -> Self {
        Self {
            client,
            links,
            known: Mutex::default(),
            title_reads: Semaphore::new(MAX_TITLE_READS),
        }
    }

    /// The live rooms; none while the control plane has never answered.
    pub(super) async fn rooms(&self) -> Option<Vec<RoomSummary>> {
        // Held while asking: other requests wait for this answer.
        let mut known = self.known.lock().await;
        if known.asked.is_none_or(|asked| asked.elapsed() >= FRESH) {
            if let Some(placed) = self.placed().await {
                known.rooms = Some(self.live(placed).await);
            }
            known.asked = Some(Instant::now());
        }
        known.rooms.clone()
    }

    /// The thumbnail of a room, from its home: this edge need not receive the stream for it.
    pub(super) async fn thumbnail(&self, room: &RoomId) -> Option<bytes::Bytes> {
        match self
            .ask_home(room, |_| NodeRequest::Thumbnail { room: room.clone() }, THUMBNAIL_TIMEOUT)
            .await
        {
            Ok(NodeResponse::Thumbnail { jpeg }) => jpeg,
            _ => None,
        }
    }

    /// The title that the control plane has stored for a room, which need not have a home.
    pub(super) async fn stored_title(&self, room: &RoomId) -> Option<String> {
        let read = async {
            let _permit = self.title_reads.acquire().await.ok()?;
            self.client.records(room, RecordKind::CHAT, 0).await.ok()
        };
        let records = timeout(PLACEMENT_TIMEOUT, read).await.ok()??;
        let mut state = chat::home::StoredState::of(&records, base::clock::unix_ms());
        Some(state.keys.remove("title")?.value)
    }

    /// Asks a room's home for its report.
    pub(super) async fn report(&self, room: &RoomId) -> Result<node_api::RoomReport, OpenError> {
        let question = |version| NodeRequest::reports(version, vec![room.clone()]);
        let response = self.ask_home(room, question, PLACEMENT_TIMEOUT + ANSWER_TIMEOUT).await?;
        response.into_reports().ok_or(UNAVAILABLE)?.pop().flatten().ok_or(OpenError::Unknown)
    }

    /// Sends a room's home the request for its wire version, which is 3 or later.
    async fn ask_home(
        &self,
        room: &RoomId,
        question: impl FnOnce(u16) -> NodeRequest,
        limit: Duration,
    ) -> Result<NodeResponse, OpenError> {
        let asked = async {
            let located = self.client.locate(room).await.or(Err(UNAVAILABLE))?;
            let grant = located.placement.ok_or(OpenError::Unknown)?;
            let peer = self.links.get(&grant.home, grant.home_addr).await.ok();
            let peer = peer.filter(|peer| peer.version() >= V0_1).ok_or(UNAVAILABLE)?;
            request(&peer, question(peer.version()), limit).await.or(Err(UNAVAILABLE))
        };
        timeout(limit, asked).await.unwrap_or(Err(UNAVAILABLE))
    }

    /// The rooms that have a home.
    async fn placed(&self) -> Option<Vec<Grant>> {
        let mut placed: Vec<Grant> = Vec::new();
        loop {
            let after = placed.last().map(|grant| &grant.room);
            let page = match timeout(PLACEMENT_TIMEOUT, self.client.rooms(after, MAX_PAGE)).await {
                Ok(Ok(page)) => page,
                Ok(Err(error)) => {
                    debug!(%error, "placed rooms unknown");
                    return None;
                }
                Err(_) => return None,
            };
            let is_last = page.len() < usize::from(MAX_PAGE);
            placed.extend(page);
            if is_last || placed.len() >= MAX_PLACED {
                return Some(placed);
            }
        }
    }

    /// Those of them that have a publisher, or had one a moment ago.
    async fn live(&self, placed: Vec<Grant>) -> Vec<RoomSummary> {
        let mut homes: BTreeMap<(NodeId, SocketAddr), Vec<RoomId>> = BTreeMap::new();
        for grant in placed {
            homes.entry((grant.home, grant.home_addr)).or_default().push(grant.room);
        }
        let asked = homes.iter().flat_map(|((home, address), rooms)| {
            let pages = rooms.chunks(node_api::MAX_ROOMS);
            pages.map(move |rooms| self.ask(home, *address, rooms))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn ask(&self, home: &NodeId, address: SocketAddr, rooms: &[RoomId]) -> Vec<RoomSummary> {
        let asked = async {
            let peer = self.links.get(home, address).await?;
            request(&peer, NodeRequest::titles(peer.version(), rooms.to_vec()), ANSWER_TIMEOUT)
                .await
        };
        let reports = match timeout(ANSWER_TIMEOUT, asked).await {
            Ok(Ok(response)) => response.into_reports().unwrap_or_default(),
            Err(_) => return Vec::new(),
            Ok(Err(error)) => {
                debug!(%home, %error, "rooms of a home unknown");
                return Vec::new();
            }
        };
        let summary = |(room, report): (&RoomId, Option<node_api::RoomReport>)| {
            let node_api::RoomReport { facts, title, .. } = report?;
            let state = match facts.state {
                node_api::RoomState::Live => RoomState::Live,
                node_api::RoomState::Grace => RoomState::Grace,
                node_api::RoomState::Idle => return None,
            };
            Some(RoomSummary { room: room.clone(), state, viewers: Some(facts.viewers), title })
        };
        rooms.iter().zip(reports).filter_map(summary).collect()
    }
}

pub(super) async fn request(
    peer: &wire::endpoint::Peer,
    request: NodeRequest,
    limit: Duration,
) -> Result<NodeResponse, wire::Error> {
    let (mut sender, mut receiver) = peer.open_bi(StreamKind::NodeRequest).await?;
    sender.write_message(&request).await?;
    sender.finish();
    receiver.read_response(MAX_NODE_RESPONSE_BYTES, limit).await
}
