//! Erasure of a user from all rooms whose home is this node.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use wire::RoomId;

use super::core::Erasure;
use super::task::Input;
use super::{ChatError, Sequencers};

/// Erasures remembered for rooms that move here; beyond, the oldest is forgotten.
const MAX_RECENT: usize = 256;
/// Time for which they are remembered: far longer than a room is without a home.
const RECENT_MS: u64 = 600_000;
/// Rooms that are erased from at once.
const CONCURRENT_ROOMS: usize = 64;
/// Time for which a room that is being taken over is waited for.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// The latest erasures at this node.
#[derive(Debug, Default)]
pub(super) struct RecentErasures(Mutex<VecDeque<Erasure>>);

impl RecentErasures {
    fn add(&self, uid: &str) {
        let mut recent = self.0.lock();
        recent.push_front(Erasure { uid: uid.to_owned(), at_unix_ms: base::clock::unix_ms() });
        recent.truncate(MAX_RECENT);
    }

    pub(super) fn list(&self) -> Vec<Erasure> {
        let mut recent = self.0.lock();
        recent.retain(|erasure| erasure.at_unix_ms + RECENT_MS > base::clock::unix_ms());
        recent.iter().cloned().collect()
    }
}

impl Sequencers {
    /// Erases a user from these rooms, and from all whose chat runs here: that starts before a moved room is open.
    ///
    /// # Errors
    /// [`ChatError`] if one of them is not ready; the call can be repeated.
    pub async fn erase(self: &Arc<Self>, rooms: Vec<RoomId>, uid: &str) -> Result<(), ChatError> {
        // A task that starts later finds the erasure in this list.
        self.recent_erasures.add(uid);
        let running = self.rooms.iter().map(|room| room.key().clone());
        let rooms: HashSet<_> = running.chain(rooms).collect();
        let erase = |room| self.erase_from(room, uid);
        stream::iter(rooms).map(erase).buffer_unordered(CONCURRENT_ROOMS).try_collect().await
    }

    async fn erase_from(self: &Arc<Self>, room: RoomId, uid: &str) -> Result<(), ChatError> {
        let retains_user = || {
            let Some(room) = self.host.get(&room) else { return false };
            room.retained().lock().as_ref().is_some_and(|state| state.involves(uid))
        };
        // A task that starts takes the retained state, and one that ends returns it: either may happen in between.
        if !retains_user() && self.inbox(&room).is_none() && !retains_user() {
            return Ok(());
        }
        let deadline = Instant::now() + READY_TIMEOUT;
        while !self.call(&room, |answer| Input::Erase(uid.to_owned(), answer)).await? {
            if Instant::now() >= deadline {
                return Err(ChatError::Unavailable);
            }
            sleep(READY_TIMEOUT / 20).await;
        }
        Ok(())
    }
}
