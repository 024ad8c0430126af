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
        let feeds = reports(feeds);
        for _ in 0..4 * seconds {
            (self.now, self.received) = (self.now + TICK, self.received + rate / 4);
            self.policy.tick(self.now, &feeds, [(feeds[0].link.clone(), self.received)].into());
        }
        self.yielding(&feeds)
    }

    /// The feeds that yield after the next gauges, which raise the received rate to `rate`.
    fn gauge(&mut self, rate: u64, feeds: &[(&'static str, State)]) -> String {
        self.wait_for_gauges(feeds);
        self.run(2, rate, feeds);
        self.policy.end_gauging(self.now, &reports(feeds));
        self.yielding(&reports(feeds))
    }

    /// Returns the seconds that it has taken.
    fn wait_for_gauges(&mut self, feeds: &[(&'static str, State)]) -> u64 {
        let is_due = |_: &u64| self.policy.is_gauging() || self.run(1, RATE, feeds).is_empty();
        (0..100).find(is_due).unwrap()
    }

    fn yielding(&self, feeds: &[Feed<&'static str>]) -> String {
        let yielding = feeds.iter().filter(|feed| self.policy.yields(feed));
        yielding.map(|feed| feed.key).collect::<Vec<_>>().join(" ")
    }
}

fn reports(feeds: &[(&'static str, State)]) -> Vec<Feed<&'static str>> {
    let feed = |&(key, state): &(&'static str, State)| {
        let (link, viewers) = (NodeId::new(&key[..1]).unwrap(), key[1..].parse().unwrap());
        Feed { key, link, viewers, rate: RATE, state }
    };
    feeds.iter().map(feed).collect()
}

#[test]
fn feeds_that_do_not_fit_yield_to_a_short_one_of_another_link() {
    for (case, feeds, at_once, later) in [
        ("probe", &[("a9", Late), ("b1", Playing), ("b0", Suspended)][..], "b0", "b0"),
        ("viewers", &[("a9", Suspended), ("b5", Playing), ("c1", Playing)], "c1", "c1"),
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
fn feed_that_does_not_fit_yields_within_a_second() {
    assert_eq!(Edge::new().run(1, 150_000, &[("a9", Late), ("b1", Playing)]), "b1");
}

#[test]
fn feed_returns_without_gauges_if_the_catching_up_shows_room_for_it() {
    let mut edge = Edge::new();
    assert_eq!(edge.run(1, 150_000, &[("a9", Late), ("b1", Late)]), "b1");
    assert_eq!(edge.run(1, 300_000, &[("a9", Late), ("b1", Suspended)]), "");
}

#[test]
fn most_watched_feed_is_favoured_while_it_is_short_and_fits() {
    for (rate, second, expected) in [
        (150_000, "a1", Verdict::Favoured),
        (90_000, "a1", Verdict::Competes),
        (150_000, "a09", Verdict::Competes),
    ] {
        let mut edge = Edge::new();
        edge.run(1, rate, &[("a9", Late), (second, Playing)]);
        assert_eq!(edge.policy.verdict(&"a9"), expected, "{rate} {second}");
        edge.run(2, rate, &[("a9", Playing), (second, Playing)]);
        assert_eq!(edge.policy.verdict(&"a9"), Verdict::Competes);
    }
}

#[test]
fn suspended_feed_takes_no_detour_while_a_more_watched_one_of_its_link_catches_up() {
    let mut edge = Edge::new();
    for (seconds, top, held) in [(1, Late, 1), (1, Playing, 1), (1, Playing, 0)] {
        let feeds = [("a9", top), ("a1", Suspended)];
        edge.run(seconds, RATE, &feeds);
        assert_eq!(edge.policy.held_back(edge.now, &reports(&feeds)).count(), held, "{top:?}");
    }
}

#[test]
fn suspended_feed_takes_no_detour_while_it_may_be_about_to_yield() {
    let (mut edge, feeds) =
        (Edge::new(), [("a9", Suspended), ("a5", Suspended), ("b1", Suspended)]);
    for (seconds, expected) in [(1, &["b1"][..]), (8, &[])] {
        assert_eq!(edge.run(seconds, RATE / 2, &feeds), "");
        let held = Vec::from_iter(edge.policy.held_back(edge.now, &reports(&feeds)).copied());
        assert_eq!(held, expected);
    }
}

#[test]
fn only_feeds_that_fit_into_the_gauged_capacity_return() {
    let mut edge = Edge::new();
    let feeds = |top| [("a9", top), ("b4", Suspended), ("c2", Suspended), ("c1", Suspended)];
    assert_eq!(edge.run(2, 150_000, &feeds(Late)), "b4 c2 c1");
    assert_eq!(edge.policy.verdict(&"a9"), Verdict::Favoured);
    assert_eq!(edge.gauge(205_000, &feeds(Playing)), "b4 c2 c1");
    assert_eq!(edge.gauge(400_000, &feeds(Playing)), "c1");
    edge.wait_for_gauges(&feeds(Playing));
    assert_eq!(edge.run(2, 510_000, &feeds(Playing)), "", "all surely fit, so gauges need not end");
}

#[test]
fn large_feed_returns_only_with_room_for_bursts() {
    let (mut edge, calm) = (Edge::new(), [("a9", Playing), ("b1", Suspended)]);
    edge.run(2, 150_000, &[("a9", Late), ("b1", Suspended)]);
    assert_eq!([230_000, 255_000].map(|rate| edge.gauge(rate, &calm)), ["b1", ""]);
}

#[test]
fn large_feed_needs_little_room_beside_a_small_one() {
    let mut edge = Edge::new();
    edge.run(2, 150_000, &[("a9", Late), ("b1", Suspended)]);
    let mut feeds = reports(&[("a9", Playing), ("b1", Suspended)]);
    (feeds[0].rate, feeds[1].rate) = (20_000, 110_000);
    edge.policy.end_gauging(edge.now, &feeds);
    assert_eq!(edge.yielding(&feeds), "");
}

#[test]
fn feed_that_fails_its_probation_needs_more_capacity_for_a_while() {
    let mut edge = Edge::new();
    let feeds = |top, last| [("a9", top), ("a8", Playing), ("a7", Playing), ("b1", last)];
    edge.run(2, 350_000, &feeds(Late, Suspended));
    assert_eq!(edge.gauge(470_000, &feeds(Playing, Suspended)), "");
    assert_eq!(edge.run(1, 420_000, &feeds(Late, Playing)), "b1");
    let calm = feeds(Playing, Suspended);
    assert_eq!([(); 4].map(|()| edge.gauge(470_000, &calm)), ["b1", "b1", "b1", ""]);
}

#[test]
fn feed_that_has_returned_fetches_nothing_while_the_favoured_one_is_late() {
    let mut edge = Edge::new();
    edge.run(2, 150_000, &[("a9", Late), ("b0", Suspended)]);
    assert_eq!(edge.gauge(400_000, &[("a9", Playing), ("b0", Suspended)]), "");
    for (seconds, top, held) in [(1, Playing, 0), (1, Late, 1), (2, Playing, 0), (30, Late, 0)] {
        edge.run(seconds, RATE, &[("a9", top)]);
        assert_eq!(edge.policy.held_back(edge.now, &[]).count(), held, "{seconds} s of {top:?}");
    }
}

#[test]
fn feed_that_catches_up_postpones_gauges_and_is_not_given_up_for_a_short_suspension() {
    let (mut edge, late) = (Edge::new(), [("a9", Late), ("b1", Suspended)]);
    edge.run(14, 150_000, &late);
    assert_eq!(edge.run(2, 150_000, &[("a9", Suspended), ("b1", Suspended)]), "b1");
    assert_eq!(edge.wait_for_gauges(&late), 25);
}

#[test]
fn small_feed_does_not_return_in_place_of_a_large_one_that_plays() {
    let mut edge = Edge::new();
    edge.run(2, 150_000, &[("a9", Late), ("b1", Suspended)]);
    let mut feeds = reports(&[("a9", Playing), ("b1", Suspended)]);
    (feeds[0].rate, feeds[1].rate) = (145_000, 30_000);
    edge.policy.end_gauging(edge.now, &feeds);
    assert_eq!(edge.yielding(&feeds), "b1");
}

#[test]
fn gauges_become_rarer() {
    let (mut edge, calm) = (Edge::new(), [("a9", Playing), ("b1", Suspended)]);
    edge.run(2, 150_000, &[("a9", Late), ("b1", Suspended)]);
    for seconds in [10, 20, 20] {
        assert_eq!(edge.gauge(150_000, &calm), "b1");
        assert_eq!(edge.wait_for_gauges(&calm), seconds);
    }
}

#[test]
fn feed_returns_when_the_favoured_one_has_ended_or_lost_its_rank() {
    let short = [("a9", Late), ("b1", Suspended)];
    let mut edge = Edge::new();
    assert_eq!(edge.run(2, 150_000, &short), "b1");
    assert_eq!(edge.run(1, 150_000, &short[1..]), "");

    let mut edge = Edge::new();
    edge.run(2, 150_000, &short);
    let mut feeds = reports(&[("a9", Playing), ("b1", Suspended)]);
    feeds[1].viewers = 20;
    edge.policy.end_gauging(edge.now, &feeds);
    assert_eq!(edge.yielding(&feeds), "");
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
fn link_that_is_narrow_itself_costs_others_one_short_round_ever_less_often() {
    let mut edge = Edge::new();
    let playing = [("a9", Suspended), ("b2", Playing), ("b1", Playing)];
    let yielding = [("a9", Suspended), ("b2", Playing), ("b1", Suspended)];
    assert_eq!(edge.run(1, 250_000, &playing), "b1");
    for pause_s in [60, 120, 240] {
        assert_eq!(edge.run(9, 150_000, &yielding), "b1");
        assert_eq!(edge.run(1, 150_000, &yielding), "");
        assert_eq!(edge.run(pause_s - 1, 250_000, &playing), "");
        assert_eq!(edge.run(1, 250_000, &playing), "b1");
    }
}
