//! Requests for certificates and settings to the control nodes.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::ensure;
use cluster::Client;
use futures_util::future::BoxFuture;
use wire::version::V0_2;
use wire::{
    Links, NodeId, StreamKind,
    control::{NodeState, Roles},
    credentials::{MAX_MESSAGE_BYTES, MAX_SETTINGS_BYTES, Request, Response},
};

/// Time limit for a request on a LAN.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// The same for one that carries settings.
pub(crate) const SETTINGS_TIMEOUT: Duration = Duration::from_secs(60);

/// A control node and its address.
pub(crate) type Target = (NodeId, SocketAddr);

/// The server in this process.
pub trait Local: Send + Sync {
    /// Its response to a request of this node.
    fn request(&self, request: Request) -> BoxFuture<'_, Response>;
}

/// The client.
pub struct ControlNodes {
    /// This node's handle on the cluster.
    pub client: Client,
    /// Its connections.
    pub links: Links,
    /// For requests to itself.
    pub local: Arc<dyn Local>,
}

impl ControlNodes {
    /// The control nodes that are not down, in the same order on every node.
    pub(crate) fn targets(&self) -> Vec<Target> {
        let table = Arc::clone(&self.client.nodes().borrow());
        let control = table.nodes.values().filter(|node| node.spec.roles.has(Roles::CONTROL));
        let up = control.filter(|node| node.state != NodeState::Down);
        up.map(|node| (node.spec.id.clone(), node.spec.addr)).collect()
    }

    /// Sends a request. An error on the way is a [`Response::Failed`].
    pub(crate) async fn request(&self, (node, address): &Target, request: Request) -> Response {
        if node == self.client.node() {
            return self.local.request(request).await;
        }
        let (limit, max_bytes) = match request {
            Request::Settings { .. } | Request::StoreSettings { .. } => {
                (SETTINGS_TIMEOUT, MAX_SETTINGS_BYTES)
            }
            _ => (TIMEOUT, MAX_MESSAGE_BYTES),
        };
        let exchange = async {
            let peer = self.links.get(node, *address).await?;
            ensure!(peer.version() >= V0_2, "it runs an older release");
            let (mut sender, mut receiver) = peer.open_bi(StreamKind::Credentials).await?;
            sender.set_timeout(limit);
            sender.write_message(&request).await?;
            sender.finish();
            Ok(receiver.read_response(max_bytes, limit).await?)
        };
        let response = self.links.within(node, limit, exchange).await;
        let response = response.unwrap_or_else(|error| Err(error.into()));
        response.unwrap_or_else(|error| Response::Failed(format!("no response: {error}")))
    }
}
