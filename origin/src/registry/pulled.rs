//! Opens rooms that have a source, since no publisher does: for a viewer, or for good.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::placement::{self, Candidate};
use cluster::{Client, RoomWatch};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};
use wire::RoomId;
use wire::control::{PullMode, RecordKind};
use wire::node_api::TaskState;

use super::{Place, Registry};
use crate::protocols::pull::{POLL, is_forbidden};
use crate::room::State;

/// Time for which a viewer waits for a pull to begin.
const START_TIMEOUT: Duration = Duration::from_secs(8);

/// Interval at which that is checked.
const START_POLL: Duration = Duration::from_millis(20);

/// Rooms that are opened at once; further ones wait.
const MAX_OPENING: usize = 256;

/// Interval at which a playout that is not due is read again; shorter than its lead.
const DORMANT_POLL: Duration = Duration::from_secs(4);

/// Has a room pulled for a viewer. Returns whether it has a stream, once the attempt is decided.
pub(crate) async fn for_viewer(rooms: &Arc<Registry>, id: &RoomId) -> bool {
    let client = rooms.client();
    if is_forbidden(client, id) {
        return false;
    }
    // Edges cannot read a source, so they also ask for playouts that are not due. Their claim needs a room that ends.
    let is_listed = client.watch_sources().borrow().rooms.get(id) == Some(&PullMode::Always);
    let is_dormant = is_listed && client.lacks_source(id).await;
    if is_dormant && let Some(room) = rooms.get(id) {
        return room.facts().has_stream();
    }
    let Ok(Place::Here(room)) = rooms.activate(id, Some(client.node())).await else { return false };
    room.demand().renew();
    let has_failed = || {
        room.statuses()
            .of(RecordKind::SOURCE)
            .iter()
            .any(|task| task.failures > 0 && task.state != TaskState::Live)
    };
    let decided = async {
        while room.facts().state == State::Idle && !is_dormant && !has_failed() {
            sleep(START_POLL).await;
        }
    };
    let _ = timeout(START_TIMEOUT, decided).await;
    room.facts().state != State::Idle
}

/// Keeps this node's share of the permanently pulled rooms open, until it is dropped.
pub(crate) async fn keep_open(rooms: Arc<Registry>) {
    let client = rooms.client();
    let (mut list, mut watches) = (client.watch_sources(), BTreeMap::new());
    let mut dormant = BTreeMap::<RoomId, Instant>::new();
    list.mark_changed();
    loop {
        if timeout(POLL, list.changed()).await.is_ok() {
            let list = list.borrow_and_update();
            watches.retain(|id, _| list.rooms.get(id) == Some(&PullMode::Always));
            for (id, _) in list.rooms.iter().filter(|(_, mode)| **mode == PullMode::Always) {
                watches.entry(id.clone()).or_insert_with(|| client.watch_room(id));
            }
        }
        dormant.retain(|id, since| since.elapsed() < DORMANT_POLL && watches.contains_key(id));
        let is_due = |id: &RoomId| {
            rooms.get(id).is_none_or(|room| room.is_over())
                && !is_forbidden(client, id)
                && !dormant.contains_key(id)
        };
        let due = watches.iter().filter(|(id, watch)| is_ours(client, watch) && is_due(id));
        let due: Vec<RoomId> = due.map(|(id, _)| id.clone()).collect();
        let (rooms, node) = (&rooms, client.node());
        // A refusal is logged by the registry, and tried again in the next round.
        let open = |id: RoomId| async move {
            if client.lacks_source(&id).await {
                return Some((id, Instant::now()));
            }
            let _ = rooms.activate(&id, Some(node)).await;
            None
        };
        let results: Vec<_> =
            stream::iter(due).map(open).buffer_unordered(MAX_OPENING).collect().await;
        dormant.extend(results.into_iter().flatten());
    }
}

/// Whether this node is the room's home or, while it has none, the first origin in the room's order.
fn is_ours(client: &Client, watch: &RoomWatch) -> bool {
    let Some(location) = watch.current() else { return false };
    let home = location.placement.map(|grant| grant.home).or_else(|| {
        let table = Arc::clone(&client.nodes().borrow());
        let nodes = table.up().map(Candidate::idle);
        placement::home(watch.room(), None, None, nodes)
    });
    home.as_ref() == Some(client.node())
}
