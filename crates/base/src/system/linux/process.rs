//! Facts about the process and the machine, from `/proc` and `/sys`.

use std::fs::read_to_string;
use std::path::Path;

use crate::system::Resident;
use crate::system::processor::Times;

/// Returns the id of the machine's current boot.
pub fn boot_id() -> Option<String> {
    let text = read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// Returns the physical memory of the process: the second and third number of `statm`, in pages (proc_pid_statm(5)).
pub fn resident_memory() -> Option<Resident> {
    let text = read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split_ascii_whitespace().skip(1);
    let mut bytes = || Some(pages.next()?.parse::<usize>().ok()? * rustix::param::page_size());
    Some(Resident {
        total: bytes()?,
        files: bytes()?,
    })
}

/// Reads fields 14 and 15 of the main thread's `stat` (proc_pid_stat(5)).
pub(super) fn main_thread_times() -> Option<Times> {
    let text = read_to_string(format!("/proc/self/task/{}/stat", std::process::id())).ok()?;
    // The second field is the command's name in parentheses, which may itself contain spaces and parentheses.
    let (_, rest) = text.rsplit_once(')')?;
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let mut fields = rest.split_ascii_whitespace().skip(11);
    let mut seconds = || Some(fields.next()?.parse::<i64>().ok()? as f64 / ticks);
    Some(Times {
        user: seconds()?,
        system: seconds()?,
    })
}

pub(super) fn memory_limit() -> Option<u64> {
    let groups = read_to_string("/proc/self/cgroup").ok()?;
    lowest_limit(&groups, Path::new("/sys/fs/cgroup"))
}

/// Returns the lowest memory limit of a process' cgroups and their ancestors (cgroups(7), versions 1 and 2). A container
/// may have its own group mounted as the root, which the last ancestor covers.
fn lowest_limit(groups: &str, mount: &Path) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let file = match controllers {
            "" => "memory.max",
            _ if controllers.split(',').any(|it| it == "memory") => "memory.limit_in_bytes",
            _ => return None,
        };
        let limit = |group: &Path| {
            let text = read_to_string(mount.join(controllers).join(group).join(file));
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
            assert_eq!(lowest_limit(groups, mount.path()), limit, "{groups}");
        }
    }
}
