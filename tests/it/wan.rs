//! A wide-area network between nodes on loopback: seeded delay and loss, without privileges.
//!
//! Each node advertises a socket of this proxy. A packet for B's advertised socket leaves from the sender's advertised
//! socket to B's real one, so the nodes see each other at their advertised addresses only.

use std::net::SocketAddr;
use std::sync::Arc;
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

/// The proxy. It ends when dropped.
pub(crate) struct Wan {
    _tasks: JoinSet<()>,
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
        let mut tasks = JoinSet::new();
        for (seed, (to, socket)) in (0..).zip(places.iter().zip(&sockets)) {
            let mut paths = Vec::new();
            for (from, outlet) in places.iter().zip(&sockets) {
                let (queue, queued) = mpsc::channel(MAX_QUEUED);
                tasks.spawn(deliver(queued, Arc::clone(outlet), to.at(REAL_PORT)));
                let delay = Duration::from_millis(round_trip_ms(from.id, to.id)) / 2;
                paths.push(Path { from: from.at(REAL_PORT), delay, queue });
            }
            tasks.spawn(receive(Arc::clone(socket), paths, StdRng::seed_from_u64(seed)));
        }
        Ok(Self { _tasks: tasks })
    }
}

/// A packet and the time of its arrival.
type Packet = (Instant, Vec<u8>);

/// One direction of a link.
struct Path {
    from: SocketAddr,
    delay: Duration,
    queue: mpsc::Sender<Packet>,
}

async fn receive(socket: Arc<UdpSocket>, paths: Vec<Path>, mut rng: StdRng) {
    let mut buffer = vec![0; usize::from(u16::MAX)];
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        let Some(path) = paths.iter().find(|path| path.from == from) else { continue };
        if path.delay.is_zero() || !rng.random_bool(LOSS) {
            let _ = path.queue.try_send((Instant::now() + path.delay, buffer[..length].to_vec()));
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
