//! Numbers of subscribers by room and region, reported to the leader, which assigns regional relays by them.
//!
//! In: subscribers. Out: a report every second, in pages. Each page names the range of rooms that it covers, so that
//! rooms missing from it have none, a lost page is replaced by the next, and a new leader is complete within a second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{MissedTickBehavior, interval};
use wire::control::{MAX_SUBSCRIBER_COUNTS, RELAYS_SINCE, RegionSubscribers, Request};
use wire::{NodeId, Region, RoomId};

use super::Shared;
use super::link::Recipient;

/// Interval of reports to the leader.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Most pages in one report. Beyond, small numbers are left out: relays save least there.
const MAX_PAGES: usize = 32;
/// The smallest number that is reported: a single subscriber has no other edge to forward to.
const MIN_REPORTED: u32 = 2;

/// Subscribers that receive each room from this node, by region. Clones share the numbers.
#[derive(Debug, Clone, Default)]
pub struct SubscriberCounts {
    rooms: Arc<Mutex<BTreeMap<RoomId, BTreeMap<Region, u32>>>>,
}

/// A counted subscriber; dropping it subtracts it.
#[derive(Debug)]
pub struct SubscriberGuard {
    counts: SubscriberCounts,
    room: RoomId,
    region: Region,
}

/// Subscribers of the rooms after `after` and up to `upto`.
#[derive(Debug, Default, PartialEq, Eq)]
struct Page {
    after: Option<RoomId>,
    upto: Option<RoomId>,
    subscribers: Vec<RegionSubscribers>,
}

impl SubscriberCounts {
    /// Counts a subscriber in `region` that receives `room` from this node.
    #[must_use]
    pub fn add(&self, room: &RoomId, region: &Region) -> SubscriberGuard {
        let mut rooms = self.rooms.lock();
        *rooms.entry(room.clone()).or_default().entry(region.clone()).or_default() += 1;
        SubscriberGuard { counts: self.clone(), room: room.clone(), region: region.clone() }
    }

    fn pages(&self) -> Vec<Page> {
        let mut least = MIN_REPORTED;
        loop {
            if let Some(pages) = self.pages_from(least) {
                return pages;
            }
            least = least.saturating_mul(2);
        }
    }

    /// Pages with all numbers from `least` on, unless there are too many.
    fn pages_from(&self, least: u32) -> Option<Vec<Page>> {
        let mut pages = vec![Page::default()];
        let mut last: Option<&RoomId> = None;
        let rooms = self.rooms.lock();
        for (room, regions) in rooms.iter() {
            let reported =
                regions.iter().filter(|(_, edges)| **edges >= least).take(MAX_SUBSCRIBER_COUNTS);
            let entry = |(region, edges): (&Region, &u32)| RegionSubscribers {
                room: room.clone(),
                region: region.clone(),
                edges: *edges,
            };
            let mut reported: Vec<RegionSubscribers> = reported.map(entry).collect();
            let is_last = pages.len() == MAX_PAGES;
            let page = pages.last_mut()?;
            if page.subscribers.len() + reported.len() <= MAX_SUBSCRIBER_COUNTS {
                page.subscribers.append(&mut reported);
            } else if is_last {
                return None;
            } else {
                page.upto = last.cloned();
                pages.push(Page { after: last.cloned(), upto: None, subscribers: reported });
            }
            last = Some(room);
        }
        Some(pages)
    }
}

/// Decides which reports are due.
#[derive(Debug)]
pub(crate) struct SubscriberReporter {
    /// Whether the leader may have numbers other than zero: a report without an answer may have arrived, and reports
    /// from before a restart of this node count, too.
    leader_has_some: bool,
}

impl Default for SubscriberReporter {
    fn default() -> Self {
        Self { leader_has_some: true }
    }
}

impl SubscriberReporter {
    /// Reports to send now; none if all numbers are zero here and at the leader.
    pub(crate) fn requests(
        &mut self,
        node: &NodeId,
        subscribers: &SubscriberCounts,
    ) -> Vec<Request> {
        let pages = subscribers.pages();
        self.leader_has_some |= pages.iter().any(|page| !page.subscribers.is_empty());
        if !self.leader_has_some {
            return Vec::new();
        }
        let request = |Page { after, upto, subscribers }| Request::Subscribers {
            node: node.clone(),
            after,
            upto,
            subscribers,
        };
        pages.into_iter().map(request).collect()
    }

    /// Takes note that the leader has answered a report.
    pub(crate) fn acknowledge(&mut self, request: &Request) {
        if let Request::Subscribers { after: None, upto: None, subscribers, .. } = request
            && subscribers.is_empty()
        {
            self.leader_has_some = false;
        }
    }
}

impl Drop for SubscriberGuard {
    fn drop(&mut self) {
        let mut rooms = self.counts.rooms.lock();
        let Some(regions) = rooms.get_mut(&self.room) else { return };
        let left = regions.get_mut(&self.region).map_or(0, |edges| {
            *edges -= 1;
            *edges
        });
        if left == 0 {
            regions.remove(&self.region);
            if regions.is_empty() {
                rooms.remove(&self.room);
            }
        }
    }
}

/// Reports for as long as the client lives.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut every = interval(REPORT_INTERVAL);
    every.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reporter = SubscriberReporter::default();
    loop {
        every.tick().await;
        if !all_support_relays(&shared) {
            continue;
        }
        for request in reporter.requests(&shared.spec.id, &shared.subscribers) {
            let target = shared.link.target(Recipient::Leader);
            // A lost report is repeated in a second; the heartbeats find the leader.
            match shared.link.attempt(&target, request.clone()).await {
                Ok(Ok(_)) => reporter.acknowledge(&request),
                Ok(Err(refusal)) => tracing::debug!(%refusal, "subscriber report failed"),
                Err(error) => tracing::debug!(%error, "subscriber report failed"),
            }
        }
    }
}

/// Whether all nodes support regional relays.
fn all_support_relays(shared: &Shared) -> bool {
    let table = shared.nodes.borrow();
    table.revision > 0 && table.nodes.values().all(|row| row.spec.versions.control >= RELAYS_SINCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_cover_all_rooms() {
        let subscribers = SubscriberCounts::default();
        assert_eq!(subscribers.pages(), [Page::default()]);
        let [eu, us] = ["eu", "us"].map(|region| Region::new(region).unwrap());
        let mut guards = Vec::new();
        for i in 0..100 {
            let room = RoomId::new("live", &format!("r{i:03}")).unwrap();
            for region in [&eu, &us, &eu, &us, &eu] {
                guards.push(subscribers.add(&room, region));
            }
            let alone = RoomId::new("live", &format!("s{i:03}")).unwrap();
            guards.push(subscribers.add(&alone, &eu));
        }
        let pages = subscribers.pages();
        assert!(pages.iter().all(|page| page.subscribers.len() <= MAX_SUBSCRIBER_COUNTS));
        assert_eq!(pages.iter().map(|page| page.subscribers.len()).sum::<usize>(), 200);
        assert_eq!((&pages[0].after, &pages.last().unwrap().upto), (&None, &None));
        for pair in pages.windows(2) {
            assert_eq!(pair[0].upto, pair[1].after);
            assert!(pair[0].subscribers.last().map(|entry| &entry.room) <= pair[0].upto.as_ref());
            assert!(pair[1].subscribers.first().map(|entry| &entry.room) > pair[1].after.as_ref());
        }
        assert_eq!((pages[0].subscribers[0].edges, pages[0].subscribers[1].edges), (3, 2));
        guards.clear();
        assert!(subscribers.rooms.lock().is_empty());
    }

    #[test]
    fn small_numbers_are_left_out_of_full_reports() {
        let subscribers = SubscriberCounts::default();
        let eu = Region::new("eu").unwrap();
        let mut guards = Vec::new();
        for i in 0..MAX_PAGES * MAX_SUBSCRIBER_COUNTS + 1 {
            let room = RoomId::new("live", &format!("r{i}")).unwrap();
            let edges = if i % 100 == 0 { 4 } else { 2 };
            guards.extend((0..edges).map(|_| subscribers.add(&room, &eu)));
        }
        let pages = subscribers.pages();
        let reported: Vec<u32> =
            pages.iter().flat_map(|p| &p.subscribers).map(|c| c.edges).collect();
        assert_eq!(reported, vec![4; MAX_PAGES * MAX_SUBSCRIBER_COUNTS / 100 + 1]);
    }

    #[test]
    fn zero_is_reported_until_acknowledged() {
        let (node, mut reporter) = (NodeId::new("o1").unwrap(), SubscriberReporter::default());
        let (room, region) = (RoomId::new("live", "a").unwrap(), Region::new("eu").unwrap());
        let subscribers = SubscriberCounts::default();
        let nothing = reporter.requests(&node, &subscribers);
        assert_eq!(nothing.len(), 1, "the leader may have numbers from before a restart");
        reporter.acknowledge(&nothing[0]);
        assert_eq!(reporter.requests(&node, &subscribers), []);
        let guards = [subscribers.add(&room, &region), subscribers.add(&room, &region)];
        assert_eq!(reporter.requests(&node, &subscribers).len(), 1);
        drop(guards);
        for _ in 0..2 {
            assert_eq!(reporter.requests(&node, &subscribers), nothing, "until it is answered");
        }
        reporter.acknowledge(&nothing[0]);
        assert_eq!(reporter.requests(&node, &subscribers), []);
    }
}
