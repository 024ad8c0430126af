//! A control node that has moved to another address while the connection to its old one stays open.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use cluster::Roles;
use wire::links::{Addresses, Directory};
use wire::service::Serving;
use wire::{Links, NodeId, Peer, Service, Stream, StreamKind};

use crate::harness::{Site, until, within};

/// Accepts control requests and never responds.
#[derive(Debug)]
struct Silent;

impl Service for Silent {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Control]
    }

    fn serve(self: Arc<Self>, _: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let _open = stream;
            std::future::pending::<()>().await;
        })
    }
}

#[derive(Default)]
struct NewAddress(OnceLock<SocketAddr>);

impl Directory for NewAddress {
    fn addresses<'a>(&'a self, _: &'a NodeId) -> Addresses<'a> {
        Box::pin(async { Vec::from_iter(self.0.get().copied()) })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unanswered_request_looks_for_the_node_again() {
    let (site, directory) = (Site::new(), Arc::new(NewAddress::default()));
    let old = site.bind("o1", Roles::CONTROL, "127.0.0.1:0").await;
    old.endpoint.serve(vec![Arc::new(Silent) as _]).unwrap();
    let mut edge = site.bind("e1", Roles::EDGE, "127.0.0.1:0").await;
    edge.links = Links::with_directory(edge.endpoint.clone(), Arc::clone(&directory) as _);
    let links = edge.links.clone();
    within(links.get(&old.id, old.addr)).await.unwrap();

    let new = site.alone("o1").await;
    directory.0.set(new.addr).unwrap();
    let edge = site.start(edge, &[(old.id.clone(), old.addr)]);
    until("a response", || async { edge.client.rooms(None, 1).await.ok() }).await;
    assert_eq!(links.connected(&new.id).unwrap().address(), new.addr);
}
