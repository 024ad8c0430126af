//! Homes, an ingest node and edges in one thread, by the real room, segmenter, feeds and replay.
//!
//! In: a seed. Out: the first broken promise, or none. The seed draws every delay and fault: nodes and edges die
//! and come back, links between them are cut, homes lose sight of the leader, rooms are moved. Placement is a
//! register here ([`cluster::sim`] is about placement itself); what goes over the network is modelled by queues
//! that delay and lose what is under way when a link breaks. Edges receive by the same [`replication::Receiver`] as
//! real ones; only which node is asked, and when, is repeated here in its simplest form.
//!
//! Then all is healed, and the stream must come to every edge again.

mod check;
mod edge;
mod handoff;
mod home;
mod ingest;
mod nemesis;
mod rendition;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use media::packet::Packet;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use replication::injected_bugs::{Bug, inject};

use self::check::Checker;
use self::edge::Edge;
use self::handoff::HandedOver;
use self::ingest::{Contribution, Encoder};
use self::nemesis::Fault;
use super::core::{Core, Decision};
use super::{Config, Metrics};
use crate::ingest::normalize::tests::card_packets;
use crate::registry::takeover::candidates::{Candidate, Candidates, Role};

/// Origins there are, and edges.
const NODES: usize = 3;
const EDGES: usize = 3;
/// The step of time.
const TICK_MS: u64 = 10;
/// Times at which faults begin, all is repaired, and the run ends.
const CHAOS_MS: u64 = 4_000;
const HEAL_MS: u64 = 22_000;
const END_MS: u64 = 32_000;
/// Time for which the leader waits for a node's heartbeat (the lease of [`cluster::LEASE`]).
const LEASE_MS: u64 = 1_500;
/// Longest time for which a node that is to stop waits for another home of its room.
const HAND_OVER_MS: u64 = 2_000;
/// Greatest lateness of a picture's stamp, where stamps are irregular.
const WANDER_MS: u32 = 8;
/// Seeds within which an injected bug must be found.
const SEEDS: u64 = 60;
/// Seeds of the longest simulations in `make test`. `TIDEWATER_SEEDS` sets another number, `TIDEWATER_SEED` runs one.
const FEW_SEEDS: u64 = 6;

/// The messages of the demo's card with their times: 16 s of 30 fps video and 48 kHz audio.
type Card = Arc<Vec<(u64, Packet)>>;

/// The home of the room, by the log.
#[derive(Debug, Clone, Copy)]
struct Placement {
    epoch: u64,
    home: usize,
}

/// An origin process.
#[derive(Default)]
struct Node {
    is_up: bool,
    back_at_ms: u64,
    /// Time of its end, told to stop.
    stops_at_ms: Option<u64>,
    /// Until then it neither hears from nor is heard by the leader.
    unheard_until_ms: u64,
    heard_ms: u64,
    /// Until then it and the ingest node do not reach each other.
    ingest_cut_until_ms: u64,
    home: Option<Home>,
    /// Its state before it was given up.
    left: Option<HandedOver>,
    recovery: Option<Recovery>,
}

/// A room open at a node.
struct Home {
    epoch: u64,
    opened_ms: u64,
    core: Core,
    /// Its newest part, and when it came.
    head: media::manifest::Head,
    last_part_ms: u64,
    /// Edges whose bytes it still wants, with their incarnations, and when it gets them.
    donors: Vec<Donor>,
    fetch_at_ms: u64,
    /// The push of the past, if one may go on.
    past: Option<(u64, u64)>,
    /// Time from which it may continue the past without a publisher, until it does.
    fills_from_ms: Option<u64>,
    /// The donor of the rendition's past.
    rendition_donor: Option<Donor>,
    job: Option<rendition::Job>,
    /// Whether the job starts within a group of pictures.
    is_continuing: bool,
}

/// A room about to be opened.
struct Recovery {
    epoch: u64,
    since_ms: u64,
    candidates: Candidates<Donor>,
}

/// A donor of an earlier home's stream: an edge, in its incarnation, or that home, by its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Donor {
    Edge(usize, u64),
    Home(usize, u64),
}

struct World {
    now_ms: u64,
    rng: StdRng,
    config: Config,
    metrics: Arc<Metrics>,
    placement: Placement,
    /// Time at which the home before hears that it is one no more, if it hears the leader at all.
    fence_at_ms: u64,
    nodes: Vec<Node>,
    /// The edges' subscriptions to the stream, then those to its rendition.
    edges: Vec<Edge>,
    watched: Option<rendition::Watched>,
    end_ms: u64,
    encoder: Encoder,
    contribution: Option<Contribution>,
    faults: VecDeque<(u64, Fault)>,
    checker: Checker,
    /// Last time at which a home worked and was reached, for the promise of a seamless take-over.
    decisions: Vec<Decision>,
}

fn card() -> Card {
    let timed = card_packets().into_iter().filter_map(|packet| match &packet {
        Packet::Frame { timing, .. } => Some((u64::from(timing.dts_ms()), packet)),
        Packet::Config { .. } => Some((0, packet)),
        _ => None,
    });
    let mut messages: Vec<_> = timed.collect();
    messages.sort_by_key(|(at_ms, _)| *at_ms);
    Arc::new(messages)
}

/// The card as a camera or a phone would stamp it: each picture up to [`WANDER_MS`] late.
fn wandering(card: &Card) -> Card {
    let mut rng = StdRng::seed_from_u64(1);
    let wander = |(at_ms, message): &(u64, Packet)| {
        let mut message = message.clone();
        if message.track() == Some((media::track::TrackId::Video, 0)) {
            let late = i64::from(rng.random_range(0..=WANDER_MS));
            if let Packet::Frame { timing, .. } = &mut message {
                (timing.dts, timing.pts) = (timing.dts + late, timing.pts + late);
            }
        }
        (*at_ms, message)
    };
    Arc::new(card.iter().map(wander).collect())
}

impl World {
    fn with_wandering_stamps(seed: u64, card: &Card) -> Self {
        let mut world = Self::new(seed, card);
        // The stamps of two pictures differ by as much, and snapping to a frame rate adds some.
        world.checker.wander_ticks = 2 * 90 * u64::from(WANDER_MS);
        world
    }

    fn new(seed: u64, card: &Card) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let config = Config {
            segmenter: media::segmenter::Settings::default(),
            feed: media::feed::Limits::default(),
            // Longer than all faults together, so that no stream ends.
            publish_grace: Duration::from_secs(60),
            slate: None,
            ledger: None,
            hooks: None,
            region: wire::Region::default(),
            tracer: wire::trace::Tracer::default(),
            admission: overload::Admission::default(),
        };
        let faults = nemesis::draw(&mut rng);
        let nodes = (0..NODES).map(|_| Node { is_up: true, ..Node::default() }).collect();
        Self {
            now_ms: 0,
            config,
            metrics: Arc::new(Metrics::register(&prometheus::Registry::new()).unwrap()),
            placement: Placement { epoch: 10, home: 0 },
            fence_at_ms: 0,
            nodes,
            edges: (0..EDGES).map(|_| Edge::new(1, 0)).collect(),
            watched: None,
            end_ms: END_MS,
            encoder: Encoder::new(Arc::clone(card), rng.random_range(1..NODES)),
            contribution: None,
            faults: faults.into(),
            checker: Checker::default(),
            decisions: Vec::new(),
            rng,
        }
    }

    fn run(&mut self) -> Result<u64, String> {
        while self.now_ms < self.end_ms {
            self.now_ms += TICK_MS;
            while self.faults.front().is_some_and(|(at_ms, _)| *at_ms <= self.now_ms) {
                let (_, fault) = self.faults.pop_front().expect("looked at");
                self.apply_fault(fault);
            }
            self.lead();
            for node in 0..NODES {
                self.recover(node)?;
                self.fence(node);
                self.offer(node);
                self.fetch_bytes(node);
                self.allow_filling(node);
                self.with_core(node, |core, now_ms, out| core.poll(now_ms, out))?;
            }
            self.push()?;
            for edge in 0..EDGES {
                self.follow(edge)?;
                let shown = &self.edges[edge];
                if let Some(feed) = shown.feed() {
                    let is_apart = shown.is_apart(self.now_ms)
                        && feed.announced().header().epoch.0 < self.placement.epoch;
                    self.checker.look(edge, shown.incarnation, feed, is_apart)?;
                }
            }
            self.follow_rendition()?;
            if self.now_ms == HEAL_MS + 6_000 {
                self.checker.remember_heads(&self.edges[..EDGES]);
            }
        }
        self.checker.ended(&self.edges[..EDGES])?;
        Ok(self.checker.digest())
    }

    fn is_heard(&self, node: usize) -> bool {
        self.nodes[node].is_up && self.nodes[node].unheard_until_ms <= self.now_ms
    }

    fn grant(&mut self, home: usize) {
        self.placement =
            Placement { epoch: self.placement.epoch + self.rng.random_range(1..4), home };
        self.fence_at_ms = self.now_ms + self.rng.random_range(5..140);
        for edge in &mut self.edges {
            let told_ms = edge.alone_with.map_or(0, |(_, until_ms)| until_ms).max(self.now_ms);
            edge.hear_at_ms = told_ms + self.rng.random_range(5..250);
        }
        if let Some(contribution) = &mut self.contribution {
            let told_ms = self.nodes[self.encoder.node].unheard_until_ms.max(self.now_ms);
            contribution.hear_at_ms = told_ms + self.rng.random_range(5..250);
        }
    }

    /// The leader's work: hears nodes, places the room anew when its home is silent, and grants it anew to one that
    /// has started again.
    fn lead(&mut self) {
        for i in 0..NODES {
            let stays_ms = match &self.nodes[i].left {
                Some(left) if left.is_awaited(self.now_ms) => HAND_OVER_MS,
                _ => 0,
            };
            if self.nodes[i].stops_at_ms.is_some_and(|at_ms| at_ms + stays_ms <= self.now_ms) {
                self.kill(i);
                self.nodes[i].back_at_ms = self.now_ms + self.rng.random_range(100..600);
            }
            if !self.nodes[i].is_up && self.nodes[i].back_at_ms <= self.now_ms {
                self.nodes[i].is_up = true;
                if self.placement.home == i {
                    self.grant(i);
                }
            }
            if self.is_heard(i) {
                self.nodes[i].heard_ms = self.now_ms;
            }
        }
        let home = self.placement.home;
        if self.nodes[home].heard_ms + LEASE_MS < self.now_ms {
            let ingest = self.contribution.as_ref().map(|_| self.encoder.node);
            let others = (1..NODES).map(|i| (home + i) % NODES);
            let next = ingest.into_iter().chain(others).find(|i| *i != home && self.is_heard(*i));
            if let Some(next) = next {
                self.grant(next);
            }
        }
    }

    /// Runs something of a home's core, and carries out what it decides.
    fn with_core<T>(
        &mut self,
        node: usize,
        run: impl FnOnce(&mut Core, u64, &mut Vec<Decision>) -> T,
    ) -> Result<Option<T>, String> {
        let Some(home) = &mut self.nodes[node].home else { return Ok(None) };
        let epoch = home.epoch;
        let mut decisions = std::mem::take(&mut self.decisions);
        let done = run(&mut home.core, self.now_ms - home.opened_ms, &mut decisions);
        for decision in decisions.drain(..) {
            self.decided(node, epoch, decision)?;
        }
        self.decisions = decisions;
        Ok(Some(done))
    }
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn simulated_faults_keep_all_promises() {
    let (card, wandering) = (card(), wandering(&card()));
    // Every third seed has irregular stamps.
    let world = |seed: u64| match seed % 3 {
        2 => World::with_wandering_stamps(seed, &wandering),
        _ => World::new(seed, &card),
    };
    if let Some(seed) = from_environment("TIDEWATER_SEED") {
        world(seed).run().unwrap();
        return;
    }
    let first = from_environment("TIDEWATER_FIRST_SEED").unwrap_or(0);
    let seeds = from_environment("TIDEWATER_SEEDS").unwrap_or(FEW_SEEDS);
    let mut total = check::Counts::default();
    for seed in first..first + seeds {
        let mut world = world(seed);
        if let Err(violation) = world.run() {
            panic!("seed {seed} at {} ms: {violation}", world.now_ms);
        }
        total.add(&world.checker.counts);
    }
    println!("{seeds} seeds: {total:?}");
}

/// A home that the leader has lost serves the nodes that reach it, until all are told of the next one; the other
/// nodes have that one meanwhile. What every edge shows keeps its promises throughout.
#[test]
fn isolated_home_serves_its_own_viewers() {
    let card = card();
    for seed in 0..12 {
        let mut world = World::new(seed, &card);
        let edges = 1 + (seed as usize % ((1 << EDGES) - 2));
        let split = Fault::Split { long: 4_000, edges, with_ingest: true };
        world.faults = VecDeque::from([(CHAOS_MS + 2_000, split)]);
        if let Err(violation) = world.run() {
            panic!("seed {seed} at {} ms: {violation}", world.now_ms);
        }
        let shown = world.checker.counts.shown_apart;
        assert!(shown > 4, "seed {seed}: the old home has shown {shown} news to its side");
        assert!(world.placement.epoch > 10 && world.placement.home != 0, "there is a next one");
    }
}

/// Both sides of a partition have continued the stream, and the next home has the past of either.
#[test]
fn failover_after_a_partition_replaces_no_entry() {
    let card = card();
    for seed in 0..16 {
        let mut world = World::new(seed, &card);
        let (at_ms, long) = (CHAOS_MS + 2_000, 4_000 + 500 * (seed % 3));
        let split = Fault::Split { long, edges: 1, with_ingest: seed % 4 > 0 };
        let killed_ms = at_ms + long + 60 * seed - 400;
        // The others reach the next home too late to be its donors.
        let placed_ms = killed_ms + LEASE_MS + TICK_MS;
        let cuts = (1..EDGES).map(|edge| (placed_ms, Fault::CutEdge(edge, 1_500)));
        world.faults = [(at_ms, split), (killed_ms, Fault::KillHome)].into();
        world.faults.extend(cuts.filter(|_| seed % 2 == 1));
        if let Err(violation) = world.run() {
            panic!("seed {seed} at {} ms: {violation}", world.now_ms);
        }
        assert_eq!(world.checker.counts.given_up, 0, "seed {seed}");
    }
}

/// Only the first home has no past, whatever happens.
fn keeps_its_past(seed: u64, card: &Card, faults: VecDeque<(u64, Fault)>) {
    let mut world = World::new(seed, card);
    world.faults = faults;
    if let Err(violation) = world.run() {
        panic!("seed {seed} at {} ms: {violation}", world.now_ms);
    }
    assert_eq!(world.checker.counts.without_past, 1, "seed {seed}: homes without a past");
}

/// Edges that have just been started have nothing: the home itself leaves what there was.
#[test]
fn room_survives_restart_of_all_nodes() {
    let card = card();
    for after_ms in (0..400).step_by(40) {
        let edges = (0..EDGES).map(|edge| (CHAOS_MS + 2_000, Fault::RestartEdge(edge)));
        let home = (CHAOS_MS + 2_000 + after_ms, Fault::RestartNode(0));
        keeps_its_past(after_ms, &card, edges.chain([home]).collect());
    }
}

/// An edge that was started a moment ago, and comes to the next home first, has the newest word of the room and
/// nothing of its stream.
#[test]
#[ignore = "slow"]
fn room_survives_restart_after_its_edge() {
    let card = card();
    for after_ms in (0..480).step_by(12) {
        let edge = (CHAOS_MS + 2_000, Fault::RestartEdge(2));
        let home = (CHAOS_MS + 2_000 + after_ms, Fault::RestartNode(0));
        keeps_its_past(after_ms, &card, VecDeque::from([edge, home]));
    }
}

/// Some edges hear of a move before the home does, and some after it has said its last word: all come to the
/// next home with the same.
#[test]
#[ignore = "slow"]
fn moved_room_keeps_complete_segments() {
    let card = card();
    for seed in 0..20 {
        let mut world = World::new(seed, &card);
        let moves = (0..12).map(|i| (CHAOS_MS + 1_370 * i + 17 * seed, Fault::Move));
        world.faults = moves.collect();
        if let Err(violation) = world.run() {
            panic!("seed {seed} at {} ms: {violation}", world.now_ms);
        }
        assert_eq!(world.checker.counts.changed, 0, "seed {seed}: segments are others now");
        assert_eq!(
            world.checker.counts.slivers, 0,
            "seed {seed}: a segment is shorter than a part"
        );
    }
}

/// Each bug of a receiver breaks a promise that is checked here.
#[test]
fn injected_bugs_are_found() {
    let card = card();
    for bug in Bug::ALL {
        inject(Some(bug));
        let found = (0..SEEDS).find_map(|seed| World::new(seed, &card).run().err());
        inject(None);
        println!("{bug:?}: {}", found.unwrap_or_else(|| panic!("{bug:?} is not found")));
    }
}

/// The microphone goes off and on, and the camera, while homes die and rooms move: sound has no gap, no
/// frame comes twice, and the number of tracks never changes.
#[test]
#[ignore = "slow"]
fn single_track_streams_survive_faults() {
    let card = card();
    for seed in 0..SEEDS / 2 {
        let mut world = World::new(seed, &card);
        let mut rng = StdRng::seed_from_u64(seed);
        let mut spans = |count| {
            let mut at_ms = 3_000;
            let span = |_| {
                let from_ms = at_ms + rng.random_range(500..5_000);
                at_ms = from_ms + rng.random_range(300..9_000);
                from_ms..at_ms
            };
            (0..count).map(span).collect()
        };
        world.encoder.silent_ms = spans(4);
        if seed % 2 == 0 {
            world.encoder.dark_ms = spans(3);
            world.checker.has_breaks = true;
        }
        if let Err(violation) = world.run() {
            panic!("seed {seed} at {} ms: {violation}", world.now_ms);
        }
        for edge in &world.edges {
            let manifest = edge.feed().expect("healed").manifest();
            assert!(manifest.segments().iter().all(|s| s.config.tracks.len() == 2), "seed {seed}");
        }
    }
}

#[test]
fn a_seed_replays_exactly() {
    let card = card();
    let run = |seed| World::new(seed, &card).run();
    assert_eq!(run(3), run(3));
    assert_ne!(run(3), run(4));
}
