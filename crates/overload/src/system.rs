//! The limits of this process and its use of them, from the kernel.
//!
//! In: `/proc`, resource limits, the affinity mask and [`cgroup`]s. Out: plain figures. What cannot be read counts as
//! unlimited.

mod cgroup;

use std::fs;
use std::hash::{DefaultHasher, Hasher as _};
use std::hint::black_box;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use self::cgroup::Cgroups;
use crate::policy::files::FileLimits;
use crate::policy::memory::MemorySample;

/// The highest soft file limit that is requested: the usual `fs.nr_open`.
const MAX_FILES: u64 = 1 << 20;
/// Stack that each thread maps, which counts against `RLIMIT_DATA` although little of it is resident.
const STACK_BYTES: u64 = 2 << 20;
/// Address space that the allocator needs for its resident memory; resource limits count the former.
const MAPPED_PERCENT: u64 = 160;

/// Raises the soft limit of open files to the hard limit, and returns the limit in force.
pub fn raise_file_limit() -> FileLimits {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(MAX_FILES).min(MAX_FILES);
    if current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
    {
        tracing::warn!(%error, wanted, "file limit not raised");
    }
    file_limits()
}

pub(crate) fn file_limits() -> FileLimits {
    getrlimit(Resource::Nofile).current.map_or(FileLimits::UNLIMITED, |limit| FileLimits { limit })
}

/// The number of open files. Linux reports it since 6.2; before, the files are counted only if they can be many.
pub(crate) fn open_files(limits: FileLimits) -> u64 {
    const FILES: &str = "/proc/self/fd";
    if let Some(open) = fs::metadata(FILES).ok().map(|files| files.len()).filter(|open| *open > 0) {
        return open;
    }
    match field(&read("/proc/self/status"), "FDSize:") {
        Some(slots) if slots < limits.for_new_work() / 2 => slots,
        _ => fs::read_dir(FILES).map_or(0, |files| files.count() as u64),
    }
}

/// CPU time of this process so far.
pub(crate) fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Time so far for which the threads of this process were ready to run and had no CPU. Threads that have ended are
/// missing from it.
pub(crate) fn cpu_wait() -> Duration {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let wait_ns = |thread: fs::DirEntry| {
        read(thread.path().join("schedstat")).split(' ').nth(1)?.parse::<u64>().ok()
    };
    Duration::from_nanos(threads.filter_map(wait_ns).sum())
}

/// Duration of a fixed computation, a few microseconds. It slows down with the host about as much as serving does.
pub(crate) fn reference_time() -> Duration {
    let once = |_| {
        let (began, mut hasher) = (Instant::now(), DefaultHasher::new());
        hasher.write(black_box(&[0; 8192]));
        black_box(hasher.finish());
        began.elapsed()
    };
    // The first run warms the caches, and any may be interrupted.
    (0..3).map(once).min().unwrap_or_default()
}

/// The places where the limits of this process are found.
#[derive(Debug)]
pub(crate) struct System {
    cgroups: Cgroups,
    /// Worker threads of the runtime, which cannot use CPUs that are added later.
    workers: usize,
}

impl System {
    /// Must be called within the runtime.
    pub(crate) fn of_this_process() -> Self {
        Self {
            cgroups: Cgroups::find(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo")),
            workers: tokio::runtime::Handle::current().metrics().num_workers(),
        }
    }

    /// The CPUs that the runtime can use; a quota may allow a fraction.
    pub(crate) fn cores(&self) -> f64 {
        let allowed = rustix::thread::sched_getaffinity(None).map(|cpus| cpus.count() as usize);
        let cores = allowed.unwrap_or(self.workers).clamp(1, self.workers) as f64;
        self.cgroups.cpu_quota().map_or(cores, |quota| quota.min(cores))
    }

    pub(crate) fn memory(&self) -> MemorySample {
        let limits = [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current);
        let (status, meminfo) = (read("/proc/self/status"), read("/proc/meminfo"));
        memory(&status, &meminfo, self.cgroups.free_memory(), limits)
    }
}

/// The memory of a process with this `status`. Memory that other processes use lowers its limit; it is not its use.
fn memory(
    status: &str,
    meminfo: &str,
    cgroup_free: Option<u64>,
    [data_limit, address_limit]: [Option<u64>; 2],
) -> MemorySample {
    let bytes = |name| field(status, name).unwrap_or(0) * 1024;
    let used = bytes("RssAnon:") + bytes("RssShmem:");
    // `VmData` alone does not tell what is left: the allocator maps whole arenas ahead of their use.
    let stacks = field(status, "Threads:").unwrap_or(0) * STACK_BYTES;
    let data = bytes("VmData:").min(bytes("RssAnon:") * MAPPED_PERCENT / 100 + stacks);
    let usable = |unmapped: u64| unmapped.saturating_mul(100) / MAPPED_PERCENT;
    let other_mappings = bytes("VmSize:").saturating_sub(bytes("VmData:"));
    let free = [
        field(meminfo, "MemAvailable:").map(|kib| kib * 1024),
        cgroup_free,
        data_limit.map(|limit| usable(limit.saturating_sub(data))),
        address_limit.map(|limit| usable(limit.saturating_sub(data + other_mappings))),
    ];
    let limit = free.into_iter().flatten().min().map_or(0, |free| used.saturating_add(free));
    MemorySample { used, limit }
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// The number after `name` in a file with one field a line.
fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next() == Some(name)).then(|| words.next()?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn tightest_limit_counts() {
        let status = "VmSize:\t 1331200 kB\nVmData:\t 1228800 kB\nRssAnon:\t 92160 kB\n\
                      RssFile:\t 999999 kB\nRssShmem:\t 10240 kB\nThreads:\t5\n";
        let meminfo = "MemTotal: 9999999 kB\nMemFree: 1 kB\nMemAvailable: 921600 kB\n";
        for (cgroup_free, limits, limit_mib) in [
            (None, [None, None], 1000),
            (Some(28 * MIB), [None, None], 128),
            (Some(5000 * MIB), [Some(314 * MIB), None], 200),
            (None, [Some(314 * MIB), Some(334 * MIB)], 150),
            (None, [Some(MIB), None], 100),
        ] {
            let expected = MemorySample { used: 100 * MIB, limit: limit_mib * MIB };
            assert_eq!(memory(status, meminfo, cgroup_free, limits), expected);
        }
        assert_eq!(memory("", "", None, [None, None]).limit, 0);
    }

    #[test]
    fn threads_on_one_cpu_wait_for_each_other() {
        use std::sync::atomic::{AtomicBool, Ordering};

        use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};

        let mut one = CpuSet::new();
        one.set(sched_getcpu());
        sched_setaffinity(None, &one).unwrap();
        // Other tests share this process: they add to its CPU time, and their waits vanish when their threads end.
        let own_time = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
        let (began, is_done) = (own_time(), AtomicBool::new(false));
        let waited = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
            let (mut waited, mut last) = (Duration::ZERO, cpu_wait());
            while own_time() < began + Duration::from_millis(100) {
                let now = cpu_wait();
                waited += now.saturating_sub(std::mem::replace(&mut last, now));
            }
            is_done.store(true, Ordering::Relaxed);
            waited
        });
        assert!(waited > Duration::from_millis(50), "{waited:?}");
    }

    #[tokio::test]
    async fn this_process_is_measured() {
        let system = System::of_this_process();
        let MemorySample { used, limit } = system.memory();
        assert!(0 < used && used < limit, "{used} of {limit}");
        assert!(system.cores() > 0.0 && open_files(file_limits()) >= 3);
    }
}
