//! Decisions for given reports. `tests/it/cluster/narrow_links.rs` has them together with real senders.

use super::State::{Late, Playing, Suspended};
use super::*;

const TICK: Duration = Duration::from_millis(250);
const RATE: u64 = 100_000;

/// Feeds are named after their link and their viewers: `a9` comes from `a`, and has 9.
struct Edge {
    policy: Policy<&'static str>,
    now: Instant,
    received: u64,
}

impl Edge {
    fn new() -> Self {
        Self { policy: Policy::default(), now: Instant::now(), received: 0 }
    }

    /// The feeds that yield after `seconds` with these reports, in which `rate` is received.
    fn run(&mut self, seconds: u64, rate: u64, feeds: &[(&'static str, State)]) -> String {
        let feed = |&(key, state): &(&'static str, State)| {
            let (link, viewers) = (NodeId::new(&key[..1]).unwrap(), key[1..].parse().unwrap());
            Feed { key, link, viewers, rate: RATE, state }
        };
        let feeds: Vec<_> = feeds.iter().map(feed).collect();
        for _ in 0..4 * seconds {
            (self.now, self.received) = (self.now + TICK, self.received + rate / 4);
            self.policy.tick(self.now, &feeds, [(feeds[0].link.clone(), self.received)].into());
        }
        let yielding = feeds.iter().map(|it| it.key).filter(|key| self.policy.should_yield(key));
        yielding.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn feeds_that_do_not_fit_yield_to_a_short_one_of_another_link() {
    for (case, feeds, at_once, later) in [
        ("probe", &[("a9", Late), ("b1", Playing), ("b0", Suspended)][..], "b0", "b0"),
        ("viewers", &[("a9", Suspended), ("b5", Playing), ("c1", Playing)], "", "c1"),
        ("one link", &[("a9", Late), ("a5", Playing), ("a1", Suspended)], "", ""),
        ("the right ones play", &[("a9", Playing), ("b5", Playing), ("c1", Suspended)], "", ""),
        ("equal viewers", &[("a5", Suspended), ("b5", Playing), ("c5", Playing)], "", ""),
    ] {
        let mut edge = Edge::new();
        assert_eq!(edge.run(2, 250_000, feeds), at_once, "{case}");
        assert_eq!(edge.run(2, 250_000, feeds), later, "{case}");
    }
}

#[test]
fn feed_that_barely_fits_yields_to_one_that_is_short_most_of_the_time() {
    let mut edge = Edge::new();
    for (state, expected) in [(Late, ""), (Suspended, ""), (Playing, ""), (Late, "b1")] {
        assert_eq!(edge.run(1, 220_000, &[("a9", state), ("b1", Playing)]), expected);
    }
}

#[test]
fn feeds_return_in_growing_numbers_and_yield_again_at_the_first_sign() {
    let mut edge = Edge::new();
    let feeds = |top, b4| {
        [("a9", top), ("b4", b4), ("b3", Suspended), ("c2", Suspended), ("c1", Suspended)]
    };
    edge.run(2, 150_000, &feeds(Playing, Suspended));
    assert_eq!(edge.run(1, 150_000, &feeds(Late, Suspended)), "b4 b3 c2 c1");
    assert_eq!(edge.run(10, 150_000, &feeds(Playing, Suspended)), "b3 c2 c1");
    assert_eq!(edge.run(1, 150_000, &feeds(Late, Playing)), "b4 b3 c2 c1");
    for (seconds, expected) in [(20, "b3 c2 c1"), (3, "c1"), (3, "")] {
        assert_eq!(edge.run(seconds, 150_000, &feeds(Playing, Suspended)), expected);
    }
}

#[test]
fn no_feed_yields_to_one_that_cannot_fit() {
    assert_eq!(Edge::new().run(8, RATE, &[("a9", Suspended), ("b1", Playing)]), "");
}

#[test]
fn viewers_do_not_yield_while_the_rate_grows() {
    let (mut edge, feeds) = (Edge::new(), [("a9", Suspended), ("b1", Playing)]);
    for rate in [40_000, 60_000, 90_000, 130_000, 180_000] {
        assert_eq!(edge.run(1, rate, &feeds), "");
    }
    assert_eq!(edge.run(3, 180_000, &feeds), "b1");
}

#[test]
fn rounds_grow_while_each_probe_delays_the_feed_that_plays() {
    let mut edge = Edge::new();
    edge.run(2, 150_000, &[("a9", Playing), ("b1", Suspended)]);
    for seconds in [10, 20, 30, 30] {
        assert_eq!(edge.run(1, 150_000, &[("a9", Late), ("b1", Suspended)]), "b1");
        let calm = [("a9", Playing), ("b1", Suspended)];
        assert_eq!(edge.run(seconds - 1, 150_000, &calm), "b1");
        assert_eq!(edge.run(1, 150_000, &calm), "");
    }
}

#[test]
fn link_that_is_narrow_itself_costs_others_one_short_round_ever_less_often() {
    let mut edge = Edge::new();
    let playing = [("a9", Suspended), ("b2", Playing), ("b1", Playing)];
    let yielding = [("a9", Suspended), ("b2", Playing), ("b1", Suspended)];
    assert_eq!(edge.run(4, 250_000, &playing), "b1");
    for pause_s in [60, 120, 240] {
        assert_eq!(edge.run(9, 150_000, &yielding), "b1");
        assert_eq!(edge.run(1, 150_000, &yielding), "");
        assert_eq!(edge.run(pause_s - 1, 250_000, &playing), "");
        assert_eq!(edge.run(1, 250_000, &playing), "b1");
    }
}
