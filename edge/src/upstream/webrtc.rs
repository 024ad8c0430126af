//! What WebRTC needs of other nodes: the requests for their media ports, and a room's audio as Opus from its home.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use cluster::{Grant, NodeState, Roles};
use rtc::signal::{self, DISABLED};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;
use wire::control::NodeSpec;
use wire::replica::MOVE_LIMIT_MS;
use wire::version::V0_2;
use wire::webrtc::{MAX_MESSAGE_BYTES, Opus, Response, Signal};
use wire::{NodeId, RoomId, StreamKind};

use super::Inner;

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

pub(super) async fn opus(inner: Arc<Inner>, room: RoomId, out: mpsc::Sender<Opus>) {
    let mut watch = inner.client.watch_room(&room);
    let mut placement = watch.current().and_then(|location| location.placement);
    // In a planned move, the previous home sends until the next one takes over.
    let mut previous: Option<AbortOnDropHandle<()>> = None;
    loop {
        let is_served = CancellationToken::new();
        let follow = |grant| follow_opus(Arc::clone(&inner), grant, out.clone(), is_served.clone());
        let current =
            placement.clone().map(|grant| AbortOnDropHandle::new(tokio::spawn(follow(grant))));
        let moved = async {
            loop {
                let next = watch.changed().await.placement;
                if next != placement {
                    return next;
                }
            }
        };
        let leave_previous = async {
            let _ = timeout(Duration::from_millis(MOVE_LIMIT_MS), is_served.cancelled()).await;
            drop(previous.take());
            std::future::pending().await
        };
        placement = tokio::select! {
            next = moved => next,
            never = leave_previous => never,
        };
        previous = current;
    }
}

async fn follow_opus(
    inner: Arc<Inner>,
    grant: Grant,
    out: mpsc::Sender<Opus>,
    is_served: CancellationToken,
) {
    loop {
        if let Err(error) = receive(&inner, &grant, &out, &is_served).await {
            debug!(room = %grant.room, %error, "Opus not received");
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn receive(
    inner: &Inner,
    grant: &Grant,
    out: &mpsc::Sender<Opus>,
    is_served: &CancellationToken,
) -> Result<(), wire::Error> {
    let home = inner.links.get(&grant.home, grant.home_addr).await?;
    if home.version() < V0_2 {
        let _ =
            out.send(Opus::Unavailable("the room's home runs an older release".to_owned())).await;
        return Ok(());
    }
    let (mut sender, mut receiver) = home.open_bi(StreamKind::Opus).await?;
    sender.write_message(&grant.room).await?;
    while let Some(message) = receiver.read_message(MAX_MESSAGE_BYTES).await? {
        is_served.cancel();
        let _ = out.send(message).await;
    }
    Ok(())
}
