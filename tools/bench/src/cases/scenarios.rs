//! The scenarios: nodes that are started from each file, under a workload that fits it.

use std::time::Duration;

use crate::{
    cases::{
        Case, Entry, Settings,
        commands::{self, Commands, GET, INCR, ITEM, SET},
    },
    error::{Error, Result},
    generator::{Generator, Pacing, Until},
    group::Group,
    proc::{Others, count_usage},
    report::{Metric, OTHER_CPU, PACKETS, SWITCHES, Sample, compared},
    server::{Contender, Durability, Launcher, Product},
    workload::{
        Expected::{self, Answer, Integer},
        KEY, Sequence, Words,
    },
};

const METRICS: &[Metric] = &[
    compared("ops/s", 0),
    compared("p50 ms", 3),
    compared("p99 ms", 3),
    compared("CPU us/op", 2),
    SWITCHES,
    PACKETS,
    OTHER_CPU,
];
/// Applications wait for each reply.
const PACING: Pacing = Pacing::Closed { pipeline: 1 };

const SET_PAGE: Words = &[b"SET", KEY, &[b'x'; 1024]];
const SET_SESSION: Words = &[b"SET", KEY, &[b'x'; 256], b"EX", b"1800"];
const RENEW_SESSION: Words = &[b"GETEX", KEY, b"EX", b"1800"];
const PUSH_JOB: Words = &[b"LPUSH", KEY, ITEM];
const POP_JOB: Words = &[b"RPOP", KEY];

#[derive(Clone)]
struct Plan {
    /// Name of the file, without its ending.
    name: &'static str,
    nodes: usize,
    connections: usize,
    commands: Commands,
}

pub fn entries() -> Vec<Entry> {
    let mut entries = Vec::new();
    for (name, nodes, connections, commands) in [
        ("cache", 1, 50, cache()),
        ("sessions", 3, 50, sessions()),
        ("queue", 3, 50, queue()),
        ("strong", 5, 50, counters()),
        ("latency", 3, 1, nearest()),
        ("development", 1, 1, thinned(10, commands::mixed())),
    ] {
        let description = format!(
            "{name}.toml; {}; nodes: {nodes}, connections: {connections}, no pipeline; CPU of all nodes",
            commands.label
        );
        let plan = Plan {
            name,
            nodes,
            connections,
            commands,
        };
        entries.push(Entry::new(
            format!("scenario-{name}"),
            description,
            move |_| Scenario {
                plan: plan.clone(),
                group: None,
            },
        ));
    }
    entries
}

/// Has more data than fits, so that some reads miss and writes evict.
fn cache() -> Commands {
    let label = "10 GET : 1 SET of 1 KB, half of the keys";
    thinned(
        2,
        Commands::new(label, Some(SET_PAGE), &mostly(10, GET, SET_PAGE)),
    )
}

fn sessions() -> Commands {
    let label = "4 GETEX : 1 SET EX of 256 bytes, a tenth of the keys";
    let requests = mostly(4, RENEW_SESSION, SET_SESSION);
    thinned(10, Commands::new(label, Some(SET_SESSION), &requests))
}

fn queue() -> Commands {
    let label = "LPUSH, RPOP; a list for each 100000 keys";
    let requests = [(PUSH_JOB, Integer), (POP_JOB, Answer)];
    thinned(100_000, Commands::new(label, None, &requests))
}

fn counters() -> Commands {
    let label = "GET, INCR; a hundredth of the keys";
    thinned(100, Commands::new(label, Some(INCR), &mostly(1, GET, INCR)))
}

/// Reads may miss a write that is still under way.
fn nearest() -> Commands {
    let label = "10 GET : 1 SET, a tenth of the keys";
    thinned(10, Commands::new(label, Some(SET), &mostly(10, GET, SET)))
}

/// Returns `count` of the usual requests, then the rare one.
fn mostly(count: usize, usual: Words, rare: Words) -> Vec<(Words, Expected)> {
    let mut requests = vec![(usual, Answer); count];
    requests.push((rare, Answer));
    requests
}

fn thinned(thinning: u64, commands: Commands) -> Commands {
    Commands {
        thinning,
        ..commands
    }
}

struct Scenario {
    plan: Plan,
    group: Option<Group>,
}

impl Plan {
    fn keys(&self, settings: &Settings) -> u64 {
        settings.many_keys.div_ceil(self.commands.thinning)
    }

    /// Starts the nodes, and gives them their data.
    fn start(&self, settings: &Settings) -> Result<Group> {
        let file = settings.scenarios.join(self.name).with_extension("toml");
        if !file.is_file() {
            return Err(Error::ScenarioMissing(file));
        }
        let launcher = Launcher {
            config: Some(file),
            ..settings.launcher.clone()
        };
        let contender = Contender {
            product: Product::Coterie,
            durability: Durability::Everysec,
        };
        let group = Group::start(&launcher, contender, self.nodes)?;
        if let Some(words) = self.commands.fill {
            let mut keys = Sequence::of(words, self.keys(settings));
            let pacing = Pacing::Closed { pipeline: 16 };
            Generator::connect_to(&group.entrances(), 15, None)?.run(
                &mut keys,
                pacing,
                Until::Exhausted,
            )?;
        }
        Ok(group)
    }
}

impl Case for Scenario {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        vec![format!("Coterie x{}", self.plan.nodes)]
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        self.group = Some(self.plan.start(settings)?);
        Ok(())
    }

    fn measure(&mut self, settings: &Settings, _: usize) -> Result<Sample> {
        let (plan, Some(group)) = (&self.plan, &self.group) else {
            unreachable!("the nodes run since the case was prepared")
        };
        let mut generator = Generator::connect_to(&group.entrances(), plan.connections, None)?;
        let mut workload = plan.commands.workload(plan.keys(settings));
        let seconds = Duration::from_secs_f64(settings.seconds);
        generator.run(&mut workload, PACING, Until::Elapsed(seconds / 4))?;
        generator.drain()?;

        let others = Others::watch(group.pids());
        let usage = count_usage(group.pids());
        let mut tally = generator.run(&mut workload, PACING, Until::Elapsed(seconds))?;
        tally.merge(&generator.drain()?);
        let [cpu_us, switches, packets] = usage().per(tally.operations);
        Ok(vec![
            tally.per_second(),
            tally.milliseconds_at(0.5),
            tally.milliseconds_at(0.99),
            cpu_us,
            switches,
            packets,
            others.percent(),
        ])
    }
}
