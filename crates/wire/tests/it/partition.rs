//! Networks that break, in virtual time.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use netlab::Conditions;
use netlab::memory::Sockets;
use tokio::time::{Instant, sleep, timeout};
use wire::endpoint::{DIAL_TIMEOUT, IDLE_TIMEOUT, UdpBackend};
use wire::{Endpoint, Error, Identity, Limits, Links, Metrics};

use crate::harness::{Cluster, Echo, echo, hello, node_id};

const ORIGIN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 7400);
const EDGE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)), 7400);
const ERRATIC: Conditions = Conditions {
    jitter: Duration::from_millis(35),
    reordered: 0.3,
    ..Conditions::round_trip_ms(10)
};

/// Slack for round trips and timers of a simulated network that is slow, but not for another
/// time-out.
const SLACK: Duration = Duration::from_secs(2);

/// The origin `o1`, and the links of the edge `e1`.
struct Pair {
    sockets: Sockets,
    links: Links,
    home: Identity,
    _origin: Endpoint,
}

impl Pair {
    fn start(conditions: Conditions, seed: u64) -> Self {
        let (cluster, sockets) = (Cluster::new(), Sockets::start(seed));
        let home = cluster.identity("o1");
        let links = Links::new(endpoint(&sockets, "e1", EDGE, &cluster.identity("e1")));
        let pair = Self { _origin: endpoint(&sockets, "o1", ORIGIN, &home), sockets, links, home };
        pair.set(conditions);
        pair
    }

    fn set(&self, conditions: Conditions) {
        self.sockets.network.set_both("o1", "e1", conditions);
    }
}

fn endpoint(
    sockets: &Sockets,
    node: &'static str,
    address: SocketAddr,
    identity: &Identity,
) -> Endpoint {
    let backend = UdpBackend {
        socket: sockets.bind(node, address),
        runtime: Arc::new(quinn::TokioRuntime),
        seed: Some([node.as_bytes()[0]; 32]),
    };
    let (limits, metrics) = (Limits::default(), Metrics::new());
    let endpoint =
        Endpoint::bind_abstract(backend, identity, hello(node), limits, &metrics).unwrap();
    endpoint.serve(vec![Echo::new()]).unwrap();
    endpoint
}

#[tokio::test(start_paused = true)]
async fn link_that_only_sends_is_silent() {
    let (pair, home) = (Pair::start(Conditions::round_trip_ms(150), 0), node_id("o1"));
    pair.links.get(&home, ORIGIN).await.unwrap();
    let checks = async |count| {
        let mut found = Vec::new();
        for _ in 0..count {
            sleep(Duration::from_millis(100)).await;
            found.push(pair.links.is_silent(&home));
        }
        found
    };
    assert!(!checks(100).await.contains(&true), "an idle link");
    pair.sockets.network.set("o1", "e1", Conditions::CUT);
    assert!(checks(13).await[12]);
    pair.set(Conditions::round_trip_ms(150));
    assert!(!checks(10).await[9]);

    pair.sockets.network.set("o1", "e1", Conditions::CUT);
    checks(1).await;
    sleep(Duration::from_secs(3)).await;
    assert!(!pair.links.is_silent(&home), "a pause of the caller");
}

#[tokio::test(start_paused = true)]
async fn partitioned_link_is_restored() {
    for seed in 0..5 {
        let (pair, home) = (Pair::start(ERRATIC, seed), node_id("o1"));
        let peer = pair.links.get(&home, ORIGIN).await.unwrap();
        echo(&peer, "up").await.unwrap();
        pair.set(Conditions::CUT);
        let closed = timeout(IDLE_TIMEOUT + SLACK, peer.closed()).await.unwrap();
        assert_eq!(closed, Error::Lost { why: "no packets within the idle timeout" });

        let dialled_at = Instant::now();
        let error = pair.links.get(&home, ORIGIN).await.unwrap_err();
        assert!(matches!(error, Error::TimedOut { .. }), "{error}");
        assert_eq!(dialled_at.elapsed().as_secs(), DIAL_TIMEOUT.as_secs());

        pair.set(ERRATIC);
        sleep(wire::links::FAILURE_MEMORY).await;
        let peer = pair.links.get(&home, ORIGIN).await.unwrap();
        echo(&peer, "again").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn impatient_callers_reach_a_distant_node() {
    const FAR: Conditions = Conditions::round_trip_ms(400);
    const LIMIT: Duration = Duration::from_millis(300);
    let (pair, home) = (Pair::start(FAR, 3), node_id("o1"));
    let links = &pair.links;
    let call = async || echo(&*links.get(&home, ORIGIN).await?, "far").await;
    let mut attempts = 1;
    while links.within(&home, LIMIT, call()).await.is_err() {
        attempts += 1;
        assert!(attempts <= 4, "the dial does not outlast its callers");
    }
    assert!(attempts > 1, "a dial takes longer than the limit");
    let again = links.within(&home, LIMIT, call()).await;
    assert!(matches!(again, Ok(Ok(_))), "the limit does not include the round trip");

    pair.set(Conditions::CUT);
    let lost = links.within(&home, LIMIT, call()).await;
    assert!(matches!(lost, Err(Error::TimedOut { after, .. }) if after < LIMIT + 10 * FAR.delay));
}

#[tokio::test(start_paused = true)]
async fn short_partition_keeps_the_connection() {
    let pair = Pair::start(ERRATIC, 7);
    let peer = pair.links.get(&node_id("o1"), ORIGIN).await.unwrap();
    for _ in 0..3 {
        pair.set(Conditions::CUT);
        let repair = async {
            sleep(Duration::from_secs(2)).await;
            pair.set(ERRATIC);
        };
        tokio::join!(echo(&peer, "through the cut"), repair).0.unwrap();
    }
    assert!(!peer.is_closed());
}

#[tokio::test(start_paused = true)]
async fn restarted_node_is_dialled_again() {
    let pair = Pair::start(ERRATIC, 11);
    let peer = pair.links.get(&node_id("o1"), ORIGIN).await.unwrap();
    echo(&peer, "before").await.unwrap();
    let _restarted = endpoint(&pair.sockets, "o1", ORIGIN, &pair.home);
    let error = timeout(IDLE_TIMEOUT + SLACK, peer.closed()).await.unwrap();
    assert!(matches!(error, Error::Lost { .. }), "{error}");
    let peer = pair.links.get(&node_id("o1"), ORIGIN).await.unwrap();
    echo(&peer, "after").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn dial_of_a_distant_node_survives_a_lost_hello() {
    let distant = Conditions::round_trip_ms(450);
    let (pair, home, start) = (Pair::start(distant, 1), node_id("o1"), Instant::now());
    let lose_second_flight = async {
        sleep(Duration::from_millis(400)).await;
        pair.sockets.network.set("e1", "o1", Conditions::CUT);
        sleep(Duration::from_millis(500)).await;
        pair.set(distant);
    };
    let (dialled, ()) = tokio::join!(pair.links.get(&home, ORIGIN), lose_second_flight);
    dialled.unwrap();
    assert!(start.elapsed() > DIAL_TIMEOUT, "nothing was lost");
}
