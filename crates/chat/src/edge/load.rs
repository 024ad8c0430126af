//! Whether this node is short of CPU or memory, and what rooms give up for it: video comes first.
//!
//! In: how late a task got its turn, how busy the process is, how much memory it has. Out: a [`LoadLevel`].
//! [`LoadHistory`] is pure; [`monitor`] reads the clock and the figures of the node's [`Admission`].

use std::sync::Arc;
use std::time::Duration;

use overload::Admission;
use tokio::time::Instant;

use super::ChatRooms;

/// Interval of measurements.
const SAMPLE_EVERY: Duration = Duration::from_millis(200);
/// A task that waits so long for its turn is on a node without enough CPU.
const LATE_TASK: Duration = Duration::from_millis(100);
/// The process is busy from this part of its CPUs on.
const CPU_LIMIT: f64 = 0.85;
/// Memory is short from this part of what the process may have.
const MEMORY_LIMIT: f64 = 0.8;
/// Load from which on joins are rejected.
const REJECT_ABOVE: f64 = 0.9;
/// Samples that are kept: ten seconds.
const SAMPLES: u32 = 50;
/// Samples without a shortage after which it is over.
const CALM_SAMPLES: u32 = 25;

/// Steps of reduced service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum LoadLevel {
    /// Full service.
    #[default]
    Normal = 0,
    /// Ticks are longer, fewer messages are shown, arrivals are not.
    Reduced = 1,
    /// Joins are rejected, too.
    Rejecting = 2,
}

/// One measurement of the node.
#[derive(Debug, Clone, Copy, Default)]
struct LoadSample {
    late: Duration,
    /// Parts of the CPUs and of the memory in use.
    busy: f64,
    memory: f64,
}

/// The last samples.
#[derive(Debug, Default)]
struct LoadHistory {
    /// A bit a sample, the newest lowest: whether the node was short.
    short: u64,
    /// The same for tasks that were late.
    late: u64,
}

impl LoadHistory {
    fn take(&mut self, sample: LoadSample) -> LoadLevel {
        let is_late = sample.late >= LATE_TASK;
        let is_short = is_late || sample.busy > CPU_LIMIT || sample.memory > MEMORY_LIMIT;
        let kept = (1 << SAMPLES) - 1;
        self.short = (self.short << 1 | u64::from(is_short)) & kept;
        self.late = (self.late << 1 | u64::from(is_late)) & kept;
        // One late task happens; half of them, although rooms save already, is too much.
        if sample.memory > REJECT_ABOVE || self.late.count_ones() > SAMPLES / 2 {
            return LoadLevel::Rejecting;
        }
        match self.short & ((1 << CALM_SAMPLES) - 1) {
            0 => LoadLevel::Normal,
            _ => LoadLevel::Reduced,
        }
    }
}

/// Samples the node until it drains.
pub(super) async fn monitor(shared: Arc<ChatRooms>, admission: Admission) {
    let mut history = LoadHistory::default();
    loop {
        let due = Instant::now() + SAMPLE_EVERY;
        tokio::select! {
            () = shared.drain.cancelled() => return,
            () = tokio::time::sleep_until(due) => {}
        }
        let (busy, memory) = (admission.cpu_usage(), admission.memory_usage());
        shared.set_load_level(history.take(LoadSample { late: due.elapsed(), busy, memory }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_level_falls_after_calm_samples() {
        let mut history = LoadHistory::default();
        let late = LoadSample { late: LATE_TASK, ..LoadSample::default() };
        assert_eq!(history.take(LoadSample::default()), LoadLevel::Normal);
        assert_eq!(history.take(late), LoadLevel::Reduced);
        let mut calm = 0;
        while history.take(LoadSample::default()) == LoadLevel::Reduced {
            calm += 1;
        }
        assert_eq!(calm, CALM_SAMPLES - 1);
        for sample in
            [LoadSample { busy: 0.9, ..late }, LoadSample { memory: 0.85, ..LoadSample::default() }]
        {
            assert_eq!(history.take(sample), LoadLevel::Reduced);
        }
    }

    #[test]
    fn joins_are_rejected_under_lasting_load() {
        let mut history = LoadHistory::default();
        let late = LoadSample { late: LATE_TASK, ..LoadSample::default() };
        let until = (0..SAMPLES).position(|_| history.take(late) == LoadLevel::Rejecting);
        assert_eq!(until, Some(SAMPLES as usize / 2));
        while history.take(LoadSample::default()) == LoadLevel::Rejecting {}
        assert_eq!(history.take(late), LoadLevel::Reduced, "one late task closes nothing");
        let full = LoadSample { memory: 0.95, ..LoadSample::default() };
        assert_eq!(history.take(full), LoadLevel::Rejecting);
    }
}
