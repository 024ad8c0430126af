//! What WebRTC needs of other nodes: the requests for their media ports, and Opus from a home of 0.2.0.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use cluster::{NodeState, Roles};
use rtc::signal::{self, DISABLED};
use tokio::time::{sleep, timeout};
use tracing::debug;
use wire::control::NodeSpec;
use wire::version::V0_2;
use wire::webrtc::{MAX_MESSAGE_BYTES, Opus, Response, Signal};
use wire::{NodeId, StreamKind};

use super::{Inner, Slot};

/// Time limit for a connection to a node, before the allowance for its distance.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Origins with a media port that are tried for one offer.
const MAX_ORIGINS: usize = 3;
/// Pause before the home is asked for Opus again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The `secret` in the response is completed to the id of the session.
pub(super) async fn signal(inner: &Inner, node: Option<NodeId>, signal: Signal) -> Response {
    let table = inner.client.nodes().borrow().clone();
    let Signal::Publish(offer) = &signal else {
        return match node
            .and_then(|node| table.get(&node))
            .filter(|row| table.up().any(|up| up == *row))
        {
            Some(row) => request(inner, &row.spec, &signal).await,
            None => signal::no_session(),
        };
    };
    let origins =
        table.up().filter(|row| row.state == NodeState::Up && row.spec.roles.has(Roles::ORIGIN));
    let mut origins = Vec::from_iter(origins.map(|row| &row.spec));
    // The nearest first; rooms spread over equals.
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    origins.sort_by_cached_key(|spec| {
        let distance = (spec.id != *inner.client.node(), spec.region != *inner.client.region());
        (distance, hasher.hash_one((&offer.room, &spec.id)))
    });
    let mut last =
        origins.is_empty().then(|| Response::new(503, "no origin is up; try again in a moment"));
    let mut attempts = 0;
    for origin in origins {
        let response = request(inner, origin, &signal).await;
        match response.status {
            DISABLED => continue,
            503 if attempts + 1 < MAX_ORIGINS => (last, attempts) = (Some(response), attempts + 1),
            _ => {
                let secret =
                    response.secret.map(|secret| signal::session_id(&secret, origin.id.as_str()));
                return Response { secret, ..response };
            }
        }
    }
    last.unwrap_or_else(signal::disabled)
}

async fn request(inner: &Inner, node: &NodeSpec, signal: &Signal) -> Response {
    let patience = inner.links.patience(&node.id, DIAL_TIMEOUT);
    let dial = async {
        let peer = inner.links.get(&node.id, node.addr).await.ok()?;
        // A node that has just died still has a connection.
        peer.is_responsive().await.then_some(peer)
    };
    let response = match timeout(patience, dial).await {
        Ok(Some(peer)) => signal::request(&peer, signal).await.ok(),
        _ => None,
    };
    response.unwrap_or_else(|| {
        Response::new(503, "the node with the media port cannot be reached; try again")
    })
}

/// Fills the slot's Opus from the home, for a subscription at a node of an older release. Never returns.
pub(super) async fn follow_older_opus(slot: Arc<Slot>) {
    loop {
        if let Err(error) = receive_opus(&slot).await {
            debug!(room = %slot.id, %error, "Opus not received");
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn receive_opus(slot: &Slot) -> Result<(), wire::Error> {
    let Some((node, address)) = slot.home.lock().clone() else { return Ok(()) };
    let home = slot.links.get(&node, address).await?;
    if home.version() < V0_2 {
        slot.opus.publish(Opus::Unavailable("the room's home runs an older release".to_owned()));
        return Ok(());
    }
    let (mut sender, mut receiver) = home.open_bi(StreamKind::Opus).await?;
    sender.write_message(&slot.id.room).await?;
    while let Some(message) = receiver.read_message(MAX_MESSAGE_BYTES).await? {
        slot.opus.publish(message);
    }
    Ok(())
}
