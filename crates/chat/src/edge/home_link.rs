//! Links from an edge to the homes of rooms.
//!
//! In: a room an edge has members of. Out: a [`HomeLink`] to its home, two queues that end when the home is lost or the
//! room has moved. Placement says where the home is; the room's task decides when to reconnect.

use std::time::Duration;

use cluster::{Client, Grant};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::debug;
use wire::control::{NodeState, Roles};
use wire::links::Links;
use wire::replica::MOVE_LIMIT_MS;
use wire::room::relay::{EnterRoom, FromHome, MAX_MESSAGE_BYTES, SILENCE_MS, ToHome};
use wire::service::StreamKind;
use wire::stream::{Receiver, Sender};
use wire::{Epoch, NodeId, RoomId};

/// Messages of a home that wait for the room's task; beyond, the home waits.
const FROM_QUEUE: usize = 256;
/// Messages that wait for the home; beyond, members are told that the room is unavailable.
const TO_QUEUE: usize = 1024;
/// Time limit for the answer of a home: it may be finding the room's past.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for finding a home.
const LOCATE_TIMEOUT: Duration = Duration::from_secs(3);
/// Hints followed from one node to the next.
const MAX_HINTS: usize = 3;

/// A room as its home tells it. Dropped, the home is left.
#[derive(Debug)]
pub struct HomeLink {
    /// Messages from the home.
    pub from: mpsc::Receiver<FromHome>,
    /// Messages to the home.
    pub to: mpsc::Sender<ToHome>,
    /// The wire version spoken with it.
    pub version: u16,
}

/// Reasons why there is no link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HomeUnavailable {
    /// The room is not open.
    #[error("the room is not open")]
    NotOpen,
    /// Not now.
    #[error("home not reached")]
    Temporarily,
}

/// Finds homes and enters rooms.
pub trait HomeConnector: Send + Sync + 'static {
    /// Enters a room at its home.
    ///
    /// # Errors
    /// [`HomeUnavailable`].
    fn enter(&self, enter: EnterRoom) -> BoxFuture<'static, Result<HomeLink, HomeUnavailable>>;

    /// Base URLs of other edges, best first.
    fn other_edges(&self) -> Vec<String>;

    /// Whether there is another edge to go to, under whatever URL.
    fn has_other_edges(&self) -> bool;
}

/// Homes of a cluster.
#[derive(Clone)]
pub struct ClusterHomes {
    client: Client,
    links: Links,
}

impl ClusterHomes {
    /// Homes as placement knows them, reached over `links`.
    #[must_use]
    pub fn new(client: Client, links: Links) -> Self {
        Self { client, links }
    }

    /// The node to ask: the home with its epoch, or, of a room that is to be opened, an origin drawn by its name.
    async fn find(&self, enter: &EnterRoom) -> Result<(NodeId, Option<Epoch>), HomeUnavailable> {
        let limit = self.client.patience(LOCATE_TIMEOUT);
        let located = timeout(limit, self.client.locate(&enter.room)).await;
        match located {
            Ok(Ok(location)) => match location.placement {
                Some(grant) => Ok((grant.home, Some(grant.epoch))),
                None if enter.open => {
                    Ok((self.draw(&enter.room).ok_or(HomeUnavailable::Temporarily)?, None))
                }
                None => Err(HomeUnavailable::NotOpen),
            },
            _ => Err(HomeUnavailable::Temporarily),
        }
    }

    fn draw(&self, room: &RoomId) -> Option<NodeId> {
        let nodes = self.client.nodes().borrow().clone();
        let origins = nodes.up().filter(|node| node.spec.roles.has(Roles::ORIGIN));
        // Rendezvous hashing: all edges draw the same one.
        let drawn = origins.max_by_key(|node| weight(node.spec.id.as_str(), room.as_str()));
        drawn.map(|node| node.spec.id.clone())
    }

    async fn dial(
        &self,
        node: &NodeId,
        enter: &EnterRoom,
    ) -> Result<(Sender, Receiver, FromHome, u16), HomeUnavailable> {
        let address = self.client.nodes().borrow().get(node).map(|info| info.spec.addr);
        let address = address.ok_or(HomeUnavailable::Temporarily)?;
        let dialled = async {
            let peer = self.links.get(node, address).await?;
            let (mut sender, mut receiver) = peer.open_bi(StreamKind::RoomEvents).await?;
            sender.write_message(enter).await?;
            let first = receiver.read_response(MAX_MESSAGE_BYTES, ANSWER_TIMEOUT).await?;
            Ok::<_, wire::Error>((sender, receiver, first, peer.version()))
        };
        dialled.await.map_err(|error| {
            debug!(room = %enter.room, home = %node, %error, "home not reached");
            HomeUnavailable::Temporarily
        })
    }

    async fn open(self, enter: EnterRoom) -> Result<HomeLink, HomeUnavailable> {
        let (mut node, mut epoch) = self.find(&enter).await?;
        for _ in 0..MAX_HINTS {
            // A new home waits only briefly for the rings of edges, so a silent earlier one is not waited for.
            let (sender, receiver, first, version) = tokio::select! {
                biased;
                dialled = self.dial(&node, &enter) => dialled?,
                Some(grant) = self.replaced(&enter.room, &node, epoch) => {
                    (node, epoch) = (grant.home, Some(grant.epoch));
                    continue;
                }
            };
            match first {
                FromHome::NotHome { hint: Some(home) } if home != node => node = home,
                FromHome::NotHome { .. } | FromHome::Busy => {
                    return Err(HomeUnavailable::Temporarily);
                }
                FromHome::NoRoom => return Err(HomeUnavailable::NotOpen),
                first => {
                    return Ok(self.start_link(enter.room, node, sender, receiver, first, version));
                }
            }
        }
        Err(HomeUnavailable::Temporarily)
    }

    /// The first grant after `epoch` that names another node than `home`; none without an epoch.
    async fn replaced(&self, room: &RoomId, home: &NodeId, epoch: Option<Epoch>) -> Option<Grant> {
        let (epoch, mut watch) = (epoch?, self.client.watch_room(room));
        loop {
            let placed = watch.changed().await.placement;
            if let Some(grant) = placed.filter(|it| it.epoch > epoch && it.home != *home) {
                return Some(grant);
            }
        }
    }

    fn start_link(
        self,
        room: RoomId,
        home: NodeId,
        sender: Sender,
        receiver: Receiver,
        first: FromHome,
        version: u16,
    ) -> HomeLink {
        let (from_home, from) = mpsc::channel(FROM_QUEUE);
        let (to, to_home) = mpsc::channel(TO_QUEUE);
        tokio::spawn(async move {
            let moved = self.moved(&room, &home);
            let pumped = async {
                if from_home.send(first).await.is_ok() {
                    pump(sender, receiver, from_home, to_home).await;
                }
            };
            tokio::select! {
                () = pumped => {}
                () = moved => debug!(%room, "room moved to another home"),
            }
        });
        HomeLink { from, to, version }
    }

    /// Resolves when placement names another home, and `home` is down or has had the time to end the link itself: in a
    /// planned move, it orders the room until the new home takes over.
    async fn moved(&self, room: &RoomId, home: &NodeId) {
        let mut watch = self.client.watch_room(room);
        while watch.changed().await.placement.is_none_or(|grant| grant.home == *home) {}
        let mut nodes = self.client.nodes();
        let is_down =
            nodes.wait_for(|nodes| nodes.get(home).is_none_or(|it| it.state == NodeState::Down));
        let _ = timeout(Duration::from_millis(MOVE_LIMIT_MS), is_down.map(drop)).await;
    }
}

impl HomeConnector for ClusterHomes {
    fn enter(&self, enter: EnterRoom) -> BoxFuture<'static, Result<HomeLink, HomeUnavailable>> {
        Box::pin(self.clone().open(enter))
    }

    fn other_edges(&self) -> Vec<String> {
        let nodes = self.client.nodes().borrow().clone();
        let us = nodes.get(self.client.node()).map(|node| node.spec.region.clone());
        let mut urls: Vec<_> = nodes
            .up()
            .filter(|node| node.spec.id != *self.client.node())
            .flat_map(|node| {
                let far = Some(&node.spec.region) != us.as_ref();
                node.spec.viewer_urls.first().map(|url| (far, url.clone()))
            })
            .collect();
        urls.sort();
        urls.truncate(MAX_OTHER_EDGES);
        urls.into_iter().map(|(_, url)| url).collect()
    }

    fn has_other_edges(&self) -> bool {
        let nodes = self.client.nodes().borrow().clone();
        nodes
            .up()
            .any(|node| node.spec.id != *self.client.node() && node.spec.roles.has(Roles::EDGE))
    }
}

/// Edges a client is told of.
const MAX_OTHER_EDGES: usize = 4;

async fn pump(
    mut sender: Sender,
    mut receiver: Receiver,
    from_home: mpsc::Sender<FromHome>,
    mut to_home: mpsc::Receiver<ToHome>,
) {
    let silence = Duration::from_millis(SILENCE_MS);
    let mut last_message = Instant::now();
    loop {
        tokio::select! {
            said = receiver.read_message::<FromHome>(MAX_MESSAGE_BYTES) => match said {
                Ok(Some(said)) => {
                    last_message = Instant::now();
                    if from_home.send(said).await.is_err() {
                        break;
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    debug!(%error, "link to home lost");
                    break;
                }
            },
            said = to_home.recv() => match said {
                Some(said) => if let Err(error) = sender.write_message(&said).await {
                    debug!(%error, "link to home lost");
                    break;
                },
                None => break,
            },
            () = sleep_until(last_message + silence) => {
                debug!("home heartbeat timed out");
                break;
            }
        }
    }
    sender.finish();
}

fn weight(node: &str, room: &str) -> u64 {
    use std::hash::{DefaultHasher, Hash, Hasher};
    let mut hasher = DefaultHasher::new();
    (node, room).hash(&mut hasher);
    hasher.finish()
}
