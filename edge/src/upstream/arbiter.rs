//! Ranks feeds across the links to several origins, which may share this edge's downlink.
//!
//! In: what senders report while their links lack capacity. Out: whether each feed should yield, which its sender is
//! told in response. A sender ranks only the feeds of its own link, and the network divides a bottleneck equally between
//! links. The decisions are in [`policy`]; this task runs only while there are reports.

mod policy;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::info;
use wire::NodeId;
use wire::replica::{BEAT_INTERVAL_MS, Shortage};

use super::{Inner, Slot};
use policy::{Feed, Policy, State};

/// Interval of the decisions, and of the reports.
const TICK: Duration = Duration::from_millis(BEAT_INTERVAL_MS);
/// Time for which a report counts. Those of a full link are retransmitted at times.
const REPORT_LIFE: Duration = Duration::from_millis(1500);

/// Held while the task runs.
pub(super) type Running = Arc<tokio::sync::Mutex<()>>;

/// The last report on a feed, and the decision on it.
#[derive(Debug, Default)]
pub(super) struct Standing(Mutex<Option<Report>>);

#[derive(Debug)]
struct Report {
    link: NodeId,
    at: Instant,
    shortage: Shortage,
    should_yield: bool,
}

impl Standing {
    pub(super) fn should_yield(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|report| report.should_yield)
    }

    /// Ends when the feed should yield.
    pub(super) async fn yields(&self) {
        while !self.should_yield() {
            sleep(TICK).await;
        }
    }
}

/// Takes the report of the node that sends the feed of `slot`.
pub(super) fn report(inner: &Arc<Inner>, slot: &Slot, link: &NodeId, shortage: Shortage) {
    // Earlier releases rank rooms only within a link.
    if inner.compat.get().is_none_or(|compat| compat.get() < base::Release::V0_3) {
        return;
    }
    let mut last = slot.standing.0.lock();
    let should_yield = last.as_ref().is_some_and(|last| last.should_yield);
    *last = Some(Report { link: link.clone(), at: Instant::now(), shortage, should_yield });
    drop(last);
    let Ok(running) = Arc::clone(&inner.arbiter).try_lock_owned() else { return };
    let edge = Arc::clone(inner);
    inner.tasks.spawn(inner.shutdown.clone().run_until_cancelled_owned(async move {
        run(&edge).await;
        drop(running);
    }));
}

async fn run(inner: &Inner) {
    let mut policy = Policy::default();
    loop {
        let now = Instant::now();
        let (slots, feeds): (Vec<_>, Vec<_>) = inner
            .rooms
            .iter()
            .filter_map(|slot| Some((Arc::clone(&slot), feed(&slot, now)?)))
            .unzip();
        if feeds.is_empty() {
            return;
        }
        policy.tick(now, &feeds, inner.links.endpoint().received_bytes());
        for slot in slots {
            let should_yield = policy.should_yield(&slot.id);
            let mut report = slot.standing.0.lock();
            let Some(report) = report.as_mut() else { continue };
            if !std::mem::replace(&mut report.should_yield, should_yield) && should_yield {
                info!(room = %slot.id, "room yields the downlink to rooms from other nodes");
            }
        }
        sleep(TICK).await;
    }
}

/// The feed of `slot` if it has a recent report. An older one is dropped, and its decision with it.
fn feed(slot: &Slot, now: Instant) -> Option<Feed<wire::FeedId>> {
    let mut report = slot.standing.0.lock();
    report.take_if(|report| now > report.at + REPORT_LIFE);
    let Report { link, shortage, .. } = report.as_ref()?;
    let Shortage { viewers, bytes_per_second: rate, is_late, is_suspended } = *shortage;
    let state = match is_late {
        _ if is_suspended => State::Suspended,
        true => State::Late,
        false => State::Playing,
    };
    Some(Feed { key: slot.id.clone(), link: link.clone(), viewers, rate, state })
}
