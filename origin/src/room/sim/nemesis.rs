//! Faults of a run, and their effects.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::edge::Edge;
use super::{CHAOS_MS, EDGES, HEAL_MS, NODES, Node, World};

/// Kinds of faults, with their durations.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    KillHome,
    KillIngest,
    KillEdge(usize),
    /// An edge and the home do not reach each other.
    CutEdge(usize, u64),
    /// The ingest node and the home do not reach each other.
    CutIngest(u64),
    /// The leader does not hear the home, nor the home of anything new.
    Unheard(u64),
    /// The network falls into two: the home with some edges (bits), and with the ingest node or not, on one side;
    /// the leader and the rest on the other.
    Split {
        long: u64,
        edges: usize,
        with_ingest: bool,
    },
    Move,
    /// An edge is restarted by its operator, and is back at once.
    RestartEdge(usize),
    /// A node is restarted by its operator: first the room goes to another, if it is there.
    RestartNode(usize),
}

/// The faults of a run, with their times.
pub(super) fn draw(rng: &mut StdRng) -> Vec<(u64, Fault)> {
    let mut faults: Vec<(u64, Fault)> = (0..rng.random_range(3..9))
        .map(|_| {
            let (edge, long) = (rng.random_range(0..EDGES), rng.random_range(200..3_000));
            let (edges, with_ingest) = (rng.random_range(1..1 << EDGES), rng.random());
            let fault = match rng.random_range(0..10) {
                0 | 1 => Fault::KillHome,
                2 => Fault::KillIngest,
                3 => Fault::KillEdge(edge),
                4 => Fault::CutEdge(edge, long),
                5 => Fault::CutIngest(long),
                6 => Fault::Unheard(long + 1_000),
                7 => Fault::Split { long: long + 1_000, edges, with_ingest },
                _ => Fault::Move,
            };
            (rng.random_range(CHAOS_MS..HEAL_MS - 4_000), fault)
        })
        .collect();
    if rng.random_range(0..3) == 0 {
        faults = rolling_restart(rng);
    }
    faults.sort_by_key(|(at_ms, _)| *at_ms);
    faults
}

/// All nodes are restarted one by one, edges first, each when the one before has just come back.
fn rolling_restart(rng: &mut StdRng) -> Vec<(u64, Fault)> {
    let mut at_ms = rng.random_range(CHAOS_MS..CHAOS_MS + 4_000);
    let edges = (0..EDGES).map(Fault::RestartEdge);
    let all = edges.chain((0..NODES).map(Fault::RestartNode));
    all.map(|fault| {
        at_ms += match fault {
            Fault::RestartEdge(_) => rng.random_range(150..800),
            _ => rng.random_range(150..2_000),
        };
        (at_ms, fault)
    })
    .collect()
}

impl World {
    pub(super) fn apply_fault(&mut self, fault: Fault) {
        let (now_ms, home) = (self.now_ms, self.placement.home);
        let ingest = self.encoder.node;
        match fault {
            Fault::KillHome => self.kill(home),
            Fault::KillIngest => self.kill(ingest),
            Fault::KillEdge(edge) => {
                let incarnation = self.edges[edge].incarnation + 1;
                self.edges[edge] = Edge::new(incarnation, now_ms);
                self.edges[edge].rest_until_ms = now_ms + 300;
            }
            Fault::CutEdge(edge, long) => self.edges[edge].cut = Some((home, now_ms + long)),
            Fault::CutIngest(long) if home != ingest => {
                self.nodes[home].ingest_cut_until_ms = now_ms + long;
            }
            Fault::CutIngest(_) => {}
            Fault::Unheard(long) => self.nodes[home].unheard_until_ms = now_ms + long,
            Fault::Split { long, edges, with_ingest } => {
                self.split(now_ms + long, edges, with_ingest);
            }
            Fault::Move => {
                let to = (home + self.rng.random_range(1..NODES)) % NODES;
                if self.is_heard(to) {
                    self.grant(to);
                }
            }
            Fault::RestartEdge(edge) => {
                let incarnation = self.edges[edge].incarnation + 1;
                self.edges[edge] = Edge::new(incarnation, now_ms);
                self.edges[edge].rest_until_ms = now_ms + self.rng.random_range(20..150);
            }
            Fault::RestartNode(node) => {
                let others = (1..NODES).map(|i| (node + i) % NODES);
                let to = others.into_iter().find(|other| self.is_heard(*other));
                if let Some(to) = to.filter(|_| home == node) {
                    self.grant(to);
                }
                self.nodes[node].stops_at_ms = Some(now_ms + self.rng.random_range(100..400));
            }
        }
    }

    fn split(&mut self, until_ms: u64, edges: usize, with_ingest: bool) {
        let (home, ingest) = (self.placement.home, self.encoder.node);
        self.nodes[home].unheard_until_ms = until_ms;
        if with_ingest {
            self.nodes[ingest].unheard_until_ms = until_ms;
        } else {
            self.nodes[home].ingest_cut_until_ms = until_ms;
        }
        for (index, edge) in self.edges.iter_mut().enumerate().take(EDGES) {
            if edges & (1 << index) == 0 {
                edge.cut = Some((home, until_ms));
            } else {
                edge.alone_with = Some((home, until_ms));
            }
        }
    }

    /// A process dies: what it held is gone, and so is the push that came through it.
    pub(super) fn kill(&mut self, node: usize) {
        let back_at_ms = self.now_ms + self.rng.random_range(300..5_000);
        let heard_ms = self.nodes[node].heard_ms;
        self.nodes[node] = Node { back_at_ms, heard_ms, ..Node::default() };
        if self.encoder.node == node {
            self.contribution = None;
            self.encoder.lost(self.now_ms);
        }
    }
}
