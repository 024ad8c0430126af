//! Networks that break, in virtual time.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use wire::{
    Endpoint, Error, Identity, Limits, Links, Metrics,
    endpoint::{DIAL_TIMEOUT, IDLE_TIMEOUT},
};

use crate::{
    harness::{Cluster, Echo, echo, hello, node_id},
    simulated::udp_backend,
};

const PORT: u16 = 7400;

/// Slack for round trips and timers of a simulated network that is slow, but not for another
/// time-out.
const SLACK: Duration = Duration::from_secs(2);

async fn endpoint(identity: &Identity) -> Endpoint {
    let node = identity.node().as_str();
    let mut seed = [0; 32];
    seed[..node.len()].copy_from_slice(node.as_bytes());
    let udp_backend = udp_backend(PORT, seed).await.unwrap();
    let limits = Limits::default();
    let endpoint =
        Endpoint::bind_abstract(udp_backend, identity, hello(node), limits, &Metrics::new())
            .unwrap();
    endpoint.serve(vec![Echo::new()]).unwrap();
    endpoint
}

fn simulation(seed: u64) -> turmoil::Sim<'static> {
    turmoil::Builder::new()
        .simulation_duration(Duration::from_secs(120))
        .min_message_latency(Duration::from_millis(5))
        .max_message_latency(Duration::from_millis(40))
        .udp_capacity(4096)
        .rng_seed(seed)
        .build()
}

/// Runs `body` on the edge `e1`, with its links and the address of the origin `o1`.
fn with_an_origin<F>(seed: u64, body: impl FnOnce(Links, SocketAddr) -> F + 'static)
where
    F: Future<Output = ()> + 'static,
{
    with_an_origin_at(None, seed, body);
}

/// As [`with_an_origin`], with a fixed one-way `latency` if one is given.
fn with_an_origin_at<F>(
    latency: Option<Duration>,
    seed: u64,
    body: impl FnOnce(Links, SocketAddr) -> F + 'static,
) where
    F: Future<Output = ()> + 'static,
{
    let cluster = Cluster::new();
    let (home, edge) = (cluster.identity("o1"), cluster.identity("e1"));
    let mut simulation = simulation(seed);
    simulation.host("o1", move || {
        let home = home.clone();
        async move {
            let _endpoint = endpoint(&home).await;
            std::future::pending().await
        }
    });
    simulation.client("e1", async move {
        let links = Links::new(endpoint(&edge).await);
        body(links, SocketAddr::new(turmoil::lookup("o1"), PORT)).await;
        Ok(())
    });
    if let Some(latency) = latency {
        simulation.set_link_latency("o1", "e1", latency);
    }
    simulation.run().unwrap();
}

#[test]
fn partitioned_link_is_restored() {
    for seed in 0..5 {
        with_an_origin(seed, async |links, address| {
            let home = node_id("o1");
            let peer = links.get(&home, address).await.unwrap();
            echo(&peer, "up").await.unwrap();
            let cut_at = tokio::time::Instant::now();
            turmoil::partition("o1", "e1");
            assert_eq!(
                peer.closed().await,
                Error::Lost { why: "no packets within the idle timeout" }
            );
            assert!(cut_at.elapsed() <= IDLE_TIMEOUT + SLACK, "{:?}", cut_at.elapsed());

            let dialled_at = tokio::time::Instant::now();
            let error = links.get(&home, address).await.unwrap_err();
            assert!(matches!(error, Error::TimedOut { .. }), "{error}");
            assert_eq!(dialled_at.elapsed().as_secs(), DIAL_TIMEOUT.as_secs());

            turmoil::repair("o1", "e1");
            tokio::time::sleep(wire::links::FAILURE_MEMORY).await;
            let peer = links.get(&home, address).await.unwrap();
            echo(&peer, "again").await.unwrap();
        });
    }
}

#[test]
fn impatient_callers_reach_a_distant_node() {
    const ONE_WAY: Duration = Duration::from_millis(200);
    const LIMIT: Duration = Duration::from_millis(300);
    with_an_origin_at(Some(ONE_WAY), 3, async |links, address| {
        let home = node_id("o1");
        let call = async || echo(&*links.get(&home, address).await?, "far").await;
        let mut attempts = 1;
        while links.within(&home, LIMIT, call()).await.is_err() {
            attempts += 1;
            assert!(attempts <= 4, "the dial does not outlast its callers");
        }
        assert!(attempts > 1, "a dial takes longer than the limit");
        let again = links.within(&home, LIMIT, call()).await;
        assert!(matches!(again, Ok(Ok(_))), "the limit does not include the round trip");

        turmoil::partition("o1", "e1");
        let lost = links.within(&home, LIMIT, call()).await;
        assert!(matches!(lost, Err(Error::TimedOut { after, .. }) if after < LIMIT + 10 * ONE_WAY));
    });
}

#[test]
fn short_partition_keeps_the_connection() {
    with_an_origin(7, async |links, address| {
        let peer = links.get(&node_id("o1"), address).await.unwrap();
        for _ in 0..3 {
            turmoil::partition("o1", "e1");
            let spoken = tokio::spawn({
                let peer = Arc::clone(&peer);
                async move { echo(&peer, "through the cut").await }
            });
            tokio::time::sleep(Duration::from_secs(2)).await;
            turmoil::repair("o1", "e1");
            spoken.await.unwrap().unwrap();
        }
        assert!(!peer.is_closed());
    });
}

#[test]
fn restarted_node_is_dialled_again() {
    let cluster = Cluster::new();
    let (home, edge) = (cluster.identity("o1"), cluster.identity("e1"));
    let mut simulation = simulation(11);
    simulation.host("o1", move || {
        let home = home.clone();
        async move {
            let _endpoint = endpoint(&home).await;
            std::future::pending().await
        }
    });
    let (tell, told) = std::sync::mpsc::sync_channel(1);
    simulation.client("e1", async move {
        let links = Links::new(endpoint(&edge).await);
        let address = SocketAddr::new(turmoil::lookup("o1"), PORT);
        let peer = links.get(&node_id("o1"), address).await.unwrap();
        echo(&peer, "before").await.unwrap();
        tell.send(()).unwrap();
        let error = peer.closed().await;
        assert!(matches!(error, Error::Lost { .. }), "{error}");
        let peer = links.get(&node_id("o1"), address).await.unwrap();
        echo(&peer, "after").await.unwrap();
        Ok(())
    });
    while told.try_recv().is_err() {
        simulation.step().unwrap();
    }
    simulation.crash("o1");
    simulation.bounce("o1");
    simulation.run().unwrap();
}
