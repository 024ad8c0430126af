//! Load of this node, for the control plane.
//!
//! In: the counters of the roles, the process's CPU time. Out: the [`LoadCell`] that every heartbeat carries;
//! placement and `cluster status` read it there, beside the node's conditions.
//! One task per node, ended with its handle.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use cluster::{Client, LoadCell};
use credentials::acme::Coverage;
use overload::Admission;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_util::task::AbortOnDropHandle;
use wire::control::Conditions;

use crate::overload::conditions;

/// Interval at which the figures are taken; heartbeats go more often and repeat them.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the node's conditions are checked.
const CONDITIONS_EVERY: Duration = Duration::from_millis(250);
/// Shortest span for a share of the CPU: the start of a node is a short burst, which must not keep rooms away.
const MIN_SPAN: Duration = Duration::from_millis(500);

/// Counters that make the load.
pub(crate) struct Sources {
    /// The origin's rooms, if the node is one.
    pub(crate) rooms: Option<origin::Rooms>,
    /// The edge's viewers, if the node is one.
    pub(crate) edge: Option<edge::Usage>,
    /// The rooms the edge receives.
    pub(crate) upstreams: Option<Arc<edge::upstream::Upstreams>>,
    /// The ffmpeg processes, if the node is a transcoder.
    pub(crate) transcoder: Option<Arc<transcode::Worker>>,
    /// The names for which the edge has a certificate, if it gets that from a CA.
    pub(crate) coverage: Option<watch::Receiver<Coverage>>,
    /// The connections to other nodes, which share the edge's bandwidth.
    pub(crate) endpoint: wire::Endpoint,
    /// The resources that the process is short of.
    pub(crate) admission: Admission,
}

/// Figures that only differences say something about.
struct Totals {
    at: Instant,
    sent_bytes: u64,
    cpu: Duration,
}

/// Keeps the load and conditions of `client` up to date until the handle is dropped.
pub(crate) fn report(client: Client, sources: Sources) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let mut last = sources.totals();
        let mut every = interval(INTERVAL);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if timeout(CONDITIONS_EVERY, every.tick()).await.is_ok() {
                last = sources.write(&client.load(), last);
            }
            let mut conditions = conditions(&sources.admission, sources.upstreams.as_deref());
            if client.faults().iter().any(|(subject, _)| subject == api::doctor::REACHABILITY_FAULT)
            {
                conditions = conditions.with(Conditions::UNREACHABLE);
            }
            if sources.coverage.as_ref().is_some_and(|it| *it.borrow() != Coverage::All) {
                conditions = conditions.with(Conditions::CERTIFICATE);
            }
            if let Some(edge) = &sources.edge {
                edge.sample_bandwidth(|| sources.endpoint.sent_bytes());
                if edge.is_crowded() {
                    conditions = conditions.with(Conditions::BANDWIDTH);
                }
            }
            client.set_conditions(conditions);
        }
    }))
}

impl Sources {
    fn totals(&self) -> Totals {
        Totals {
            at: Instant::now(),
            sent_bytes: self.edge.as_ref().map_or(0, edge::Usage::sent_bytes),
            cpu: cpu_time()
                + self.transcoder.as_ref().map_or(Duration::ZERO, |worker| worker.cpu_time()),
        }
    }

    fn write(&self, cell: &LoadCell, last: Totals) -> Totals {
        let now = self.totals();
        let rooms = self.rooms.as_ref().map_or(0, |rooms| rooms.all().len());
        let viewers = self.edge.as_ref().map_or(0, edge::Usage::viewers);
        cell.rooms.store(u32::try_from(rooms).unwrap_or(u32::MAX), Ordering::Relaxed);
        cell.viewers.store(u32::try_from(viewers).unwrap_or(u32::MAX), Ordering::Relaxed);
        let made = self.rooms.as_ref().map_or(0, origin::Rooms::next_msn);
        let shown = self.upstreams.as_ref().map_or(0, |upstreams| upstreams.next_msn());
        cell.raise_head(made.max(shown));
        let Some((egress_bps, cpu_permille)) = now.since(&last) else { return last };
        cell.egress_bps.store(egress_bps, Ordering::Relaxed);
        cell.cpu_permille.store(cpu_permille, Ordering::Relaxed);
        now
    }
}

impl Totals {
    /// Bits a second sent since `last`, and the share of all cores used, in thousandths; none if that was
    /// only just now.
    fn since(&self, last: &Self) -> Option<(u64, u16)> {
        let passed = self.at.duration_since(last.at);
        if passed < MIN_SPAN {
            return None;
        }
        let passed_s = passed.as_secs_f64();
        let bits = self.sent_bytes.saturating_sub(last.sent_bytes) * 8;
        let cores = std::thread::available_parallelism().map_or(1, usize::from) as f64;
        let share = self.cpu.saturating_sub(last.cpu).as_secs_f64() / passed_s / cores;
        Some(((bits as f64 / passed_s) as u64, (share * 1000.0).clamp(0.0, 1000.0) as u16))
    }
}

/// CPU time of this process so far; of all its nodes, where it runs several.
fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_spans_give_no_load() {
        let begun = Totals { at: Instant::now(), sent_bytes: 0, cpu: Duration::from_secs(1) };
        let after = |passed| Totals {
            at: begun.at + passed,
            sent_bytes: 1_000,
            cpu: Duration::from_millis(1_010),
        };
        assert_eq!(after(Duration::from_millis(1)).since(&begun), None);
        let (egress_bps, cpu_permille) = after(Duration::from_secs(1)).since(&begun).unwrap();
        assert_eq!(egress_bps, 8_000);
        assert!(cpu_permille <= 10, "{cpu_permille}");
    }
}
