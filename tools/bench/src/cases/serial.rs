//! How many workers of a leader the serial jobs of replication can keep up with.
//!
//! The figure is a ratio of CPU times, so it shows the limit on a machine that has too few cores to reach it.

use std::time::Duration;

use crate::{
    cases::{Case, Entry, Settings, fill},
    error::Result,
    generator::{Generator, Pacing, Until},
    group::Group,
    proc::{Others, Thread, count_threads},
    report::{Metric, OTHER_CPU, Sample, hint},
    server::{Contender, Durability, Product},
    workload::{Random, VALUE},
};

const METRICS: &[Metric] = &[
    hint("workers", 1),
    hint("leader cluster", 3),
    hint("leader stream", 3),
    hint("follower cluster", 3),
    hint("follower stream", 3),
    hint("follower apply-N", 3),
    hint("busiest other", 3),
    hint("worker us/op", 2),
    OTHER_CPU,
];
const COTERIE: Contender = Contender {
    product: Product::Coterie,
    durability: Durability::Everysec,
};
const NODES: usize = 3;
const THREADS: &str = "8";
/// Number of keys, unless `--keys` is smaller.
const KEYS: u64 = 100_000;
const CONNECTIONS: usize = 50;
const PIPELINE: usize = 30;

// How the names of the server's threads begin.
const WORKER: &str = "worker-";
const APPLY: &str = "apply-";
const CLUSTER: &str = "cluster";
/// Tokio's blocking pool. A log stream takes turns on its threads, so it is one serial job across all of them.
const POOL: &str = "tokio-";

pub fn entry() -> Entry {
    let description = format!(
        "SET at the leader of {NODES} nodes with {THREADS} threads, {CONNECTIONS} connections, pipeline {PIPELINE}; \
         the workers that the busiest cluster thread or log stream keeps up with, and each job's CPU time \
         relative to that of the leader's workers"
    );
    Entry::new("cluster-serial-jobs", description, |_| SerialJobs)
}

struct SerialJobs;

impl Case for SerialJobs {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        vec![COTERIE.label()]
    }

    fn measure(&mut self, settings: &Settings, _: usize) -> Result<Sample> {
        let mut launcher = settings.launcher.with_default_layout();
        launcher
            .coterie_args
            .splice(..0, ["--threads".into(), THREADS.into()]);
        let group = Group::start(&launcher, COTERIE, NODES)?;
        let keys = settings.many_keys.min(KEYS);
        fill(group.leader_first()?[0], keys, VALUE)?;
        let servers = group.leader_first()?;
        let mut generator = Generator::connect(servers[0].port(), CONNECTIONS)?;
        let mut workload = Random::set(keys, VALUE);
        let mut write_for = |seconds| -> Result<u64> {
            let until = Until::Elapsed(Duration::from_secs_f64(seconds));
            let tally =
                generator.run(&mut workload, Pacing::Closed { pipeline: PIPELINE }, until)?;
            let rest = generator.drain()?;
            group.settle(VALUE)?;
            Ok(tally.operations + rest.operations)
        };
        write_for(settings.seconds / 4.0)?;

        let others = Others::watch(group.pids());
        let counters = Vec::from_iter(servers.iter().map(|it| count_threads(it.pid())));
        let operations = write_for(settings.seconds)?;
        let nodes = Vec::from_iter(counters.iter().map(|threads| threads()));
        let worker_us = seconds(&nodes[0], WORKER) * 1e6 / operations as f64;
        if let Some(thread) = busiest_other(&nodes) {
            eprintln!("  the busiest other thread is {}", thread.name);
        }
        Ok([shares(&nodes), vec![worker_us, others.percent()]].concat())
    }
}

/// Returns the number of workers and each job's share, from the threads of the leader and then of each follower.
fn shares(nodes: &[Vec<Thread>]) -> Vec<f64> {
    let (leader, followers) = (&nodes[0], &nodes[1..]);
    let at_follower = |name| {
        let times = followers.iter().map(|threads| seconds(threads, name));
        times.fold(0.0, f64::max)
    };
    let serial = [
        seconds(leader, CLUSTER),
        // The leader has one stream for each follower.
        seconds(leader, POOL) / followers.len() as f64,
        at_follower(CLUSTER),
        at_follower(POOL),
    ];
    let other = busiest_other(nodes).map_or(0.0, |it| it.cpu.as_secs_f64());
    let workers = seconds(leader, WORKER);
    let mut sample = vec![workers / serial.into_iter().fold(0.0, f64::max)];
    let jobs = serial.into_iter().chain([at_follower(APPLY), other]);
    sample.extend(jobs.map(|it| it / workers));
    sample
}

/// Returns the CPU time of all threads whose names begin with `name`.
fn seconds(threads: &[Thread], name: &str) -> f64 {
    let named = threads.iter().filter(|it| it.name.starts_with(name));
    named.map(|it| it.cpu).sum::<Duration>().as_secs_f64()
}

/// Returns the busiest thread of no known job, such as the one that syncs the WAL. It may be the next limit.
fn busiest_other(nodes: &[Vec<Thread>]) -> Option<&Thread> {
    let known = [WORKER, APPLY, CLUSTER, POOL];
    let is_other = |thread: &&Thread| !known.iter().any(|it| thread.name.starts_with(it));
    nodes
        .iter()
        .flatten()
        .filter(is_other)
        .max_by_key(|it| it.cpu)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(threads: &[(&str, u64)]) -> Vec<Thread> {
        let thread = |&(name, seconds): &(&str, u64)| Thread {
            name: name.into(),
            cpu: Duration::from_secs(seconds),
            switches: 0,
        };
        threads.iter().map(thread).collect()
    }

    #[test]
    fn the_pool_is_one_job_for_each_stream_and_parallel_threads_set_no_limit() {
        const POOL: &str = "tokio-rt-worker";
        let nodes = [
            node(&[("worker-0", 60), ("worker-1", 40), (CLUSTER, 5), (POOL, 30)]),
            node(&[(CLUSTER, 10), (POOL, 12), (POOL, 13), ("apply-0", 50)]),
            node(&[(CLUSTER, 20), (POOL, 1), ("wal-flush", 2)]),
        ];
        assert_eq!(shares(&nodes), [4.0, 0.05, 0.15, 0.2, 0.25, 0.5, 0.02]);
    }
}
