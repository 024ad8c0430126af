//! The handle with which roles ask whether new work may begin.
//!
//! In: requests, and signs of overload that only the roles see. Out: a [`Ticket`] or the resource that is short. The
//! rules are in [`crate::policy`].

use std::os::fd::{AsFd, AsRawFd as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::metrics::Metrics;
use crate::monitor::Workload;
use crate::policy::files::{Descriptor, FileLimits};
use crate::policy::{MAX_WAIT, Policy, Resource, Work};

/// Admission of new work, shared by all roles of a process. The default admits everything.
#[derive(Debug, Clone, Default)]
pub struct Admission(pub(crate) Option<Arc<Shared>>);

/// State shared with the monitor.
#[derive(Debug)]
pub(crate) struct Shared {
    /// Without it resources are measured, but nothing is refused or shed.
    pub(crate) is_enforced: bool,
    pub(crate) files: FileLimits,
    pub(crate) started: Instant,
    pub(crate) policy: Mutex<Policy>,
    /// Changes with each sample.
    pub(crate) sampled: watch::Sender<()>,
    /// The longest delay that a role has reported, and the time until which it counts.
    pub(crate) reported_delay: Mutex<(Duration, Instant)>,
    pub(crate) workloads: Mutex<Vec<Arc<dyn Workload>>>,
    pub(crate) metrics: Metrics,
}

/// A refusal of new work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this node is short of {0}")]
pub struct Overloaded(pub Resource);

/// Permission for new work. Dropped without [`Ticket::begin`], what was set aside for the work is released.
#[derive(Debug, Default)]
#[must_use]
pub struct Ticket(Option<(Arc<Shared>, Work)>);

impl Admission {
    /// Admits `work`. That may take up to three seconds on a node that is at its limit.
    ///
    /// # Errors
    /// The resource that is short; the refusal is counted.
    pub async fn admit(&self, work: Work) -> Result<Ticket, Overloaded> {
        let Some(shared) = self.enforced() else { return Ok(Ticket::default()) };
        let (asked, mut sampled) = (Instant::now(), shared.sampled.subscribe());
        loop {
            let may_wait = asked.elapsed() < MAX_WAIT;
            let verdict = shared.policy.lock().admit(shared.started.elapsed(), work, may_wait);
            match verdict {
                Ok(true) => return Ok(Ticket(Some((Arc::clone(shared), work)))),
                // The time limit matters only once the monitor has stopped.
                Ok(false) => drop(tokio::time::timeout(MAX_WAIT, sampled.changed()).await),
                Err(resource) => {
                    let labels = [resource.label(), work.label()];
                    shared.metrics.refused.with_label_values(&labels).inc();
                    return Err(Overloaded(resource));
                }
            }
        }
    }

    /// Admits `work` if that is possible at once. Counts no refusal.
    pub fn try_admit(&self, work: Work) -> Option<Ticket> {
        let Some(shared) = self.enforced() else { return Some(Ticket::default()) };
        let verdict = shared.policy.lock().admit(shared.started.elapsed(), work, true);
        (verdict == Ok(true)).then(|| Ticket(Some((Arc::clone(shared), work))))
    }

    /// Waits until a listener may accept its next connection: at once, unless the CPU is short.
    pub async fn pace_connection(&self) {
        let Some(shared) = self.enforced() else { return };
        let mut sampled = shared.sampled.subscribe();
        // The time limit matters only once the monitor has stopped.
        while !shared.policy.lock().cpu.connections.take()
            && tokio::time::timeout(MAX_WAIT, sampled.changed()).await.is_ok()
        {}
    }

    /// The permitted use of a file that was just opened or accepted.
    pub fn classify(&self, file: impl AsFd) -> Descriptor {
        let Some(shared) = &self.0 else { return Descriptor::Plentiful };
        let number = u64::from(file.as_fd().as_raw_fd().unsigned_abs());
        let class = shared.files.classify(number);
        if class != Descriptor::Plentiful {
            shared.policy.lock().files.sample(number + 1);
        }
        class
    }

    /// Whether new work should go to other nodes for lack of `resource`.
    #[must_use]
    pub fn is_short(&self, resource: Resource) -> bool {
        self.enforced()
            .is_some_and(|shared| shared.policy.lock().is_short(shared.started.elapsed(), resource))
    }

    /// Share of its CPUs that the process used or waited for in the last second.
    #[must_use]
    pub fn cpu_usage(&self) -> f64 {
        self.0.as_ref().map_or(0.0, |shared| shared.policy.lock().cpu.last_second().0)
    }

    /// Share of the memory available to the process that it uses.
    #[must_use]
    pub fn memory_usage(&self) -> f64 {
        self.0.as_ref().map_or(0.0, |shared| shared.policy.lock().memory.share(0))
    }

    /// Reports a delay that the runtime's queues do not show, as in one task that serves many clients. It counts for
    /// the time `valid`, after which the next report is due.
    pub fn report_delay(&self, delay: Duration, valid: Duration) {
        let Some(shared) = &self.0 else { return };
        let (now, mut reported) = (Instant::now(), shared.reported_delay.lock());
        if delay >= reported.0 || now >= reported.1 {
            *reported = (delay, now + valid);
        }
    }

    /// Has the rooms and viewers of a role counted, and shed if necessary, until the monitor stops.
    pub fn add_workload(&self, workload: Arc<dyn Workload>) {
        if let Some(shared) = &self.0 {
            shared.workloads.lock().push(workload);
        }
    }

    fn enforced(&self) -> Option<&Arc<Shared>> {
        self.0.as_ref().filter(|shared| shared.is_enforced)
    }
}

impl Ticket {
    /// The work has begun.
    pub fn begin(mut self) {
        self.settle(true);
    }

    fn settle(&mut self, has_begun: bool) {
        if let Some((shared, work)) = self.0.take() {
            shared.policy.lock().settle(work, has_begun);
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.settle(false);
    }
}
