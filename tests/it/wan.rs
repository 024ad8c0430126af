//! A wide-area network between nodes on loopback: seeded delay and loss, and bottlenecks, without privileges.
//!
//! Each node advertises a socket of this proxy. A packet for B's advertised socket leaves from the sender's advertised
//! socket to B's real one, so the nodes see each other at their advertised addresses only.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::places::Place;

/// The port on which nodes listen, and the one that they advertise.
const REAL_PORT: u16 = 7400;
const PROXY_PORT: u16 = 7401;
/// Packets on their way from one node to another; further ones are dropped.
const MAX_QUEUED: usize = 8192;
/// Share of packets that a link with a delay loses in each direction.
const LOSS: f64 = 0.02;
/// Queue of a bottleneck; further packets are dropped.
const QUEUE: Duration = Duration::from_millis(150);
/// The largest UDP payload of an Ethernet frame.
const MTU: usize = 1472;

/// The proxy. It ends when dropped.
pub(crate) struct Wan {
    bottleneck: Arc<Mutex<Option<Bottleneck>>>,
    _tasks: JoinSet<()>,
}

/// Paths that share a limited rate.
struct Bottleneck {
    /// By the ids of sender and receiver.
    has_path: fn(&str, &str) -> bool,
    bytes_per_second: u32,
    busy_until: Instant,
}

impl Wan {
    /// Reconfigures `places` to reach each other with the round trip that `round_trip_ms` returns for their ids.
    pub(crate) async fn between(
        places: &[Place],
        round_trip_ms: impl Fn(&str, &str) -> u64,
    ) -> Result<Self> {
        let mut sockets = Vec::new();
        for place in places {
            let text = std::fs::read_to_string(&place.config)?;
            let listen = |port| format!("listen = \"{}\"", place.at(port));
            let text = text.replace(&format!(":{REAL_PORT}"), &format!(":{PROXY_PORT}"));
            std::fs::write(&place.config, text.replace(&listen(PROXY_PORT), &listen(REAL_PORT)))?;
            sockets.push(Arc::new(UdpSocket::bind(place.at(PROXY_PORT)).await?));
        }
        let (mut tasks, bottleneck) = (JoinSet::new(), Arc::default());
        for (seed, (to, socket)) in (0..).zip(places.iter().zip(&sockets)) {
            let mut paths = Vec::new();
            for (from, outlet) in places.iter().zip(&sockets) {
                let (queue, queued) = mpsc::channel(MAX_QUEUED);
                tasks.spawn(deliver(queued, Arc::clone(outlet), to.at(REAL_PORT)));
                let delay = Duration::from_millis(round_trip_ms(from.id, to.id)) / 2;
                paths.push(Path { from: from.at(REAL_PORT), ids: (from.id, to.id), delay, queue });
            }
            let rng = StdRng::seed_from_u64(seed);
            tasks.spawn(receive(Arc::clone(socket), paths, Arc::clone(&bottleneck), rng));
        }
        Ok(Self { bottleneck, _tasks: tasks })
    }

    /// Limits the paths that `has_path` selects to `bytes_per_second` together; 0 cuts them.
    pub(crate) fn limit(&self, has_path: fn(&str, &str) -> bool, bytes_per_second: u32) {
        let bottleneck = Bottleneck { has_path, bytes_per_second, busy_until: Instant::now() };
        *self.bottleneck.lock().unwrap_or_else(PoisonError::into_inner) = Some(bottleneck);
    }

    pub(crate) fn repair(&self) {
        *self.bottleneck.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

impl Bottleneck {
    /// The time at which a packet has passed, unless it is dropped.
    fn pass(&mut self, bytes: usize) -> Option<Instant> {
        let sending = Duration::from_secs(bytes as u64).checked_div(self.bytes_per_second)?;
        let start = self.busy_until.max(Instant::now());
        (start <= Instant::now() + QUEUE).then(|| {
            self.busy_until = start + sending;
            self.busy_until
        })
    }
}

/// A packet and the time of its arrival.
type Packet = (Instant, Vec<u8>);

/// One direction of a link.
struct Path {
    from: SocketAddr,
    ids: (&'static str, &'static str),
    delay: Duration,
    queue: mpsc::Sender<Packet>,
}

async fn receive(
    socket: Arc<UdpSocket>,
    paths: Vec<Path>,
    bottleneck: Arc<Mutex<Option<Bottleneck>>>,
    mut rng: StdRng,
) {
    let mut buffer = vec![0; usize::from(u16::MAX)];
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        let Some(path) = paths.iter().find(|path| path.from == from) else { continue };
        if length > MTU || !path.delay.is_zero() && rng.random_bool(LOSS) {
            continue;
        }
        let mut bottleneck = bottleneck.lock().unwrap_or_else(PoisonError::into_inner);
        let narrow = bottleneck.as_mut().filter(|narrow| (narrow.has_path)(path.ids.0, path.ids.1));
        if let Some(sent) = narrow.map_or(Some(Instant::now()), |narrow| narrow.pass(length)) {
            let _ = path.queue.try_send((sent + path.delay, buffer[..length].to_vec()));
        }
    }
}

async fn deliver(mut queued: mpsc::Receiver<Packet>, outlet: Arc<UdpSocket>, to: SocketAddr) {
    while let Some((arrival, packet)) = queued.recv().await {
        sleep_until(arrival).await;
        // The node may have been stopped.
        let _ = outlet.send_to(&packet, to).await;
    }
}
