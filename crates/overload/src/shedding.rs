//! The choice of the rooms or viewers that an overloaded process gives up. Pure.
//!
//! In: an [`Excess`] and the work of the process. Out: whole rooms, the least watched and then the newest first; or,
//! where viewers are most of the cost, a number of the newest viewers.

use std::collections::HashMap;
use std::time::Duration;

use base::RoomId;

use crate::policy::{Excess, Resource, cpu};

/// Age up to which work counts as recently admitted.
const RECENT: Duration = Duration::from_secs(120);
/// Viewers that cost about as much memory as a room.
const MEMORY_VIEWERS_PER_ROOM: usize = 500;

/// A room that could be shed.
#[derive(Debug, Clone)]
pub struct RoomAudience {
    /// The room.
    pub room: RoomId,
    /// Its viewers: in the cluster at its home, else at this edge.
    pub viewers: u64,
    /// Whether this is its home and no node is subscribed to it, not even a recorder.
    pub is_unused: bool,
}

/// Work to shed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Plan {
    Rooms(Vec<RoomId>),
    /// So many of the newest viewers, of those up to this age.
    Viewers(usize, Duration),
}

/// The work to shed for `excess`, of `rooms` with their ages and `viewers`. The most-watched room always stays.
pub(crate) fn plan(excess: Excess, rooms: Vec<(RoomAudience, Duration)>, viewers: usize) -> Plan {
    let rooms = ranked(rooms);
    let max_age = if excess.is_recent_only { RECENT } else { Duration::MAX };
    let share = |count: usize| (count as f64 * excess.share).ceil() as usize;
    let viewers_per_room = match excess.resource {
        Resource::Memory => MEMORY_VIEWERS_PER_ROOM,
        Resource::Cpu | Resource::Files => cpu::VIEWERS_PER_ROOM as usize,
    };
    if viewers > rooms.len() * viewers_per_room {
        return Plan::Viewers(share(viewers), max_age);
    }
    let (count, others) = (share(rooms.len()), rooms.len().saturating_sub(1));
    let sheddable = rooms.into_iter().take(others).filter(|(_, age)| *age <= max_age);
    Plan::Rooms(sheddable.take(count).map(|(room, _)| room.room).collect())
}

/// Each room once, the least valuable first.
fn ranked(rooms: Vec<(RoomAudience, Duration)>) -> Vec<(RoomAudience, Duration)> {
    let mut merged: HashMap<RoomId, (RoomAudience, Duration)> = HashMap::new();
    for (room, age) in rooms {
        let (known, known_age) = merged.entry(room.room.clone()).or_insert((room.clone(), age));
        known.viewers = known.viewers.max(room.viewers);
        known.is_unused &= room.is_unused;
        *known_age = age.max(*known_age);
    }
    let mut rooms: Vec<_> = merged.into_values().collect();
    rooms
        .sort_by_cached_key(|(room, age)| (room.viewers, !room.is_unused, *age, room.room.clone()));
    rooms
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> RoomId {
        RoomId::new("live", name).unwrap()
    }

    fn rooms(rows: &[(&str, u64, u64)]) -> Vec<(RoomAudience, Duration)> {
        let row = |&(name, viewers, age_s): &(&str, u64, u64)| {
            let room = RoomAudience { room: id(name), viewers, is_unused: viewers == 0 };
            (room, Duration::from_secs(age_s))
        };
        rows.iter().map(row).collect()
    }

    fn cpu(share: f64) -> Excess {
        Excess { resource: Resource::Cpu, share, is_recent_only: false }
    }

    #[test]
    fn least_watched_and_newest_rooms_go_first() {
        // "top" is at home here and is also received by this process's edge, which has no viewer of it.
        let all = rooms(&[
            ("top", 9, 5),
            ("old", 1, 900),
            ("new", 1, 9),
            ("none", 0, 900),
            ("top", 0, 1),
        ]);
        let shed = |excess| plan(excess, all.clone(), 2);
        assert_eq!(shed(cpu(0.01)), Plan::Rooms(vec![id("none")]));
        assert_eq!(shed(cpu(1.0)), Plan::Rooms(vec![id("none"), id("new"), id("old")]));
        assert_eq!(shed(Excess { is_recent_only: true, ..cpu(1.0) }), Plan::Rooms(vec![id("new")]));
    }

    #[test]
    fn viewers_go_where_they_are_most_of_the_cost() {
        let all = rooms(&[("a", 300, 5), ("b", 100, 5)]);
        assert_eq!(plan(cpu(0.1), all.clone(), 400), Plan::Viewers(40, Duration::MAX));
        let memory = Excess { resource: Resource::Memory, ..cpu(0.1) };
        assert_eq!(plan(memory, all, 400), Plan::Rooms(vec![id("b")]));
    }
}
