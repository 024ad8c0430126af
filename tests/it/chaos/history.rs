//! What the clients of a run observed, and when which fault was active. It judges nothing.
//!
//! Times are those of the harness's monotonic clock since the run began, so the nodes' clocks do not affect them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::schedule::{EDGES, Kind, NODES, Node, Parameter};

/// Progress of a service at a node is recorded at most this often, which bounds the history's growth.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which the encoder sends no audio, again and again.
pub(super) const MUTED_TIME: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(super) struct History {
    /// In the order of their times.
    pub(super) events: Vec<(Duration, Event)>,
    pub(super) faults: Vec<Span>,
    /// Times at which each service worked at each node.
    pub(super) progress: BTreeMap<(Service, Node), Vec<Duration>>,
    /// From when all workloads ran until they were told to stop.
    pub(super) observed: std::ops::Range<Duration>,
    pub(super) has_webrtc: bool,
    /// Whether nodes of the latest release take part, so that the upgrade is never finished.
    pub(super) has_release: bool,
    /// Absent if the run ended before the stores were read.
    pub(super) stored: Option<Stored>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Event {
    /// A gift with a new order, or with none. Its sender repeats it until it has a response.
    GiftSent {
        client: String,
    },
    GiftPaid {
        client: String,
        order: Option<String>,
        id: String,
    },
    GiftRefused {
        client: String,
        why: String,
    },
    /// A chat message was acknowledged.
    MessagePlaced {
        id: String,
        sent: Duration,
    },
    /// A chat message was read back from the store.
    MessageRead {
        id: String,
    },
    LikeSent {
        room: &'static str,
    },
    LikesShown {
        room: &'static str,
        total: u64,
    },
    /// The total has not changed after a like that was sent then.
    LikeNotShown {
        room: &'static str,
        edge: Node,
        sent: Duration,
    },
    /// For two seconds, the audio of an FLV viewer has been so many milliseconds behind its video.
    AudioBehind {
        edge: Node,
        ms: u32,
        /// Video frames since it fell behind.
        frames: u64,
    },
    /// An HLS viewer has reconnected, and the playlist begins earlier than its last one without need.
    SequenceFell {
        edge: Node,
    },
    CountSent,
    Counted,
    Placed {
        requested: Node,
        home: String,
    },
    /// `node` acknowledged that a credential is no longer valid.
    Revoked {
        credential: u64,
        how: Revocation,
        node: Node,
        sent: Duration,
    },
    RevocationFailed {
        credential: u64,
        how: Revocation,
        node: Node,
        status: u16,
    },
    Probed {
        credential: u64,
        node: Node,
        sent: Duration,
        is_accepted: bool,
    },
    Fetched {
        url: String,
        node: Node,
        digest: u64,
    },
    /// The encoder of the watched room connected to this node.
    Ingest(Node),
    /// The SQLite ledger is on this node from now on.
    Ledger(Node),
    /// A response, a stream or an exit that no fault permits.
    Unexpected(String),
    Seen(Seen),
}

/// Moments that are measured, not judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Seen {
    Frame,
    Part,
    FlvConnected,
    /// An HLS request got this status.
    Refusal(u16),
    EncoderLeft,
    EncoderConnected,
    Election,
}

/// Ways to keep the holder of a credential out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Revocation {
    Key,
    Rotation,
    Token,
    User,
    /// Of the room's keys.
    Room,
    /// Of pushes, for longer than the run.
    Forbid,
    Ban,
    /// For longer than the run.
    TimedBan,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    /// `/healthz` and an API request that needs no other node.
    Api,
    /// `/readyz`.
    Ready,
    Gifts,
    Chat,
    /// The room's total rises.
    Likes,
    Flv,
    Hls,
    /// Video and audio.
    WebRtc,
}

impl History {
    /// Each service, with each node that offers it.
    pub(super) fn services(&self) -> Vec<(Service, Node)> {
        use Service::{Api, Chat, Flv, Gifts, Hls, Likes, Ready, WebRtc};
        let of_all =
            [Api, Ready, Gifts].into_iter().flat_map(|service| NODES.map(|node| (service, node)));
        let of_edges = [Chat, Likes, Flv, Hls].into_iter().chain(self.has_webrtc.then_some(WebRtc));
        of_all.chain(of_edges.flat_map(|service| EDGES.map(|node| (service, node)))).collect()
    }
}

/// A fault as it happened.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) kind: Kind,
    /// Absent for a fault of the store.
    pub(super) node: Option<Node>,
    pub(super) parameter: Parameter,
    pub(super) from: Duration,
    /// `Duration::MAX` if it was never repaired.
    pub(super) until: Duration,
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let until = match self.until {
            Duration::MAX => "the end".to_owned(),
            until => format!("{:.1} s", until.as_secs_f64()),
        };
        let (from, node) = (self.from.as_secs_f64(), self.node.unwrap_or("store"));
        write!(f, "{from:7.1} s to {until:>9}  {:16} {node:5} {}", self.kind.name(), self.parameter)
    }
}

/// The content of the stores after the last fault.
#[derive(Debug, Clone, Default)]
pub(super) struct Stored {
    pub(super) gifts: Vec<StoredGift>,
    /// As `events totals` reports them.
    pub(super) duplicates: u64,
    pub(super) messages: BTreeSet<String>,
    pub(super) counter: Option<u64>,
    /// Whether the recording from before the first fault plays.
    pub(super) has_old_replay: bool,
    /// Of the watched room, and of the room whose recording is switched off.
    pub(super) recordings: usize,
    pub(super) private_recordings: usize,
}

#[derive(Debug, Clone)]
pub(super) struct StoredGift {
    pub(super) id: String,
    pub(super) client: String,
    pub(super) order: Option<String>,
}

/// The handle through which workloads and faults append to a history.
#[derive(Debug, Clone)]
pub(super) struct Recorder {
    start: Instant,
    history: Arc<Mutex<History>>,
}

impl Recorder {
    pub(super) fn new() -> Self {
        Self { start: Instant::now(), history: Arc::default() }
    }

    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, event: Event) {
        let mut history = self.history();
        history.events.push((self.now(), event));
    }

    pub(super) fn unexpected(&self, what: impl fmt::Display) {
        self.record(Event::Unexpected(format!("{:.1500}", what.to_string())));
    }

    pub(super) fn progress(&self, service: Service, node: Node) {
        let (mut history, now) = (self.history(), self.now());
        let times = history.progress.entry((service, node)).or_default();
        if times.last().is_none_or(|last| now >= *last + PROGRESS_INTERVAL) {
            times.push(now);
        }
    }

    /// Records that a fault is active while `work` runs, and for ever if that fails.
    pub(super) async fn during(
        &self,
        (kind, node, parameter): (Kind, Option<Node>, Parameter),
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let index = {
            let faults = &mut self.history().faults;
            faults.push(Span { kind, node, parameter, from: self.now(), until: Duration::MAX });
            faults.len() - 1
        };
        work.await?;
        let span = &mut self.history().faults[index];
        span.until = self.now();
        println!("{span}");
        Ok(())
    }
}
