//! Candidates among the donors of a room's past at a new home, and when they are enough.
//!
//! In: donors that arrive, each with its position, and their answers. Out: until when more are waited for, which to ask
//! first, and whose past is taken. Pure: the time is given, and the identity of a donor does not matter here.

use std::cmp::Reverse;

use media::manifest::Head;
use wire::replica::Resume;

use crate::room::Past;

/// Time for further donors after the first, before the two round trips that a distant one needs to connect.
const SETTLE_MS: u64 = 500;

/// The same once two subscribers of a dead home have equally much. One that is missing then rarely has more, and has
/// usually died with the home or lost its last viewer.
const CONFIRMED_SETTLE_MS: u64 = 100;

/// Time for the first to arrive: an edge whose own control node has died with the home learns of the new one only
/// when it has missed the heartbeats of both. A push waits less than it may.
const FIRST_TIMEOUT_MS: u64 = 1_500;

/// Time for which a home looks for the past in all, when no donor tells it. Requests for the room wait longer.
pub(crate) const RECOVERY_TIMEOUT_MS: u64 = 2_500;

/// Time for the subscribers and the publisher of a home that still serves the room. Nobody sees this wait.
pub(crate) const PREPARE_MS: u64 = 1_000;

/// Age of the newest part from which its home is taken for dead: a lease, less the interval of heartbeats.
const SILENT_MS: u64 = 1_200;

/// Age from which the donor may have been cut off and missed a home, whose subscribers it cannot count. A failover
/// that includes an election takes less.
pub(crate) const CUT_OFF_MS: u64 = 5_000;

/// Arrivals remembered at a time: as many as a home serves.
const MAX_CANDIDATES: usize = 2_048;

/// What a donor is to the room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Subscriber,
    /// The earlier home, which has given the room up.
    Home,
    /// The earlier home, which serves the room until it is asked for the manifest.
    LiveHome,
}

/// A donor that has something of the earlier home.
#[derive(Debug, Clone)]
pub(crate) struct Candidate<D> {
    pub(crate) donor: D,
    pub(crate) role: Role,
    pub(crate) resume: Resume,
    pub(crate) came_ms: u64,
}

impl<D> Candidate<D> {
    /// Age of the donor's last part.
    pub(crate) fn age_ms(&self, now_ms: u64) -> u64 {
        let waited_ms =
            if self.role == Role::LiveHome { 0 } else { now_ms.saturating_sub(self.came_ms) };
        self.resume.age_ms.saturating_add(waited_ms)
    }

    /// A donor with something published ranks before one that has only heard of a later epoch.
    /// A home that still serves its epoch has most of it.
    fn rank(&self) -> (bool, wire::Epoch, bool, u64, u32) {
        let Resume { epoch, msn, parts, .. } = self.resume;
        (parts > 0, epoch, self.role == Role::LiveHome, msn, parts)
    }
}

/// The donors that have arrived.
#[derive(Debug)]
pub(crate) struct Candidates<D> {
    arrived: Vec<Candidate<D>>,
    /// Arrival of the first donor with something to show, or with the knowledge that there was no stream.
    first_ms: Option<u64>,
    has_publisher: bool,
}

impl<D> Default for Candidates<D> {
    fn default() -> Self {
        Self { arrived: Vec::new(), first_ms: None, has_publisher: false }
    }
}

impl<D: PartialEq> Candidates<D> {
    /// Notes one, or what it says anew; over [`MAX_CANDIDATES`] it is not, and only subscribes.
    pub(crate) fn add(&mut self, candidate: Candidate<D>) {
        if candidate.resume.parts > 0 || !candidate.resume.has_stream() {
            self.first_ms.get_or_insert(candidate.came_ms);
        }
        // A node with both roles comes twice: as the earlier home, and as its subscriber.
        let is_subscriber = |it: &Candidate<D>| it.role == Role::Subscriber;
        self.arrived.retain(|known| {
            known.donor != candidate.donor || is_subscriber(known) != is_subscriber(&candidate)
        });
        if self.arrived.len() < MAX_CANDIDATES {
            self.arrived.push(candidate);
        }
    }

    /// Notes that a push waits for the room.
    pub(crate) fn add_publisher(&mut self) {
        self.has_publisher = true;
    }

    /// Until when more are waited for by a home that began to at `begun_ms`; none when all have arrived. A donor
    /// with nothing to show counts, but not as the first: an edge that was started a moment ago has heard the
    /// manifest before the bytes, and before the number of other edges. A home that has given the room up is not
    /// the last one either: cut off, it may have been the home long ago.
    ///
    /// Any donor may be the most distant node, four of whose round trips take `allowance_ms`.
    pub(crate) fn wait_until_ms(&self, begun_ms: u64, allowance_ms: u64) -> Option<u64> {
        let Some(first) = self.first_ms else {
            return Some(begun_ms + FIRST_TIMEOUT_MS + allowance_ms);
        };
        // A home counts itself among those that come.
        let subscribers = |it: &Candidate<D>| {
            it.resume.subscribers.saturating_sub((it.role != Role::Subscriber).into())
        };
        let arrived = self.arrived.iter().filter(|it| it.role == Role::Subscriber).count();
        let best = self.arrived.iter().max_by_key(|candidate| candidate.rank());
        if let Some(home) = best.filter(|best| best.role == Role::LiveHome) {
            // Subscribers of renditions are not counted, and get two round trips.
            let is_complete = self.has_publisher && arrived >= subscribers(home) as usize;
            let wait_ms = if is_complete { allowance_ms / 2 } else { PREPARE_MS + allowance_ms };
            return Some(home.came_ms + wait_ms);
        }
        let expected = self.arrived.iter().map(subscribers).max().unwrap_or(0).max(1);
        // Subscribers do not count their home's own edge. A home that may be alive has to say whether there is one.
        let is_counted = best.is_some_and(|best| {
            let Resume { epoch, age_ms, .. } = best.resume;
            let is_home =
                |it: &Candidate<D>| it.role != Role::Subscriber && it.resume.epoch >= epoch;
            !best.resume.has_stream()
                || age_ms < CUT_OFF_MS && (age_ms >= SILENT_MS || self.arrived.iter().any(is_home))
        });
        let is_complete = is_counted && arrived >= expected as usize;
        let is_confirmed = best.is_some_and(|best| {
            let agrees = |it: &&Candidate<D>| {
                let is_recent = (SILENT_MS..CUT_OFF_MS).contains(&it.resume.age_ms);
                it.rank() == best.rank() && it.resume.parts > 0 && is_recent
            };
            self.arrived.iter().filter(|it| it.role == Role::Subscriber).filter(agrees).count() > 1
        });
        let settle_ms = if is_confirmed { CONFIRMED_SETTLE_MS } else { SETTLE_MS };
        (!is_complete).then(|| first.max(begun_ms) + settle_ms + allowance_ms / 2)
    }

    /// The donors that have arrived with a stream, unless that is known to be over; the one that has most is first.
    ///
    /// A home without a stream rules out its own epoch too. Its subscriber may only have missed the start.
    pub(crate) fn take(&mut self) -> Vec<Candidate<D>> {
        let Self { mut arrived, .. } = std::mem::take(self);
        let without = arrived.iter().filter(|it| !it.resume.has_stream());
        let first_epoch = without.map(|it| it.resume.epoch.0 + u64::from(it.role == Role::Home));
        let first_epoch = first_epoch.max().unwrap_or_default();
        // By the epoch of its segments: a donor that was cut off may since have heard of a later home.
        arrived.retain(|it| it.resume.has_stream() && it.resume.bytes.epoch.0 >= first_epoch);
        arrived.sort_by_key(|candidate| Reverse(candidate.rank()));
        arrived
    }
}

/// State of the request to a donor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Asked,
    /// With the head of the manifest, which may be of an earlier home than the offer named.
    Donated(Head),
    Failed,
}

/// Whether no donor that has yet to respond has offered more than one has donated. The nearest donor responds first,
/// but a stream that continued from less would replace entries that another edge has listed.
pub(crate) fn has_best<D>(candidates: &[Candidate<D>], progress: &[Progress]) -> bool {
    let donated = progress.iter().filter_map(|state| match state {
        Progress::Donated(head) => Some((head.epoch.0, head.msn.0, head.parts)),
        _ => None,
    });
    let asked = candidates.iter().zip(progress).filter(|(_, state)| **state == Progress::Asked);
    let offers = asked.map(|(candidate, _)| candidate.resume).filter(|offer| offer.parts > 0);
    let best_offer = offers.map(|offer| (offer.epoch.0, offer.msn, offer.parts)).max();
    donated.max().is_some_and(|best| Some(best) >= best_offer)
}

/// The past that goes furthest among the answers of donors, and the donors, the one it is from first.
pub(crate) fn choose<D>(mut answers: Vec<(Past, D)>) -> (Option<Past>, Vec<D>) {
    answers.sort_by_key(|(past, _)| Reverse(past.manifest.head()));
    let (mut pasts, donors): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
    pasts.truncate(1);
    (pasts.pop(), donors)
}

#[cfg(test)]
mod tests {
    use wire::Epoch;
    use wire::replica::BytePosition;

    use super::*;

    fn candidate(
        donor: u8,
        (epoch, msn, parts): (u64, u64, u32),
        subscribers: u32,
    ) -> Candidate<u8> {
        let bytes = BytePosition { epoch: Epoch(epoch), msn, frames: 0 };
        let resume = Resume { epoch: Epoch(epoch), msn, parts, age_ms: 2_000, bytes, subscribers };
        Candidate { donor, role: Role::Subscriber, resume, came_ms: 100 * u64::from(donor) }
    }

    #[test]
    fn waits_for_donors_with_published_parts() {
        let mut candidates = Candidates::default();
        assert_eq!(candidates.wait_until_ms(50, 0), Some(50 + FIRST_TIMEOUT_MS));
        candidates.add(candidate(1, (7, 0, 0), 1));
        assert_eq!(
            candidates.wait_until_ms(50, 0),
            Some(50 + FIRST_TIMEOUT_MS),
            "it has nothing to show"
        );
        candidates.add(candidate(2, (7, 300, 2), 3));
        assert_eq!(
            candidates.wait_until_ms(50, 0),
            Some(200 + SETTLE_MS),
            "one of three is missing"
        );
        candidates.add(candidate(3, (7, 300, 4), 3));
        assert_eq!(candidates.wait_until_ms(50, 0), None);
        let order: Vec<u8> = candidates.take().iter().map(|candidate| candidate.donor).collect();
        assert_eq!(order, [3, 2, 1]);
        assert_eq!(
            candidates.wait_until_ms(50, 0),
            Some(50 + FIRST_TIMEOUT_MS),
            "none is left to ask"
        );
    }

    #[test]
    fn room_without_a_stream_waits_only_for_its_subscribers() {
        let idle = |donor| Candidate {
            resume: Resume::without_stream(Epoch(7), 2),
            ..candidate(donor, (7, 0, 0), 2)
        };
        for (second, asked) in [
            (idle(2), &[][..]),
            (candidate(2, (7, 300, 1), 2), &[2]),
            (candidate(2, (5, 200, 1), 2), &[]),
        ] {
            let mut candidates = Candidates::default();
            candidates.add(idle(1));
            assert_eq!(candidates.wait_until_ms(50, 0), Some(100 + SETTLE_MS));
            candidates.add(second);
            assert_eq!(candidates.wait_until_ms(50, 0), None);
            assert_eq!(Vec::from_iter(candidates.take().iter().map(|it| it.donor)), asked);
        }
    }

    #[test]
    fn donor_that_missed_the_end_of_a_stream_does_not_revive_it() {
        let stale = candidate(2, (7, 300, 1), 2);
        let informed =
            Candidate { resume: Resume { epoch: Epoch(9), ..stale.resume }, ..stale.clone() };
        for (role, epoch, donor) in [(Role::Home, 7, stale), (Role::Subscriber, 9, informed)] {
            let (mut candidates, resume) =
                (Candidates::default(), Resume::without_stream(Epoch(epoch), 2));
            candidates.add(Candidate { role, resume, ..candidate(1, (0, 0, 0), 0) });
            candidates.add(donor);
            assert!(candidates.take().is_empty(), "{role:?}");
        }
    }

    #[test]
    fn distance_extends_the_waits_for_donors() {
        let mut candidates = Candidates::default();
        assert_eq!(candidates.wait_until_ms(50, 1_000), Some(1_050 + FIRST_TIMEOUT_MS));
        candidates.add(candidate(2, (7, 300, 2), 3));
        assert_eq!(candidates.wait_until_ms(50, 1_000), Some(700 + SETTLE_MS));
    }

    #[test]
    fn missing_subscriber_is_awaited_briefly_when_two_agree_on_a_dead_home() {
        for (parts, age_ms, settle_ms) in
            [(2, 2_000, CONFIRMED_SETTLE_MS), (1, 2_000, SETTLE_MS), (2, 40, SETTLE_MS)]
        {
            let mut candidates = Candidates::default();
            candidates.add(candidate(1, (7, 300, 2), 3));
            let mut second = candidate(2, (7, 300, parts), 3);
            second.resume.age_ms = age_ms;
            candidates.add(second);
            assert_eq!(candidates.wait_until_ms(50, 600), Some(400 + settle_ms));
        }
    }

    #[test]
    fn donors_that_were_cut_off_do_not_end_the_wait() {
        let mut candidates = Candidates::default();
        for donor in [1, 2] {
            let mut stale = candidate(donor, (7, 300, 2), 1);
            stale.resume.age_ms = CUT_OFF_MS;
            candidates.add(stale);
            assert_eq!(candidates.wait_until_ms(50, 0), Some(100 + SETTLE_MS));
        }
    }

    #[test]
    fn donor_that_has_offered_most_is_awaited() {
        use Progress::{Asked, Failed};
        use media::manifest::{Epoch, Msn};
        let gave = |epoch, msn, parts| {
            Progress::Donated(Head { epoch: Epoch(epoch), msn: Msn(msn), parts })
        };
        let offers = [(7, 301, 1), (7, 301, 1), (7, 300, 9)].map(|head| candidate(1, head, 2));
        for (progress, is_enough) in [
            ([Asked, Asked, gave(7, 300, 9)], false),
            ([Failed, Asked, gave(7, 300, 9)], false),
            ([Failed, Failed, Asked], false),
            ([Failed, Failed, gave(7, 300, 9)], true),
            ([Asked, gave(7, 301, 1), Asked], true),
            // It has heard of epoch 7, but has only the stream of a home that was cut off.
            ([gave(5, 301, 1), Asked, Asked], false),
        ] {
            assert_eq!(has_best(&offers, &progress), is_enough, "{progress:?}");
        }
    }

    #[test]
    fn waits_for_subscribers_of_earlier_home() {
        let mut candidates = Candidates::default();
        candidates.add(Candidate { role: Role::Home, ..candidate(1, (7, 300, 2), 1) });
        assert_eq!(candidates.wait_until_ms(50, 0), Some(100 + SETTLE_MS));
        candidates.add(candidate(2, (9, 310, 2), 1));
        assert_eq!(candidates.wait_until_ms(50, 0), None);
        assert_eq!(candidates.take().first().map(|candidate| candidate.donor), Some(2));
    }

    #[test]
    fn home_that_may_be_alive_is_awaited_with_its_own_edge() {
        let fresh = |donor, role, subscribers| {
            let known = candidate(donor, (7, 300, 2), subscribers);
            Candidate { role, resume: Resume { age_ms: 40, ..known.resume }, ..known }
        };
        let mut candidates = Candidates::default();
        for next in [fresh(1, Role::Subscriber, 1), fresh(2, Role::Home, 3)] {
            candidates.add(next);
            assert_eq!(candidates.wait_until_ms(50, 0), Some(100 + SETTLE_MS));
        }
        candidates.add(fresh(2, Role::Subscriber, 1));
        assert_eq!(candidates.wait_until_ms(50, 0), None);
    }

    #[test]
    fn earlier_home_does_not_stand_in_for_a_subscriber() {
        // The home counts itself, and knows nothing of the edge behind its only subscriber.
        let mut candidates = Candidates::default();
        candidates.add(Candidate { role: Role::Home, ..candidate(1, (7, 300, 5), 2) });
        candidates.add(candidate(2, (7, 300, 3), 2));
        assert_eq!(candidates.wait_until_ms(50, 0), Some(100 + SETTLE_MS));
        candidates.add(candidate(3, (7, 300, 5), 2));
        assert_eq!(candidates.wait_until_ms(50, 0), None);
    }

    #[test]
    fn live_home_stays_first_when_its_own_edge_arrives() {
        let mut candidates = Candidates::default();
        candidates.add(Candidate { role: Role::LiveHome, ..candidate(1, (7, 300, 2), 2) });
        candidates.add(candidate(1, (7, 300, 3), 1));
        candidates.add_publisher();
        assert_eq!(candidates.wait_until_ms(0, 600), Some(400), "its only subscriber is here");
        assert_eq!(candidates.take()[0].role, Role::LiveHome);
    }

    #[test]
    fn live_home_is_asked_first_once_its_subscribers_and_publisher_are_here() {
        let mut candidates = Candidates::default();
        candidates.add(Candidate { role: Role::LiveHome, ..candidate(1, (7, 300, 2), 3) });
        // They count the edges behind a regional relay, which stay there.
        candidates.add(candidate(2, (7, 301, 1), 9));
        candidates.add_publisher();
        assert_eq!(candidates.wait_until_ms(0, 600), Some(700 + PREPARE_MS));
        candidates.add(candidate(3, (7, 301, 1), 9));
        assert_eq!(candidates.wait_until_ms(0, 600), Some(400));
        assert_eq!(candidates.take()[0].donor, 1);

        candidates.add(Candidate { role: Role::LiveHome, ..candidate(1, (7, 300, 2), 1) });
        assert_eq!(candidates.wait_until_ms(0, 0), Some(100 + PREPARE_MS), "no publisher");
        candidates.add(candidate(2, (9, 310, 1), 1));
        assert_eq!(candidates.take()[0].donor, 2, "it was the home before the last one");
    }

    #[test]
    fn donors_without_parts_rank_last() {
        let mut candidates = Candidates::default();
        candidates.add(candidate(1, (9, 0, 0), 2));
        candidates.add(candidate(2, (7, 300, 2), 2));
        assert_eq!(candidates.take().first().map(|candidate| candidate.donor), Some(2));
    }

    #[test]
    fn returning_donor_counts_once() {
        let mut candidates = Candidates::default();
        candidates.add(candidate(1, (7, 300, 1), 2));
        candidates.add(Candidate { came_ms: 300, ..candidate(1, (7, 300, 2), 2) });
        assert_eq!(
            candidates.wait_until_ms(0, 0),
            Some(100 + SETTLE_MS),
            "and does not delay the rest"
        );
        assert_eq!(candidates.take().len(), 1);
    }
}
