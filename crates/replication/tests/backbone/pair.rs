//! A home and an edge on an emulated link, with real endpoints, senders and receivers, and what viewers get.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use media::feed::{Feed, Read, Start};
use netlab::Conditions;
use netlab::memory::Sockets;
use parking_lot::Mutex;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use replication::{Input, SegmentReceiver, Upstream};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};
use wire::control::Roles;
use wire::endpoint::UdpBackend;
use wire::hello::{VersionRange, WIRE_VERSIONS};
use wire::identity::authority::Authority;
use wire::replica::{FromEdge, FromHome, MAX_CONTROL_BYTES, SegmentHeader, Subscribe};
use wire::service::Serving;
use wire::{Endpoint, Hello, Identity, NodeId, Peer, Region, RoomId, Service, Stream, StreamKind};

use crate::room::Room;

const PORT: u16 = 7400;
const LONG: Duration = Duration::from_secs(60);

pub(crate) struct Pair {
    sockets: Sockets,
    link: Conditions,
    pub(crate) peer: Arc<Peer>,
    identities: [Identity; 2],
    rooms: Arc<Rooms>,
    _endpoints: [Endpoint; 2],
}

/// Rooms at the home and their feeds at the edge, by the number of their subscription. Serves both nodes.
#[derive(Default)]
struct Rooms(Mutex<Vec<(Arc<Room>, Feed)>>);

/// Samples of something that arrives: when, how late, and how many bytes.
#[derive(Clone, Default)]
pub(crate) struct Arrivals(Arc<Mutex<Vec<(Instant, Duration, usize)>>>);

/// A room as the edge has it.
pub(crate) struct Watched {
    pub(crate) feed: Feed,
    pub(crate) frames: Arrivals,
    room: Arc<Room>,
    viewers: u64,
    receiver: Arc<Mutex<replication::Receiver>>,
    subscription: AbortHandle,
}

impl Watched {
    /// Gives the subscription up, as an edge does when heartbeats stop.
    pub(crate) fn unsubscribe(&self) {
        self.subscription.abort();
    }
}

impl Pair {
    pub(crate) async fn connect(link: Conditions, seed: u64) -> Self {
        Self::connect_version(link, seed, WIRE_VERSIONS.newest).await
    }

    /// With an edge whose newest wire version is `newest`.
    pub(crate) async fn connect_version(link: Conditions, seed: u64, newest: u16) -> Self {
        let (sockets, rooms) = (Sockets::start(seed), Arc::<Rooms>::default());
        sockets.network.set_both(name(1), name(2), link);
        let authority = Authority::create(SystemTime::now()).unwrap();
        let identities =
            [1, 2].map(|host| authority.identity(&NodeId::new(name(host)).unwrap()).unwrap());
        let endpoints = [1, 2].map(|host| {
            let identity = &identities[usize::from(host) - 1];
            let backend = UdpBackend {
                socket: sockets.bind(name(host), address(host, PORT)),
                runtime: Arc::new(quinn::TokioRuntime),
                seed: Some([host; 32]),
            };
            let hello = Hello {
                wire: VersionRange { newest, ..WIRE_VERSIONS },
                node: identity.node().clone(),
                roles: Roles::EDGE,
                region: Region::default(),
                software: String::new(),
                cluster: None,
                render: VersionRange { oldest: 1, newest: 1 },
            };
            let (limits, metrics) = (wire::Limits::default(), wire::Metrics::new());
            let endpoint =
                Endpoint::bind_abstract(backend, identity, hello, limits, &metrics).unwrap();
            endpoint.serve(vec![Arc::clone(&rooms) as _]).unwrap();
            endpoint
        });
        let peer = loop {
            if let Ok(peer) = endpoints[1].connect(identities[0].node(), address(1, PORT)).await {
                break peer;
            }
        };
        Self { sockets, link, peer, identities, rooms, _endpoints: endpoints }
    }

    /// Gives both directions conditions that are derived from the initial ones.
    pub(crate) fn change(&self, change: impl FnOnce(Conditions) -> Conditions) {
        self.sockets.network.set_both(name(1), name(2), change(self.link));
    }

    /// The NAT in front of the edge forgets its binding.
    pub(crate) fn rebind(&self) {
        self.sockets.rebind(address(2, PORT), address(2, PORT + 100));
    }

    /// Subscribes to `room` for so many viewers, and plays it as the edge does for FLV.
    pub(crate) fn watch(&self, room: &Arc<Room>, viewers: u64) -> Watched {
        let mut receiver = replication::Receiver::new(0, media::feed::Limits::default());
        let (feed, frames) = (receiver.target().clone(), Arrivals::default());
        let receiver = Arc::new(Mutex::new(receiver));
        let subscription = self.subscribe(room, viewers, Arc::clone(&receiver));
        tokio::spawn(play(Arc::clone(room), feed.clone(), frames.clone()));
        Watched { feed, frames, room: Arc::clone(room), viewers, receiver, subscription }
    }

    /// Subscribes again, from where the last subscription ended.
    pub(crate) fn resubscribe(&self, watched: &mut Watched) {
        let receiver = Arc::clone(&watched.receiver);
        watched.subscription = self.subscribe(&watched.room, watched.viewers, receiver);
    }

    fn subscribe(
        &self,
        room: &Arc<Room>,
        viewers: u64,
        receiver: Arc<Mutex<replication::Receiver>>,
    ) -> AbortHandle {
        let (mut rooms, peer) = (self.rooms.0.lock(), Arc::clone(&self.peer));
        let (id, subscription) = (RoomId::new("live", "room").unwrap(), rooms.len() as u64);
        rooms.push((Arc::clone(room), receiver.lock().target().clone()));
        let follow = async move {
            let (mut sender, mut stream) = peer.open_bi(StreamKind::Subscribe).await.unwrap();
            let resume = receiver.lock().resume(0);
            let request = Subscribe { feed: id.into(), subscription, resume };
            sender.write_message(&request).await.unwrap();
            sender.write_message(&FromEdge::Viewers(viewers)).await.unwrap();
            receiver.lock().accept(0, Upstream::Home, wire::Epoch(1)).unwrap();
            while let Ok(Some(message)) = stream.read_message::<FromHome>(MAX_CONTROL_BYTES).await {
                let _ = receiver.lock().handle(0, Input::Message(message)).unwrap();
            }
        };
        tokio::spawn(follow).abort_handle()
    }

    /// Sends a message to the home every 50 ms, and times its echo.
    pub(crate) async fn chat(&self) -> Arrivals {
        let (mut sender, mut receiver) = self.peer.open_bi(StreamKind::RoomEvents).await.unwrap();
        let (began, echoes) = (Instant::now(), Arrivals::default());
        tokio::spawn(async move {
            while sender.write_message(&began.elapsed()).await.is_ok() {
                sleep(Duration::from_millis(50)).await;
            }
        });
        let noted = echoes.clone();
        tokio::spawn(async move {
            while let Ok(Some(sent)) = receiver.read_message::<Duration>(64).await {
                noted.note(began + sent, 0);
            }
        });
        echoes
    }

    /// Starts a bulk transfer with quinn's CUBIC from the home's host to the edge's. Counts the bytes received.
    pub(crate) fn compete(&self) -> Arc<AtomicU64> {
        let crypto = QuicServerConfig::try_from(self.identities[1].server_config().unwrap());
        let mut server = quinn::ServerConfig::with_crypto(Arc::new(crypto.unwrap()));
        let mut transport = quinn::TransportConfig::default();
        transport.stream_receive_window((64_u32 << 20).into());
        server.transport_config(Arc::new(transport));
        let crypto = QuicClientConfig::try_from(self.identities[0].client_config().unwrap());
        let client = quinn::ClientConfig::new(Arc::new(crypto.unwrap()));
        let [sending, receiving] = [(1, None), (2, Some(server))].map(|(host, server)| {
            let (socket, runtime) =
                (self.sockets.bind(name(host), address(host, 1)), quinn::TokioRuntime);
            let mut config = quinn::EndpointConfig::default();
            config.rng_seed(Some([host; 32]));
            quinn::Endpoint::new_with_abstract_socket(config, server, socket, Arc::new(runtime))
                .unwrap()
        });
        tokio::spawn(async move {
            let connection =
                sending.connect_with(client, address(2, 1), "e1").unwrap().await.unwrap();
            let (mut stream, chunk) =
                (connection.open_uni().await.unwrap(), Bytes::from(vec![0; 1 << 16]));
            while stream.write_chunk(chunk.clone()).await.is_ok() {}
        });
        let received = Arc::<AtomicU64>::default();
        let counted = Arc::clone(&received);
        tokio::spawn(async move {
            let connection = receiving.accept().await.unwrap().await.unwrap();
            let mut stream = connection.accept_uni().await.unwrap();
            while let Ok(Some(chunk)) = stream.read_chunk(usize::MAX, true).await {
                counted.fetch_add(chunk.bytes.len() as u64, Ordering::Relaxed);
            }
        });
        received
    }
}

fn name(host: u8) -> &'static str {
    if host == 1 { "o1" } else { "e1" }
}

fn address(host: u8, port: u16) -> SocketAddr {
    ([10, 0, 0, host], port).into()
}

async fn play(room: Arc<Room>, feed: Feed, frames: Arrivals) {
    let (mut activity, mut cursor, mut read_at) = (feed.activity(), None, Instant::now());
    while activity.changed().await.is_ok() {
        cursor = cursor.or_else(|| feed.cursor(Start::LatestKey));
        while let Some(cursor) = &mut cursor {
            match feed.read(cursor, usize::MAX) {
                Read::Frames(read) => {
                    read_at = Instant::now();
                    for timed in read {
                        frames.note(room.published_at(timed.frame.dts), timed.frame.payload.len());
                    }
                }
                Read::Stalled
                    if read_at.elapsed() > Duration::from_secs(1) && feed.skip(cursor) => {}
                Read::Behind if feed.skip(cursor) => {}
                _ => break,
            }
        }
    }
}

impl Service for Rooms {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Subscribe, StreamKind::Segment, StreamKind::RoomEvents]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let Stream { kind, sender, mut receiver } = stream;
            let room = |subscription: u64| self.0.lock()[subscription as usize].clone();
            match (kind, sender) {
                (StreamKind::Subscribe, Some(sender)) => {
                    let request: Subscribe = receiver.read_response(1024, LONG).await.unwrap();
                    let (room, _) = room(request.subscription);
                    let _ = replication::serve(room, request, peer, sender, receiver).await;
                }
                (_, Some(mut sender)) => {
                    while let Ok(Some(message)) = receiver.read_frame(64).await {
                        let _ = sender.write_frame(message).await;
                    }
                }
                (_, None) => {
                    let Ok(header) = receiver.read_response::<SegmentHeader>(64, LONG).await else {
                        return;
                    };
                    let segment = SegmentReceiver::new(room(header.subscription).1, &header);
                    let _ = replication::receive(segment, &mut receiver, || true).await;
                }
            }
        })
    }
}

impl Arrivals {
    fn note(&self, sent: Instant, bytes: usize) {
        self.0.lock().push((Instant::now(), sent.elapsed(), bytes));
    }

    fn since(&self, since: Instant) -> Vec<(Instant, Duration, usize)> {
        self.0.lock().iter().filter(|sample| sample.0 >= since).copied().collect()
    }

    pub(crate) fn first_after(&self, since: Instant) -> Duration {
        self.since(since).first().map_or(Duration::MAX, |first| first.0 - since)
    }

    pub(crate) fn longest_pause(&self, since: Instant) -> Duration {
        let arrived = self.since(since).into_iter().map(|sample| sample.0);
        let times: Vec<_> = [since].into_iter().chain(arrived).chain([Instant::now()]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap()
    }
}

/// Kilobits per second that arrived.
pub(crate) fn kbit<'a>(all: impl IntoIterator<Item = &'a Arrivals>, since: Instant) -> f64 {
    let bytes: usize =
        all.into_iter().flat_map(|one| one.since(since)).map(|sample| sample.2).sum();
    bytes as f64 / 125.0 / since.elapsed().as_secs_f64()
}

/// The 99th percentile of their latency.
pub(crate) fn p99<'a>(all: impl IntoIterator<Item = &'a Arrivals>, since: Instant) -> Duration {
    let mut late: Vec<_> =
        all.into_iter().flat_map(|one| one.since(since)).map(|sample| sample.1).collect();
    late.sort_unstable();
    late.get(late.len() * 99 / 100).copied().unwrap_or(Duration::MAX)
}
