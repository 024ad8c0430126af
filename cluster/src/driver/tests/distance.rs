//! Voters that are far apart, in virtual time. Their messages travel on ordered streams, where a lost one delays
//! all that follow until it is sent again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use wire::control::{NodeState, Request};

use super::trio::Trio;
use super::{id, spec};
use crate::command::CLOCK_START_UNIX_S;
use crate::driver::{Driver, Input, Now};
use crate::raft::Message;

/// Share of packets that are lost.
const LOSS: f64 = 0.02;
/// A loss is detected when the next heartbeat, this much later, has been acknowledged.
const DETECTION: Duration = Duration::from_millis(100);

struct Distant {
    trio: Trio,
    round_trip: Duration,
    rng: StdRng,
    /// Messages with their earliest arrival, by sender and recipient.
    streams: BTreeMap<(u64, u64), VecDeque<(Duration, Message)>>,
}

impl Distant {
    fn new(round_trip_ms: u32, seed: u64) -> Self {
        Self::with_allowance(round_trip_ms, wire::links::allowance(round_trip_ms * 1000), seed)
    }

    fn with_allowance(round_trip_ms: u32, allowance: Duration, seed: u64) -> Self {
        let mut trio = Trio::new();
        let now = Now { mono: trio.mono, unix_ms: CLOCK_START_UNIX_S * 1000 };
        // A distant node that does not vote must not matter.
        let edge = (id("e1"), Duration::from_secs(4));
        let voters = ["o1", "o2", "o3"].map(|voter| (id(voter), allowance));
        for driver in trio.drivers.values_mut() {
            let allowances = voters.iter().chain([&edge]).cloned().collect();
            trio.inbox.extend(driver.step(now, [Input::Allowances(allowances)]).unwrap().messages);
        }
        let round_trip = Duration::from_millis(round_trip_ms.into());
        Self { trio, round_trip, rng: StdRng::seed_from_u64(seed), streams: BTreeMap::new() }
    }

    fn step(&mut self) {
        let now = self.trio.mono;
        for message in std::mem::take(&mut self.trio.inbox) {
            let mut arrival = now + self.round_trip / 2;
            while self.rng.random_bool(LOSS) {
                arrival += DETECTION + self.round_trip;
            }
            let stream = self.streams.entry((message.from, message.to)).or_default();
            stream.push_back((arrival, message));
        }
        for stream in self.streams.values_mut() {
            let arrived = stream.iter().take_while(|(arrival, _)| *arrival <= now).count();
            self.trio.inbox.extend(stream.drain(..arrived).map(|(_, message)| message));
        }
        self.trio.step();
    }

    /// Runs for an hour; returns the time after which a voter first lost its leader.
    fn first_disruption(&mut self) -> Option<Duration> {
        let begun = self.trio.mono;
        while self.trio.mono < begun + Duration::from_secs(3600) {
            self.step();
            if self.trio.drivers.values().any(|driver| driver.node.leader() != Some(1)) {
                return Some(self.trio.mono - begun);
            }
        }
        None
    }

    /// Stops the leader, and returns the time until another one leads.
    fn fail_over(&mut self) -> Duration {
        let stopped = self.trio.mono;
        self.trio.drivers.remove(&1);
        while !self.trio.leads(2) && !self.trio.leads(3) {
            assert!(self.trio.mono < stopped + Duration::from_secs(60), "no leader is elected");
            self.step();
        }
        self.trio.mono - stopped
    }
}

#[test]
#[ignore = "slow"]
fn distant_voters_keep_their_leader() {
    // 150 ms, the same with 150 ms of queue, and 250 ms with that queue.
    for (seed, round_trip_ms) in [(1, 150), (2, 300), (3, 400)] {
        assert_eq!(
            Distant::new(round_trip_ms, seed).first_disruption(),
            None,
            "{round_trip_ms} ms"
        );
        let fixed = Distant::with_allowance(round_trip_ms, Duration::ZERO, seed).first_disruption();
        assert!(fixed.is_some(), "{round_trip_ms} ms do not need longer timeouts");
    }
}

#[test]
fn election_time_follows_the_round_trip() {
    for (round_trip_ms, limit_ms) in [(1, 1_200), (150, 3_000), (400, 6_000)] {
        let times = (0..41).map(|seed| {
            let mut distant = Distant::new(round_trip_ms, seed);
            // The voters' seeds are fixed: the time of the failure selects their timeouts.
            (0..100 + 37 * seed).for_each(|_| distant.step());
            distant.fail_over()
        });
        let mut times: Vec<Duration> = times.collect();
        times.sort();
        assert!(
            times[times.len() / 2] <= Duration::from_millis(limit_ms),
            "{round_trip_ms} ms: {times:?}"
        );
    }
}

/// As when the leader fails while a follower restarts, or before the followers have a bypass.
#[test]
fn election_follows_at_once_when_the_followers_reach_each_other_again() {
    let round_trip = Duration::from_millis(300);
    // Two round trips, the wait for a repeated request, and two retransmissions.
    let limit = 2 * round_trip + Duration::from_millis(300) + 2 * (DETECTION + round_trip);
    for seed in 0..60 {
        let mut distant = Distant::new(300, seed);
        (0..100).for_each(|_| distant.step());
        distant.trio.drivers.remove(&1);
        // Both have stood for election by then.
        let healed = distant.trio.mono + Duration::from_millis(4_000 + 61 * seed);
        while distant.trio.mono < healed {
            distant.trio.inbox.clear();
            distant.step();
        }
        let time = distant.fail_over();
        assert!(time <= limit, "seed {seed}: {time:?}");
    }
}

#[test]
fn leader_that_only_sends_declares_no_node_down() {
    let mut trio = Distant::new(600, 1).trio;
    let now = Now { mono: trio.mono, unix_ms: CLOCK_START_UNIX_S * 1000 };
    let request = Request::Register { spec: spec("near", 1) };
    let register = Input::Request { id: None, token: 9, peer: id("near"), request };
    trio.inbox.extend(trio.drivers.get_mut(&1).unwrap().step(now, [register]).unwrap().messages);
    trio.run_until("a registration", |trio| !trio.replies.is_empty());

    trio.loses = Box::new(|message| message.to == 1);
    trio.run_until("the leader steps down", |trio| !trio.leads(1));
    trio.run_until("a successor", |trio| trio.drivers.values().any(Driver::is_settled));
    let successor = trio.drivers.values().find(|driver| driver.is_settled()).unwrap();
    assert_eq!(successor.state().node(&id("near")).unwrap().state, NodeState::Up);
}
