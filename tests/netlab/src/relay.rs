//! Attaches UDP sockets of real processes on loopback, without privileges.
//!
//! Each host has a public socket here, which stands for its real one. A packet for B's public socket leaves from the
//! sender's public socket, so hosts see each other at their public addresses only.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use socket2::SockRef;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use crate::network::UDP_HEADER_BYTES;
use crate::{Name, Network};

/// The host of all senders that were not added, such as encoders and players.
pub const CLIENT: Name = "client";
/// Holds several key frames, if `net.core.rmem_max` allows it.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// The public sockets. They close when the value is dropped.
pub struct Relay {
    /// The links between the hosts.
    pub network: Network,
    hosts: Arc<Mutex<Hosts>>,
}

struct Hosts {
    network: Network,
    by_real_address: BTreeMap<SocketAddr, Host>,
    tasks: JoinSet<io::Result<()>>,
}

#[derive(Clone)]
struct Host {
    name: Name,
    real: SocketAddr,
    public: Arc<UdpSocket>,
}

impl Relay {
    /// Starts a relay without hosts in the current runtime.
    #[must_use]
    pub fn start(seed: u64) -> Self {
        let (network, mut tasks) = (Network::new(seed), JoinSet::new());
        let running = network.clone().run();
        tasks.spawn(async {
            running.await;
            Ok(())
        });
        let hosts = Hosts { network: network.clone(), by_real_address: BTreeMap::new(), tasks };
        Self { network, hosts: Arc::new(Mutex::new(hosts)) }
    }

    /// Makes the socket at `real` reachable at `public`.
    ///
    /// # Errors
    /// When `public` cannot be bound.
    pub fn add(&self, name: Name, real: SocketAddr, public: SocketAddr) -> io::Result<()> {
        find_or_add(&self.hosts, name, real, public).map(drop)
    }
}

fn find_or_add(
    shared: &Arc<Mutex<Hosts>>,
    name: Name,
    real: SocketAddr,
    public: SocketAddr,
) -> io::Result<Host> {
    let mut hosts = shared.lock();
    if let Some(host) = hosts.by_real_address.get(&real) {
        return Ok(host.clone());
    }
    let socket = std::net::UdpSocket::bind(public)?;
    socket.set_nonblocking(true)?;
    SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    let host = Host { name, real, public: Arc::new(UdpSocket::from_std(socket)?) };
    let receiving = receive(host.clone(), hosts.network.clone(), Arc::downgrade(shared));
    hosts.tasks.spawn(receiving);
    hosts.by_real_address.insert(real, host.clone());
    Ok(host)
}

async fn receive(to: Host, network: Network, hosts: Weak<Mutex<Hosts>>) -> io::Result<()> {
    let mut buffer = vec![0; u16::MAX.into()];
    let any_port = SocketAddr::new(to.public.local_addr()?.ip(), 0);
    loop {
        let (length, sender) = to.public.recv_from(&mut buffer).await?;
        let Some(hosts) = hosts.upgrade() else { return Ok(()) };
        let from = find_or_add(&hosts, CLIENT, sender, any_port)?;
        let payload = buffer[..length].to_vec();
        network.send((from.name, to.name), length + UDP_HEADER_BYTES, move || {
            // The receiver may have stopped. Tokio's own call would also fail until it has polled a new socket.
            let _ = SockRef::from(&*from.public).send_to(&payload, &to.real.into());
        });
    }
}
