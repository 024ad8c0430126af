//! Live media over two long links with random loss, in virtual time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netlab::Conditions;
use netlab::memory::Sockets;
use tokio::time::{Instant, interval};
use wire::egress::Traffic;
use wire::endpoint::UdpBackend;
use wire::{Endpoint, Limits, Metrics, Sender, StreamKind};

use crate::harness::{Cluster, Echo, hello, node_id};

const FAR: Conditions = Conditions::round_trip_ms(150).loss(0.01);
const FRAME: Duration = Duration::from_millis(40);
const FRAMES: usize = 8_000;
/// A loss pauses a stream for 0.19 s more than a frame does.
const ONE_LOSS: Duration = Duration::from_millis(180);
const TWO_LOSSES: Duration = Duration::from_millis(370);

fn address(node: &str) -> SocketAddr {
    ([10, 0, 0, node.as_bytes()[0]], 7400).into()
}

async fn open(from: &Endpoint, to: &str) -> Sender {
    let peer = from.connect(&node_id(to), address(to)).await.unwrap();
    let mut sender = peer.open_uni(StreamKind::Segment).await.unwrap();
    sender.set_traffic(Traffic::Live(peer.flow()));
    sender
}

#[tokio::test(start_paused = true)]
async fn pauses_of_two_losses_rarely_add_up() {
    let (cluster, sockets) = (Cluster::new(), Sockets::start(1));
    sockets.network.set_both("a", "b", FAR);
    sockets.network.set_both("b", "c", FAR);
    let [(a, _), (b, mut at_b), (_c, mut at_c)] = ["a", "b", "c"].map(|node| {
        let (socket, runtime) = (sockets.bind(node, address(node)), Arc::new(quinn::TokioRuntime));
        let backend = UdpBackend { socket, runtime, seed: Some([node.as_bytes()[0]; 32]) };
        let (identity, limits) = (cluster.identity(node), Limits::default());
        let endpoint =
            Endpoint::bind_abstract(backend, &identity, hello(node), limits, &Metrics::new());
        let (endpoint, (service, frames)) = (endpoint.unwrap(), Echo::with_segments());
        endpoint.serve(vec![service]).unwrap();
        (endpoint, frames)
    });
    let (mut to_b, mut to_c) = (open(&a, "b").await, open(&b, "c").await);
    let publish = async {
        let mut ticks = interval(FRAME);
        for _ in 0..FRAMES {
            ticks.tick().await;
            to_b.write_frame(Bytes::from_static(&[0; 2_000])).await.unwrap();
        }
    };
    let relay = async {
        for _ in 0..FRAMES {
            to_c.write_frame(at_b.recv().await.unwrap()).await.unwrap();
        }
    };
    let watch = async {
        let mut pauses = Vec::new();
        for _ in 0..FRAMES {
            let waited = Instant::now();
            at_c.recv().await.unwrap();
            pauses.push(waited.elapsed());
        }
        pauses
    };
    let pauses = tokio::join!(publish, relay, watch).2;
    let [single, double] =
        [ONE_LOSS, TWO_LOSSES].map(|least| pauses.iter().filter(|it| **it >= least).count());
    assert!(
        single > 200 && double * 100 <= single,
        "{double} of {single} pauses are twice as long"
    );
}
