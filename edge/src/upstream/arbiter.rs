//! Ranks feeds across the links to several origins, which may share this edge's downlink.
//!
//! In: what senders report while their links lack capacity. Out: a verdict on each feed, which its sender is
//! told in response. A sender ranks only the feeds of its own link, and the network divides a bottleneck equally between
//! links. The decisions are in [`policy`]; this task runs only while there are reports.

mod policy;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use media::manifest::Status;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::info;
use wire::replica::{BEAT_INTERVAL_MS, Shortage, Verdict};
use wire::{Peer, gauge};

use super::{Inner, Phase, Slot};
use policy::{Feed, Policy, State};

/// Interval of the decisions, and of the reports.
const TICK: Duration = Duration::from_millis(BEAT_INTERVAL_MS);
/// Time for which a report counts. Those of a full link are retransmitted at times.
const REPORT_LIFE: Duration = Duration::from_millis(1500);
/// Time for which a feed stays held back after it has yielded. It is still suspended, and would take a detour at once.
const RETURN_TIME: Duration = Duration::from_secs(4);
/// Time without an encoder after which a room's viewers no longer count. They see one keyframe over and over.
const RECONNECT_TIME: Duration = Duration::from_secs(10);

/// Held while the task runs.
pub(super) type Running = Arc<tokio::sync::Mutex<()>>;

/// The last report on a feed, and the decision on it.
#[derive(Debug, Default)]
pub(super) struct Standing {
    report: Mutex<Option<Report>>,
    /// The time before which it begins no fetch or detour.
    held_until: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Report {
    link: Weak<Peer>,
    at: Instant,
    /// The last report at which the room had an encoder.
    live_at: Instant,
    shortage: Shortage,
    verdict: Verdict,
}

impl Standing {
    pub(super) fn verdict(&self) -> Verdict {
        self.report.lock().as_ref().map_or_default(|report| report.verdict)
    }

    /// Whether fetches and detours of the feed would take capacity that other rooms need.
    pub(super) fn is_held_back(&self) -> bool {
        *self.held_until.lock() > Some(Instant::now())
    }

    /// Ends when they would.
    pub(super) async fn held_back(&self) {
        while !self.is_held_back() {
            sleep(TICK).await;
        }
    }

    fn hold_back(&self, until: Instant) {
        let mut held_until = self.held_until.lock();
        *held_until = (*held_until).max(Some(until));
    }
}

/// Takes the report of the node that sends the feed of `slot`.
pub(super) fn report(inner: &Arc<Inner>, slot: &Slot, link: &Arc<Peer>, shortage: Shortage) {
    // Earlier releases rank rooms only within a link.
    if inner.compat.get().is_none_or(|compat| compat.get() < base::Release::V0_3) {
        return;
    }
    let at = Instant::now();
    let is_live = matches!(&*slot.phase.borrow(), Phase::Serving(feed) if feed.manifest().status() == Status::Live);
    let mut last = slot.standing.report.lock();
    let verdict = last.as_ref().map_or_default(|last| last.verdict);
    let live_at = last.as_ref().filter(|_| !is_live).map_or(at, |last| last.live_at);
    *last = Some(Report { link: Arc::downgrade(link), at, live_at, shortage, verdict });
    drop(last);
    let Ok(running) = Arc::clone(&inner.arbiter).try_lock_owned() else { return };
    let edge = Arc::clone(inner);
    inner.tasks.spawn(inner.shutdown.clone().run_until_cancelled_owned(async move {
        run(&edge).await;
        drop(running);
    }));
}

async fn run(inner: &Inner) {
    let (mut policy, mut gauges) = (Policy::default(), None);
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
        if policy.is_gauging() {
            let running = gauges.get_or_insert_with(|| start_gauges(&slots));
            while running.try_join_next().is_some() {}
            if running.is_empty() {
                policy.end_gauging(now, &feeds);
            }
        }
        gauges.take_if(|_| !policy.is_gauging());
        for slot in policy.held_back(now, &feeds).filter_map(|id| inner.rooms.get(id)) {
            slot.standing.hold_back(now + 2 * TICK);
        }
        for slot in slots {
            let verdict = policy.verdict(&slot.id);
            if verdict == Verdict::Yields {
                slot.standing.hold_back(now + RETURN_TIME);
            }
            let mut report = slot.standing.report.lock();
            let Some(report) = report.as_mut() else { continue };
            if std::mem::replace(&mut report.verdict, verdict) != verdict
                && verdict == Verdict::Yields
            {
                info!(room = %slot.id, "room yields the downlink to rooms from other nodes");
            }
        }
        sleep(TICK).await;
    }
}

/// Starts a gauge on each link with a feed that yields.
fn start_gauges(slots: &[Arc<Slot>]) -> JoinSet<Result<(), wire::Error>> {
    let link = |slot: &Arc<Slot>| {
        let report = slot.standing.report.lock();
        let peer = report.as_ref().filter(|it| it.verdict == Verdict::Yields)?.link.upgrade()?;
        Some((peer.id(), peer))
    };
    let links: HashMap<_, _> = slots.iter().filter_map(link).collect();
    links.into_values().map(gauge::run).collect()
}

/// The feed of `slot` if it has a recent report. An older one is dropped, and its decision with it.
fn feed(slot: &Slot, now: Instant) -> Option<Feed<wire::FeedId>> {
    let mut report = slot.standing.report.lock();
    report.take_if(|report| now > report.at + REPORT_LIFE);
    let Report { link, live_at, shortage, .. } = report.as_ref()?;
    let Shortage { viewers, bytes_per_second: rate, is_late, is_suspended } = *shortage;
    let viewers = if now < *live_at + RECONNECT_TIME { viewers } else { 0 };
    let state = match is_late {
        _ if is_suspended => State::Suspended,
        true => State::Late,
        false => State::Playing,
    };
    Some(Feed { key: slot.id.clone(), link: link.upgrade()?.node().clone(), viewers, rate, state })
}
