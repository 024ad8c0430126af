//! Two hosts and the link between them, in virtual time: delay, jitter, loss, reordering, a bottleneck, a NAT.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, sleep};

/// UDP payload of an Ethernet frame, and the headers around it.
const MTU: usize = 1472;
const HEADERS: usize = 28;

/// Properties of each direction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Link {
    pub(crate) rtt_ms: u64,
    pub(crate) mbit: f64,
    pub(crate) queue_ms: u64,
    pub(crate) loss: f64,
    /// Loss comes as outages of this length.
    pub(crate) burst_ms: u64,
    pub(crate) jitter_ms: u64,
    /// Share of packets that arrive 5 ms late.
    pub(crate) reordered: f64,
}

impl Link {
    pub(crate) fn new(rtt_ms: u64, mbit: f64) -> Self {
        let queue_ms = rtt_ms.max(20);
        Self { rtt_ms, mbit, queue_ms, loss: 0.0, burst_ms: 0, jitter_ms: 0, reordered: 0.0 }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Network(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    link: Link,
    rng: SmallRng,
    directions: [Direction; 2],
    /// By arrival time and sequence number: source, destination, payload.
    travelling: BTreeMap<(Instant, u64), (SocketAddr, SocketAddr, Vec<u8>)>,
    sequence: u64,
    inboxes: BTreeMap<SocketAddr, Inbox>,
    /// Added to the ports of the second host as the first one sees them.
    nat_offset: u16,
}

#[derive(Debug, Clone, Copy)]
struct Direction {
    busy_until: Instant,
    last_arrival: Instant,
    outage_at: Instant,
    jitter: (Instant, Duration),
}

#[derive(Debug, Default)]
struct Inbox {
    packets: VecDeque<(SocketAddr, Vec<u8>)>,
    waker: Option<Waker>,
}

/// An address of host 1 or 2.
pub(crate) fn address(host: u8, port: u16) -> SocketAddr {
    ([10, 0, 0, host], port).into()
}

impl Network {
    pub(crate) fn start(link: Link, seed: u64) -> Self {
        let now = Instant::now();
        let (outage_at, jitter) = (now + Duration::from_secs(2), (now, Duration::ZERO));
        let network = Self(Arc::new(Mutex::new(State {
            link,
            rng: SmallRng::seed_from_u64(seed),
            directions: [Direction { busy_until: now, last_arrival: now, outage_at, jitter }; 2],
            travelling: BTreeMap::new(),
            sequence: 0,
            inboxes: BTreeMap::new(),
            nat_offset: 0,
        })));
        let state = Arc::clone(&network.0);
        tokio::spawn(async move {
            loop {
                sleep(Duration::from_millis(1)).await;
                state.lock().deliver();
            }
        });
        network
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Link)) {
        change(&mut self.0.lock().link);
    }

    /// The NAT in front of host 2 forgets its bindings.
    pub(crate) fn rebind(&self) {
        self.0.lock().nat_offset += 100;
    }

    pub(crate) fn bind(&self, address: SocketAddr) -> Arc<dyn AsyncUdpSocket> {
        self.0.lock().inboxes.insert(address, Inbox::default());
        Arc::new(Socket { network: self.clone(), address })
    }
}

impl State {
    fn send(&mut self, mut from: SocketAddr, to: SocketAddr, payload: &[u8]) {
        let (now, link, ms) = (Instant::now(), self.link, Duration::from_millis);
        let is_from_second = from.ip() == address(2, 0).ip();
        let direction = &mut self.directions[usize::from(is_from_second)];
        let is_lost = if link.burst_ms == 0 {
            self.rng.random_bool(link.loss)
        } else {
            while now >= direction.outage_at + ms(link.burst_ms) {
                let pause = 2.0 * self.rng.random::<f64>() * (1.0 - link.loss) / link.loss;
                direction.outage_at += ms(link.burst_ms).mul_f64(1.0 + pause);
            }
            now >= direction.outage_at
        };
        if is_lost || payload.len() > MTU || direction.busy_until > now + ms(link.queue_ms) {
            return;
        }
        if now >= direction.jitter.0 {
            direction.jitter = (now + ms(20), ms(link.jitter_ms).mul_f64(self.rng.random()));
        }
        let sending_s = ((payload.len() + HEADERS) * 8) as f64 / link.mbit / 1e6;
        direction.busy_until = direction.busy_until.max(now) + Duration::from_secs_f64(sending_s);
        let arrival = direction.busy_until + ms(link.rtt_ms / 2) + direction.jitter.1;
        direction.last_arrival = direction.last_arrival.max(arrival);
        let late = ms(if self.rng.random_bool(link.reordered) { 5 } else { 0 });
        if is_from_second {
            from.set_port(from.port() + self.nat_offset);
        }
        self.sequence += 1;
        let key = (direction.last_arrival + late, self.sequence);
        self.travelling.insert(key, (from, to, payload.to_vec()));
    }

    fn deliver(&mut self) {
        let now = Instant::now();
        while let Some(packet) = self.travelling.first_entry().filter(|next| next.key().0 <= now) {
            let (from, mut to, payload) = packet.remove();
            if to.ip() == address(2, 0).ip() {
                to.set_port(to.port() - self.nat_offset);
            }
            if let Some(inbox) = self.inboxes.get_mut(&to) {
                inbox.packets.push_back((from, payload));
                inbox.waker.take().into_iter().for_each(Waker::wake);
            }
        }
    }
}

#[derive(Debug)]
struct Socket {
    network: Network,
    address: SocketAddr,
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Writable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let size = transmit.segment_size.unwrap_or(transmit.contents.len());
        for packet in transmit.contents.chunks(size) {
            self.network.0.lock().send(self.address, transmit.destination, packet);
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.network.0.lock();
        let inbox = state.inboxes.get_mut(&self.address).unwrap();
        let Some((from, payload)) = inbox.packets.pop_front() else {
            inbox.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        buffers[0][..payload.len()].copy_from_slice(&payload);
        meta[0] = RecvMeta::default();
        (meta[0].addr, meta[0].len, meta[0].stride) = (from, payload.len(), payload.len());
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn max_transmit_segments(&self) -> usize {
        10
    }

    fn may_fragment(&self) -> bool {
        false
    }
}

#[derive(Debug)]
struct Writable;

impl UdpPoller for Writable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
