//! RTMP players that are authorised before their room has a stream, and then wait for it, as with nginx-rtmp and SRS.

use std::time::Duration;

use base::{RoomId, stream_name};
use media::manifest::Status;
use tokio::time::{Instant, sleep};

use super::{Content, ViewError, ViewRequest, Viewer};

/// Players that wait at one edge; further ones are refused. They hold connections that publishers may need.
pub(super) const MAX_WAITING: usize = 1024;
const CHECK_EVERY: Duration = Duration::from_millis(500);

impl Viewer<'_> {
    /// Calls `on_play` now if the viewer may wait, or if the back-end may choose its stream. Then waits for a stream
    /// for up to `rtmp.play_wait`.
    pub(crate) async fn wait_for_publisher(mut self) -> Result<Self, ViewError> {
        let (sessions, settings) = (self.sessions, &self.sessions.config.settings);
        if settings.rtmp.play_wait.is_zero() && !sessions.webhooks.may_rename() {
            return Ok(self);
        }
        let mut approval = sessions.webhooks.begin(self.play()).await?.map(Box::new);
        if let Some(name) = approval.as_mut().and_then(|approval| approval.renamed.take()) {
            let room =
                if settings.compat.any_names { stream_name::viewer_room } else { RoomId::new };
            let room = room(self.request.feed.room.app(), &name).map_err(|error| {
                ViewError::Denied(format!("the application named no room: {error}"))
            })?;
            let request = ViewRequest { feed: room.into(), ..self.request };
            self = sessions.authorize(request, Content::Live).await?;
        }
        let (until, place) =
            (Instant::now() + *settings.rtmp.play_wait, sessions.waiting.try_acquire());
        while place.is_ok() && Instant::now() < until && !self.has_stream().await {
            if let Some(why) = approval.as_ref().and_then(|approval| approval.session.denial()) {
                return Err(ViewError::Denied(why));
            }
            sleep(CHECK_EVERY).await;
        }
        self.approval = approval;
        Ok(self)
    }

    async fn has_stream(&self) -> bool {
        self.sessions.rooms.demand(&self.request.feed).await;
        self.open().await.is_ok_and(|room| room.feed().manifest().status() != Status::Ended)
    }
}
