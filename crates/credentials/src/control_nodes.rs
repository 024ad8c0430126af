//! Requests for certificates to the control nodes, and this node's responses to those of others.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::ensure;
use cluster::Client;
use wire::{
    Links, NodeId, Peer, Service, Stream, StreamKind,
    control::{NodeState, Roles},
    credentials::{CREDENTIALS_SINCE, MAX_MESSAGE_BYTES, Request, Response},
    service::Serving,
};

use crate::{acme::Orders, enrol::Signer, renewal};

/// Time limit for a request on a LAN.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A control node and its address.
pub(crate) type Target = (NodeId, SocketAddr);

/// Client and server of the requests.
pub struct ControlNodes {
    /// This node's handle on the cluster.
    pub client: Client,
    /// Its connections.
    pub links: Links,
    /// Present if it has the CA's key.
    pub signer: Option<Signer>,
    /// Present if it has the control role.
    pub orders: Option<Arc<Orders>>,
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
            return self.respond(node, request).await;
        }
        let exchange = async {
            let peer = self.links.get(node, *address).await?;
            ensure!(peer.version() >= CREDENTIALS_SINCE, "it runs an older release");
            let (mut sender, mut receiver) = peer.open_bi(StreamKind::Credentials).await?;
            sender.write_message(&request).await?;
            sender.finish();
            Ok(receiver.read_response(MAX_MESSAGE_BYTES, TIMEOUT).await?)
        };
        let response = self.links.within(node, TIMEOUT, exchange).await;
        let response = response.unwrap_or_else(|error| Err(error.into()));
        response.unwrap_or_else(|error| Response::Failed(format!("no response: {error}")))
    }

    pub(crate) async fn respond(&self, from: &NodeId, request: Request) -> Response {
        // A removed node still has a valid certificate.
        let roles = self.client.nodes().borrow().get(from).map(|node| node.spec.roles);
        if roles.is_none() && from != self.client.node() {
            return Response::Failed(format!("{from} is not in the cluster"));
        }
        match (request, &self.signer, &self.orders) {
            (Request::Renew(renewal), Some(signer), _) => {
                let (signer, node) = (signer.clone(), from.clone());
                let signed = crate::blocking(move || renewal::sign(&signer, &node, &renewal)).await;
                signed.map_or_else(|error| Response::Failed(format!("{error:#}")), Response::Pem)
            }
            (Request::PublicCertificate { .. }, ..) if roles == Some(Roles::TRANSCODE) => {
                Response::Failed("a transcoder has no public listener".to_owned())
            }
            (Request::PublicCertificate { subject, order }, _, Some(orders)) => {
                orders.certificate(subject, order).await
            }
            (Request::Challenge { token }, _, Some(orders)) => orders
                .key_authorization(&token)
                .map_or(Response::Absent, Response::KeyAuthorization),
            _ => Response::Absent,
        }
    }
}

impl Service for ControlNodes {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Credentials]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let served = async {
                let (mut sender, mut receiver) = stream.both()?;
                let request = receiver.read_response(MAX_MESSAGE_BYTES, TIMEOUT).await?;
                sender.write_message(&self.respond(peer.node(), request).await).await?;
                sender.finish();
                Ok::<(), wire::Error>(())
            };
            if let Err(error) = served.await {
                tracing::debug!(node = %peer.node(), %error, "request for a certificate failed");
            }
        })
    }
}
