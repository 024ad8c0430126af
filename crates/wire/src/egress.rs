//! The sending side of one connection: how much is sent (`congestion`), and what (`scheduler`).
//!
//! Bytes that quinn has accepted cannot be reordered by room or taken back. So media waits here, and quinn is given
//! only what it sends in the next [`LEAD`]. Control traffic never waits here, and has the highest stream priority.
//!
//! In: writes of [`crate::Sender`]s, and what quinn reports to its congestion controller. Out: turns to write, and the
//! state of each [`Flow`].

mod congestion;
mod controller;
pub(crate) mod redundancy;
mod scheduler;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, oneshot, watch};

pub use scheduler::FlowState;
use scheduler::{Class, FlowId, Purpose, Scheduler};

use crate::Error;
use crate::replica::{Shortage, Verdict};

/// Sending time that quinn is given in advance: enough to outlast the wake-up of a writer. Live media gets twice that,
/// so that it does not wait for backfill.
const LEAD: Duration = Duration::from_millis(20);
/// The least bytes that quinn is given in advance.
const MIN_LEAD_BYTES: u64 = 16 << 10;
/// Bytes of live media that a turn is good for, and for how long. A writer shows one frame at a time; with a turn for
/// each, key frames of all other flows would pass between the small frames of its backlog.
const TURN_BYTES: u64 = MIN_LEAD_BYTES;
const TURN_TIME: Duration = Duration::from_millis(5);
/// Interval of the scheduler's decisions while writes wait or flows are suspended.
const TICK: Duration = Duration::from_millis(50);
/// Round trips that [`Egress::patience`] adds: the exchange itself and three retransmissions.
const PATIENCE_RTTS: u32 = 4;
/// The most that it adds.
const MAX_PATIENCE: Duration = Duration::from_secs(4);

/// Kinds of traffic on a stream, the most urgent first.
#[derive(Debug, Clone, Default)]
pub enum Traffic {
    /// Raft, heartbeats, manifests, chat, gifts and requests.
    #[default]
    Control,
    /// Live media of a flow.
    Live(Flow),
    /// A segment that a viewer, a recorder or a new home has requested.
    Fetch,
    /// An older segment of a new subscription, so many segments before the live ones.
    Backfill(Flow, u64),
}

impl Traffic {
    /// The priority of its streams in quinn.
    pub(crate) fn priority(&self) -> i32 {
        match self {
            Self::Control => 0,
            Self::Live(_) => -1,
            Self::Fetch | Self::Backfill(..) => -2,
        }
    }
}

/// One room's media on one connection. Clones are the same flow, which ends with the last of them.
#[derive(Debug, Clone)]
pub struct Flow(Arc<Registration>);

#[derive(Debug)]
struct Registration {
    egress: Arc<Egress>,
    id: FlowId,
    state: watch::Receiver<FlowState>,
    written_at: Mutex<Option<Instant>>,
}

impl Flow {
    /// Sets the number of viewers that depend on it, by which flows are ranked.
    pub fn set_viewers(&self, viewers: u64) {
        self.0.egress.state().scheduler.set_viewers(self.0.id, viewers);
    }

    /// Sets the rate of its media, by which the scheduler finds the flows that fit into the link.
    pub fn set_rate(&self, bytes_per_second: u64) {
        self.0.egress.state().scheduler.set_rate(self.0.id, bytes_per_second);
    }

    /// Applies the receiver's decision between this flow and those of its other links.
    pub fn set_verdict(&self, verdict: Verdict) {
        let mut state = self.0.egress.state();
        state.scheduler.set_verdict(now(), self.0.id, verdict);
        self.0.egress.start_ticks(&mut state);
    }

    /// Its situation, if the link lacks capacity for it or for another flow.
    #[must_use]
    pub fn shortage(&self) -> Option<Shortage> {
        let state = self.0.egress.state();
        let Path { congested_at, overloaded_at, .. } = state.path;
        state.scheduler.shortage(now(), self.0.id, congested_at, overloaded_at)
    }

    /// Its state. While it is suspended, its writes fail with [`Error::Suspended`].
    #[must_use]
    pub fn state(&self) -> watch::Receiver<FlowState> {
        self.0.state.clone()
    }

    /// Notes a write, and returns whether it is the first, or follows a pause.
    fn resumes(&self, now: Instant) -> bool {
        let last = self.0.written_at.lock().unwrap_or_else(PoisonError::into_inner).replace(now);
        last.is_none_or(|last| now >= last + redundancy::PAUSE)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut state = self.egress.state();
        state.scheduler.remove(self.id);
        state.flows.remove(&self.id);
    }
}

/// What the congestion controller knows of the path.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Path {
    pub(crate) window: u64,
    pub(crate) rtt: Duration,
    pub(crate) min_rtt: Duration,
    pub(crate) queue: Duration,
    bulk_window: u64,
    capacity: u64,
    congested_at: Option<Instant>,
    overloaded_at: Option<Instant>,
}

/// A snapshot for statistics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Report {
    pub(crate) path: Path,
    pub(crate) flows: usize,
    pub(crate) suspended: usize,
    pub(crate) lateness: Duration,
    pub(crate) skipped: Duration,
}

/// State shared by the streams and the congestion controller of one connection.
#[derive(Debug)]
pub(crate) struct Egress {
    state: Mutex<State>,
    /// Starts the scheduler's ticks.
    busy: Notify,
    /// Set from a dialler's change of path until the first acknowledgement on it.
    has_new_path: AtomicBool,
    /// Set when a packet is acknowledged for the first time.
    has_delivered: AtomicBool,
    /// Bytes at the start of the next transmission that are late, for [`redundancy`].
    late_bytes: AtomicU64,
}

#[derive(Debug)]
struct State {
    scheduler: Scheduler<(u64, oneshot::Sender<Turn>)>,
    flows: HashMap<FlowId, watch::Sender<FlowState>>,
    path: Path,
    /// Bytes that quinn has yet to send. quinn does not report them, so this is an estimate: it errs upwards, and is
    /// reset whenever quinn has run out of data.
    unsent: u64,
    in_flight: u64,
    /// Bytes of the turns whose writers have not woken yet.
    promised: Arc<AtomicU64>,
    is_ticking: bool,
    is_closed: bool,
}

/// Permission for a waiting writer to continue.
#[derive(Debug)]
struct Turn {
    bytes: u64,
    promised: Arc<AtomicU64>,
}

/// What is left of a writer's last turn.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Credit {
    bytes: u64,
    until: Instant,
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.promised.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Egress {
    pub(crate) fn new() -> Arc<Self> {
        let (window, zero) = (congestion::INITIAL_WINDOW, Duration::ZERO);
        let state = State {
            scheduler: Scheduler::new(),
            flows: HashMap::new(),
            path: Path {
                window,
                rtt: zero,
                min_rtt: zero,
                queue: zero,
                bulk_window: window / 2,
                capacity: 0,
                congested_at: None,
                overloaded_at: None,
            },
            unsent: 0,
            in_flight: 0,
            promised: Arc::default(),
            is_ticking: false,
            is_closed: false,
        };
        let (busy, has_new_path, has_delivered, late_bytes) = Default::default();
        Arc::new(Self { state: Mutex::new(state), busy, has_new_path, has_delivered, late_bytes })
    }

    /// Whether the peer has acknowledged a new packet since the last call.
    pub(crate) fn take_delivery(&self) -> bool {
        self.has_delivered.swap(false, Ordering::Relaxed)
    }

    /// Has congestion control start over, which quinn does by itself only at the acceptor.
    pub(crate) fn note_new_path(&self) {
        self.has_new_path.store(true, Ordering::Relaxed);
    }

    /// Adds a flow: a subscription with `viewers`, or a push.
    pub(crate) fn flow(self: &Arc<Self>, viewers: Option<u64>) -> Flow {
        let (sender, receiver) = watch::channel(FlowState::Live);
        let mut state = self.state();
        let id = state.scheduler.add(now(), viewers);
        state.flows.insert(id, sender);
        let (egress, written_at) = (Arc::clone(self), Mutex::default());
        Flow(Arc::new(Registration { egress, id, state: receiver, written_at }))
    }

    /// Requests to write `bytes` of `traffic`; live media is `due` at that time, or now. Returns what to wait for, if
    /// anything.
    pub(crate) fn request<'a>(
        &'a self,
        traffic: &Traffic,
        due: Option<Instant>,
        bytes: u64,
        credit: &'a mut Option<Credit>,
    ) -> Result<Option<impl Future<Output = Result<(), Error>> + use<'a>>, Error> {
        let now = now();
        let purpose = match traffic {
            Traffic::Control => {
                self.charge(bytes);
                return Ok(None);
            }
            Traffic::Live(flow) => {
                if flow.resumes(now) {
                    self.note_late(redundancy::MAX_BYTES);
                }
                Purpose::Live { flow: flow.0.id, due: due.unwrap_or(now) }
            }
            Traffic::Fetch => Purpose::Fetch,
            Traffic::Backfill(flow, age) => Purpose::Backfill { flow: flow.0.id, age: *age },
        };
        let mut state = self.state();
        let class = state.scheduler.class(now, purpose).ok_or(Error::Suspended)?;
        let is_first = state.scheduler.peek().is_none_or(|next| class < next);
        *credit = credit.filter(|_| class == Class::Live).and_then(|left| left.spend(now, bytes));
        // A write to a closed connection fails with the reason.
        if state.is_closed || credit.is_some() || (is_first && state.has_room(class)) {
            state.charge(bytes);
            return Ok(None);
        }
        let (writer, waiting) = oneshot::channel();
        let turn_bytes = if class == Class::Live { bytes.max(TURN_BYTES) } else { bytes };
        state.scheduler.push(now, purpose, (turn_bytes, writer));
        self.start_ticks(&mut state);
        Ok(Some(async move {
            let _turn = waiting.await.map_err(|_| Error::Suspended)?;
            self.charge(bytes);
            *credit = Some(Credit { bytes: turn_bytes - bytes, until: self::now() + TURN_TIME });
            Ok(())
        }))
    }

    /// `base`, and the time that an exchange may take on this path when packets are lost.
    pub(crate) fn patience(&self, base: Duration) -> Duration {
        base.saturating_add(allowance(self.rtt()))
    }

    /// Zero before the first acknowledgement.
    pub(crate) fn rtt(&self) -> Duration {
        self.state().path.rtt
    }

    pub(crate) fn report(&self) -> Report {
        let State { scheduler, path, .. } = &*self.state();
        Report {
            path: *path,
            flows: scheduler.flows(),
            suspended: scheduler.suspended(),
            lateness: scheduler.lateness(),
            skipped: scheduler.skipped(),
        }
    }

    /// Drives the scheduler. Never returns.
    pub(crate) async fn run(&self) {
        loop {
            self.busy.notified().await;
            while self.tick() {
                tokio::time::sleep(TICK).await;
            }
        }
    }

    /// Releases all writers, because the connection has ended.
    pub(crate) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        state.release();
    }

    fn start_ticks(&self, state: &mut State) {
        if !std::mem::replace(&mut state.is_ticking, true) {
            self.busy.notify_one();
        }
    }

    /// Returns whether another tick is needed.
    fn tick(&self) -> bool {
        let state = &mut *self.state();
        for (id, changed) in
            state.scheduler.tick(now(), state.path.capacity, state.path.congested_at)
        {
            if let Some(flow) = state.flows.get(&id) {
                flow.send_replace(changed);
            }
        }
        state.is_ticking = !state.scheduler.is_idle();
        state.release();
        state.is_ticking
    }

    fn granted_rate(&self) -> u64 {
        self.state().scheduler.granted_rate()
    }

    fn charge(&self, bytes: u64) {
        self.state().charge(bytes);
    }

    fn note_late(&self, bytes: u64) {
        self.late_bytes.fetch_max(bytes.min(redundancy::MAX_BYTES), Ordering::Relaxed);
    }

    fn on_sent(&self, bytes: u64) {
        let mut state = self.state();
        state.unsent = state.unsent.saturating_sub(bytes);
        state.in_flight += bytes;
        state.release();
    }

    fn on_ack(&self, path: Path, in_flight: u64, is_out_of_data: bool) {
        let mut state = self.state();
        (state.path, state.in_flight) = (path, in_flight);
        if is_out_of_data {
            state.unsent = 0;
        }
        state.release();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Credit {
    /// What is left after `bytes`; none if it does not cover them.
    fn spend(self, now: Instant, bytes: u64) -> Option<Self> {
        let bytes = self.bytes.checked_sub(bytes).filter(|_| now < self.until)?;
        Some(Self { bytes, ..self })
    }
}

impl State {
    /// Counts `bytes` with the headers of their packets, which take 3 % at the smallest packet size.
    fn charge(&mut self, bytes: u64) {
        self.unsent += bytes + bytes / 28;
    }

    fn has_room(&self, class: Class) -> bool {
        let share = LEAD.as_secs_f64() / self.path.rtt.max(LEAD).as_secs_f64();
        let lead = ((self.path.window as f64 * share) as u64).max(MIN_LEAD_BYTES);
        let queued = self.unsent + self.promised.load(Ordering::Relaxed);
        match class {
            Class::Live => queued < 2 * lead,
            // Where the window is the lower limit, data waits in quinn, which shows that the window should grow.
            _ if self.path.window <= self.path.bulk_window => queued < lead,
            _ => queued < lead && queued + self.in_flight < self.path.bulk_window,
        }
    }

    /// Gives turns while quinn has room.
    fn release(&mut self) {
        while self.scheduler.peek().is_some_and(|class| self.is_closed || self.has_room(class))
            && let Some((bytes, writer)) = self.scheduler.pop()
        {
            self.promised.fetch_add(bytes, Ordering::Relaxed);
            // The turn of a writer that has left is dropped here.
            let _ = writer.send(Turn { bytes, promised: Arc::clone(&self.promised) });
        }
    }
}

/// The time that a path with this round trip adds to a time limit.
pub(crate) fn allowance(rtt: Duration) -> Duration {
    (rtt * PATIENCE_RTTS).min(MAX_PATIENCE)
}

/// The runtime's time, which simulations control.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backlog_of_small_frames_goes_before_key_frames_of_a_lower_flow() {
        let (egress, order) = (Egress::new(), Mutex::new(String::new()));
        egress.state().path.window = MIN_LEAD_BYTES;
        egress.charge(2 * MIN_LEAD_BYTES);
        let write = async |name, viewers, frames, bytes| {
            let (traffic, mut credit) = (Traffic::Live(egress.flow(Some(viewers))), None);
            for _ in 0..frames {
                if let Some(turn) = egress.request(&traffic, None, bytes, &mut credit).unwrap() {
                    turn.await.unwrap();
                }
                order.lock().unwrap().push(name);
            }
        };
        let link = async {
            loop {
                tokio::time::sleep(Duration::from_millis(10)).await;
                egress.on_sent(1500);
            }
        };
        tokio::select! {
            _ = async { tokio::join!(write('t', 9, 80, 400), write('K', 1, 3, 20_000)) } => {}
            () = link => {}
        }
        assert_eq!(order.into_inner().unwrap(), "t".repeat(80) + "KKK");
    }
}
