//! Claims this edge's HLS viewers at the session registry, so that each counts once in its room's audience.

use std::sync::Arc;
use std::time::Duration;

use audience::{Coordinator, shared_hash};
use media::track::Tracks;
use tokio::time::{Instant, MissedTickBehavior};
use wire::sessions::{Claim, Report, SessionId, Step};

use super::Room;
use super::registry::Rooms;

/// Interval of reports: the longest time for which a new viewer is not counted.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Never returns.
pub(crate) async fn run(rooms: &Rooms, coordinator: &dyn Coordinator, node: &str) {
    let mut tick = tokio::time::interval(REPORT_EVERY);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        report(rooms.all_open(), coordinator, node).await;
    }
}

async fn report(mut rooms: Vec<Arc<Room>>, coordinator: &dyn Coordinator, node: &str) {
    // Audio alone shares the audience of its stream.
    rooms.retain(|room| room.tracks() == Tracks::All);
    let (now, mut due) = (Instant::now(), Vec::new());
    for (index, room) in rooms.iter().enumerate() {
        due.extend(
            room.audience
                .present
                .take_claims(now)
                .into_iter()
                .map(|(key, step)| (index, key, step)),
        );
    }
    if due.is_empty() {
        return;
    }
    // A viewer that has changed its rendition is free for the new one in the same report.
    due.sort_by_key(|(.., step)| *step == Step::Count);
    let claim = |&(index, key, step): &(usize, u64, Step)| {
        let room = &rooms[index];
        let user = shared_hash(&[room.id.room.as_str().as_bytes(), &key.to_le_bytes()]);
        let agent = shared_hash(&[node.as_bytes(), room.rendition().as_bytes()]);
        Claim { session: SessionId { user, network: 0, agent, connection: 0 }, limit: 1, step }
    };
    let report = Report { claims: due.iter().map(claim).collect(), spans: Vec::new() };
    let mut has_changed = vec![false; rooms.len()];
    for ((index, key, step), is_granted) in
        due.into_iter().zip(coordinator.report(report).await.granted)
    {
        has_changed[index] |=
            step == Step::Count && rooms[index].audience.present.settle(key, is_granted, now);
    }
    rooms
        .iter()
        .zip(has_changed)
        .filter(|(_, has_changed)| *has_changed)
        .for_each(|(room, _)| room.tell_viewers());
}
