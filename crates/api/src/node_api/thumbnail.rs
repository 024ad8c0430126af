//! The thumbnail of a live room, which its home makes.

use bytes::Bytes;
use wire::RoomId;
use wire::control::Grant;
use wire::node_api::{NodeRequest, NodeResponse};

use super::{Error, Inner, NodeApi, unexpected};

impl NodeApi {
    /// The thumbnail of a room, if its home has one.
    ///
    /// # Errors
    /// [`Error`] if the home does not answer.
    pub async fn thumbnail(&self, grant: &Grant) -> Result<Option<Bytes>, Error> {
        if grant.home == self.inner.node {
            return Ok(self.inner.thumbnail(&grant.room).await);
        }
        let request = NodeRequest::Thumbnail { room: grant.room.clone() };
        match self.request(&grant.home, grant.home_addr, request).await? {
            NodeResponse::Thumbnail { jpeg } => Ok(jpeg),
            other => Err(unexpected(&grant.home, &other)),
        }
    }
}

impl Inner {
    pub(super) async fn thumbnail(&self, room: &RoomId) -> Option<Bytes> {
        self.thumbnails.as_ref()?.get(room, self.facts.origin()?.feed(room)?).await
    }
}
