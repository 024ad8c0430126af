//! Erasure of a user from the memory of all rooms, by a request to every origin.

use cluster::Client;
use futures_util::future::join_all;
use wire::control::{NodeSpec, NodeState, Roles};
use wire::node_api::{NodeRequest, NodeResponse};
use wire::version::V0_2;

use super::{Error, NodeApi, ROOM_REQUEST_TIMEOUT, unexpected};

impl NodeApi {
    /// Erases a user from the rooms of all origins that are running and can do so.
    ///
    /// # Errors
    /// [`Error`] of the first origin that failed; the others have erased the user.
    pub async fn erase_user(&self, client: &Client, user: &str) -> Result<(), Error> {
        let nodes = client.nodes().borrow().clone();
        let running = nodes.nodes.values().filter(|node| node.state != NodeState::Down);
        let origins = running.map(|node| &node.spec).filter(|it| it.roles.has(Roles::ORIGIN));
        join_all(origins.map(|origin| self.erase_at(origin, user))).await.into_iter().collect()
    }

    async fn erase_at(&self, origin: &NodeSpec, user: &str) -> Result<(), Error> {
        let (node, request) = (&origin.id, NodeRequest::EraseUser { user: user.to_owned() });
        let response = if *node == self.inner.node {
            self.inner.answer_for_room(request).await
        } else if self.wire_version(node, origin.addr).await? < V0_2 {
            tracing::warn!(%node, "origin of an earlier release keeps an erased user in memory");
            return Ok(());
        } else {
            self.request_within(node, origin.addr, request, ROOM_REQUEST_TIMEOUT).await?
        };
        match response {
            NodeResponse::Moderated => Ok(()),
            NodeResponse::Failed { why, .. } => Err(Error::Refused { node: node.clone(), why }),
            other => Err(unexpected(node, &other)),
        }
    }
}
