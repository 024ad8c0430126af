//! State of this process's roles, for the admin API.
//!
//! In: the handles of running roles, read for each request. Out: one answer per room, and why the process should
//! get no new clients. Placement is not here: the home and its epoch come from the control plane.

use std::{sync::Arc, time::Duration};

use parking_lot::RwLock;
use wire::{
    RoomId,
    control::RecordKind,
    node_api::{StreamInfo, TaskStatus},
};

/// A role's reason why it should get no new clients now; `None` when it may.
pub type NotReady = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// Interval at which a process that starts looks whether it is ready.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// All roles of this process. Clones share the lists.
#[derive(Clone, Default)]
pub struct Facts {
    origins: Arc<RwLock<Vec<origin::Rooms>>>,
    not_ready: Arc<RwLock<Vec<NotReady>>>,
    warnings: Arc<RwLock<Vec<NotReady>>>,
}

impl Facts {
    /// Asks this origin about rooms from now on.
    pub fn add_origin(&self, rooms: origin::Rooms) {
        self.origins.write().push(rooms);
    }

    /// Asks this before the process is called ready.
    pub fn add_condition(&self, not_ready: NotReady) {
        self.not_ready.write().push(not_ready);
    }

    /// Asks this for what an operator should know although the process is ready.
    pub fn add_warning(&self, warning: NotReady) {
        self.warnings.write().push(warning);
    }

    /// Warnings that do not stand against being ready.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.read().iter().filter_map(|warning| warning()).collect()
    }

    /// The home's facts about `room`, if the home is in this process.
    #[must_use]
    pub fn room(&self, room: &RoomId) -> Option<origin::RoomReport> {
        self.origins.read().iter().find_map(|rooms| rooms.get(room))
    }

    /// Properties of the stream of `room`, if its home is in this process.
    #[must_use]
    pub fn stream_info(&self, room: &RoomId) -> Option<StreamInfo> {
        self.origins.read().iter().find_map(|rooms| rooms.stream_info(room))
    }

    /// Statuses of the tasks of `room`; empty if its home is elsewhere.
    #[must_use]
    pub fn tasks(&self, room: &RoomId, kind: RecordKind) -> Vec<TaskStatus> {
        self.origins.read().iter().flat_map(|rooms| rooms.tasks(room, kind)).collect()
    }

    /// Has `room` pulled for a viewer by the origin of this process. Returns whether it has a stream then.
    pub async fn pull(&self, room: &RoomId) -> bool {
        let Some(rooms) = self.origins.read().first().cloned() else { return false };
        rooms.pull(room).await
    }

    /// The viewers of `room`, if its home is in this process.
    #[must_use]
    pub fn viewers(&self, room: &RoomId) -> Option<origin::Viewers> {
        self.origins.read().iter().find_map(|rooms| rooms.viewers(room))
    }

    /// The origin of this process, if it has one.
    #[must_use]
    pub fn origin(&self) -> Option<origin::Rooms> {
        self.origins.read().first().cloned()
    }

    /// Ends the stream of `room` at once and tells its publisher why; whether its home is in this process.
    pub async fn stop(&self, room: &RoomId, why: &str) -> bool {
        let origins = self.origins.read().clone();
        for origin in origins {
            if origin.stop(room, why).await {
                return true;
            }
        }
        false
    }

    /// The reasons why this process should get no new clients now; empty when it may.
    #[must_use]
    pub fn not_ready(&self) -> Vec<String> {
        self.not_ready.read().iter().filter_map(|condition| condition()).collect()
    }

    /// Waits until nothing stands against being ready, for at most `limit`; whether it came to that.
    pub async fn ready_within(&self, limit: Duration) -> bool {
        let ready = async {
            while !self.not_ready().is_empty() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        tokio::time::timeout(limit, ready).await.is_ok()
    }
}
