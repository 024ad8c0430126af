//! The webhook of a finished recording, sent by the origin that knows its publisher.

use cluster::Client;
use hooks::Hooks;
use serde_json::Value;
use wire::control::{NodeState, Roles};
use wire::node_api::{NodeRequest, NodeResponse};
use wire::version::V0_3;
use wire::{Links, RoomId};

use super::{Inner, NodeApi, RESPONSE_TIMEOUT, exchange};

impl NodeApi {
    /// Sets the webhooks of this node.
    pub fn set_hooks(&self, hooks: &Hooks) {
        self.inner.hooks.get_or_init(|| hooks.clone());
    }
}

impl Inner {
    pub(super) fn report_recording(&self, room: &RoomId, file: &str, detail: &str) -> NodeResponse {
        let known = self.hooks.get().zip(serde_json::from_str::<Value>(detail).ok());
        let done = known.is_some_and(|(hooks, it)| hooks.notify_with_publisher(room, file, &it));
        NodeResponse::RecordingReported { done }
    }
}

/// Offers the webhook to each other origin in turn. Returns whether one has taken it.
pub async fn report_recording_at_origins(
    client: &Client,
    links: &Links,
    room: &RoomId,
    file: &str,
    detail: &Value,
) -> bool {
    let (room, file, detail) = (room.clone(), file.to_owned(), detail.to_string());
    let request = NodeRequest::ReportRecording { room, file, detail };
    let table = client.nodes().borrow().clone();
    for node in table.nodes.values().filter(|node| node.state != NodeState::Down) {
        let spec = &node.spec;
        if spec.roles.has(Roles::ORIGIN)
            && spec.id != *client.node()
            && let Ok(peer) = links.get(&spec.id, spec.addr).await
            && peer.version() >= V0_3
            && let Ok(NodeResponse::RecordingReported { done: true }) =
                exchange(&peer, &request, RESPONSE_TIMEOUT).await
        {
            return true;
        }
    }
    false
}
