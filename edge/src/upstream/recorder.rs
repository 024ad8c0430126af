//! The subscriptions of this edge as the source of its recorder, which shares them with viewers.

use futures_util::future::BoxFuture;
use media::feed::Feed;
use media::manifest::{Epoch, Msn};
use recording::recorder::{Source, Stream};
use wire::RoomId;

use super::Upstreams;
use crate::room::Subscription;

impl Source for Upstreams {
    fn subscribe<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<Box<dyn Stream>>> {
        Box::pin(async {
            Some(Box::new(self.open(&room.clone().into()).await.ok()?) as Box<dyn Stream>)
        })
    }

    fn cover<'a>(&'a self, room: &'a RoomId) -> BoxFuture<'a, Option<bytes::Bytes>> {
        crate::room::Source::thumbnail(self, room)
    }
}

impl Stream for Subscription {
    fn feed(&self) -> &Feed {
        &self.feed
    }

    fn is_retired(&self) -> bool {
        self.retired.is_cancelled()
    }

    fn fetch(&self, epoch: Epoch, msn: Msn) -> BoxFuture<'static, bool> {
        self.fetch.fetch(epoch, msn)
    }
}
