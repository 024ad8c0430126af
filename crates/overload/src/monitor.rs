//! The thread that samples the process, feeds the policy and sheds work.
//!
//! In: the clock, [`System`], a probe task on the runtime, and the [`Workload`]s. Out: samples to the policy, orders to
//! the workloads, metrics, and a log line when a shortage begins or ends.

use std::fmt::Debug;
use std::future::poll_fn;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base::RoomId;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::admission::{Admission, Overloaded, Shared};
use crate::growth::{Ages, FeedSize};
use crate::metrics::Metrics;
use crate::policy::cpu::{Census, CpuSample, RELAXED, TICK, cost};
use crate::policy::{Excess, Policy, Resource, Work};
use crate::shedding::{self, Plan, RoomAudience};
use crate::system::{self, System};

/// Interval of the measurements that read files.
const SURVEY_EVERY: Duration = Duration::from_secs(1);
/// Time in which they are made with each sample: roles and settings arrive, and encoders that have waited for the node.
const START: Duration = Duration::from_secs(3);
/// Share of its CPUs from which the time that a process waits for them counts as usage: other processes have taken the
/// rest. Below it, less work would hardly shorten the wait.
const MIN_OWN_SHARE: f64 = 0.2;

/// Age up to which the first viewers of a push are expected. Refused players return within 17 s.
const VIEWERS_EXPECTED_FOR: Duration = Duration::from_secs(30);

/// The work of one role. Called on the monitor's thread, within the runtime's context.
pub trait Workload: Debug + Send + Sync + 'static {
    /// The kind of work that each of its feeds is.
    fn work(&self) -> Work;

    /// Whether its cluster admits work by a forecast of the CPU, with a reserve for the viewers of new pushes.
    fn uses_forecast(&self) -> bool;

    /// The streams that it keeps in memory.
    fn feeds(&self) -> Vec<FeedSize>;

    /// Time by which its media from or to other nodes is behind. Requested only while the process is busy.
    fn backlog(&self) -> Duration;

    /// The rooms that it could shed.
    fn rooms(&self) -> Vec<RoomAudience>;

    /// Drops `rooms`, as far as it has them.
    fn shed_rooms(&self, rooms: &[RoomId], why: Overloaded);

    /// The number of its viewers.
    fn viewers(&self) -> usize {
        0
    }

    /// Drops up to `count` of its newest viewers that are not older than `max_age`; returns how many.
    fn shed_viewers(&self, _count: usize, _max_age: Duration) -> usize {
        0
    }
}

/// The running monitor of a process. Dropping it stops the thread and releases the workloads.
#[derive(Debug)]
pub struct Monitor {
    admission: Admission,
    stop: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Monitor {
    /// Monitors this process and the current runtime. Unless `is_enforced`, no work is refused or shed.
    ///
    /// # Errors
    /// If the thread cannot be started, or the metrics are registered already.
    pub fn start(is_enforced: bool, registry: &Registry) -> std::io::Result<Self> {
        let (files, started) = (system::file_limits(), Instant::now());
        let shared = Arc::new(Shared {
            is_enforced,
            files,
            started,
            policy: Mutex::new(Policy::new(files)),
            sampled: watch::Sender::new(()),
            reported_delay: Mutex::new((Duration::ZERO, started)),
            workloads: Mutex::default(),
            metrics: Metrics::register(registry).map_err(std::io::Error::other)?,
        });
        let mut sampler = Sampler {
            admission: Admission(Some(Arc::clone(&shared))),
            shared,
            runtime: Handle::current(),
            system: System::of_this_process(),
            cores: 1.0,
            last: (started, system::cpu_time()),
            last_wait: None,
            probe: None,
            next_survey: Duration::ZERO,
            ages: Ages::default(),
            was_short: [false; 3],
        };
        sampler.survey(Duration::ZERO);
        let admission = sampler.admission.clone();
        let (stop, stopped) = mpsc::sync_channel(1);
        let thread = std::thread::Builder::new().name("overload".to_owned()).spawn(move || {
            let runtime = sampler.runtime.clone();
            let _context = runtime.enter();
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                sampler.tick();
            }
            sampler.shared.workloads.lock().clear();
        })?;
        Ok(Self { admission, stop, thread: Some(thread) })
    }

    /// The handle for the roles.
    #[must_use]
    pub fn admission(&self) -> &Admission {
        &self.admission
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        // An error means that the thread has panicked, which was reported where it happened.
        let _ = self.stop.try_send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// State of the thread.
struct Sampler {
    admission: Admission,
    shared: Arc<Shared>,
    runtime: Handle,
    system: System,
    cores: f64,
    /// Time and CPU time of the last sample.
    last: (Instant, Duration),
    /// Time waited for a CPU at the last sample, if that was read.
    last_wait: Option<Duration>,
    /// The start of the probe, and its duration once it has ended.
    probe: Option<(Instant, Arc<OnceLock<Duration>>)>,
    next_survey: Duration,
    ages: Ages,
    was_short: [bool; 3],
}

impl Sampler {
    fn tick(&mut self) {
        let (at, cpu_time) = (Instant::now(), system::cpu_time());
        let (before, cpu_before) = std::mem::replace(&mut self.last, (at, cpu_time));
        let (now, elapsed) = (at - self.shared.started, at - before);
        let share = |time: Duration| time.div_duration_f64(elapsed) / self.cores;
        let used = share(cpu_time.saturating_sub(cpu_before));
        let wait = (used >= MIN_OWN_SHARE).then(system::cpu_wait);
        let waited = wait.zip(std::mem::replace(&mut self.last_wait, wait));
        let waited = waited.map_or(0.0, |(wait, before)| share(wait.saturating_sub(before)));
        let usage = (used + waited).min(used.max(1.0));
        let (reported, until) = *self.shared.reported_delay.lock();
        let reported = if at < until { reported } else { Duration::ZERO };
        let is_of_interest = usage >= RELAXED || self.shared.policy.lock().cpu.is_overloaded();
        let delay = self.queue_delay(is_of_interest).max(reported);
        let workloads = if is_of_interest { self.workloads() } else { Vec::new() };
        let backlog = workloads.iter().map(|workload| workload.backlog()).max().unwrap_or_default();
        let reference = (used >= MIN_OWN_SHARE).then(system::reference_time);
        tracing::trace!(usage, used, ?delay, ?backlog, ?reference, "CPU sampled");
        let sample = CpuSample { elapsed, usage, waited: usage - used, delay, backlog, reference };
        self.shared.policy.lock().cpu.sample(sample);
        if now >= self.next_survey {
            self.survey(now);
        }
        self.shared.sampled.send_replace(());
        self.report_changes();
        let excess = self.shared.policy.lock().excess(now);
        if let Some(excess) = excess.filter(|_| self.shared.is_enforced) {
            self.shed(now, excess);
        }
    }

    /// The time that the last probe waited in the runtime's queues, or has waited so far. Starts the next probe if it
    /// `is_wanted`: an idle runtime is not woken.
    fn queue_delay(&mut self, is_wanted: bool) -> Duration {
        let delay = match &self.probe {
            None => Duration::ZERO,
            Some((began, took)) => match took.get() {
                None => return began.elapsed(),
                Some(took) => *took,
            },
        };
        self.probe = is_wanted.then(|| (Instant::now(), Arc::default()));
        if let Some((began, took)) = self.probe.clone() {
            // A task from another thread passes the global queue; one that wakes itself passes a worker's queue.
            let mut has_yielded = false;
            self.runtime.spawn(poll_fn(move |cx| {
                if std::mem::replace(&mut has_yielded, true) {
                    took.get_or_init(|| began.elapsed());
                    return Poll::Ready(());
                }
                cx.waker().wake_by_ref();
                Poll::Pending
            }));
        }
        delay
    }

    /// Measures limits, work, memory and files.
    fn survey(&mut self, now: Duration) {
        self.next_survey = now + if now < START { TICK } else { SURVEY_EVERY };
        self.cores = self.system.cores();
        let (mut feeds, mut census) =
            (Vec::new(), Census { cores: self.cores, ..Census::default() });
        let workloads = self.workloads();
        let has_edge = workloads.iter().any(|workload| workload.work() == Work::Room);
        // Pushes may arrive before the roles are added.
        census.unwatched = workloads.is_empty().then_some(0);
        for (number, workload) in workloads.iter().enumerate() {
            let own = workload.feeds();
            census.amount += own.len() as f64 * cost(workload.work());
            census.amount += workload.viewers() as f64 * cost(Work::Viewer);
            feeds.extend(own.into_iter().map(|feed| (number, feed)));
            census.is_lenient |= !workload.uses_forecast();
            if has_edge && workload.work() == Work::Push && workload.uses_forecast() {
                let is_unwatched = |room: &&RoomAudience| {
                    room.is_unused && self.ages.of(now, number, &room.room) < VIEWERS_EXPECTED_FOR
                };
                census.unwatched = Some(workload.rooms().iter().filter(is_unwatched).count());
            }
        }
        let forecast = self.ages.forecast(now, feeds);
        let (memory, open_files) = (self.system.memory(), system::open_files(self.shared.files));
        let mut policy = self.shared.policy.lock();
        policy.memory.sample(memory, forecast);
        policy.cpu.count(census);
        policy.files.sample(open_files);
        let ((cpu, delay), memory) = (policy.cpu.last_second(), policy.memory.forecast_share());
        drop(policy);
        let files = open_files as f64 / self.shared.files.limit() as f64;
        for (resource, usage) in Resource::ALL.into_iter().zip([cpu, memory, files]) {
            self.shared.metrics.usage.with_label_values(&[resource.label()]).set(usage);
        }
        self.shared.metrics.delay.set(delay.as_secs_f64());
    }

    fn report_changes(&mut self) {
        for resource in Resource::ALL {
            let is_short = self.admission.is_short(resource);
            if std::mem::replace(&mut self.was_short[resource as usize], is_short) == is_short {
                continue;
            }
            let resource = resource.label();
            self.shared.metrics.active.with_label_values(&[resource]).set(is_short.into());
            if is_short {
                tracing::warn!(resource, "node overloaded; new work is refused");
            } else {
                tracing::info!(resource, "node no longer overloaded");
            }
        }
    }

    fn shed(&self, now: Duration, excess: Excess) {
        let workloads = self.workloads();
        let viewers: Vec<_> = workloads.iter().map(|workload| workload.viewers()).collect();
        let (total, resource) = (viewers.iter().sum(), excess.resource);
        match shedding::plan(excess, self.rooms(now), total) {
            Plan::Rooms(rooms) => self.shed_rooms(now, &rooms, resource),
            Plan::Viewers(count, max_age) => {
                let shed = workloads.iter().zip(viewers).map(|(workload, own)| {
                    workload.shed_viewers((count * own).div_ceil(total), max_age)
                });
                self.report_shed(resource, Work::Viewer, shed.sum());
            }
        }
    }

    fn shed_rooms(&self, now: Duration, rooms: &[RoomId], resource: Resource) {
        if rooms.is_empty() {
            return;
        }
        self.shared.policy.lock().note_shed_room(now, resource);
        for workload in self.workloads() {
            workload.shed_rooms(rooms, Overloaded(resource));
        }
        self.report_shed(resource, Work::Room, rooms.len());
    }

    fn report_shed(&self, resource: Resource, work: Work, count: usize) {
        if count > 0 {
            let (resource, work) = (resource.label(), work.label());
            self.shared.metrics.shed.with_label_values(&[resource, work]).inc_by(count as u64);
            tracing::warn!(resource, work, count, "work shed to keep the rest playing");
        }
    }

    /// The rooms of all workloads, with their ages.
    fn rooms(&self, now: Duration) -> Vec<(RoomAudience, Duration)> {
        let mut rooms = Vec::new();
        for (number, workload) in self.workloads().iter().enumerate() {
            rooms.extend(workload.rooms().into_iter().map(|room| {
                let age = self.ages.of(now, number, &room.room);
                (room, age)
            }));
        }
        rooms
    }

    fn workloads(&self) -> Vec<Arc<dyn Workload>> {
        self.shared.workloads.lock().clone()
    }
}
