//! Free memory of the machine, or of the process's control group (version 1 or 2) if the group has
//! less.

use std::path::Path;
use std::{fs, io};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Returns the memory that this process can still use. `max_bytes` is 0 without a limit of its own.
pub(crate) fn free_within(max_bytes: u64) -> io::Result<u64> {
    if max_bytes == 0 {
        return free_bytes();
    }
    let used = field(&fs::read_to_string("/proc/self/status")?, "RssAnon:");
    let used = used.ok_or(io::ErrorKind::InvalidData)?.saturating_mul(1 << 10);
    Ok(free_bytes()?.min(max_bytes.saturating_sub(used)))
}

fn free_bytes() -> io::Result<u64> {
    let machine = field(&fs::read_to_string("/proc/meminfo")?, "MemAvailable:");
    let machine = machine.ok_or(io::ErrorKind::InvalidData)?.saturating_mul(1 << 10);
    let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    Ok(free_in_groups(&memberships, Path::new(CGROUP_ROOT))
        .map_or(machine, |group| group.min(machine)))
}

/// Returns the least free memory of the process's control groups, or `None` if none has a limit.
/// `memberships` has the format of `/proc/self/cgroup`.
fn free_in_groups(memberships: &str, mounted: &Path) -> Option<u64> {
    let frees = memberships.lines().flat_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let (controllers, path) = (parts.next().unwrap_or("?"), parts.next().unwrap_or_default());
        let (root, files) = match controllers {
            "" => (mounted.to_owned(), &VERSION_2),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (mounted.join("memory"), &VERSION_1)
            }
            _ => return Vec::new(),
        };
        // Limits of parent groups apply, too. In a container, `path` may be a path on the host, and
        // only the root group exists.
        let group = root.join(path.trim_start_matches('/'));
        let groups = group.ancestors().take_while(|group| group.starts_with(&root));
        groups.filter_map(|group| files.free_in(group)).collect()
    });
    frees.min()
}

/// Names of the files that describe the memory of a control group.
struct Files {
    /// The lowest one counts. Above `memory.high`, the kernel slows the processes down.
    limits: &'static [&'static str],
    used: &'static str,
    /// Fields of `memory.stat` with memory that the kernel can reclaim.
    caches: [&'static str; 2],
}

const VERSION_1: Files = Files {
    limits: &["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    caches: ["total_active_file", "total_inactive_file"],
};
const VERSION_2: Files = Files {
    limits: &["memory.max", "memory.high"],
    used: "memory.current",
    caches: ["active_file", "inactive_file"],
};

impl Files {
    /// Returns the free memory of a control group, or `None` if it has no limit.
    fn free_in(&self, group: &Path) -> Option<u64> {
        let read = |name: &str| fs::read_to_string(group.join(name)).ok();
        let number = |name| read(name)?.trim().parse::<u64>().ok();
        let limit = self.limits.iter().copied().filter_map(number).min()?;
        let used = number(self.used)?;
        let stat = read("memory.stat").unwrap_or_default();
        let caches: u64 = self.caches.iter().filter_map(|name| field(&stat, name)).sum();
        Some(limit.saturating_sub(used.saturating_sub(caches)))
    }
}

/// Returns the number in the first line that begins with `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| (words.next() == Some(name)).then(|| words.next()?.parse().ok())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a directory with the files of control groups.
    fn cgroups(files: &[(&str, &str)]) -> tempfile::TempDir {
        let mounted = tempfile::tempdir().expect("the directory can be created");
        for (path, text) in files {
            let path = mounted.path().join(path);
            let group = path.parent().expect("each file is in a directory");
            fs::create_dir_all(group).expect("the directory can be created");
            fs::write(path, text).expect("the file can be written");
        }
        mounted
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn free_memory_is_readable() {
        assert!(free_bytes().expect("/proc/meminfo exists") > 0);
    }

    #[test]
    fn the_group_with_the_least_free_memory_counts_without_its_caches() {
        let mounted = cgroups(&[
            ("a.slice/memory.max", "1000\n"),
            ("a.slice/memory.current", "700\n"),
            ("a.slice/memory.stat", "anon 400\nactive_file 200\ninactive_file 50\nfile 250\n"),
            ("a.slice/ferry/memory.max", "max\n"),
            ("a.slice/ferry/memory.current", "600\n"),
        ]);
        assert_eq!(free_in_groups("0::/a.slice/ferry\n", mounted.path()), Some(550));
        assert_eq!(free_in_groups("0::/elsewhere\n", mounted.path()), None);
    }

    #[test]
    fn control_groups_of_version_1_in_a_container_are_supported() {
        let mounted = cgroups(&[
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("memory/memory.usage_in_bytes", "900\n"),
            ("memory/memory.stat", "inactive_file 7\ntotal_inactive_file 100\n"),
        ]);
        let memberships = "5:cpu,memory:/docker/1234\n1:name=systemd:/\n0::/\n";
        assert_eq!(free_in_groups(memberships, mounted.path()), Some(200));
    }

    #[test]
    fn the_limit_at_which_the_kernel_throttles_counts_too() {
        for (max, high) in [("1000", "max"), ("max", "1000"), ("2000", "1000"), ("1000", "2000")] {
            let mounted =
                cgroups(&[("memory.max", max), ("memory.high", high), ("memory.current", "700")]);
            assert_eq!(free_in_groups("0::/\n", mounted.path()), Some(300), "{max} {high}");
        }
    }
}
