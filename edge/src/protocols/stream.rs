//! The pushed stream: a room's fMP4 parts over one WebSocket, which [`super::push`] delivers.
//! `docs/reference/stream.md` has the protocol.
//!
//! In: the published parts of a feed. Out: one chunk of WebSocket messages for each. This file is the task that waits
//! for parts; [`follower`] chooses them, [`message`] encodes them, and [`conversation`] responds to a client.

mod conversation;
mod follower;
pub(crate) mod http;
mod message;
mod request;

use futures_util::future::BoxFuture;
use media::feed::Lookup;
use media::manifest::Status;
use tokio::time::Instant;

use super::push::{Format, Producer};
use crate::metrics::Close;
use crate::room::Room;
use follower::Follower;

#[derive(Debug)]
struct Parts;

impl Format for Parts {
    fn name(&self) -> &'static str {
        "fMP4"
    }

    fn slot(&self, _: &Room) -> usize {
        2
    }

    fn may_repeat(&self) -> bool {
        true
    }

    fn produce(&self, producer: Producer, _: usize) -> BoxFuture<'static, Close> {
        Box::pin(run(producer))
    }
}

async fn run(producer: Producer) -> Close {
    let mut published = producer.feed.published();
    let mut follower = Follower::new(producer.rendition.clone(), producer.tracks);
    loop {
        let (manifest, now) = (published.borrow_and_update().clone(), Instant::now());
        let look_up = |epoch, number| match producer.feed.part(epoch, number) {
            Lookup::Ready(part) => Some(part),
            Lookup::Pending | Lookup::Unknown => None,
        };
        match follower.advance(&manifest, look_up, now, base::clock::unix_ms()) {
            Ok(chunks) => producer.publish(chunks, now),
            Err(why) => return why,
        }
        if manifest.status() == Status::Ended {
            return Close::Ended;
        }
        if published.changed().await.is_err() {
            return Close::Failed;
        }
    }
}
