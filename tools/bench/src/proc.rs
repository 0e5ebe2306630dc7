//! CPU time, context switches, packets, memory and affinity of processes, and facts about the machine, from Linux.

use std::{
    collections::HashMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use rustix::{
    param::clock_ticks_per_second,
    thread::{CpuSet, sched_getaffinity, sched_setaffinity},
};

use crate::error::{Error, Result};

/// Returns the CPU time of all living threads of a process, to the nanosecond
/// (`/proc/PID/task/*/schedstat`). Threads that have ended are not included.
pub fn threads_cpu(pid: u32) -> Duration {
    tasks(pid).map(|task| schedstat(&task).0).sum()
}

/// A thread with its CPU time and context switches.
pub struct Thread {
    /// At most 15 bytes of the name.
    pub name: String,
    pub cpu: Duration,
    pub switches: u64,
}

/// Begins to count for each thread of a process. The function returns the living threads with their counts since.
pub fn count_threads(pid: u32) -> impl Fn() -> Vec<Thread> {
    let start = |task: PathBuf| (task.clone(), schedstat(&task));
    let starts: HashMap<_, _> = tasks(pid).map(start).collect();
    let since = move |task: PathBuf| {
        let name = fs::read_to_string(task.join("comm")).unwrap_or_default();
        let (cpu_before, switches_before) = starts.get(&task).copied().unwrap_or_default();
        let (cpu, switches) = schedstat(&task);
        Thread {
            name: name.trim_end().to_owned(),
            cpu: cpu.saturating_sub(cpu_before),
            switches: switches.saturating_sub(switches_before),
        }
    };
    move || tasks(pid).map(&since).collect()
}

/// Returns whether a thread of a process runs, or waits for a processor.
pub fn is_runnable(pid: u32) -> bool {
    tasks(pid).any(|task| fs::read_to_string(task.join("stat")).is_ok_and(|it| it.contains(") R ")))
}

/// Returns the directory of each thread of a process.
fn tasks(pid: u32) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{pid}/task"));
    entries.into_iter().flatten().flatten().map(|it| it.path())
}

/// Returns the CPU time of a thread, and how often it was given a processor.
fn schedstat(task: &Path) -> (Duration, u64) {
    let text = fs::read_to_string(task.join("schedstat")).unwrap_or_default();
    (Duration::from_nanos(column(&text, 0)), column(&text, 2))
}

/// Returns the packets that anyone has sent over the loopback interface of a process's network namespace.
/// `/sys/class/net` would miss those of the servers at a site.
fn loopback_packets(pid: u32) -> u64 {
    const TX_PACKETS: usize = 9;
    let text = fs::read_to_string(format!("/proc/{pid}/net/dev")).unwrap_or_default();
    let counters = text.lines().find_map(|it| it.trim().strip_prefix("lo:"));
    column(counters.unwrap_or_default(), TX_PACKETS)
}

fn column(line: &str, index: usize) -> u64 {
    let word = line.split_whitespace().nth(index);
    word.and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// The resources that servers have used together.
pub struct Usage {
    pub cpu: Duration,
    /// Lacks the threads that have ended, since `/proc` has no total for a process.
    switches: u64,
    /// Includes those of clients and other processes.
    packets: u64,
}

impl Usage {
    /// Returns the CPU microseconds, context switches and packets per operation.
    pub fn per(&self, operations: u64) -> [f64; 3] {
        let cpu_us = self.cpu.as_secs_f64() * 1e6;
        [cpu_us, self.switches as f64, self.packets as f64].map(|it| it / operations as f64)
    }
}

/// Begins to count for one or more processes in the same network namespace. The function returns their usage since.
pub fn count_usage(pids: Vec<u32>) -> impl Fn() -> Usage {
    let threads: Vec<_> = pids.iter().map(|&pid| count_threads(pid)).collect();
    let packets = loopback_packets(pids[0]);
    let starts: Vec<_> = pids.iter().map(|&pid| (pid, CpuTime::of(pid))).collect();
    let used = |(pid, start): &(u32, CpuTime)| CpuTime::of(*pid).since(*start);
    move || Usage {
        cpu: starts.iter().map(used).sum(),
        packets: loopback_packets(pids[0]).saturating_sub(packets),
        switches: threads
            .iter()
            .flat_map(|since| since())
            .map(|it| it.switches)
            .sum(),
    }
}

/// A reading of the CPU time that a process has used.
#[derive(Clone, Copy)]
pub struct CpuTime {
    living: Duration,
    all: Duration,
}

impl CpuTime {
    pub fn of(pid: u32) -> Self {
        CpuTime {
            living: threads_cpu(pid),
            all: process_cpu(pid),
        }
    }

    /// Returns the time used since an earlier reading. The exact count lacks threads that have ended, such as that of a
    /// checkpoint; the coarse one is taken if it shows that.
    pub fn since(self, earlier: Self) -> Duration {
        let exact = self.living.checked_sub(earlier.living);
        let coarse = self.all.saturating_sub(earlier.all);
        let is_whole = |exact: &Duration| coarse <= *exact + ticks_to_time(2);
        exact.filter(is_whole).unwrap_or(coarse)
    }
}

/// Returns the CPU time of a process, including ended threads and the children it has waited for,
/// to about 10 ms (`/proc/PID/stat`).
pub fn process_cpu(pid: u32) -> Duration {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The name, in parentheses, may hold spaces; utime, stime, cutime and cstime are fields 14 to 17.
    let after_name = text.rsplit_once(") ").map_or("", |(_, rest)| rest);
    let ticks: u64 = after_name
        .split(' ')
        .skip(11)
        .take(4)
        .filter_map(|field| field.parse::<u64>().ok())
        .sum();
    ticks_to_time(ticks)
}

/// Returns the CPU time that all processors were busy, to about 10 ms (`/proc/stat`).
fn machine_cpu() -> Duration {
    let text = fs::read_to_string("/proc/stat").unwrap_or_default();
    let fields: Vec<u64> = text
        .lines()
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .filter_map(|field| field.parse().ok())
        .collect();
    // user, nice, system, (idle, iowait,) irq, softirq, steal; guest time is part of user.
    let busy = [0, 1, 2, 5, 6, 7];
    ticks_to_time(busy.iter().filter_map(|&i| fields.get(i)).sum())
}

fn ticks_to_time(ticks: u64) -> Duration {
    Duration::from_secs_f64(ticks as f64 / clock_ticks_per_second() as f64)
}

/// Measures how much other processes disturb a measurement.
pub struct Others {
    servers: Vec<u32>,
    start: Instant,
    cpu_at_start: f64,
}

impl Others {
    /// Starts to measure. The CPU time of the servers and of this process does not count.
    pub fn watch(servers: impl Into<Vec<u32>>) -> Self {
        let servers = servers.into();
        Self {
            start: Instant::now(),
            cpu_at_start: others_cpu(&servers),
            servers,
        }
    }

    /// Returns the CPU time that other processes have used since then, in percent of one processor.
    pub fn percent(&self) -> f64 {
        let cpu = others_cpu(&self.servers) - self.cpu_at_start;
        100.0 * cpu.max(0.0) / self.start.elapsed().as_secs_f64()
    }
}

fn others_cpu(servers: &[u32]) -> f64 {
    let servers: Duration = servers.iter().map(|&pid| process_cpu(pid)).sum();
    let ours = servers + threads_cpu(std::process::id());
    machine_cpu().as_secs_f64() - ours.as_secs_f64()
}

/// Memory of a process or of several, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Memory {
    pub total: u64,
    /// Memory without pages of mapped files.
    pub anonymous: u64,
}

impl Memory {
    pub fn max(self, other: Self) -> Self {
        Self {
            total: self.total.max(other.total),
            anonymous: self.anonymous.max(other.anonymous),
        }
    }
}

/// Returns the resident memory of a process (`VmRSS` and `RssAnon` of `/proc/PID/status`).
pub fn resident(pid: u32) -> Memory {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    Memory {
        total: kilobytes(&text, "VmRSS:"),
        anonymous: kilobytes(&text, "RssAnon:"),
    }
}

/// Returns the bytes that a process has caused to be written to disks (`/proc/PID/io`).
pub fn bytes_written(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    let field = text.lines().find_map(|it| it.strip_prefix("write_bytes: "));
    field.and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// Returns the most resident memory that a process has had, in bytes.
pub fn peak_resident(pid: u32) -> u64 {
    kilobytes(
        &fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default(),
        "VmHWM:",
    )
}

/// Returns the proportional memory of a process and its children: pages shared after a fork count
/// once, copied ones twice (`Pss` and `Pss_Anon` of `/proc/PID/smaps_rollup`).
pub fn proportional_with_children(pid: u32) -> Memory {
    let mut sum = Memory::default();
    for pid in std::iter::once(pid).chain(children(pid)) {
        let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
        sum.total += kilobytes(&text, "Pss:");
        sum.anonymous += kilobytes(&text, "Pss_Anon:");
    }
    sum
}

fn children(pid: u32) -> Vec<u32> {
    let mut found = Vec::new();
    for task in tasks(pid) {
        let text = fs::read_to_string(task.join("children")).unwrap_or_default();
        found.extend(
            text.split_whitespace()
                .filter_map(|pid| pid.parse::<u32>().ok()),
        );
    }
    found
}

fn kilobytes(text: &str, field: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(field))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok())
        .map_or(0, |n| n * 1024)
}

/// Runs `work` with this thread, and the threads and processes that it starts, pinned to the given
/// processors. Restores the thread's affinity afterwards.
pub fn on_cpus<T>(cpus: Option<&[usize]>, work: impl FnOnce() -> T) -> Result<T> {
    let Some(cpus) = cpus else {
        return Ok(work());
    };
    let fail = |e: rustix::io::Errno| Error::Affinity {
        cpus: cpus.to_vec(),
        source: e.into(),
    };
    let before = sched_getaffinity(None).map_err(fail)?;
    set_affinity(cpus).map_err(fail)?;
    let result = work();
    sched_setaffinity(None, &before).map_err(fail)?;
    Ok(result)
}

fn set_affinity(cpus: &[usize]) -> rustix::io::Result<()> {
    let mut set = CpuSet::new();
    for &cpu in cpus.iter().filter(|&&cpu| cpu < CpuSet::MAX_CPU) {
        set.set(cpu);
    }
    sched_setaffinity(None, &set)
}

/// Returns the processor model and count, memory, kernel and load average.
pub fn machine_facts() -> Vec<(String, String)> {
    let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpuinfo
        .lines()
        .find(|line| line.starts_with("model name"))
        .and_then(|line| line.split_once(": "))
        .map_or("unknown", |(_, model)| model);
    let count = cpuinfo
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let gib = kilobytes(&meminfo, "MemTotal:") as f64 / f64::from(1 << 30);
    let uname = rustix::system::uname();
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or_default();
    let text = |c: &std::ffi::CStr| c.to_string_lossy().into_owned();
    vec![
        ("CPU".into(), format!("{count} x {model}")),
        ("memory".into(), format!("{gib:.0} GiB")),
        (
            "kernel".into(),
            format!(
                "{} {} {}",
                text(uname.sysname()),
                text(uname.release()),
                text(uname.machine())
            ),
        ),
        ("load average at start".into(), load.into()),
    ]
}

#[cfg(test)]
mod tests {
    use std::{net::UdpSocket, thread};

    use super::*;

    #[test]
    fn the_time_of_a_thread_that_has_ended_still_counts() {
        let reading = |living, all| CpuTime {
            living: Duration::from_millis(living),
            all: Duration::from_millis(all),
        };
        let since = |later: CpuTime| later.since(reading(900, 1000)).as_millis();
        assert_eq!(since(reading(1403, 1500)), 503);
        assert_eq!(since(reading(1100, 1500)), 500);
        assert_eq!(since(reading(700, 1500)), 500);
    }

    #[test]
    fn switches_and_packets_are_counted_although_a_busier_thread_ends() {
        const OPERATIONS: u64 = 50;
        fn send_and_sleep(times: u64) {
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            let address = socket.local_addr().unwrap();
            for _ in 0..times {
                socket.send_to(&[0; 30_000], address).unwrap();
                thread::sleep(Duration::from_millis(1));
            }
        }
        let busier = thread::spawn(|| {
            send_and_sleep(4 * OPERATIONS);
            count_usage(vec![std::process::id()])
        });
        let usage = busier.join().unwrap();
        send_and_sleep(OPERATIONS);
        let [_, switches, packets] = usage().per(OPERATIONS);
        // Other tests add to both counts, so the upper bounds only rule out nanoseconds and bytes.
        assert!((0.5..1000.0).contains(&switches), "{switches}");
        assert!((1.0..30_000.0).contains(&packets), "{packets}");
    }

    #[test]
    fn this_process_has_used_time_and_memory() {
        let pid = std::process::id();
        let start = threads_cpu(pid);
        let mut sum = 0u64;
        while threads_cpu(pid) == start {
            for n in 0..100_000u64 {
                sum = std::hint::black_box(sum.wrapping_add(n));
            }
        }
        assert!(machine_cpu() > Duration::ZERO);
        assert!(process_cpu(pid) < Duration::from_secs(3600));
        let memory = resident(pid);
        assert!(memory.anonymous > 0 && memory.total > memory.anonymous);
        assert!(proportional_with_children(pid).total > 0);
    }

    #[test]
    fn affinity_is_given_back() {
        let before = sched_getaffinity(None).unwrap();
        let cpu = (0..CpuSet::MAX_CPU)
            .find(|&cpu| before.is_set(cpu))
            .unwrap();
        let inside = on_cpus(Some(&[cpu]), || sched_getaffinity(None).unwrap()).unwrap();
        assert_eq!(inside.count(), 1);
        assert_eq!(sched_getaffinity(None).unwrap(), before);
    }
}
