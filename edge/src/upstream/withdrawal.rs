//! Streams that are withdrawn: an operator has forbidden pushes to the room, or revoked all that was issued for it.
//!
//! In: the denylist that follows the control plane, and the room's feed. Out: the moment at which the room has to
//! leave this edge with all its segments. A stream that ends in any other way stays readable for a while.

use std::time::Duration;

use auth::Denylist;
use media::feed::Feed;
use media::manifest::{Manifest, Status};
use wire::RoomId;

use super::{Phase, Slot};

/// Time for which a push may go on after its room was revoked, with the difference between the nodes' clocks.
const REVOCATION_SLACK_S: u64 = 5;

/// Time for a new subscription to receive the list by which it is judged.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(1);

/// The denylist's verdict on a room's stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// It may be shown, unless the denylist changes.
    Shown,
    /// Its room was revoked; it is withdrawn if it turns out to have stopped by then.
    Watched,
    Withdrawn,
}

/// Whether the stream in `feed` must not be shown any more. In a revoked room the answer waits for the first list.
pub(super) async fn is_withdrawn(denylist: &Denylist, room: &RoomId, feed: &Feed) -> bool {
    if denylist.room_revoked_s(room, base::clock::unix_s()).is_some() {
        let mut published = feed.published();
        let list = published.wait_for(|manifest| newest_unix_s(manifest).is_some());
        let _ = tokio::time::timeout(FIRST_LIST_TIMEOUT, list).await;
    }
    judge(denylist, room, Some(&feed.manifest()), base::clock::unix_s()) == Verdict::Withdrawn
}

/// Resolves when the room's stream must not be shown any more.
pub(super) async fn withdrawn(denylist: &Denylist, slot: &Slot) {
    let (mut changes, mut phase) = (denylist.changes(), slot.phase.subscribe());
    loop {
        changes.mark_unchanged();
        let feed = match &*phase.borrow_and_update() {
            Phase::Serving(feed) => Some(feed.clone()),
            _ => None,
        };
        let mut published = feed.as_ref().map(Feed::published);
        let manifest = published.as_mut().map(|published| published.borrow_and_update().clone());
        let verdict = judge(denylist, &slot.id.room, manifest.as_deref(), base::clock::unix_s());
        if verdict == Verdict::Withdrawn {
            return;
        }
        let news = async {
            match &mut published {
                Some(published) if verdict == Verdict::Watched => published.changed().await.is_ok(),
                _ => std::future::pending().await,
            }
        };
        let goes_on = tokio::select! {
            changed = changes.changed() => changed.is_ok(),
            changed = phase.changed() => changed.is_ok(),
            goes_on = news => goes_on,
        };
        if !goes_on {
            std::future::pending::<()>().await;
        }
    }
}

fn judge(denylist: &Denylist, room: &RoomId, manifest: Option<&Manifest>, now_s: u64) -> Verdict {
    if denylist.push(room, now_s).is_some() {
        return Verdict::Withdrawn;
    }
    let Some(revoked_s) = denylist.room_revoked_s(room, now_s) else { return Verdict::Shown };
    match manifest.and_then(|manifest| Some((manifest.status(), newest_unix_s(manifest)?))) {
        None => Verdict::Watched,
        Some((_, newest_s)) if newest_s > revoked_s + REVOCATION_SLACK_S => Verdict::Shown,
        Some((Status::Live, _)) => Verdict::Watched,
        Some((Status::Grace | Status::Ended, _)) => Verdict::Withdrawn,
    }
}

/// The wall time of the newest segment's begin, in seconds.
fn newest_unix_s(manifest: &Manifest) -> Option<u64> {
    manifest.segments().back().map(|segment| segment.open.pdt_ms / 1000)
}
