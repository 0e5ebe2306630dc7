//! The benchmark cases: each has a workload, the servers to compare, and the metrics.

mod api;
pub mod bullmq;
mod checkpoint;
pub mod cluster;
mod commands;
mod comparison;
pub mod embedded;
mod failover;
mod import;
mod load;
mod memory;
pub mod regions;
mod restart;
mod scenarios;
pub mod search;
mod serial;
mod sizes;
mod stalls;
pub mod tier;
mod timeline;
pub mod types;

use std::path::PathBuf;

use crate::{
    error::{Error, Result},
    generator::{Generator, Pacing, Until},
    report::{Metric, OTHER_CPU, Outcome, Sample},
    server::{Contender, Durability, Launcher, Product, Server},
    workload::{Sequence, Workload},
};

/// Settings for all cases.
#[derive(Clone)]
pub struct Settings {
    pub launcher: Launcher,
    /// Server that is compared with Redis.
    pub subject: Product,
    pub rounds: usize,
    /// Length of a measured run in seconds.
    pub seconds: f64,
    /// CPU usage of other processes, in percent of one processor, above which a round is repeated
    /// (at most twice).
    pub max_other: Option<f64>,
    /// Number of keys or elements in the cases with one server.
    pub many_keys: u64,
    /// Size of the dataset in the cases of the disk tier, in MiB.
    pub tier_mib: u64,
    /// Interval at which the cases with a fixed rate send what is due; zero for each request by itself.
    pub tick: std::time::Duration,
    /// Requests per second in the case timeline.
    pub timeline_rate: f64,
    /// Writes per second in the cases that measure a standby's lag.
    pub region_rate: f64,
    /// Processors of the load generator.
    pub client_cpus: Option<Vec<usize>>,
    /// Processors of a standby.
    pub standby_cpus: Option<Vec<usize>>,
    /// Path of the chart of the case timeline. Its figures are written to a CSV file beside it.
    pub picture: Option<PathBuf>,
    /// Directory with the configuration files of the scenarios.
    pub scenarios: PathBuf,
    /// Directory in which BullMQ is installed.
    pub bullmq: Option<PathBuf>,
    pub search: search::Options,
    pub types: types::Options,
}

impl Settings {
    /// Returns each peer with each of these durabilities, and then the subject.
    fn contenders(&self, peers: &[Durability], subject: Durability) -> Vec<Contender> {
        let mut contenders = Vec::new();
        for product in self.launcher.peers() {
            contenders.extend(peers.iter().map(|&durability| Contender {
                product,
                durability,
            }));
        }
        contenders.push(Contender {
            product: self.subject,
            durability: subject,
        });
        contenders
    }
}

/// A running case, which holds its servers between rounds.
pub trait Case {
    fn metrics(&self) -> &'static [Metric];
    /// Labels of the contenders: references first, the subjects last.
    fn labels(&self) -> Vec<String>;
    /// Number of contenders that are compared with those before them.
    fn subjects(&self) -> usize {
        1
    }
    /// Prepares the case before the first round.
    fn prepare(&mut self, _settings: &Settings) -> Result<()> {
        Ok(())
    }
    /// Measures one contender once.
    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample>;
    /// Measures the last metrics after all rounds, if that destroys a contender's data.
    fn conclude(&mut self, _contender: usize) -> Result<Sample> {
        Ok(Sample::new())
    }
}

type Make = dyn Fn(&Settings) -> Box<dyn Case>;

pub struct Entry {
    pub name: String,
    pub description: String,
    make: Box<Make>,
}

impl Entry {
    fn new<C: Case + 'static>(
        name: impl Into<String>,
        description: impl Into<String>,
        make: impl Fn(&Settings) -> C + 'static,
    ) -> Self {
        Self {
            name: name.into(),
            description: description.into(),
            make: Box::new(move |settings| Box::new(make(settings))),
        }
    }

    /// Whether a name is that of the case. One `*` in it stands for any text.
    fn is_named(&self, name: &str) -> bool {
        match name.split_once('*') {
            Some((start, end)) => {
                (self.name.strip_prefix(start)).is_some_and(|it| it.ends_with(end))
            }
            None => self.name == name,
        }
    }

    /// Runs all rounds. Each round measures all contenders, one after the other.
    pub fn run(&self, settings: &Settings) -> Result<Outcome> {
        let mut case = (self.make)(settings);
        case.prepare(settings)?;
        let labels = case.labels();
        let mut samples = vec![Vec::new(); labels.len()];
        for round in 1..=settings.rounds {
            for (contender, label) in labels.iter().enumerate() {
                eprintln!(
                    "{}: round {round} of {}, {label}",
                    self.name, settings.rounds
                );
                samples[contender].push(measure(&mut *case, settings, contender)?);
            }
        }
        for (contender, rounds) in samples.iter_mut().enumerate() {
            let last = case.conclude(contender)?;
            rounds.iter_mut().for_each(|sample| sample.extend(&last));
        }
        Ok(Outcome {
            case: self.name.clone(),
            description: self.description.clone(),
            metrics: case.metrics(),
            contenders: labels.into_iter().zip(samples).collect(),
            subjects: case.subjects(),
        })
    }
}

/// Measures a contender, and repeats that while other processes disturb it too much. Returns the
/// least disturbed measurement.
fn measure(case: &mut dyn Case, settings: &Settings, contender: usize) -> Result<Sample> {
    const REPEATS: usize = 2;
    let column = case
        .metrics()
        .iter()
        .position(|&metric| metric == OTHER_CPU);
    let mut once = || {
        settings.launcher.settle_disk()?;
        case.measure(settings, contender)
    };
    let mut best = once()?;
    let (Some(limit), Some(column)) = (settings.max_other, column) else {
        return Ok(best);
    };
    for _ in 0..REPEATS {
        if best[column] <= limit {
            break;
        }
        eprintln!(
            "  disturbed: others used at least {:.0} % of a processor; measuring again",
            best[column]
        );
        let sample = once()?;
        if sample[column] < best[column] {
            best = sample;
        }
    }
    Ok(best)
}

/// Returns all cases, in the order in which they run.
pub fn all() -> Vec<Entry> {
    let mut cases = load::entries();
    cases.extend(memory::entries());
    cases.extend(sizes::entries());
    cases.extend(restart::entries());
    cases.extend(import::entries());
    cases.extend(checkpoint::entries());
    cases.extend(stalls::entries());
    cases.extend(cluster::entries());
    cases.push(serial::entry());
    cases.extend(api::entries());
    cases.push(embedded::entry());
    cases.extend(bullmq::entries());
    cases.extend(timeline::entries());
    cases.extend(failover::entries());
    cases.extend(scenarios::entries());
    cases.extend(search::entries());
    cases.extend(types::entries());
    cases.extend(tier::entries());
    cases.extend(regions::entries());
    cases
}

/// Returns the cases with these names; all cases if there are no names.
pub fn select(names: &[String]) -> Result<Vec<Entry>> {
    let mut cases = all();
    if let Some(unknown) = names
        .iter()
        .find(|name| cases.iter().all(|case| !case.is_named(name)))
    {
        return Err(Error::UnknownCase(unknown.clone()));
    }
    cases.retain(|case| names.is_empty() || names.iter().any(|name| case.is_named(name)));
    Ok(cases)
}

fn labels(contenders: &[Contender]) -> Vec<String> {
    contenders.iter().map(Contender::label).collect()
}

/// Writes keys 0 to `keys` - 1 to a server over the network, and checks their number.
fn fill(server: &Server, keys: u64, value_len: usize) -> Result<()> {
    send_all(server, Sequence::set(keys, value_len))?;
    expect_keys(server, keys)
}

fn send_all(server: &Server, mut requests: impl Workload) -> Result<()> {
    const CONNECTIONS: usize = 16;
    const PIPELINE: Pacing = Pacing::Closed { pipeline: 64 };
    Generator::connect(server.port(), CONNECTIONS)?
        .run(&mut requests, PIPELINE, Until::Exhausted)
        .map(drop)
}

fn expect_keys(server: &Server, keys: u64) -> Result<()> {
    let found = server.control()?.integer(&[b"DBSIZE"])?;
    if u64::try_from(found) == Ok(keys) {
        return Ok(());
    }
    Err(Error::WrongReply(format!("DBSIZE is {found}, not {keys}")))
}
