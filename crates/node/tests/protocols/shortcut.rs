//! The ingest shortcut: a local push reaches the feed in its sender's task.
//!
//! These tests have one thread, so a frame that is in the feed before they yield has passed no queue.

use std::time::{Duration, Instant};

use base::RoomId;
use futures_util::FutureExt as _;
use media::feed::Feed;
use media::packet::Packet;
use node::dev::{Dev, Options};
use origin::ingest::{Publication, PublishRequest, Publishes as _};

use super::{PATIENCE, eventually, frames, video};

struct Push {
    dev: Dev,
    publication: Publication,
    feed: Feed,
    packets: std::vec::IntoIter<Packet>,
    sent: usize,
}

impl Push {
    /// A push whose start-up is over.
    async fn start() -> Self {
        let dev = Dev::start(Options::for_tests()).await.unwrap();
        let (origin, room) = (dev.nodes()[0].origin().unwrap(), RoomId::parse("live/a").unwrap());
        let request = PublishRequest {
            protocol: "test",
            room: room.clone(),
            token: None,
            query: String::new(),
            peer: ([127, 0, 0, 1], 1).into(),
            encoder: String::new(),
        };
        let mut publication = origin.publisher().open(request).await.unwrap();
        let (feed, mut packets) = (origin.rooms().feed(&room).unwrap(), video().into_iter());
        for packet in packets.by_ref().take(121) {
            publication.send(packet.into(), PATIENCE).await.unwrap();
        }
        let push = Self { dev, publication, feed, packets, sent: 120 };
        push.settle().await;
        push
    }

    async fn settle(&self) {
        eventually("all frames are in the feed", async || frames(&self.feed).len() >= self.sent)
            .await;
    }

    /// Sends a frame without yielding; returns whether it is in the feed.
    fn send_is_direct(&mut self) -> bool {
        let before = frames(&self.feed).len();
        let sent = self.publication.send(self.packets.next().unwrap().into(), PATIENCE);
        tokio::task::unconstrained(sent).now_or_never().unwrap().unwrap();
        self.sent += 1;
        frames(&self.feed).len() > before
    }

    /// Sends frames until one takes the shortcut.
    async fn reach_shortcut(&mut self) {
        for _ in 0..50 {
            self.settle().await;
            if self.send_is_direct() {
                return;
            }
        }
        panic!("every frame was queued");
    }
}

#[tokio::test]
async fn local_push_reaches_the_feed_without_a_task_switch() {
    let mut push = Push::start().await;
    push.reach_shortcut().await;
    assert!((0..100).all(|_| push.send_is_direct()));
    assert!(frames(&push.feed).is_sorted_by(|a, b| a.dts < b.dts));
    push.dev.stop(Duration::ZERO).await;
}

#[tokio::test]
async fn shortcut_is_closed_after_a_suspension_until_the_room_is_confirmed() {
    let mut push = Push::start().await;
    push.reach_shortcut().await;
    // Blocks the runtime, as a suspended process is.
    let resumed = Instant::now() + Duration::from_millis(1_050);
    while let Some(left) = resumed.checked_duration_since(Instant::now()) {
        std::thread::park_timeout(left);
    }
    assert!(!push.send_is_direct(), "the room may have another home by now");
    push.dev.stop(Duration::ZERO).await;
}
