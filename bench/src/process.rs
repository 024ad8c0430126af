//! Cost of processes: the server's CPU and memory, and our own.
//!
//! In: process ids. Out: CPU-seconds, resident bytes, and how long our own threads waited for a core. Linux only,
//! as is the server's own accounting.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::time::{clock_getcpuclockid, clock_gettime};
use nix::unistd::Pid;

/// Resources that a process has used so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// User and system time.
    pub(crate) cpu: Duration,
    /// Resident memory in bytes.
    pub(crate) rss: u64,
}

/// Resources that our own threads have used so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct OwnUsage {
    /// Time on a core, of the thread that used most.
    pub(crate) busiest: Duration,
    /// Time on a core, of all threads.
    pub(crate) cpu: Duration,
    /// Time ready to run while something else had the core, of all threads.
    pub(crate) waited: Duration,
}

/// The usage of `pid`.
///
/// # Errors
/// When there is no such process.
pub(crate) fn usage(pid: u32) -> Result<Usage> {
    let gone = || format!("process {pid} is not there");
    let status = fs::read_to_string(format!("/proc/{pid}/status")).with_context(gone)?;
    // The times in /proc have steps of 10 ms, too coarse for short turns.
    let clock = clock_getcpuclockid(Pid::from_raw(pid.cast_signed()));
    let cpu = clock.and_then(clock_gettime).with_context(gone)?.into();
    Ok(Usage { cpu, rss: resident_bytes(&status).unwrap_or(0) })
}

/// The name of `pid` as the kernel keeps it.
#[must_use]
pub(crate) fn name(pid: u32) -> String {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    name.trim().to_owned()
}

/// A process whose parent is `pid`.
#[must_use]
pub(crate) fn child_of(pid: u32) -> Option<u32> {
    let processes = fs::read_dir("/proc").ok()?.flatten();
    let numbers = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    numbers.into_iter().find(|child| {
        let stat = fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
        // proc(5): the parent is the second field behind the name.
        let parent = stat.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(1));
        parent.is_some_and(|parent| parent.parse() == Ok(pid))
    })
}

/// Our own usage; nothing where the kernel keeps no scheduler statistics.
#[must_use]
pub(crate) fn own_usage() -> OwnUsage {
    let mut own = OwnUsage::default();
    let Ok(tasks) = fs::read_dir("/proc/self/task") else { return own };
    for task in tasks.flatten() {
        let Ok(text) = fs::read_to_string(task.path().join("schedstat")) else { continue };
        // proc(5): time on the CPU and time waiting on a runqueue, in nanoseconds.
        let mut numbers = text.split_whitespace().map_while(|n| n.parse().ok());
        let ran = Duration::from_nanos(numbers.next().unwrap_or_default());
        own.cpu += ran;
        own.busiest = own.busiest.max(ran);
        own.waited += Duration::from_nanos(numbers.next().unwrap_or_default());
    }
    own
}

/// The idle time of each core since boot, in seconds.
pub(crate) fn idle_times() -> BTreeMap<usize, f64> {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
    stat.lines()
        .filter_map(idle_ticks)
        .map(|(core, ticks)| (core, ticks as f64 / ticks_per_second))
        .collect()
}

/// The core of a line of `/proc/stat`, and the sum of its `idle` and `iowait` (proc(5)).
fn idle_ticks(line: &str) -> Option<(usize, u64)> {
    let mut fields = line.strip_prefix("cpu")?.split(' ');
    let core = fields.next()?.parse().ok()?;
    Some((core, fields.skip(3).take(2).flat_map(str::parse::<u64>).sum()))
}

/// The one-minute load of the machine.
#[must_use]
pub(crate) fn load() -> Option<f64> {
    let text = fs::read_to_string("/proc/loadavg").ok()?;
    text.split(' ').next()?.parse().ok()
}

fn resident_bytes(status: &str) -> Option<u64> {
    let rss = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(rss.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_is_read_for_single_cores() {
        assert_eq!(idle_ticks("cpu12 1 2 4 8 16 32 64"), Some((12, 24)));
        assert_eq!(idle_ticks("cpu  1 2 4 8 16 32 64"), None);
    }

    #[test]
    fn resident_memory_is_in_bytes() {
        assert_eq!(resident_bytes("Name:\tx\nVmRSS:\t    2048 kB\n"), Some(2 * 1024 * 1024));
    }

    #[test]
    fn this_process_is_there() {
        let own = usage(std::process::id()).unwrap();
        assert!(own.rss > 0);
        assert!(usage(std::process::id()).unwrap().cpu > own.cpu, "even this took time");
        assert!(!name(std::process::id()).is_empty());
        assert!(usage(u32::MAX).is_err());
    }
}
