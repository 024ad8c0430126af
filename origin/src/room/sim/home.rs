//! Start and end of a node as the home of the room, as [`crate::registry`] has it.

use std::sync::Arc;
use std::time::Duration;

use cluster::Grant;
use media::segmenter::ABSENCE_MS;
use rand::RngExt as _;
use replication::SegmentReceiver;
use wire::{NodeId, RoomId};

use super::super::core::{Core, Past, TAKEOVER_WAIT_MS};
use super::edge::Edge;
use super::{Donor, EDGES, Home, Node, Placement, Recovery, World, rendition};
use crate::registry::takeover::candidates::{Candidate, Candidates, RECOVERY_TIMEOUT_MS, choose};

fn room() -> RoomId {
    RoomId::new("live", "sim").unwrap()
}

impl World {
    /// Requests the room at `node`: it is opened if placement says so. Returns its epoch once it is open, an error
    /// if the room is elsewhere.
    pub(super) fn request_room(
        &mut self,
        node: usize,
        candidate: Option<Candidate<Donor>>,
    ) -> Result<bool, ()> {
        let Placement { epoch, home } = self.placement;
        let (is_heard, now_ms) = (self.is_heard(node), self.now_ms);
        let here = &mut self.nodes[node];
        if let Some(open) = &here.home
            && (open.epoch == epoch || !is_heard)
        {
            return Ok(true);
        }
        // Once it knows that it is the home, it admits donors, whatever it hears of the leader.
        let is_recovering = here.recovery.as_ref().is_some_and(|recovery| recovery.epoch == epoch);
        if home != node || !(is_heard || is_recovering) {
            return Err(());
        }
        let recovery = here.recovery.get_or_insert_with(|| Recovery {
            epoch,
            since_ms: now_ms,
            candidates: Candidates::default(),
        });
        if recovery.epoch == epoch
            && let Some(candidate) = candidate
        {
            recovery.candidates.add(candidate);
        }
        Ok(false)
    }

    pub(super) fn recover(&mut self, node: usize) -> Result<(), String> {
        let Some(recovery) = &self.nodes[node].recovery else { return Ok(()) };
        let until_ms = recovery.candidates.wait_until_ms(recovery.since_ms, 0);
        if until_ms.is_some_and(|until_ms| self.now_ms < until_ms) {
            return Ok(());
        }
        let (epoch, is_late) =
            (recovery.epoch, self.now_ms >= recovery.since_ms + RECOVERY_TIMEOUT_MS);
        if epoch != self.placement.epoch {
            self.nodes[node].recovery = None;
            return Ok(());
        }
        let candidates =
            self.nodes[node].recovery.as_mut().map(|recovery| recovery.candidates.take());
        let candidates = candidates.unwrap_or_default();
        let told: Vec<_> =
            candidates.iter().filter_map(|candidate| self.told(node, candidate)).collect();
        if told.is_empty() && !candidates.is_empty() && !is_late {
            // None of these has it. More may be on their way.
            return Ok(());
        }
        self.nodes[node].recovery = None;
        let (mut past, donors) = choose(told);
        let offer = |donor: &&Donor| {
            let offered = past.as_mut().zip(self.holds(node, **donor, true));
            offered.is_some_and(|(past, feed)| past.offer(rendition::name(), feed.continuable()))
        };
        let best: Vec<_> = donors.iter().filter(offer).copied().collect();
        if past.is_none() {
            self.checker.began_without_past();
            self.check_past_is_lost(node)?;
        }
        let grant = Grant {
            room: room(),
            home: NodeId::new(&format!("o{node}")).unwrap(),
            home_addr: "127.0.0.1:1".parse().unwrap(),
            epoch: wire::Epoch(epoch),
            generation: 10,
            msn_base: 1_000 * epoch,
        };
        let core = Core::new(&grant, past.as_ref(), &self.config, Arc::clone(&self.metrics));
        let mark = past.as_ref().and_then(|past| past.manifest.mark().map(|mark| mark.publish));
        let fetch_at_ms = self.now_ms + self.rng.random_range(10..200);
        self.nodes[node].home = Some(Home {
            epoch,
            opened_ms: self.now_ms,
            last_part_ms: self.now_ms
                - past.as_ref().map_or(0, |past| past.age_ms.min(self.now_ms)),
            head: core.feed().manifest().head(),
            core,
            donors,
            fetch_at_ms,
            rendition_donor: best.last().copied(),
            job: None,
            is_continuing: false,
            fills_from_ms: past.as_ref().map(|past| {
                self.now_ms + ABSENCE_MS.saturating_sub(past.age_ms).max(TAKEOVER_WAIT_MS)
            }),
            past: mark.zip(past.map(|past| past.age_ms)),
        });
        Ok(())
    }

    /// The room begins without its past at `node`: then no reachable node has it.
    fn check_past_is_lost(&self, node: usize) -> Result<(), String> {
        let has_it = |edge: &&Edge| {
            edge.is_steady(node, self.now_ms)
                && edge.feed().is_some_and(|feed| feed.manifest().is_playable())
        };
        if let Some(edge) = self.edges[..EDGES].iter().position(|edge| has_it(&edge)) {
            return Err(format!("o{node} begins without the past, which edge {edge} has"));
        }
        let has_left = |other: &Node| other.is_up && other.left.is_some();
        match self.nodes.iter().position(has_left).filter(|other| self.is_heard(*other)) {
            Some(other) => Err(format!("o{node} begins without the past, which o{other} has left")),
            None => Ok(()),
        }
    }

    /// The answer of a donor, if it can be asked and has anything.
    fn told(&self, node: usize, candidate: &Candidate<Donor>) -> Option<(Past, Donor)> {
        let manifest = self.holds(node, candidate.donor, false)?.continuable();
        let past = Past::new(manifest, candidate.age_ms(self.now_ms));
        past.is_there().then_some((past, candidate.donor))
    }

    /// The feed of one that said it has something, if `node` can ask it now.
    fn holds(&self, node: usize, donor: Donor, is_rendition: bool) -> Option<&media::feed::Feed> {
        match donor {
            Donor::Edge(index, incarnation) => {
                let edge = &self.edges[index];
                let is_there = edge.incarnation == incarnation && edge.reaches(node, self.now_ms);
                let subscription = self.edges.get(index + EDGES * usize::from(is_rendition))?;
                subscription.feed().filter(|_| is_there)
            }
            Donor::Home(home, epoch) => {
                let left = self.nodes[home].left.as_ref().filter(|left| left.epoch == epoch)?;
                let feed = if is_rendition { left.rendition.as_ref() } else { Some(&left.feed) };
                feed.filter(|_| self.is_heard(home))
            }
        }
    }

    /// A home that hears of a later epoch gives the room up.
    pub(super) fn fence(&mut self, node: usize) {
        let is_old =
            self.nodes[node].home.as_ref().is_some_and(|home| home.epoch < self.placement.epoch);
        if is_old && self.is_heard(node) && self.fence_at_ms <= self.now_ms {
            let mut out = Vec::new();
            if let Some(home) = &mut self.nodes[node].home {
                let announced = home.core.feed().announced();
                let is_taking_over =
                    (self.now_ms / 100).is_multiple_of(2) && announced.is_playable();
                home.core.fence(is_taking_over, &mut out);
                let has_grown = home.core.feed().announced().head() != announced.head();
                assert!(!(is_taking_over && has_grown), "a part was cut short");
            }
            self.keep_for_successor(node);
        }
    }

    /// A new home that has waited its time for the push continues the stream after a discontinuity.
    pub(super) fn allow_filling(&mut self, node: usize) {
        let Some(home) = &mut self.nodes[node].home else { return };
        let open_ms = self.now_ms - home.opened_ms;
        let has_waited = home.core.absence(open_ms) == Some(Duration::from_millis(open_ms));
        if has_waited && home.fills_from_ms.take_if(|from_ms| *from_ms <= self.now_ms).is_some() {
            home.past = None;
            self.checker.fills(home.epoch);
        }
    }

    /// The bytes of the past come to the new home.
    pub(super) fn fetch_bytes(&mut self, node: usize) {
        let now_ms = self.now_ms;
        let Some(home) = &mut self.nodes[node].home else { return };
        let head = home.core.feed().manifest().head();
        if std::mem::replace(&mut home.head, head) != head {
            home.last_part_ms = now_ms;
        }
        if home.donors.is_empty() || now_ms < home.fetch_at_ms {
            return;
        }
        let (source, own) = (home.core.feed(), home.core.rendition_feeds().get(rendition::name()));
        let mut wanted: Vec<_> =
            home.donors.drain(..).map(|it| (it, source.clone(), false)).collect();
        wanted.extend(home.rendition_donor.zip(own).map(|(donor, feed)| (donor, feed, true)));
        for (donor, feed, is_rendition) in wanted {
            let Some(from) = self.holds(node, donor, is_rendition) else { continue };
            for mut segment in SegmentReceiver::missing(&feed) {
                let request = segment.request(room());
                let found = from.segment_frames(segment.msn(), request.first_frame);
                let found = found.filter(|found| found.epoch.0 == request.epoch.0);
                for frame in found.into_iter().flat_map(|found| found.frames) {
                    let _ = segment.insert(&frame);
                }
            }
        }
    }
}
