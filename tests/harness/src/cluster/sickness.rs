//! Makes a running node sick: limits on its resources, and a slow disk.

use std::fs;
use std::process::{Child, Command};
use std::time::Duration;

use rustix::process::Resource;

use super::Cluster;
use crate::programs::limit;

/// Delays the syncs of a node's log until it is dropped.
pub struct SlowDisk(Child);

impl Drop for SlowDisk {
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
    pub fn delay_syncs(&self, index: usize, delay: Duration) -> SlowDisk {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid(index).as_raw_pid()));
        let read = |thread: &fs::DirEntry, name| {
            fs::read_to_string(thread.path().join(name)).unwrap_or_default()
        };
        let mut threads = threads.expect("it runs").flatten();
        let flusher = threads.find(|thread| read(thread, "comm") == "wal-flush\n");
        let flusher = flusher.expect("a thread that syncs the log");
        let strace = Command::new("strace")
            .args(["-qq", "--output=/dev/null", "--trace=fdatasync,msync"])
            .arg(format!(
                "--inject=fdatasync,msync:delay_enter={}",
                delay.as_micros()
            ))
            .arg("-p")
            .arg(flusher.file_name())
            .spawn();
        let slow = SlowDisk(strace.expect("strace is installed"));
        self.eventually(
            || match read(&flusher, "status").contains("TracerPid:\t0\n") {
                true => Err("strace has not attached: this test needs root".to_owned()),
                false => Ok(()),
            },
        );
        slow
    }
}
