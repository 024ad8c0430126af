//! Planned moves that are under way. Pure.
//!
//! A room that is moved again before its new home has taken over loses the overlap of the two homes, and pauses as in
//! a failover. So the next planned move waits. A failover never does.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::RoomId;

/// Time that a move takes on a LAN, and the allowances for round trips that are added to it.
const MOVE_TIME: Duration = Duration::from_millis(100);
const MOVE_ALLOWANCES: u32 = 3;
/// The longest wait. It counts against the time limit of an operator's request.
const MAX_TIME: Duration = Duration::from_millis(2_500);

/// When the move of each room ends. Bounded by the moves that begin within the time of one.
#[derive(Debug, Default)]
pub(crate) struct Moves(BTreeMap<RoomId, Duration>);

impl Moves {
    /// Notes a move between nodes whose round trips add at most `allowance` to a time limit.
    pub(crate) fn begin(&mut self, room: &RoomId, now: Duration, allowance: Duration) {
        self.0.retain(|_, end| now < *end);
        self.0.insert(room.clone(), now + MAX_TIME.min(MOVE_TIME + allowance * MOVE_ALLOWANCES));
    }

    /// Time until the room may be moved again.
    pub(crate) fn remaining(&self, room: &RoomId, now: Duration) -> Duration {
        self.0.get(room).map_or(Duration::ZERO, |end| end.saturating_sub(now))
    }
}
