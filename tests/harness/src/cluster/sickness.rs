//! Makes a running node sick: limits on its resources, a slow disk, and stalled threads.

use std::fs;
use std::process::{Child, Command};
use std::time::Duration;

use rustix::process::Resource;

use super::Cluster;
use crate::programs::limit;

/// Delays or fails system calls of a node's thread until it is dropped.
pub struct SlowCalls(Child);

impl Drop for SlowCalls {
    fn drop(&mut self) {
        // The kernel lets the thread go on when its tracer has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Cluster {
    /// Sets a limit of a node's process; `None` for no limit. Returns the one before.
    pub fn limit(&self, index: usize, resource: Resource, current: Option<u64>) -> Option<u64> {
        limit(
            self.nodes[index].child.as_ref().expect("it runs"),
            resource,
            current,
        )
    }

    /// Returns the names of a node's threads.
    pub fn threads(&self, index: usize) -> Vec<String> {
        self.thread_wakeups(index)
            .into_iter()
            .map(|it| it.0)
            .collect()
    }

    /// Returns the name of each thread of a node, and how often it was given a processor.
    pub fn thread_wakeups(&self, index: usize) -> Vec<(String, u64)> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid(index).as_raw_pid()));
        let read = |thread: fs::DirEntry| {
            let file = |name| fs::read_to_string(thread.path().join(name)).ok();
            let count = file("schedstat")?.split_whitespace().nth(2)?.parse().ok()?;
            Some((file("comm")?.trim_end().to_owned(), count))
        };
        threads
            .expect("it runs")
            .flatten()
            .filter_map(read)
            .collect()
    }

    /// Has each sync of a node's log take this much longer.
    pub fn delay_syncs(&self, index: usize, delay: Duration) -> SlowCalls {
        self.delay_calls((index, "wal-flush"), "fdatasync,msync", delay)
    }

    /// Has system calls of the thread with a name take this much longer. Commas separate the `calls`.
    pub fn delay_calls(&self, thread: (usize, &str), calls: &str, delay: Duration) -> SlowCalls {
        self.inject(thread, calls, &format!("delay_enter={}", delay.as_micros()))
    }

    /// Has the syncs of a node's log fail.
    pub fn fail_syncs(&self, index: usize) -> SlowCalls {
        self.inject((index, "wal-flush"), "fdatasync,msync", "error=EIO")
    }

    fn inject(&self, (index, name): (usize, &str), calls: &str, fault: &str) -> SlowCalls {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid(index).as_raw_pid()));
        let read = |thread: &fs::DirEntry, name| {
            fs::read_to_string(thread.path().join(name)).unwrap_or_default()
        };
        let mut threads = threads.expect("it runs").flatten();
        let traced = threads.find(|thread| read(thread, "comm").trim_end() == name);
        let traced = traced.expect("a thread has that name");
        let strace = Command::new("strace")
            .args(["-qq", "--output=/dev/null", &format!("--trace={calls}")])
            .arg(format!("--inject={calls}:{fault}"))
            .arg("-p")
            .arg(traced.file_name())
            .spawn();
        let slow = SlowCalls(strace.expect("strace is installed"));
        self.eventually(
            || match read(&traced, "status").contains("TracerPid:\t0\n") {
                true => Err("strace has not attached: this test needs root".to_owned()),
                false => Ok(()),
            },
        );
        slow
    }
}
