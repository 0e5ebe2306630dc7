//! Jobs per second of BullMQ with its default settings, on three servers that hold the same data.

use std::{path::Path, process::Command};

use crate::{
    cases::{Case, Entry, Settings},
    error::{Context, Error, Result},
    group::Group,
    interrupt,
    proc::count_usage,
    report::{Metric, Sample, compared},
    server::{Contender, Durability},
};

pub const NAME: &str = "bullmq";
const METRICS: &[Metric] = &[
    compared("jobs/s", 0),
    compared("CPU us/job", 0),
    compared("switches/job", 2),
    compared("packets/job", 2),
];
const NODES: usize = 3;
const CONCURRENCY: u64 = 50;
/// There is one job for this many of `--keys`.
const KEYS_PER_JOB: u64 = 50;

pub fn entries() -> Vec<Entry> {
    vec![entry(NAME, false), entry("bullmq-follower", true)]
}

fn entry(name: &str, is_forwarded: bool) -> Entry {
    let place = match is_forwarded {
        true => "at a follower (Redis: at the master)",
        false => "at the leader",
    };
    let description = format!(
        "BullMQ adds and completes empty jobs, {CONCURRENCY} at a time, {place} of {NODES} servers, \
         logs synced each second; CPU of all servers; needs --bullmq"
    );
    Entry::new(name, description, move |settings| BullMq {
        contenders: settings.contenders(&[Durability::Everysec], Durability::Everysec),
        is_forwarded,
    })
}

/// Returns the directory in which BullMQ is installed.
pub fn packages(settings: &Settings) -> Result<&Path> {
    let directory = settings.bullmq.as_deref();
    directory
        .filter(|it| it.join("node_modules/bullmq").is_dir())
        .ok_or(Error::BullMqMissing)
}

/// Adds and completes jobs, and returns the seconds that they took. The command starts Node.js.
pub fn run_jobs(settings: &Settings, mut node: Command, port: u16, jobs: u64) -> Result<f64> {
    node.args(["--input-type=module", "--eval", include_str!("bullmq.mjs")]);
    node.args([port.into(), jobs, CONCURRENCY].map(|it: u64| it.to_string()));
    let output = node.current_dir(packages(settings)?).output();
    let output = output.context("starting node")?;
    interrupt::check()?;
    let seconds = String::from_utf8_lossy(&output.stdout).trim().parse();
    seconds.map_err(|_| Error::BullMq(String::from_utf8_lossy(&output.stderr).into()))
}

struct BullMq {
    contenders: Vec<Contender>,
    is_forwarded: bool,
}

impl Case for BullMq {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        self.contenders
            .iter()
            .map(|it| format!("{} x{NODES}", it.product.name()))
            .collect()
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        packages(settings)?;
        let launcher = settings.launcher.with_default_layout();
        let group = Group::start(&launcher, self.contenders[contender], NODES)?;
        group.settle(1)?;
        let leader = group.master_of(b"bull:jobs:wait")?.port();
        let follower = group.entrances().into_iter().find(|port| *port != leader);
        let port = follower.filter(|_| self.is_forwarded).unwrap_or(leader);
        let jobs = settings.many_keys.div_ceil(KEYS_PER_JOB);
        let usage = count_usage(group.pids());
        let seconds = run_jobs(settings, Command::new("node"), port, jobs)?;
        group.settle(1)?;
        let [cpu_us, switches, packets] = usage().per(jobs);
        Ok(vec![jobs as f64 / seconds, cpu_us, switches, packets])
    }
}
