//! The admission decision against scripted samples and a model of a node.

use super::cpu::{Census, CpuSample, TICK, cost};
use super::files::Descriptor;
use super::memory::MemorySample;
use super::*;
use crate::growth::Forecast;

const MB: u64 = 1_000_000;

struct Node {
    policy: Policy,
    now: Duration,
    backlog: Duration,
    /// The part of the usage for which the process waits.
    waiting: f64,
    /// The time that the host needs for anything, as a multiple of its best.
    slowness: f64,
}

impl Node {
    fn new() -> Self {
        let mut policy = Policy::new(FileLimits { limit: 1024 });
        policy.cpu.count(Census { cores: 1.0, amount: 0.0, unwatched: Some(0), is_lenient: false });
        Self { policy, now: Duration::ZERO, backlog: Duration::ZERO, waiting: 0.0, slowness: 1.0 }
    }

    fn run(&mut self, ticks: u32, usage: f64, delay_ms: u64) {
        for _ in 0..ticks {
            self.now += TICK;
            let delay = Duration::from_millis(delay_ms);
            self.policy.cpu.sample(CpuSample {
                elapsed: TICK,
                usage,
                waited: usage * self.waiting,
                delay,
                backlog: self.backlog,
                reference: Some(Duration::from_micros(10).mul_f64(self.slowness)),
            });
        }
    }

    fn admit(&mut self, work: Work) -> Result<bool, Resource> {
        self.policy.admit(self.now, work, true)
    }

    /// The number of `offered` requests that are admitted and begin.
    fn offer(&mut self, work: Work, offered: usize) -> usize {
        let admitted = (0..offered).filter(|_| self.admit(work) == Ok(true)).count();
        (0..admitted).for_each(|_| self.policy.settle(work, true));
        admitted
    }

    fn memory(&mut self, used_mb: u64, forecast: Forecast) {
        self.policy.memory.sample(MemorySample { used: used_mb * MB, limit: 1000 * MB }, forecast);
    }

    fn is_short(&self, resource: Resource) -> bool {
        self.policy.is_short(self.now, resource)
    }

    fn excess(&mut self) -> Option<Excess> {
        self.policy.excess(self.now)
    }
}

fn measured(growth_mb: u64) -> Forecast {
    Forecast { growth: growth_mb * MB, typical: 20 * MB, measured: 1, unmeasured: 0 }
}

#[test]
fn one_signal_alone_does_not_limit_a_small_load() {
    for (case, usage, delay_ms) in [("keeps up", 1.0, 30), ("the host has paused", 0.6, 2000)] {
        let mut node = Node::new();
        node.run(600, usage, delay_ms);
        assert_eq!(node.offer(Work::Viewer, 2000), 2000, "{case}");
        assert!(!node.is_short(Resource::Cpu) && node.excess().is_none(), "{case}");
    }
}

#[test]
fn earlier_releases_admit_any_load_that_is_on_time() {
    let mut node = Node::new();
    node.policy.cpu.count(Census { cores: 1.0, is_lenient: true, ..Census::default() });
    node.run(600, 1.0, 30);
    assert_eq!(node.offer(Work::Viewer, 10_000), 10_000);
}

#[test]
fn backlog_of_links_counts_only_without_spare_cpu() {
    for (usage, is_overloaded) in [(0.9, false), (0.98, true)] {
        let mut node = Node { backlog: Duration::from_secs(1), ..Node::new() };
        node.run(40, usage, 10);
        assert_eq!(
            (node.is_short(Resource::Cpu), node.excess().is_some()),
            (is_overloaded, is_overloaded)
        );
    }
}

#[test]
fn a_burst_delays_work_and_refuses_none() {
    let mut node = Node::new();
    node.run(3, 1.0, 500);
    for _ in 0..12 {
        assert_eq!((node.admit(Work::Viewer), node.excess()), (Ok(false), None));
        node.run(1, 1.0, 500);
    }
    let mut waiting = 2000;
    for _ in 0..10 {
        node.run(1, 0.7, 5);
        waiting -= node.offer(Work::Viewer, waiting);
    }
    assert_eq!(waiting, 0);
    assert!(!node.is_short(Resource::Cpu));
}

#[test]
fn lasting_saturation_refuses_until_it_is_over() {
    let mut node = Node::new();
    node.run(20, 1.0, 60);
    assert_eq!(Work::ALL.map(|work| node.admit(work)), [Err(Resource::Cpu); 3]);
    assert_eq!(node.excess(), None, "admitted work is still served");
    node.run(20, 0.9, 30);
    assert_eq!(node.admit(Work::Viewer), Err(Resource::Cpu), "hysteresis");
    node.run(20, 0.3, 500);
    assert_eq!(node.admit(Work::Viewer), Err(Resource::Cpu), "other processes take the CPU");
    node.run(150, 0.9, 5);
    assert!(node.is_short(Resource::Cpu), "refused clients are about to return");
    node.run(60, 0.9, 5);
    assert!(!node.is_short(Resource::Cpu));
    assert_eq!(node.offer(Work::Viewer, 1000), 1000);
}

#[test]
fn failed_work_returns_its_place() {
    let mut node = Node::new();
    for _ in 0..1000 {
        assert_eq!(node.admit(Work::Viewer), Ok(true));
        node.policy.settle(Work::Viewer, false);
    }
    assert_eq!(node.offer(Work::Viewer, 10_000), Node::new().offer(Work::Viewer, 10_000));
}

#[test]
fn pushes_that_wait_for_their_placement_count() {
    let mut node = Node::new();
    let mut admitted = 0;
    for _ in 0..20 {
        admitted += (0..100).filter(|_| node.admit(Work::Push) == Ok(true)).count();
        node.policy.cpu.count(Census {
            cores: 1.0,
            amount: 0.0,
            unwatched: Some(0),
            is_lenient: false,
        });
        node.run(1, 0.01, 0);
    }
    assert_eq!(admitted, 43);
}

#[test]
fn nothing_replaces_shed_work_while_the_node_is_late_at_times() {
    let mut node = Node::new();
    node.run(30, 1.0, 200);
    assert!(node.excess().is_some());
    for _ in 0..20 {
        node.run(1, 0.95, 50);
        node.run(19, 0.95, 5);
        assert_eq!(Work::ALL.map(|work| node.offer(work, 10)), [0; 3]);
    }
}

#[test]
fn shedding_that_does_not_help_spares_established_work() {
    let mut node = Node::new();
    let mut kept = 1.0;
    for _ in 0..600 {
        node.run(1, 1.0, 1000);
        kept *= node.excess().filter(|e| !e.is_recent_only).map_or(1.0, |e| 1.0 - e.share);
    }
    assert!((0.5..0.7).contains(&kept), "{kept}");
}

/// A core whose work costs CPU half a second after its admission. Work beyond the capacity queues up.
struct Core {
    node: Node,
    /// By [`Work`].
    admitted: [usize; 3],
    loads: std::collections::VecDeque<f64>,
    backlog_ms: f64,
    shed: f64,
}

impl Core {
    fn new() -> Self {
        let (node, loads) = (Node::new(), [0.0; 5].into());
        Self { node, admitted: [0; 3], loads, backlog_ms: 0.0, shed: 0.0 }
    }

    fn tick(&mut self, tick: usize, load: f64) {
        self.loads.push_back(load);
        let load = self.loads.pop_front().unwrap() * self.node.slowness;
        self.backlog_ms = (self.backlog_ms + (load - 1.0) * 100.0).clamp(0.0, 1000.0);
        // Bursts queue up before the mean reaches the capacity.
        let delay_ms = self.backlog_ms + 1.0 / (1.01 - load.min(1.0));
        self.node.run(1, if self.backlog_ms > 0.0 { 1.0 } else { load }, delay_ms as u64);
        self.shed += self.node.excess().map_or(0.0, |excess| excess.share);
        if tick.is_multiple_of(10) {
            let amount = Work::ALL.map(|work| self.admitted[work as usize] as f64 * cost(work));
            let unwatched = Some(self.admitted[0].saturating_sub(self.admitted[1]));
            self.node.policy.cpu.count(Census {
                cores: 1.0,
                amount: amount.iter().sum(),
                unwatched,
                is_lenient: false,
            });
        }
    }

    /// Raises the work to `wanted`, as far as it is admitted. The first requests have waited their longest at tick 30.
    fn offer(&mut self, tick: usize, work: Work, wanted: usize) {
        let (cpu, admitted) = (&mut self.node.policy.cpu, &mut self.admitted[work as usize]);
        while *admitted < wanted && cpu.take(work, tick < 30) == Verdict::Admit {
            cpu.settle(work, true);
            *admitted += 1;
        }
    }
}

#[test]
fn three_times_the_viewers_at_once_are_refused_instead_of_shed() {
    for capacity in [2500, 10_000, 50_000] {
        let mut core = Core::new();
        for tick in 1..=900 {
            core.offer(tick, Work::Viewer, 3 * capacity);
            core.tick(tick, core.admitted[2] as f64 / capacity as f64);
        }
        let share = core.admitted[2] as f64 / capacity as f64;
        assert!(share >= 0.85 && core.shed == 0.0, "{capacity}: {share}, {}", core.shed);
    }
}

/// Tasks are on time until no CPU is left, and the host is a tenth slower for ten seconds of every thirty.
#[test]
fn work_that_is_on_time_leaves_a_reserve_for_a_slower_host() {
    let mut core = Core::new();
    for tick in 1..=1200 {
        core.offer(tick, Work::Viewer, 30_000);
        let slowness = if tick > 600 && tick % 300 >= 200 { 1.1 } else { 1.0 };
        core.tick(tick, slowness * core.admitted[2] as f64 / 10_000.0);
        assert!(core.backlog_ms == 0.0, "{tick}: {:?}", core.admitted);
    }
}

/// The host is slower for one second of every ten, and for all of the second minute.
#[test]
fn reserve_covers_the_slowest_speed_that_the_host_has_shown() {
    let mut core = Core::new();
    for tick in 1..=1200 {
        core.offer(tick, Work::Viewer, 30_000);
        core.node.slowness = if tick > 600 || tick % 100 < 10 { 1.4 } else { 1.0 };
        core.tick(tick, core.admitted[2] as f64 / 10_000.0);
    }
    let share = 1.4 * core.admitted[2] as f64 / 10_000.0;
    assert!(share >= 0.85 && core.shed == 0.0, "{share}, {}", core.shed);
}

/// The other process takes a third more for ten seconds of every thirty.
#[test]
fn shared_core_keeps_a_reserve() {
    let mut core = Core::new();
    core.node.waiting = 0.4;
    for tick in 1..=900 {
        core.offer(tick, Work::Viewer, 30_000);
        let others = if tick % 300 >= 200 { 1.3 } else { 1.0 };
        core.tick(tick, others * core.admitted[2] as f64 / 10_000.0);
    }
    assert!(core.admitted[2] > 6000 && core.shed == 0.0, "{:?}, {}", core.admitted, core.shed);
}

#[test]
fn earlier_releases_keep_no_reserve_after_an_overload() {
    for is_lenient in [false, true] {
        let mut node = Node { waiting: 0.4, ..Node::new() };
        let census = Census { cores: 1.0, amount: 500.0, unwatched: None, is_lenient };
        node.policy.cpu.count(census);
        node.run(20, 1.0, 60);
        node.run(40, 0.7, 0);
        assert_eq!(node.admit(Work::Viewer) == Ok(true), is_lenient);
    }
}

/// The edge's side of a room costs twice the home's.
#[test]
fn pushes_leave_capacity_for_viewers_that_come_later() {
    for capacity in [60, 200, 1000] {
        let mut core = Core::new();
        for tick in 1..=900 {
            core.offer(tick, Work::Push, 3 * capacity);
            core.offer(tick, Work::Room, if tick > 100 { core.admitted[0] } else { 0 });
            let [pushes, rooms, _] = core.admitted;
            core.tick(tick, (pushes + 2 * rooms) as f64 / (3 * capacity) as f64);
        }
        let share = core.admitted[1] as f64 / capacity as f64;
        assert!(
            share >= 0.85 && core.shed == 0.0,
            "{capacity}: {:?}, {}",
            core.admitted,
            core.shed
        );
    }
}

#[test]
fn rooms_are_admitted_by_the_memory_they_will_take() {
    let mut node = Node::new();
    node.policy.cpu.count(Census { cores: 8.0, ..Census::default() });
    node.memory(100, Forecast::default());
    assert_eq!(node.offer(Work::Push, 100), 23, "30 MB each, up to 800");
    assert_eq!(node.admit(Work::Push), Ok(false), "an assumption refuses nothing yet");
    assert_eq!(node.policy.admit(node.now, Work::Push, false), Err(Resource::Memory));
    node.memory(110, measured(100));
    assert_eq!(node.offer(Work::Push, 100), 29, "they are smaller than assumed");
    node.memory(150, measured(640));
    assert_eq!(Work::ALL.map(|work| node.admit(work)), [Err(Resource::Memory), Ok(true), Ok(true)]);
}

#[test]
fn the_first_room_fits_a_small_limit() {
    let mut node = Node::new();
    node.policy.memory.sample(MemorySample { used: 20 * MB, limit: 48 * MB }, Forecast::default());
    assert_eq!(node.admit(Work::Room), Ok(true));
    assert_eq!(node.admit(Work::Room), Ok(false));
    node.policy.settle(Work::Room, false);
    assert_eq!(node.admit(Work::Room), Ok(true), "a room that does not exist reserves nothing");
}

#[test]
fn viewers_are_refused_for_memory_with_hysteresis() {
    let mut node = Node::new();
    for (used_mb, is_admitted) in [(890, true), (900, false), (880, false), (860, true)] {
        node.memory(used_mb, measured(0));
        assert_eq!(node.admit(Work::Viewer).is_ok(), is_admitted, "{used_mb}");
    }
}

#[test]
fn memory_is_shed_only_while_use_grows() {
    let mut node = Node::new();
    node.memory(500, measured(900));
    assert_eq!(node.excess(), None, "a forecast alone sheds nothing");
    node.memory(850, measured(850));
    assert_eq!(node.excess().map(|excess| (excess.share * 100.0).round()), Some(50.0));
    node.run(100, 0.1, 0);
    node.memory(850, measured(200));
    assert_eq!(node.excess(), None);
    node.memory(900, measured(200));
    assert!(node.excess().is_some());
}

#[test]
fn a_shed_push_cannot_return_at_once() {
    let mut node = Node::new();
    node.policy.note_shed_room(node.now, Resource::Cpu);
    assert_eq!((node.admit(Work::Push), node.admit(Work::Room)), (Err(Resource::Cpu), Ok(true)));
    node.run(100, 0.1, 0);
    assert_eq!(node.admit(Work::Push), Ok(true));
}

#[test]
fn descriptors_keep_a_reserve() {
    use Descriptor::{Last, Plentiful, Reserved, Scarce};
    let classes = [831, 832, 896, 928].map(|number| FileLimits { limit: 1024 }.classify(number));
    assert_eq!(classes, [Plentiful, Scarce, Last, Reserved]);
    let mut node = Node::new();
    for (open, verdict) in
        [(831, Ok(true)), (832, Err(Resource::Files)), (820, Err(Resource::Files)), (800, Ok(true))]
    {
        node.policy.files.sample(open);
        assert_eq!(node.admit(Work::Viewer), verdict, "{open}");
    }
}
