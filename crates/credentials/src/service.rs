//! This node's responses to requests for certificates and settings, those of other nodes and its own.

use std::sync::Arc;

use cluster::Client;
use config::distributed::Store;
use futures_util::future::BoxFuture;
use wire::{
    Peer, Service, Stream, StreamKind,
    control::Roles,
    credentials::{MAX_MESSAGE_BYTES, MAX_SETTINGS_BYTES, Request, Response},
    identity::authority::Holder,
    service::Serving,
};

use crate::{
    acme::{Orders, wanted_generation},
    control_nodes::{Local, SETTINGS_TIMEOUT, TIMEOUT},
    enrol::Signer,
    renewal, settings,
};

/// What this node can issue.
pub struct CertificateService {
    /// Its handle on the cluster.
    pub client: Client,
    /// Present if it has the CA's key.
    pub signer: Option<Signer>,
    /// Present if it has the control role.
    pub orders: Option<Arc<Orders>>,
    /// Its versions of the distributed settings, if it has the control role.
    pub settings: Option<Store>,
}

impl CertificateService {
    /// Responds to `peer`, or without one to this node.
    async fn respond(&self, peer: Option<&Peer>, request: Request) -> Response {
        if let Some(Err(denied)) = peer.map(|peer| peer.authorize(&request)) {
            return Response::Failed(denied.to_string());
        }
        let from = peer.map_or(self.client.node(), Peer::node);
        // A removed node still has a valid certificate.
        let roles = self.client.nodes().borrow().get(from).map(|node| node.spec.roles);
        if roles.is_none() && from != self.client.node() {
            return Response::Failed(format!("{from} is not in the cluster"));
        }
        match (request, &self.signer, &self.orders) {
            (Request::Renew(renewal), Some(signer), _) => {
                let (signer, node) = (signer.clone(), from.clone());
                // Under limits by role, a certificate without roles gets the current ones.
                let granted =
                    peer.map(|it| it.certified_roles().or(it.permitted_roles().and(roles)));
                let signed = crate::blocking(move || {
                    let roles = granted.unwrap_or_else(|| signer.files.roles());
                    renewal::sign(&signer, Holder { node: &node, roles }, &renewal)
                });
                let signed = signed.await;
                signed.map_or_else(|error| Response::Failed(format!("{error:#}")), Response::Pem)
            }
            (Request::PublicCertificate { .. }, ..) if roles == Some(Roles::TRANSCODE) => {
                Response::Failed("a transcoder has no public listener".to_owned())
            }
            (Request::PublicCertificate { subject, order }, _, Some(orders)) => {
                orders.certificate(subject, order, wanted_generation(&self.client)).await
            }
            (Request::Challenge { token }, _, Some(orders)) => orders
                .key_authorization(&token)
                .map_or(Response::Absent, Response::KeyAuthorization),
            (request, ..) => {
                let Some(store) = self.settings.clone() else { return Response::Absent };
                let roles = peer.and_then(Peer::permitted_roles).or(roles).unwrap_or_default();
                let response = crate::blocking(move || settings::respond(&store, roles, request));
                response.await.unwrap_or_else(|error| Response::Failed(format!("{error:#}")))
            }
        }
    }

    fn is_control(&self, peer: &Peer) -> bool {
        let table = self.client.nodes().borrow().clone();
        table.get(peer.node()).is_some_and(|row| row.spec.roles.has(Roles::CONTROL))
    }
}

impl Local for CertificateService {
    fn request(&self, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(self.respond(None, request))
    }
}

impl Service for CertificateService {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Credentials]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let served = async {
                let (mut sender, mut receiver) = stream.both()?;
                let request = match self.is_control(&peer) {
                    true => receiver.read_response(MAX_SETTINGS_BYTES, SETTINGS_TIMEOUT).await?,
                    false => receiver.read_response(MAX_MESSAGE_BYTES, TIMEOUT).await?,
                };
                sender.set_timeout(SETTINGS_TIMEOUT);
                sender.write_message(&self.respond(Some(&peer), request).await).await?;
                sender.finish();
                Ok::<(), wire::Error>(())
            };
            if let Err(error) = served.await {
                tracing::debug!(node = %peer.node(), %error, "request for a certificate failed");
            }
        })
    }
}
