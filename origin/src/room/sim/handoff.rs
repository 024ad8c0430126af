//! Handoff of a room that its home gives up in order, as [`crate::registry`] does it.

use media::feed::Feed;
use rand::RngExt as _;
use replication::position;
use wire::replica::Resume;

use super::{Candidate, Donor, EDGES, Role, World, rendition};

/// Time for which it is kept.
const KEEP_MS: u64 = 5_000;
/// Time for which it stays once the next home has it, which brings the bytes meanwhile.
const QUIET_MS: u64 = 250;

/// A room that was given up.
pub(super) struct HandedOver {
    pub(super) epoch: u64,
    pub(super) feed: Feed,
    pub(super) rendition: Option<Feed>,
    resume: Resume,
    left_ms: u64,
    offer_at_ms: u64,
    /// Time at which the next home had opened the room.
    taken_ms: Option<u64>,
}

impl HandedOver {
    /// Whether a node that is to stop stays for it.
    pub(super) fn is_awaited(&self, now_ms: u64) -> bool {
        self.taken_ms.is_none_or(|taken_ms| now_ms < taken_ms + QUIET_MS)
    }
}

impl World {
    /// The home at `node` has given its room up: what it was stays for the next one.
    pub(super) fn keep_for_successor(&mut self, node: usize) {
        let Some(home) = self.nodes[node].home.take() else { return };
        let feed = home.core.feed().clone();
        let subscribed =
            self.edges[..EDGES].iter().filter(|edge| edge.is_served_by(node, home.epoch)).count();
        let subscribers = u32::try_from(subscribed + 1).unwrap_or(u32::MAX);
        let age_ms = self.now_ms - home.last_part_ms;
        let Some(resume) = position(&feed, age_ms, subscribers) else { return };
        let (epoch, left_ms, offer_at_ms) = (home.epoch, self.now_ms, self.now_ms);
        let rendition = home.core.rendition_feeds().get(rendition::name());
        let left =
            HandedOver { epoch, feed, rendition, resume, left_ms, offer_at_ms, taken_ms: None };
        self.nodes[node].left = Some(left);
    }

    /// Offers it to the home there is now.
    pub(super) fn offer(&mut self, node: usize) {
        let now_ms = self.now_ms;
        let pause_ms = self.rng.random_range(5..80);
        let to = self.placement.home;
        let is_cut = !self.is_heard(node) || !self.is_heard(to);
        let Some(left) = &mut self.nodes[node].left else { return };
        if now_ms > left.left_ms + KEEP_MS || !left.is_awaited(now_ms) {
            self.nodes[node].left = None;
            return;
        }
        if now_ms < left.offer_at_ms || left.taken_ms.is_some() || is_cut || to == node {
            return;
        }
        left.offer_at_ms = now_ms + pause_ms;
        let (donor, resume) = (Donor::Home(node, left.epoch), left.resume);
        let resume = Resume { age_ms: resume.age_ms + now_ms - left.left_ms, ..resume };
        let candidate = Candidate { donor, role: Role::Home, resume, came_ms: now_ms };
        if self.request_room(to, Some(candidate)) == Ok(true)
            && let Some(left) = &mut self.nodes[node].left
        {
            left.taken_ms = Some(now_ms);
        }
    }
}
