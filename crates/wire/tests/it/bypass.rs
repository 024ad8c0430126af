//! One cut link among several nodes, in virtual time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netlab::memory::Sockets;
use netlab::{ANY, Conditions};
use tokio::time::{Instant, sleep, timeout};
use wire::endpoint::UdpBackend;
use wire::links::{Addresses, Directory};
use wire::{Endpoint, Limits, Links, Metrics, NodeId, Peer, StreamKind};

use crate::harness::{Cluster, Echo, echo, hello, node_id};

const NODES: [&str; 4] = ["a", "b", "c", "d"];
const FAR: Conditions = Conditions::round_trip_ms(150).loss(0.01);
/// The lease of a node at that distance. After a longer silence it would lose its rooms.
const LEASE: Duration = Duration::from_millis(2100);
/// Cuts of the link between `a` and `b`.
const CUTS: [&[(&str, &str)]; 3] = [&[("a", "b"), ("b", "a")], &[("a", "b")], &[("b", "a")]];

fn address(node: &str) -> SocketAddr {
    ([10, 0, 0, node.as_bytes()[0]], 7400).into()
}

struct Everyone;

impl Directory for Everyone {
    fn addresses<'a>(&'a self, node: &'a NodeId) -> Addresses<'a> {
        let known = NODES.into_iter().filter(|known| *known == node.as_str());
        Box::pin(std::future::ready(known.map(address).collect()))
    }

    fn nodes(&self) -> Vec<NodeId> {
        NODES.map(node_id).to_vec()
    }
}

struct Mesh {
    sockets: Sockets,
    links: [Links; 4],
}

impl Mesh {
    fn start(conditions: Conditions, seed: u64) -> Self {
        let (cluster, sockets) = (Cluster::new(), Sockets::start(seed));
        let links = NODES.map(|node| {
            for other in NODES {
                sockets.network.set(node, other, conditions);
            }
            let backend = UdpBackend {
                socket: sockets.bind(node, address(node)),
                runtime: Arc::new(quinn::TokioRuntime),
                seed: Some([node.as_bytes()[0]; 32]),
            };
            let (identity, limits) = (cluster.identity(node), Limits::default());
            let endpoint =
                Endpoint::bind_abstract(backend, &identity, hello(node), limits, &Metrics::new());
            let links = Links::with_directory(endpoint.unwrap(), Arc::new(Everyone));
            let (links, intermediary) = links.with_bypasses();
            links.endpoint().serve(vec![Echo::new(), intermediary]).unwrap();
            links
        });
        Self { sockets, links }
    }

    async fn dial(&self, from: usize, to: &str) -> Arc<Peer> {
        let peer = self.links[from].get(&node_id(to), address(to)).await.unwrap();
        echo(&peer, "up").await.unwrap();
        peer
    }

    fn set(&self, links: &[(&'static str, &'static str)], conditions: Conditions) {
        for &(from, to) in links {
            self.sockets.network.set(from, to, conditions);
        }
    }

    /// The intermediary of `a` for `b`.
    fn via(&self) -> Option<NodeId> {
        let mut all = self.links[0].bypasses().into_iter();
        all.find(|(node, _)| node.as_str() == "b").map(|(_, via)| via)
    }
}

/// Sends 6 Mbit/s there and back for `length`. Returns the longest pause between two frames that came back.
async fn stream(peer: &Peer, length: Duration) -> Duration {
    const FRAME: Duration = Duration::from_millis(40);
    let (mut sender, mut receiver) = peer.open_bi(StreamKind::Control).await.unwrap();
    let (frames, start) = (length.div_duration_f32(FRAME) as u32, Instant::now());
    let send = async {
        for number in 0..frames {
            tokio::time::sleep_until(start + FRAME * number).await;
            sender.write_frame(Bytes::from(vec![number as u8; 30_000])).await.unwrap();
        }
    };
    let receive = async {
        let mut longest = Duration::ZERO;
        for number in 0..frames {
            let waited = Instant::now();
            let frame = receiver.read_frame(1 << 20).await.unwrap().unwrap();
            assert_eq!(frame[29_999], number as u8);
            longest = longest.max(waited.elapsed());
        }
        longest
    };
    let longest = tokio::join!(send, receive).1;
    assert!(start.elapsed() < length + Duration::from_secs(3), "behind by {:?}", start.elapsed());
    longest
}

#[tokio::test(start_paused = true)]
async fn connection_outlives_a_cut_within_a_lease() {
    let lossless = FAR.loss(0.0);
    for (seed, cut) in (0..).zip(CUTS) {
        let mesh = Mesh::start(lossless, seed);
        let (peer, _) = (mesh.dial(0, "b").await, mesh.dial(0, "c").await);
        mesh.set(cut, Conditions::CUT);
        let cut_at = Instant::now();
        echo(&peer, "through").await.unwrap();
        assert!(cut_at.elapsed() < LEASE, "{cut:?}: {:?}", cut_at.elapsed());
        sleep(Duration::from_secs(20)).await;
        assert_eq!(mesh.via(), Some(node_id("c")));

        mesh.set(cut, lossless);
        sleep(Duration::from_secs(5)).await;
        assert_eq!(mesh.via(), None);
        mesh.sockets.network.set_both("c", ANY, Conditions::CUT);
        timeout(LEASE / 2, echo(&peer, "direct")).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn lost_path_challenge_is_repeated_soon() {
    let lossless = FAR.loss(0.0);
    let mesh = Mesh::start(lossless, 1);
    let (peer, _) = (mesh.dial(0, "b").await, mesh.dial(0, "c").await);
    mesh.set(CUTS[0], Conditions::CUT);
    while mesh.via().is_none() {
        sleep(Duration::from_millis(1)).await;
    }
    // The acceptor's first packets on the new path leave a one-way trip after the change.
    sleep(Duration::from_millis(100)).await;
    mesh.set(&[("b", "c")], Conditions::CUT);
    sleep(Duration::from_millis(100)).await;
    mesh.set(&[("b", "c")], lossless);
    timeout(LEASE / 2, echo(&peer, "validated")).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn media_continues_on_a_longer_path_with_a_smaller_mtu() {
    let jumbo = Conditions { mtu: 9000, ..Conditions::round_trip_ms(2) };
    for (direct, other) in [(FAR, FAR), (jumbo, Conditions { mtu: 1280, ..FAR })] {
        let mesh = Mesh::start(other, 1);
        mesh.set(CUTS[0], direct);
        let peer = mesh.dial(0, "b").await;
        let faults = async {
            for conditions in [Conditions::CUT, direct] {
                sleep(Duration::from_secs(if conditions.loss < 1.0 { 10 } else { 3 })).await;
                mesh.set(CUTS[0], conditions);
            }
        };
        let (pause, ()) = tokio::join!(stream(&peer, Duration::from_secs(20)), faults);
        println!("longest pause: {pause:?}");
        assert!(pause < Duration::from_secs(5), "{pause:?}");
    }
}

/// quinn begins each path with the initial MTU, and needs seconds to find that it is too large.
#[tokio::test(start_paused = true)]
async fn least_mtu_delays_no_path() {
    let narrow = Conditions { mtu: 1280, ..Conditions::round_trip_ms(150) };
    let (mesh, text) = (Mesh::start(narrow, 1), &*"x".repeat(3000).leak());
    let peer = mesh.dial(0, "b").await;
    for conditions in [narrow, Conditions::CUT, narrow] {
        mesh.set(CUTS[0], conditions);
        for _ in 0..40 {
            let limit = if conditions.loss < 1.0 { Duration::from_millis(700) } else { LEASE };
            timeout(limit, echo(&peer, text)).await.unwrap().unwrap();
        }
    }
}

/// A route changes to a tunnel. QUIC adapts down to 1,280; a narrower one is bypassed until it is repaired.
#[tokio::test(start_paused = true)]
async fn media_continues_when_the_mtu_falls() {
    for (seed, links) in (0..).zip(CUTS) {
        for mtu in [1280, 1200] {
            let mesh = Mesh::start(FAR, seed);
            let peer = mesh.dial(0, "b").await;
            let fault = async {
                sleep(Duration::from_secs(5)).await;
                mesh.set(links, Conditions { mtu, ..FAR });
            };
            let (pause, ()) = tokio::join!(stream(&peer, Duration::from_secs(25)), fault);
            println!("{links:?} at {mtu}: longest pause {pause:?}");
            assert!(pause < Duration::from_secs(5), "{links:?} at {mtu}: {pause:?}");
            assert_eq!(mesh.via().is_some(), mtu < 1280, "{links:?} at {mtu}");
            mesh.set(links, FAR);
            sleep(Duration::from_secs(6)).await;
            assert_eq!(mesh.via(), None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn heavy_loss_is_not_taken_for_a_small_mtu() {
    let mesh = Mesh::start(FAR, 1);
    let peer = mesh.dial(0, "b").await;
    mesh.set(CUTS[0], FAR.loss(0.1));
    let watch = async {
        while mesh.via().is_none() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    let text = &*"x".repeat(3000).leak();
    let talk = async {
        loop {
            echo(&peer, text).await.unwrap();
        }
    };
    let bypassed = timeout(Duration::from_secs(120), async {
        tokio::select! { () = watch => {} () = talk => {} }
    });
    assert!(bypassed.await.is_err());
}

#[tokio::test(start_paused = true)]
async fn node_is_dialled_during_a_cut() {
    for (seed, cut) in (0..).zip(CUTS) {
        let mesh = Mesh::start(FAR, seed);
        mesh.set(cut, Conditions::CUT);
        assert_eq!(mesh.dial(0, "b").await.node().as_str(), "b");
        assert!(mesh.via().is_some());
    }
}

/// The first dial may end before the cause is known.
#[tokio::test(start_paused = true)]
async fn node_behind_a_narrow_path_is_dialled_again() {
    for (seed, links) in (0..).zip(CUTS) {
        let mesh = Mesh::start(FAR, seed);
        mesh.set(links, Conditions { mtu: 1200, ..FAR });
        mesh.links[0].get(&node_id("b"), address("b")).await.ok();
        sleep(Duration::from_secs(1)).await;
        mesh.dial(0, "b").await;
        assert!(mesh.via().is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn lost_intermediary_is_replaced() {
    let mesh = Mesh::start(FAR, 1);
    let peer = mesh.dial(0, "b").await;
    mesh.set(CUTS[0], Conditions::CUT);
    echo(&peer, "first").await.unwrap();
    let first = mesh.via().unwrap();
    let host = NODES.into_iter().find(|node| *node == first.as_str()).unwrap();
    mesh.sockets.network.set_both(host, ANY, Conditions::CUT);
    echo(&peer, "second").await.unwrap();
    assert!(mesh.via().is_some_and(|second| second != first));
}

#[tokio::test(start_paused = true)]
async fn each_dialler_chooses_the_path_of_its_own_connection() {
    let mesh = Mesh::start(Conditions::round_trip_ms(10), 1);
    // Without a bypass of its own, `b` has only the direct path.
    let plain = Links::new(mesh.links[1].endpoint().clone());
    let (there, back) = (mesh.dial(0, "b").await, plain.get(&node_id("a"), address("a")).await);
    mesh.set(CUTS[0], Conditions::CUT);
    echo(&there, "bypassed").await.unwrap();
    mesh.set(CUTS[0], Conditions::round_trip_ms(10));
    echo(&back.unwrap(), "direct").await.unwrap();
    assert!(mesh.via().is_some(), "the response has waited for the other connection's return");
}

#[tokio::test(start_paused = true)]
async fn dialler_behind_a_nat_keeps_its_bypass() {
    let mesh = Mesh::start(Conditions::round_trip_ms(10), 1);
    let peer = mesh.dial(0, "b").await;
    mesh.set(CUTS[0], Conditions::CUT);
    echo(&peer, "before").await.unwrap();
    mesh.sockets.rebind(address("a"), ([10, 0, 9, 9], 40_000).into());
    timeout(LEASE, echo(&peer, "after")).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn lossy_link_and_dead_node_are_not_bypassed() {
    let mesh = Mesh::start(Conditions::round_trip_ms(250).loss(0.05), 1);
    let peer = mesh.dial(0, "b").await;
    for check in 0..600 {
        if check == 500 {
            mesh.sockets.network.set_both("b", ANY, Conditions::CUT);
        }
        sleep(Duration::from_millis(200)).await;
        assert_eq!(mesh.via(), None, "check {check}");
    }
    assert!(peer.is_closed());
}
