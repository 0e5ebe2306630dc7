//! Disk space and the memory limit of the node's container, which are sampled because reading them does I/O.

use std::path::Path;

use super::memory::total_system_bytes;
use crate::wal::Log;

/// One sample, in bytes. What is unknown or unlimited is 0.
#[derive(Clone, Copy, Default)]
pub struct Resources {
    pub disk_total: u64,
    pub disk_free: u64,
    /// Disk space by which the write-ahead log can grow before writes are refused.
    pub disk_headroom: u64,
    /// Limit of the process' cgroup, if that is below the memory of the machine.
    pub memory_limit: u64,
}

impl Resources {
    pub fn read(log: &Log) -> Self {
        let space = log.space().ok().filter(|it| it.total < u64::MAX);
        Resources {
            disk_total: space.map_or(0, |it| it.total),
            disk_free: space.map_or(0, |it| it.free),
            disk_headroom: space.and(log.headroom().ok()).unwrap_or(0),
            memory_limit: container_memory().unwrap_or(0),
        }
    }
}

/// Returns the memory of the process' container, or else of the machine, in bytes.
pub fn usable_memory() -> u64 {
    container_memory().unwrap_or_else(total_system_bytes)
}

/// Returns the memory limit of the process' cgroup, if that is below the memory of the machine.
pub fn container_memory() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    memory_limit(&groups, Path::new("/sys/fs/cgroup")).filter(|it| *it < total_system_bytes())
}

/// Returns the lowest memory limit of a process' cgroups and their ancestors (cgroups(7), versions 1 and 2). A container
/// may have its own group mounted as the root, which the last ancestor covers.
fn memory_limit(groups: &str, mount: &Path) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let file = match controllers {
            "" => "memory.max",
            _ if controllers.split(',').any(|it| it == "memory") => "memory.limit_in_bytes",
            _ => return None,
        };
        let limit = |group: &Path| {
            let text = std::fs::read_to_string(mount.join(controllers).join(group).join(file));
            text.ok()?.trim().parse::<u64>().ok()
        };
        Path::new(group).ancestors().filter_map(limit).min()
    };
    groups.lines().filter_map(of_line).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_above_a_process_counts() {
        let mount = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("pod/memory.max", "700\n"),
            ("pod/one/memory.max", "max\n"),
            ("pod/two/memory.max", "300\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
        ] {
            let path = mount.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        for (groups, limit) in [
            ("0::/pod/one\n", Some(700)),
            ("0::/pod/two\n", Some(300)),
            ("0::/\n", None),
            ("5:cpu:/pod\n4:memory:/outside/the/mount\n0::/\n", Some(500)),
        ] {
            assert_eq!(memory_limit(groups, mount.path()), limit, "{groups}");
        }
    }
}
