//! The intermediary's side of a bypass: forwards one path for as long as its stream is open.
//!
//! It forwards only between the authenticated requester and its own address of a node of the cluster, so no peer can
//! direct packets elsewhere.

use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Bypasses;
use crate::endpoint::socket::Ends;
use crate::envelope::Label;
use crate::service::Serving;
use crate::{NodeId, Peer, Service, Stream, StreamKind};

const MAX_REQUEST_BYTES: usize = 256;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the requester's address is read again; its NAT may rebind it.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(250);

/// The only message of a `Bypass` stream.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Forward {
    pub(super) to: NodeId,
    pub(super) label: Label,
}

pub(in crate::links) struct Intermediary(pub(in crate::links) Weak<Bypasses>);

impl Service for Intermediary {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Bypass]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            self.forward(&peer, stream).await;
        })
    }
}

impl Intermediary {
    async fn forward(&self, peer: &Peer, mut stream: Stream) -> Option<()> {
        let request = stream.receiver.read_response(MAX_REQUEST_BYTES, REQUEST_TIMEOUT);
        let Forward { to, label } = request.await.ok()?;
        let links = self.0.upgrade()?.links.clone();
        let acceptor = match links.connected(&to) {
            Some(connected) => connected.address(),
            None => links.address_of(&to).await?,
        };
        let ends = || {
            let dialler = peer.direct_address()?;
            Some(Ends { dialler, own_ip: peer.local_ip(), acceptor })
        };
        let forwarding = links.endpoint.socket().forward(label, ends()?)?;
        drop(links);
        while timeout(FOLLOW_INTERVAL, stream.receiver.closed()).await.is_err() {
            forwarding.set(ends()?);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::encode_body;

    #[test]
    fn encoding_is_fixed() {
        let request = Forward { to: NodeId::new("o1").unwrap(), label: Label::new(1 << 32 | 2) };
        assert_eq!(encode_body("request", &request).unwrap(), b"\x02o1\x01\x02"[..]);
    }
}
