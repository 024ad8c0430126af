//! Traffic behind live media on a long and narrow link, in virtual time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netlab::Conditions;
use netlab::memory::Sockets;
use tokio::time::{Instant, sleep};
use wire::egress::Traffic;
use wire::endpoint::UdpBackend;
use wire::{Endpoint, Error, Limits, Metrics, Peer, StreamKind, gauge};

use crate::harness::{Cluster, hello, node_id};

/// Nodes without services, and the connection of `a` to `b`.
async fn connect(mbit: f64) -> (Sockets, [Endpoint; 2], Arc<Peer>) {
    let address = |node: &str| SocketAddr::from(([10, 0, 0, node.as_bytes()[0]], 7400));
    let (cluster, sockets) = (Cluster::new(), Sockets::start(1));
    sockets.network.set_both("a", "b", Conditions::round_trip_ms(150).loss(0.01).mbit(mbit));
    let endpoints = ["a", "b"].map(|node| {
        let (socket, runtime) = (sockets.bind(node, address(node)), Arc::new(quinn::TokioRuntime));
        let backend = UdpBackend { socket, runtime, seed: Some([node.as_bytes()[0]; 32]) };
        let (identity, limits) = (cluster.identity(node), Limits::default());
        let endpoint =
            Endpoint::bind_abstract(backend, &identity, hello(node), limits, &Metrics::new());
        endpoint.inspect(|endpoint| endpoint.serve(Vec::new()).unwrap()).unwrap()
    });
    let peer = endpoints[0].connect(&node_id("b"), address("b")).await.unwrap();
    (sockets, endpoints, peer)
}

#[tokio::test(start_paused = true)]
async fn fetch_that_the_peer_stops_does_not_send_the_rest_of_its_keyframe() {
    let (_sockets, _endpoints, peer) = connect(1.0).await;
    let (mut sender, _receiver) = peer.open_bi(StreamKind::Fetch).await.unwrap();
    sender.set_traffic(Traffic::Fetch);
    let (started, keyframe) = (Instant::now(), Bytes::from(vec![0; 500_000]));
    sender.write_frame(keyframe.clone()).await.unwrap();
    let next = sender.write_frame(keyframe).await;
    assert!(matches!(next, Err(Error::Reset(_))), "{next:?}");
    assert!(started.elapsed() < Duration::from_secs(1), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn gauge_nearly_fills_the_path_and_ends() {
    for mbit in [1.0, 6.0, 40.0] {
        let (_sockets, [a, _b], peer) = connect(mbit).await;
        let received = || a.received_bytes().values().sum::<u64>();
        let (gauge, mut rates) = (tokio::spawn(gauge::run(peer)), Vec::new());
        while !gauge.is_finished() {
            let before = received();
            sleep(Duration::from_secs(1)).await;
            rates.push((received() - before) as f64 * 8e-6);
            assert!(rates.len() < 30, "{mbit}: {rates:?}");
        }
        gauge.await.unwrap().unwrap();
        let last = &rates[rates.len() - 3..];
        assert!(last.iter().any(|rate| *rate > 0.8 * mbit), "{mbit}: {rates:?}");
    }
}
