//! The faults of a run, as a pure function of its seed.
//!
//! A schedule is a list of rounds. The faults of a round overlap, and the cluster must be whole again before the next
//! round. Kinds are dealt from a shuffled deck, so a short run has each kind before it repeats one.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

pub(super) type Node = &'static str;

/// The first three have the roles control and origin, the others are edges.
pub(super) const NODES: [Node; 5] = ["o1", "o2", "o3", "e1", "e2"];
pub(super) const ORIGINS: [Node; 3] = ["o1", "o2", "o3"];
pub(super) const EDGES: [Node; 2] = ["e1", "e2"];

const FAULTS_PER_ROUND: usize = 3;
const DAY_S: i64 = 86_400;
/// The last one exceeds the retention of events, counters and recordings.
const CLOCK_STEPS_S: [i64; 6] = [5, 60, 3600, 8 * 3600, 10 * DAY_S, 100 * DAY_S];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Kill,
    Freeze,
    /// A freeze inside a PostgreSQL transaction.
    FreezeWrite,
    Partition,
    /// Of the link between two nodes.
    Cut,
    LossyLink,
    ClockStep,
    /// A restart with a wrong clock, because retention runs at startup.
    BootClock,
    StalledLog,
    DatabaseRestart,
    Wipe,
    ChangedFile,
    LedgerMove,
    /// A restart with the other of two builds.
    Build,
}

impl Kind {
    pub(super) const ALL: [Self; 14] = [
        Self::Kill,
        Self::Freeze,
        Self::FreezeWrite,
        Self::Partition,
        Self::Cut,
        Self::LossyLink,
        Self::ClockStep,
        Self::BootClock,
        Self::StalledLog,
        Self::DatabaseRestart,
        Self::Wipe,
        Self::ChangedFile,
        Self::LedgerMove,
        Self::Build,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Freeze => "freeze",
            Self::FreezeWrite => "freeze-write",
            Self::Partition => "partition",
            Self::Cut => "cut",
            Self::LossyLink => "lossy-link",
            Self::ClockStep => "clock-step",
            Self::BootClock => "boot-clock",
            Self::StalledLog => "stalled-log",
            Self::DatabaseRestart => "database-restart",
            Self::Wipe => "wipe",
            Self::ChangedFile => "changed-file",
            Self::LedgerMove => "ledger-move",
            Self::Build => "build",
        }
    }

    /// Whether the node's process does not run for some of the time.
    pub(super) const fn stops_process(self) -> bool {
        use Kind::{Build, ChangedFile, Freeze, FreezeWrite, Kill, Wipe};
        matches!(self, Kill | Freeze | FreezeWrite | Wipe | ChangedFile | Build)
    }

    pub(super) const fn is_clock(self) -> bool {
        matches!(self, Self::ClockStep | Self::BootClock)
    }

    fn combines_with(self, other: Self) -> bool {
        let allows = |one: Self, other: Self| match one {
            // An operator's procedure needs a majority.
            Self::Wipe | Self::ChangedFile | Self::LedgerMove | Self::Build => {
                matches!(other, Self::LossyLink | Self::ClockStep | Self::StalledLog)
            }
            // Any other outage would excuse the missing gifts that this fault looks for.
            Self::FreezeWrite => matches!(other, Self::ClockStep | Self::StalledLog),
            // The promises are for one wrong clock.
            _ => one != other && !(one.is_clock() && other.is_clock()),
        };
        allows(self, other) && allows(other, self)
    }
}

/// The node that a fault hits. Roles are resolved when the round starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Node(Node),
    Leader,
    /// With PostgreSQL, the first control node.
    Ledger,
    /// The home of the watched room.
    Home,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Parameter {
    None,
    ClockOffsetS(i64),
    Link(Impairment),
    /// The peer is so many places further in [`NODES`], or for 0 a regional relay; the directions to and from it that
    /// are cut.
    Cut(usize, [bool; 2]),
    /// Selects a mistake in a file, or the shutdown mode of the database.
    Variant(usize),
}

/// Delay and loss on all links of one node.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Impairment {
    pub(super) round_trip: Duration,
    /// Shares of lost packets, from 0 to 1.
    pub(super) inbound_loss: f64,
    pub(super) outbound_loss: f64,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) target: Target,
    pub(super) parameter: Parameter,
    /// From the start of the round.
    pub(super) delay: Duration,
    /// Of a procedure such as a wipe, an estimate.
    pub(super) length: Duration,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Round {
    pub(super) faults: Vec<Fault>,
    /// Time without faults after it.
    pub(super) pause: Duration,
}

impl Round {
    fn length(&self) -> Duration {
        let ends = self.faults.iter().map(|fault| fault.delay + fault.length);
        ends.max().unwrap_or_default() + self.pause
    }
}

impl fmt::Display for Parameter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => Ok(()),
            Self::ClockOffsetS(offset) => write!(f, "{offset:+} s"),
            Self::Link(Impairment { round_trip, inbound_loss, outbound_loss }) => {
                write!(f, "round trip {round_trip:?}, loss {inbound_loss} in, {outbound_loss} out")
            }
            Self::Cut(places, [to, from]) => {
                write!(f, "node +{places}, to it {to}, from it {from}")
            }
            Self::Variant(variant) => write!(f, "variant {variant}"),
        }
    }
}

/// Plans rounds of `kinds` until they fill `length`. A longer run with the same seed starts with the same rounds.
pub(super) fn plan(seed: u64, length: Duration, kinds: &[Kind]) -> Vec<Round> {
    let mut rng = StdRng::seed_from_u64(seed);
    let (mut deck, mut dealt) = (Vec::new(), BTreeSet::new());
    let (mut rounds, mut planned) = (Vec::new(), Duration::ZERO);
    while planned < length && !kinds.is_empty() {
        let hand = deal(&mut deck, kinds, &mut rng);
        let faults = hand.into_iter().map(|kind| fault(kind, dealt.insert(kind), &mut rng));
        let faults = faults.collect();
        // The tightest bounds apply only to a cluster that has been without faults for a while.
        let pause = Duration::from_secs(if rounds.len() % 8 == 7 { 15 } else { 1 });
        let round = Round { faults, pause };
        planned += round.length();
        rounds.push(round);
    }
    rounds
}

/// Takes the top card, and the next ones that combine with it.
fn deal(deck: &mut Vec<Kind>, kinds: &[Kind], rng: &mut StdRng) -> Vec<Kind> {
    let mut shuffled = kinds.to_vec();
    shuffled.shuffle(rng);
    if deck.is_empty() {
        deck.clone_from(&shuffled);
    }
    let mut hand: Vec<Kind> = Vec::new();
    let mut take = |card: Kind, most: usize| {
        let fits = hand.len() < most && hand.iter().all(|held| held.combines_with(card));
        hand.extend(fits.then_some(card));
        fits
    };
    deck.retain(|card| !take(*card, FAULTS_PER_ROUND));
    // The rest of a deck may have no partner for the top card.
    for card in shuffled {
        take(card, 2);
    }
    hand
}

/// The first fault of a kind hits where it does the most harm, so that short runs include that case.
fn fault(kind: Kind, is_first: bool, rng: &mut StdRng) -> Fault {
    let any = Target::Node(NODES[rng.random_range(0..NODES.len())]);
    let target = match kind {
        Kind::Wipe | Kind::BootClock if is_first => Target::Ledger,
        Kind::ClockStep | Kind::Freeze if is_first => Target::Leader,
        Kind::Kill | Kind::Cut if is_first => Target::Home,
        Kind::Partition if is_first => Target::Node(EDGES[0]),
        Kind::LedgerMove | Kind::Build => any,
        _ => [any, any, any, Target::Leader, Target::Ledger, Target::Home][rng.random_range(0..6)],
    };
    let seconds = match kind {
        // A node that returns at once keeps its rooms; after 2 s it loses them.
        Kind::Kill => *[0, 1, 4, 6, 12].choose(rng).unwrap_or(&0),
        // Ends while a command is still being retried.
        Kind::Partition if is_first => 2,
        Kind::Freeze | Kind::Partition => *[2, 3, 4, 7, 12].choose(rng).unwrap_or(&0),
        // Longer than the checker's limits.
        Kind::FreezeWrite | Kind::Cut => 13,
        Kind::StalledLog => rng.random_range(8..=12),
        Kind::LossyLink | Kind::ClockStep | Kind::BootClock => rng.random_range(6..=10),
        Kind::DatabaseRestart => rng.random_range(0..=4),
        Kind::Wipe | Kind::ChangedFile => 6,
        Kind::LedgerMove | Kind::Build => 2,
    };
    Fault {
        kind,
        target,
        parameter: parameter(kind, is_first, rng),
        delay: Duration::from_millis(rng.random_range(0..1500)),
        length: Duration::from_secs(seconds),
    }
}

fn parameter(kind: Kind, is_first: bool, rng: &mut StdRng) -> Parameter {
    let link = |round_trip_ms, inbound_loss, outbound_loss| {
        let round_trip = Duration::from_millis(round_trip_ms);
        Parameter::Link(Impairment { round_trip, inbound_loss, outbound_loss })
    };
    match kind {
        _ if kind.is_clock() && is_first => Parameter::ClockOffsetS(100 * DAY_S),
        _ if kind.is_clock() => {
            let step = CLOCK_STEPS_S[rng.random_range(0..CLOCK_STEPS_S.len())];
            Parameter::ClockOffsetS(if rng.random() { step } else { -step })
        }
        // With one direction left, requests take effect and their responses are lost.
        Kind::Partition if is_first => link(0, 1.0, 0.0),
        Kind::Partition => {
            [link(0, 1.0, 1.0), link(0, 1.0, 0.0), link(0, 0.0, 1.0)][rng.random_range(0..3)]
        }
        Kind::Cut if is_first => Parameter::Cut(0, [true, true]),
        Kind::Cut => {
            let directions = [[true, true], [true, false], [false, true]][rng.random_range(0..3)];
            Parameter::Cut(rng.random_range(0..=NODES.len()) % NODES.len(), directions)
        }
        Kind::LossyLink => {
            let loss = f64::from(rng.random_range(1..=5)) / 100.0;
            link(rng.random_range(80..=300), loss, loss)
        }
        Kind::ChangedFile if is_first => Parameter::Variant(0),
        Kind::ChangedFile => Parameter::Variant(rng.random_range(0..3)),
        Kind::DatabaseRestart => Parameter::Variant(rng.random_range(0..2)),
        _ => Parameter::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn seed_determines_the_schedule_whatever_its_length() {
        let short = plan(7, Duration::from_secs(60), &Kind::ALL);
        assert!(short.len() > 2 && plan(7, HOUR, &Kind::ALL).starts_with(&short));
        assert_ne!(short, plan(8, Duration::from_secs(60), &Kind::ALL));
    }

    #[test]
    fn rounds_combine_faults_of_the_selected_kinds() {
        let kinds = [Kind::Kill, Kind::Wipe, Kind::ClockStep, Kind::BootClock];
        for round in plan(1, HOUR, &kinds) {
            let hand: Vec<_> = round.faults.iter().map(|fault| fault.kind).collect();
            assert!(hand.len() > 1 && hand.iter().all(|kind| kinds.contains(kind)), "{hand:?}");
            assert!(!(hand.contains(&Kind::Wipe) && hand.contains(&Kind::Kill)), "{hand:?}");
            assert!(hand.iter().filter(|kind| kind.is_clock()).count() <= 1, "{hand:?}");
        }
    }
}
