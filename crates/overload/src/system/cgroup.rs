//! CPU and memory limits of the process's control group and its ancestors, in versions 1 and 2.
//!
//! In: `/proc/self/cgroup`, `/proc/self/mountinfo` (proc(5)) and the files of the groups. Out: the tightest limits.

use std::path::{Path, PathBuf};

use super::{field, read};

/// Version 1 writes "no limit" as a number above this.
const UNLIMITED: u64 = 1 << 60;

/// The directories of the groups, the process's own first.
#[derive(Debug)]
pub(super) struct Cgroups {
    cpu: Vec<PathBuf>,
    memory: Vec<PathBuf>,
}

impl Cgroups {
    pub(super) fn find(cgroup: &str, mountinfo: &str) -> Self {
        // A controller that version 1 has mounted is absent from version 2.
        let find = |controller| {
            directories(cgroup, mountinfo, Some(controller))
                .or_else(|| directories(cgroup, mountinfo, None))
                .unwrap_or_default()
        };
        Self { cpu: find("cpu"), memory: find("memory") }
    }

    /// The lowest quota, in CPUs.
    pub(super) fn cpu_quota(&self) -> Option<f64> {
        let quota = |group: &PathBuf| {
            let max = read(group.join("cpu.max"));
            let (quota, period) = match max.trim().split_once(' ') {
                Some((quota, period)) => (quota.parse::<u64>().ok()?, period.parse().ok()?),
                None => (number(group, "cpu.cfs_quota_us")?, number(group, "cpu.cfs_period_us")?),
            };
            (quota > 0 && period > 0).then(|| quota as f64 / period as f64)
        };
        self.cpu.iter().filter_map(quota).reduce(f64::min)
    }

    /// The fewest bytes that a group has left. Caches that the kernel can drop count as free.
    pub(super) fn free_memory(&self) -> Option<u64> {
        const RECLAIMABLE_V1: &[&str] = &["total_active_file", "total_inactive_file"];
        const RECLAIMABLE_V2: &[&str] = &["active_file", "inactive_file", "slab_reclaimable"];
        let free = |group: &PathBuf| {
            let limits = ["memory.max", "memory.high", "memory.limit_in_bytes"];
            let limit = limits.into_iter().filter_map(|file| number(group, file)).min()?;
            let (usage, reclaimable) = match number(group, "memory.current") {
                Some(usage) => (usage, RECLAIMABLE_V2),
                None => (number(group, "memory.usage_in_bytes")?, RECLAIMABLE_V1),
            };
            let stat = read(group.join("memory.stat"));
            let reclaimable = reclaimable.iter().map(|name| field(&stat, name));
            Some(limit.saturating_sub(usage.saturating_sub(reclaimable.flatten().sum())))
        };
        self.memory.iter().filter_map(free).min()
    }
}

/// The directories of the process's group and of its visible ancestors, for a controller of version 1 or for version 2.
fn directories(cgroup: &str, mountinfo: &str, controller: Option<&str>) -> Option<Vec<PathBuf>> {
    let has = |list: &str, name: &str| list.split(',').any(|item| item == name);
    let own = cgroup.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        has(controllers, controller.unwrap_or_default()).then_some(Path::new(path))
    })?;
    mountinfo.lines().find_map(|line| {
        let (mount, filesystem) = line.split_once(" - ")?;
        let mut filesystem = filesystem.split(' ');
        let is_wanted = match (filesystem.next()?, controller) {
            ("cgroup", Some(controller)) => has(filesystem.nth(1)?, controller),
            (kind, None) => kind == "cgroup2",
            _ => false,
        };
        let mut mount = mount.split(' ').skip(3);
        let (root, mount_point) = (unescape(mount.next()?), unescape(mount.next()?));
        // In a container the root of the mount may be the container's group.
        let below = own.strip_prefix(root).ok().filter(|_| is_wanted)?;
        Some(below.ancestors().map(|group| mount_point.join(group)).collect())
    })
}

/// The characters that `mountinfo` writes in octal. systemd's names of groups often contain a backslash.
const ESCAPES: [(&str, &str); 4] =
    [("\\", r"\134"), (" ", r"\040"), ("\t", r"\011"), ("\n", r"\012")];

fn unescape(path: &str) -> PathBuf {
    // The backslash is restored last, so that it starts no other escape.
    ESCAPES
        .iter()
        .rfold(path.to_owned(), |path, (plain, escaped)| path.replace(escaped, plain))
        .into()
}

/// The number in a file; none if that says "no limit" or is missing.
fn number(group: &Path, file: &str) -> Option<u64> {
    read(group.join(file)).trim().parse().ok().filter(|number| *number < UNLIMITED)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limits of a process in `cgroup`, with `files` below the directory that `mountinfo` calls `@`.
    fn limits(cgroup: &str, mountinfo: &str, files: &[(&str, &str)]) -> (Option<f64>, Option<u64>) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{text}\n")).unwrap();
        }
        let folder = root.path().to_str().unwrap().to_owned();
        let folder =
            ESCAPES.iter().fold(folder, |path, (plain, escaped)| path.replace(plain, escaped));
        let groups = Cgroups::find(cgroup, &mountinfo.replace('@', &folder));
        (groups.cpu_quota(), groups.free_memory())
    }

    const V2: &str =
        "24 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 24 0:26 / @ rw shared:4 - cgroup2 cgroup2 rw";

    #[test]
    fn ancestors_limit_a_service() {
        let files = [
            ("a.slice/t.service/cpu.max", "max 100000"),
            ("a.slice/t.service/memory.max", "1000"),
            ("a.slice/t.service/memory.current", "100"),
            ("a.slice/cpu.max", "150000 100000"),
            ("a.slice/memory.max", "max"),
            ("a.slice/memory.high", "2000"),
            ("a.slice/memory.current", "1700"),
        ];
        assert_eq!(limits("0::/a.slice/t.service\n", V2, &files), (Some(1.5), Some(300)));
        assert_eq!(limits("0::/b.slice\n", V2, &files), (None, None));
    }

    #[test]
    fn paths_of_mounts_are_unescaped() {
        let mountinfo = r"30 24 0:26 /a\134x2db.scope @/c\040d\134040 rw - cgroup2 cgroup2 rw";
        let files = [(r"c d\040/cpu.max", "50000 100000")];
        assert_eq!(limits(r"0::/a\x2db.scope", mountinfo, &files), (Some(0.5), None));
    }

    #[test]
    fn page_cache_is_free() {
        let stat =
            "anon 200\nfile 790\nshmem 90\ninactive_file 300\nactive_file 400\nslab_reclaimable 10";
        let files = [("memory.max", "1000"), ("memory.current", "1000"), ("memory.stat", stat)];
        assert_eq!(limits("0::/\n", V2, &files), (None, Some(710)));
    }

    #[test]
    fn version_1_in_a_container() {
        let cgroup = "5:cpuset:/\n4:memory:/docker/c1/job\n2:cpu,cpuacct:/docker/c1\n0::/\n";
        let mountinfo = "1 0 0:1 / @/unified rw - cgroup2 cgroup2 rw\n\
                         2 0 0:2 / @/cpuset rw - cgroup cgroup rw,cpuset\n\
                         3 0 0:3 /docker/c1 @/cpu rw - cgroup cgroup rw,cpu,cpuacct\n\
                         4 0 0:4 /docker/c1 @/memory rw - cgroup cgroup rw,memory";
        let files = [
            ("cpu/cpu.cfs_quota_us", "50000"),
            ("cpu/cpu.cfs_period_us", "100000"),
            ("memory/job/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/memory.limit_in_bytes", "1000"),
            ("memory/memory.usage_in_bytes", "900"),
            ("memory/memory.stat", "active_file 1\ntotal_active_file 100\ntotal_inactive_file 200"),
        ];
        assert_eq!(limits(cgroup, mountinfo, &files), (Some(0.5), Some(400)));
    }
}
