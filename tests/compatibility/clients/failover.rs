//! Job queues, a cache and search libraries with their default settings lose nothing when the leader is killed.
//!
//! Each script takes its node from `REDIS_URL`, and its role as an argument. With `produce` it enqueues a job for each line
//! of its input, and prints `job NAME` once that is acknowledged. With `work` it prints the same for each job that it runs.
//! The worker of a cache or an index looks up the names in its input instead.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use coterie_harness::{Cluster, DEADLINE, Link, Setup};
use rustix::process::{Pid, Signal, kill_process_group};

use super::packages::{node_script, python_script, ruby_script, search_script};

/// The script of each program, and a key whose leader is killed.
const PROGRAMS: [(&str, &str); 5] = [
    ("default_sidekiq.rb", "queue:default"),
    ("default_celery.py", "celery"),
    ("default_rq.py", "rq:queue:default"),
    ("default_bullmq.mjs", "bull:jobs:wait"),
    ("default_django.py", ":1:latest"),
];

const SEARCH: &str = "default_search.py";

/// A running script, and the jobs that it has reported.
struct Process {
    child: Child,
    reports: Receiver<String>,
    jobs: Vec<String>,
}

impl Process {
    fn start(script: &str, role: &'static str, cluster: &Cluster, node: usize) -> Process {
        let mut command: Command = match script.rsplit('.').next() {
            Some("rb") => ruby_script(script),
            Some("py") if script == SEARCH => search_script(script),
            Some("py") => python_script(script),
            _ => node_script(script),
        };
        command
            .arg(role)
            .env("REDIS_URL", format!("redis://{}/0", cluster.address(node)));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command
            .process_group(0)
            .spawn()
            .unwrap_or_else(|e| panic!("can't run {command:?}: {e}"));
        let (output, errors) = (lines(child.stdout.take()), lines(child.stderr.take()));
        let log = move |line| println!("{role} at node {node}: {line}");
        std::thread::spawn(move || errors.for_each(log));
        let (sender, reports) = channel();
        std::thread::spawn(move || {
            for line in output {
                match line.strip_prefix("job ") {
                    Some(job) => _ = sender.send(job.to_owned()),
                    None => log(line),
                }
            }
        });
        Process {
            child,
            reports,
            jobs: Vec::new(),
        }
    }

    fn send(&mut self, jobs: &[String]) -> &mut Self {
        let input = self.child.stdin.as_mut().expect("a pipe");
        writeln!(input, "{}", jobs.join("\n")).expect("the script runs");
        self
    }

    #[track_caller]
    fn wait_for(&mut self, jobs: &[String]) {
        while let Some(missing) = jobs.iter().find(|job| !self.jobs.contains(job)) {
            match self.reports.recv_timeout(DEADLINE) {
                Ok(job) => self.jobs.push(job),
                Err(e) => panic!("job {missing} is missing: {e}"),
            }
        }
    }

    /// Kills it and its children, and returns all jobs that they have reported.
    fn finish(mut self) -> Vec<String> {
        let mut jobs = std::mem::take(&mut self.jobs);
        self.kill();
        jobs.extend(&self.reports);
        jobs
    }

    fn kill(&self) {
        // It may have ended already.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}

fn lines(pipe: Option<impl Read>) -> impl Iterator<Item = String> {
    BufReader::new(pipe.expect("a pipe"))
        .lines()
        .map_while(Result::ok)
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("{prefix}{number}"))
        .collect()
}

fn leader_of(cluster: &Cluster, key: &str) -> usize {
    cluster.wait_until_all_lead();
    let holders = cluster.try_holders(0).expect("it answers");
    let slot = usize::from(redis_protocol::redis_keyslot(key.as_bytes()));
    holders[slot * holders.len() / 16384][0]
}

/// One producer loses its node. The other producer and the worker must carry on.
fn kill_during_work(cluster: &mut Cluster, script: &str, leader: usize) {
    let start =
        |role, offset| Process::start(script, role, cluster, (leader + offset) % cluster.len());
    let (mut doomed, mut producer, mut worker) =
        (start("produce", 0), start("produce", 1), start("work", 2));
    let first = names("first", 2);
    doomed.send(&first[..1]).wait_for(&first[..1]);
    producer.send(&first[1..]).wait_for(&first[1..]);
    worker.send(&first).wait_for(&first);

    let (direct, forwarded, last) = (
        names("direct", 30),
        names("forwarded", 30),
        names("last", 3),
    );
    producer.send(&forwarded);
    let early = &direct[..10];
    doomed.send(&direct).wait_for(early);
    cluster.kill(leader);
    // The latest job is looked up first, without waiting for a new leader.
    worker.send(&Vec::from_iter(early.iter().rev().cloned()));
    producer.send(&last).wait_for(&[forwarded, last].concat());

    let mut acknowledged = [doomed.finish(), producer.finish()].concat();
    acknowledged.retain(|job| !first.contains(job) && !early.contains(job));
    worker.wait_for(early);
    worker.send(&acknowledged).wait_for(&acknowledged);
    let mut done = worker.finish();
    done.sort();
    assert!(
        done.windows(2).all(|it| it[0] != it[1]),
        "{script} has run a job twice: {done:?}"
    );
}

fn no_job_is_lost(nodes: usize) {
    let layout = if nodes > 3 { "sharded" } else { "auto" };
    let mut cluster = Cluster::start(Setup::new(nodes, Link::Loopback).flag("layout", layout));
    for (script, key) in PROGRAMS {
        let leader = leader_of(&cluster, key);
        println!("{script}, whose leader is node {leader}");
        kill_during_work(&mut cluster, script, leader);
        cluster.restart(leader);
        cluster.wait_until_replicas_agree(nodes);
    }
}

#[test]
fn on_three_nodes() {
    no_job_is_lost(3);
}

#[test]
fn on_five_nodes() {
    no_job_is_lost(5);
}

fn every_document_is_found(layout: &str) {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", layout));
    let leader = leader_of(&cluster, "any");
    kill_during_work(&mut cluster, SEARCH, leader);
}

#[test]
fn search_libraries_in_the_single_layout() {
    every_document_is_found("auto");
}

#[test]
fn search_libraries_in_the_sharded_layout() {
    every_document_is_found("sharded");
}
