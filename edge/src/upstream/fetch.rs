//! Fetches of the bytes of one segment, when they were lost or skipped.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use media::feed::{Feed, Lookup};
use media::manifest::{Epoch, Msn};
use parking_lot::Mutex;
use replication::{Error, SegmentReceiver};
use tokio::time::timeout;
use tracing::debug;
use wire::replica::{FetchReply, MAX_REQUEST_BYTES};
use wire::service::StreamKind;

use super::Slot;
use crate::room::Fetch;

/// Time limit for one fetch; a viewer's request is held no longer anyway.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit for the home to say whether it has the bytes.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Lets viewers and the recorder take turns at a segment, so that its bytes cross the link once.
#[derive(Debug, Default)]
pub(super) struct Turns(Mutex<HashMap<Msn, Weak<tokio::sync::Mutex<()>>>>);

impl Turns {
    async fn take(&self, msn: Msn) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.0.lock();
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns.get(&msn).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(msn, Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }
}

/// Fetches for one room.
#[derive(Debug)]
pub(super) struct Fetcher {
    slot: Arc<Slot>,
    feed: Feed,
}

impl Fetcher {
    pub(super) fn new(slot: Arc<Slot>, feed: Feed) -> Self {
        Self { slot, feed }
    }
}

impl Fetch for Fetcher {
    fn fetch(&self, epoch: Epoch, msn: Msn) -> BoxFuture<'static, bool> {
        let (slot, feed) = (Arc::clone(&self.slot), self.feed.clone());
        Box::pin(async move {
            let fetched = tokio::select! {
                biased;
                () = slot.standing.held_back() => return false,
                fetched = timeout(FETCH_TIMEOUT, run(&slot, &feed, epoch, msn)) => fetched,
            };
            match fetched {
                Ok(Ok(found)) => found,
                Ok(Err(error)) => {
                    debug!(%msn, %error, "segment fetch failed");
                    false
                }
                Err(_) => false,
            }
        })
    }

    fn allowance(&self) -> Duration {
        Duration::from_millis(self.slot.allowance_ms.load(Ordering::Relaxed))
    }
}

/// Asks the home, also when the stream comes through a regional relay: what was lost on that way may be lost there.
async fn run(slot: &Slot, feed: &Feed, epoch: Epoch, msn: Msn) -> Result<bool, Error> {
    let _turn = slot.fetch_turns.take(msn).await;
    if matches!(feed.segment(epoch, msn), Lookup::Ready(_)) {
        return Ok(true);
    }
    let Some((home, address)) = slot.home.lock().clone() else { return Ok(false) };
    let peer = slot.links.get(&home, address).await?;
    let (mut sender, mut receiver) = peer.open_bi(StreamKind::Fetch).await?;
    let segment = SegmentReceiver::refetch(feed.clone(), epoch, msn);
    sender.write_message(&segment.request(slot.id.clone())).await?;
    sender.finish();
    match receiver.read_response(MAX_REQUEST_BYTES, REPLY_TIMEOUT).await? {
        FetchReply::Found => {
            replication::receive(segment, &mut receiver, || true).await?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn one_fetch_of_a_segment_runs_at_a_time() {
        let turns = Turns::default();
        let first = turns.take(Msn(1)).await;
        assert!(turns.take(Msn(1)).now_or_never().is_none());
        assert!(turns.take(Msn(2)).now_or_never().is_some());
        drop(first);
        assert!(turns.take(Msn(1)).now_or_never().is_some());
        assert_eq!(turns.0.lock().len(), 1);
    }
}
