//! The cores and the memory that this process may use. Every limit that follows the size of the machine starts here.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// What the machine offers this process, or its control group (cgroup) if that allows less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resources {
    /// At least 1. Follows the CPU affinity and the cgroup's CPU quota.
    pub cores: usize,
    /// 0 if the system does not say, so that every limit takes its smallest value.
    pub memory_bytes: u64,
}

impl Resources {
    /// Read once, so that all limits of a process agree. A changed cgroup limit takes effect at the next start.
    pub fn detect() -> Self {
        static DETECTED: LazyLock<Resources> = LazyLock::new(|| Resources {
            cores: std::thread::available_parallelism().map_or(1, NonZeroUsize::get),
            memory_bytes: memory_bytes(&|path| std::fs::read_to_string(path).ok()),
        });
        *DETECTED
    }

    /// The cores for which there is so much memory each. What a process keeps for each core follows this count, because a small
    /// container often sees all cores of a large machine.
    pub fn cores_with(self, bytes_each: u64) -> usize {
        usize::try_from(self.memory_bytes / bytes_each).map_or(self.cores, |backed| backed.min(self.cores))
    }
}

/// The lowest of the machine's memory and the limits of this process's cgroup and of its parents.
fn memory_bytes(read: &dyn Fn(&Path) -> Option<String>) -> u64 {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let machine = text("/proc/meminfo").lines().find_map(|line| {
        let kib: u64 = line.strip_prefix("MemTotal:")?.trim().strip_suffix("kB")?.trim().parse().ok()?;
        kib.checked_mul(1024)
    });
    let files = limit_files(&text("/proc/self/cgroup"), &text("/proc/self/mountinfo"));
    // No limit is "max" in cgroup v2, and nearly 2^63 in v1.
    let limits = files.iter().filter_map(|file| read(file)?.trim().parse::<u64>().ok());
    limits.filter(|limit| *limit < 1 << 62).chain(machine).min().unwrap_or(0)
}

/// The files that may hold a memory limit for this process. See cgroups(7), and proc(5) for `mountinfo`.
fn limit_files(groups: &str, mounts: &str) -> Vec<PathBuf> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let mut files = Vec::new();
    for mount in mounts.lines() {
        let Some((location, filesystem)) = mount.split_once(" - ") else { continue };
        let (location, filesystem): (Vec<_>, Vec<_>) =
            (location.split(' ').collect(), filesystem.split(' ').collect());
        let ([_, _, _, root, mount_point, ..], [kind, _, options]) = (&location[..], &filesystem[..]) else {
            continue;
        };
        let (is_v2, names) = match *kind {
            // Above `memory.high` the kernel throttles a process, which is no better than ending it.
            "cgroup2" => (true, ["memory.max", "memory.high"].as_slice()),
            "cgroup" if has_memory(options) => (false, ["memory.limit_in_bytes"].as_slice()),
            _ => continue,
        };
        let group = groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            if is_v2 { controllers.is_empty() } else { has_memory(controllers) }.then_some(path)
        });
        // A container without a cgroup namespace sees its full path, but only its own part of the tree is mounted.
        let root = unescape(root);
        let Some(group) = group.and_then(|path| Path::new(path).strip_prefix(&root).ok()) else { continue };
        for folder in group.ancestors() {
            files.extend(names.iter().map(|name| unescape(mount_point).join(folder).join(name)));
        }
    }
    files
}

/// `mountinfo` writes spaces and backslashes in octal. The names of systemd's units have backslashes.
fn unescape(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\134", "\\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;
    const MEMINFO: (&str, &str) =
        ("/proc/meminfo", "MemTotal:       268435456 kB\nMemFree:         1024 kB\n");
    const V2: &str = "35 24 0:30 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1: &str = "37 36 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      40 36 0:36 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                      46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";

    /// `limits` are named from /sys/fs/cgroup, on a machine of 256 GiB.
    #[track_caller]
    fn check(groups: &str, mounts: &str, limits: &[(&str, &str)], expected: u64) {
        let proc = [MEMINFO, ("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)];
        let read = |path: &Path| {
            let mut files = proc.iter().chain(limits);
            let found = files.find(|(name, _)| Path::new("/sys/fs/cgroup").join(name) == path);
            found.map(|(_, text)| format!("{text}\n"))
        };
        assert_eq!(memory_bytes(&read), expected);
    }

    #[test]
    fn without_a_lower_limit_the_machine_counts() {
        check("", "", &[], 256 * GIB);
        check("0::/a", V2, &[("a/memory.max", "max"), ("a/memory.high", "max")], 256 * GIB);
        check("0::/a", V2, &[("a/memory.max", "1099511627776")], 256 * GIB);
        check("4:memory:/", V1, &[("memory/memory.limit_in_bytes", "9223372036854771712")], 256 * GIB);
        check("0::/a", V2, &[("b/memory.max", "1073741824"), ("a/b/memory.max", "1073741824")], 256 * GIB);
    }

    #[test]
    fn the_lowest_limit_of_the_group_and_its_parents_counts() {
        check("0::/a/b", V2, &[("a/b/memory.max", "4294967296"), ("a/memory.max", "1073741824")], GIB);
        check("0::/a/b", V2, &[("a/b/memory.max", "4294967296"), ("a/b/memory.high", "2147483648")], 2 * GIB);
        let parent = [("memory/a/memory.limit_in_bytes", "1073741824"), ("cpu/c/memory.limit_in_bytes", "1")];
        check("1:cpu:/c\n4:memory:/a/b\n0::/", V1, &parent, GIB);
    }

    #[test]
    fn a_container_finds_its_limit_with_and_without_a_cgroup_namespace() {
        check("0::/", V2, &[("memory.max", "536870912")], GIB / 2);
        let own_part = "40 36 0:36 /m/a\\134x2db /sys/fs/cgroup/memory ro master:1 - cgroup cgroup rw,memory";
        check("4:memory:/m/a\\x2db", own_part, &[("memory/memory.limit_in_bytes", "536870912")], GIB / 2);
    }

    #[test]
    fn what_cannot_be_read_is_unknown() {
        assert_eq!(memory_bytes(&|_| None), 0);
        assert_eq!(memory_bytes(&|_| Some("MemTotal: lots\n - \n::".into())), 0);
    }
}
