//! WHIP and WHEP requests between nodes.
//!
//! Any edge takes a request. An offer to publish goes on to an origin, and a request to a session's URL to the node
//! that has the session. Media never passes through the edge that took the request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tracing::debug;
use wire::service::Serving;
use wire::version::V0_2;
use wire::webrtc::{MAX_MESSAGE_BYTES, Publish, Response, Signal};
use wire::{NodeId, Peer, Service, Stream, StreamKind};

use crate::Port;
pub use crate::port::no_session;

/// The status of a node that has no media port, or takes no publishers.
pub const DISABLED: u16 = 501;
/// Time limit for a request, and for its response, which waits for a publisher's admission.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);

/// The origin that takes WHIP publishers.
pub trait Publishers: Send + Sync + 'static {
    /// Admits a publisher and starts its session on `port`.
    fn publish<'a>(&'a self, port: &'a Port, request: Publish) -> BoxFuture<'a, Response>;
}

/// The service of a node for other nodes' requests.
pub struct Signalling {
    /// Its media port, if it has one.
    pub port: Option<Port>,
    /// Its origin, if it has one.
    pub publishers: Option<Arc<dyn Publishers>>,
}

impl Signalling {
    async fn respond(&self, stream: Stream) -> Result<(), wire::Error> {
        let (mut sender, mut receiver) = stream.both()?;
        let signal = receiver.read_response(MAX_MESSAGE_BYTES, REQUEST_TIMEOUT).await?;
        let response = match (signal, &self.port, &self.publishers) {
            (Signal::Publish(request), Some(port), Some(origin)) => {
                origin.publish(port, request).await
            }
            (Signal::Publish(_), ..) => disabled(),
            (Signal::Session { room, secret, change }, Some(port), _) => {
                port.change(&room, &secret, change).await.unwrap_or_else(no_session)
            }
            (Signal::Session { .. }, None, _) => no_session(),
        };
        sender.write_message(&response).await?;
        sender.finish();
        Ok(())
    }
}

impl Service for Signalling {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Signal]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            if let Err(error) = self.respond(stream).await {
                debug!(peer = %peer.node(), %error, "WebRTC request not completed");
            }
        })
    }
}

/// Sends a request to another node.
///
/// # Errors
/// If the node does not respond.
pub async fn request(peer: &Peer, signal: &Signal) -> Result<Response, wire::Error> {
    if peer.version() < V0_2 {
        return Ok(disabled());
    }
    let (mut sender, mut receiver) = peer.open_bi(StreamKind::Signal).await?;
    sender.write_message(signal).await?;
    receiver.read_response(MAX_MESSAGE_BYTES, RESPONSE_TIMEOUT).await
}

/// The last segment of the URL of a session at `node`.
#[must_use]
pub fn session_id(secret: &str, node: &str) -> String {
    format!("{secret}.{node}")
}

/// The secret and the node in a [`session_id`].
#[must_use]
pub fn split_session_id(id: &str) -> Option<(&str, NodeId)> {
    let (secret, node) = id.split_once('.')?;
    Some((secret, NodeId::new(node).ok()?))
}

/// The app and the stream name in the query of a WHIP or WHEP URL of SRS, with its defaults.
#[must_use]
pub fn stream_in_query(query: &str) -> (String, String) {
    let value = |key, default| {
        let found = query.split('&').find_map(|pair| pair.strip_prefix(key));
        let found = found.filter(|value| !value.is_empty()).unwrap_or(default);
        percent_encoding::percent_decode_str(found).decode_utf8_lossy().into_owned()
    };
    (value("app=", "live"), value("stream=", "livestream"))
}

/// The response to a publisher where no origin has a media port.
#[must_use]
pub fn disabled() -> Response {
    Response::new(DISABLED, "publishing over WebRTC is disabled; set webrtc.listen on an origin")
}
