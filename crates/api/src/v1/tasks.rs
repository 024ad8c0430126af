//! Statuses of a room's tasks, from its home.

use wire::{RoomId, control::RecordKind, node_api};

use super::{ApiResult, control};
use crate::{
    AdminState,
    view::{TaskState, TaskStatus},
};

/// The tasks of one kind; none if the home does not answer.
pub(super) struct Statuses(pub(super) Option<Vec<node_api::TaskStatus>>);

impl Statuses {
    pub(super) async fn fetch(
        state: &AdminState,
        room: &RoomId,
        kind: RecordKind,
    ) -> ApiResult<Self> {
        Ok(Self(match control(state.client.locate(room)).await?.placement {
            None => Some(Vec::new()),
            Some(grant) => state.node_api.tasks(&grant, kind).await.ok(),
        }))
    }

    /// The status of a task; one that does not run is idle.
    pub(super) fn get(&self, id: &str) -> TaskStatus {
        let Some(tasks) = &self.0 else { return TaskStatus::default() };
        match tasks.iter().find(|task| task.id == id) {
            Some(task) => task.clone().into(),
            None => TaskStatus {
                state: Some(TaskState::Idle),
                bytes: Some(0),
                failures: Some(0),
                ..TaskStatus::default()
            },
        }
    }
}
