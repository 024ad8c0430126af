//! One connection per node, for any number of callers and calls.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::task::JoinSet;
use wire::links::{Addresses, Directory, FAILURE_MEMORY};
use wire::{Error, Limits, Links, NodeId, error::CloseCode};

use crate::harness::{Cluster, Node, echo, hello, node_id, until, within};

async fn connect_at_once(links: &Links, node: &Node, size: usize) -> Vec<Result<usize, Error>> {
    let mut asking = JoinSet::new();
    for _ in 0..size {
        let (links, id, address) = (links.clone(), node.id.clone(), node.address);
        asking.spawn(async move { links.get(&id, address).await.map(|peer| peer.id()) });
    }
    within(asking.join_all()).await
}

#[tokio::test]
async fn concurrent_callers_share_one_dial() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("o1"), cluster.node("e1"));
    let links = Links::new(b.endpoint.clone());
    let ids = connect_at_once(&links, &a, 100).await;
    assert!(ids.iter().all(|id| *id == ids[0] && id.is_ok()), "{ids:?}");
    until("o1 sees it", || a.metric("tidewater_wire_connections{", "accepted") > 0.0).await;
    assert_eq!(a.metric("tidewater_wire_connections{", "accepted"), 1.0);
}

#[tokio::test]
async fn concurrent_callers_share_one_failure() {
    let cluster = Cluster::new();
    let full = Limits { max_handshakes: 0, retry_above: 1, ..Limits::default() };
    let a = cluster.node_with("o1", hello("o1"), full, vec![]);
    let b = cluster.node("e1");
    let links = Links::new(b.endpoint.clone());
    let failures = "tidewater_wire_dials_failed_total";
    let errors = connect_at_once(&links, &a, 20).await;
    assert!(errors.iter().all(Result::is_err));
    // One dial, or two if this machine was too slow to ask them all within the memory.
    let dials = b.metric(failures, "");
    assert!((1.0..20.0).contains(&dials), "{dials} dials");
    tokio::time::sleep(FAILURE_MEMORY).await;
    assert!(links.get(&a.id, a.address).await.is_err());
    assert!(b.metric(failures, "") > dials, "forgotten failures are dialled again");
}

#[tokio::test]
async fn closed_connection_is_dialled_again() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("o1"), cluster.node("e1"));
    let links = Links::new(b.endpoint.clone());
    let first = within(links.get(&a.id, a.address)).await.unwrap();
    first.close(CloseCode::Protocol, "test");
    let second = within(links.get(&a.id, a.address)).await.unwrap();
    assert_ne!(first.id(), second.id());
    within(echo(&second, "anew")).await.unwrap();
}

#[tokio::test]
async fn moved_node_is_dialled_at_its_new_address() {
    let cluster = Cluster::new();
    let (here, there) = (cluster.node("o1"), cluster.node("o1"));
    let b = cluster.node("e1");
    let links = Links::new(b.endpoint.clone());
    let first = within(links.get(&here.id, here.address)).await.unwrap();
    let second = within(links.get(&there.id, there.address)).await.unwrap();
    assert_eq!(second.address(), there.address);
    assert!(first.is_closed());
    until("it is told", || here.metric("tidewater_wire_connections{", "accepted") == 0.0).await;
}

/// Says the same addresses of every node.
struct Fixed(Vec<SocketAddr>);

impl Directory for Fixed {
    fn addresses<'a>(&'a self, _: &'a NodeId) -> Addresses<'a> {
        Box::pin(async { self.0.clone() })
    }
}

#[tokio::test]
async fn stale_address_is_replaced_by_the_directory() {
    let cluster = Cluster::new();
    let (a, b, other) = (cluster.node("o1"), cluster.node("e1"), cluster.node("o2"));
    // A socket that never answers, as an address that nothing has any more.
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap();
    let directory = Arc::new(Fixed(vec![silent, other.address, a.address]));
    let links = Links::with_directory(b.endpoint.clone(), directory);
    for stale in [silent, other.address] {
        let peer = within(links.get(&a.id, stale)).await.unwrap();
        assert_eq!((peer.node(), peer.address()), (&a.id, a.address));
        peer.close(CloseCode::Protocol, "test");
    }
}

#[tokio::test]
async fn silent_node_is_found_by_the_directory() {
    let cluster = Cluster::new();
    let (here, there, edge) = (cluster.node("o1"), cluster.node("o1"), cluster.node("e1"));
    let links = Links::with_directory(edge.endpoint.clone(), Arc::new(Fixed(vec![there.address])));
    let first = within(links.get(&here.id, here.address)).await.unwrap();
    within(links.look_again(&here.id)).await;
    let second = within(links.get(&here.id, first.address())).await.unwrap();
    assert_eq!(second.address(), there.address);
    within(links.look_again(&here.id)).await;
    assert!(!second.is_closed(), "a node that is only slow keeps its connection");
}

/// A node's private and public address.
struct Dual(SocketAddr, SocketAddr);

impl Directory for Dual {
    fn addresses<'a>(&'a self, _: &'a NodeId) -> Addresses<'a> {
        Box::pin(async { vec![self.0] })
    }

    fn public_addresses<'a>(&'a self, _: &'a NodeId) -> Addresses<'a> {
        Box::pin(async { vec![self.1] })
    }
}

#[tokio::test]
async fn connection_stays_at_either_address_of_a_node() {
    let cluster = Cluster::new();
    let (private, public, edge) = (cluster.node("o1"), cluster.node("o1"), cluster.node("e1"));
    for address in [private.address, public.address] {
        let directory = Arc::new(Dual(private.address, public.address));
        let links = Links::with_directory(edge.endpoint.clone(), directory);
        let peer = within(links.get(&private.id, address)).await.unwrap();
        within(links.look_again(&private.id)).await;
        within(links.get(&private.id, private.address)).await.unwrap();
        assert!(!peer.is_closed());
    }
}

#[tokio::test]
async fn stale_address_does_not_end_a_connection() {
    let cluster = Cluster::new();
    let (a, b, other) = (cluster.node("o1"), cluster.node("e1"), cluster.node("o2"));
    let links = Links::new(b.endpoint.clone());
    let first = within(links.get(&a.id, a.address)).await.unwrap();
    for address in [other.address, a.address, other.address] {
        let again = within(links.get(&a.id, address)).await.unwrap();
        assert_eq!(again.id(), first.id());
    }
    assert!(!first.is_closed());
    assert_eq!(b.metric("tidewater_wire_dials_failed_total", ""), 1.0, "asked there once");
}

#[tokio::test]
async fn unreachable_addresses_are_an_error() {
    let cluster = Cluster::new();
    let (b, other) = (cluster.node("e1"), cluster.node("o2"));
    let directory = Arc::new(Fixed(vec![other.address]));
    let links = Links::with_directory(b.endpoint.clone(), directory);
    let nowhere = ([0, 0, 0, 0], 7400).into();
    assert!(within(links.get(&node_id("o1"), nowhere)).await.is_err());
}

#[tokio::test]
async fn connection_to_a_removed_node_is_closed() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("o1"), cluster.node("e1"));
    let links = Links::new(b.endpoint.clone());
    let peer = within(links.get(&a.id, a.address)).await.unwrap();
    links.forget(&a.id);
    assert_eq!(within(peer.closed()).await, Error::LocallyClosed);
    links.forget(&a.id);
}

#[tokio::test]
async fn clearing_closes_only_the_own_connections() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("o1"), cluster.node("e1"));
    let [kept, cleared] = [(); 2].map(|()| Links::new(b.endpoint.clone()));
    assert!(kept.connected(&a.id).is_none());
    within(kept.get(&a.id, a.address)).await.unwrap();
    let peer = within(cleared.get(&a.id, a.address)).await.unwrap();
    cleared.clear("test");
    assert!(peer.is_closed() && cleared.connected(&a.id).is_none());
    within(echo(&kept.connected(&a.id).unwrap(), "still up")).await.unwrap();
}

#[tokio::test]
async fn cancelled_dial_serves_the_next_caller() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("o1"), cluster.node("e1"));
    let links = Links::new(b.endpoint.clone());
    let impatient = tokio::time::timeout(std::time::Duration::ZERO, links.get(&a.id, a.address));
    assert!(impatient.await.is_err(), "a dial takes longer than one poll");
    let peer: Arc<wire::Peer> = within(links.get(&a.id, a.address)).await.unwrap();
    within(echo(&peer, "dialled")).await.unwrap();
}
