//! Random reads of cold values, against the bare disk (`fio`) and Kvrocks.

use std::{
    fs::{self, File},
    path::Path,
    process::Command,
    time::Duration,
};

use rustix::fs::{Advice, fadvise};
use tempfile::TempDir;

use super::{Dataset, MIB, UNPIPELINED, durable};
use crate::{
    cases::{Case, Entry, Settings},
    error::{Context, Error, Result},
    generator::{Generator, Until},
    group::Group,
    interrupt,
    proc::{count_usage, on_cpus},
    report::{Metric, PACKETS, SWITCHES, Sample, compared},
    server::Product,
    workload::Random,
};

const METRICS: &[Metric] = &[
    compared("reads/s", 0),
    compared("CPU us/op", 2),
    SWITCHES,
    PACKETS,
];
const DEPTH: usize = 32;
/// So few that the first reads, which bring them into memory, do not show in the result.
const HOT_KEYS: u64 = 100;
/// Interval at which the files of Kvrocks, which has no direct reads, are dropped from the page cache.
const UNCACHE_EVERY: Duration = Duration::from_millis(500);

pub fn entry(name: &str, dataset: Dataset) -> Entry {
    let description = format!("GET of random keys, {DEPTH} at a time; {}", dataset.label());
    Entry::new(format!("tier-read-{name}"), description, move |_| Reads {
        dataset,
        readers: Vec::new(),
        runs: 0,
    })
}

enum Reader {
    Fio(TempDir),
    /// The least that a cold read can cost: a read by `fio`, plus a GET of a hot value at the last reader.
    FioAndHot,
    Server(Group, u16),
}

struct Reads {
    dataset: Dataset,
    readers: Vec<Reader>,
    runs: u64,
}

impl Case for Reads {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        let label = |reader: &Reader| match reader {
            Reader::Fio(_) => "fio".into(),
            Reader::FioAndHot => "fio + hot GET".into(),
            Reader::Server(group, _) => group.servers()[0].product().name().into(),
        };
        self.readers.iter().map(label).collect()
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        let dataset = self.dataset;
        let directory = settings.launcher.new_directory()?;
        fio(settings, dataset, directory.path(), "--rw=write --bs=1m")?;
        self.readers.push(Reader::Fio(directory));
        if settings.launcher.kvrocks.is_some() && dataset.nodes == 1 {
            self.readers.push(kvrocks(settings, dataset)?);
        }
        let (group, port) = dataset.start(settings)?;
        dataset.fill(settings, port)?;
        for server in group.servers() {
            server.control()?.background_save()?;
        }
        self.readers
            .extend([Reader::FioAndHot, Reader::Server(group, port)]);
        Ok(())
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        self.runs += 1;
        match &self.readers[contender] {
            Reader::Fio(directory) => self.read_file(settings, directory.path()),
            Reader::FioAndHot => self.read_file_and_hot_keys(settings),
            Reader::Server(group, port) => {
                let requests = self.dataset.reads(settings, self.runs);
                Self::read_keys(settings, group, *port, requests)
            }
        }
    }
}

impl Reads {
    fn read_file_and_hot_keys(&self, settings: &Settings) -> Result<Sample> {
        let [Reader::Fio(directory), .., Reader::Server(group, port)] = &self.readers[..] else {
            unreachable!("fio is the first reader, and Coterie the last")
        };
        let file = self.read_file(settings, directory.path())?;
        let requests = Random::get(HOT_KEYS, self.dataset.value_len);
        let hot = Self::read_keys(settings, group, *port, requests)?;
        let per_second = 1.0 / (1.0 / file[0] + 1.0 / hot[0]);
        let costs = (1..METRICS.len()).map(|column| file[column] + hot[column]);
        Ok(std::iter::once(per_second).chain(costs).collect())
    }

    fn read_keys(
        settings: &Settings,
        group: &Group,
        port: u16,
        mut requests: Random,
    ) -> Result<Sample> {
        let mut generator = Generator::connect(port, DEPTH)?;
        let (mut tally, usage) = (generator.drain()?, count_usage(group.pids()));
        while tally.elapsed.as_secs_f64() < settings.seconds {
            group
                .servers()
                .iter()
                .for_each(|it| uncache(it.directory()));
            let until = Until::Elapsed(UNCACHE_EVERY);
            tally.merge(&generator.run(&mut requests, UNPIPELINED, until)?);
            tally.merge(&generator.drain()?);
        }
        let [cpu_us, switches, packets] = usage().per(tally.operations);
        Ok(vec![tally.per_second(), cpu_us, switches, packets])
    }

    fn read_file(&self, settings: &Settings, directory: &Path) -> Result<Sample> {
        // Every disk can read 4 KiB directly, and few are faster with less.
        let job = format!(
            "--rw=randread --bs=4k --norandommap --randseed={} --time_based --runtime={:.0}ms",
            self.runs,
            settings.seconds * 1e3
        );
        let report = fio(settings, self.dataset, directory, &job)?;
        // Fields of the terse format 3, counted from 1 as in fio's manual.
        let field = |number: usize| -> Result<f64> {
            let text = report.split(';').nth(number - 1).unwrap_or_default();
            (text.trim_end_matches('%').parse()).map_err(|_| Error::Fio(report.clone()))
        };
        let (per_second, cpu_percent) = (field(8)?, field(88)? + field(89)?);
        let (read_kib, switches) = (field(6)?, field(90)?);
        let cpu_us = cpu_percent * 1e4 / per_second;
        Ok(vec![per_second, cpu_us, switches * 4.0 / read_kib, 0.0])
    }
}

/// Runs a job on a file as large as the dataset, on the servers' processors, and returns its report.
fn fio(settings: &Settings, dataset: Dataset, directory: &Path, job: &str) -> Result<String> {
    let common = format!(
        "--name=values --direct=1 --ioengine=io_uring --iodepth={DEPTH} --minimal --terse-version=3 --size={}m",
        dataset.bytes(settings) / MIB
    );
    let mut command = Command::new("fio");
    command.args(common.split(' ').chain(job.split(' ')));
    command.current_dir(directory);
    let output = on_cpus(settings.launcher.cpus.as_deref(), || command.output())?;
    let output = output.context("starting fio (Debian: apt install fio)")?;
    interrupt::check()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into()),
        false => Err(Error::Fio(String::from_utf8_lossy(&output.stderr).into())),
    }
}

/// Starts Kvrocks with the memory limit as its block cache, fills it, and waits for its compactions.
fn kvrocks(settings: &Settings, dataset: Dataset) -> Result<Reader> {
    let mut launcher = settings.launcher.clone();
    let cache = (dataset.memory(settings) / MIB).to_string();
    launcher.shared_args = vec!["--rocksdb.block_cache_size".into(), cache.into()];
    let group = Group::start(&launcher, durable(Product::Kvrocks), 1)?;
    let port = group.servers()[0].port();
    dataset.fill(settings, port)?;
    eprintln!("  waiting for the compactions of Kvrocks");
    let mut control = group.servers()[0].control()?;
    loop {
        let info = control.text(&[b"INFO", b"rocksdb"])?;
        let is_idle = |field: &str| info.contains(&format!("{field}:0"));
        if is_idle("num_running_flushes") && is_idle("num_running_compactions") {
            return Ok(Reader::Server(group, port));
        }
        interrupt::check()?;
        std::thread::sleep(UNCACHE_EVERY);
    }
}

/// Drops the files below a directory from the page cache. Some may be deleted meanwhile.
fn uncache(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.path().is_dir() {
            uncache(&entry.path());
        } else if let Ok(file) = File::open(entry.path()) {
            let _ = fadvise(&file, 0, None, Advice::DontNeed);
        }
    }
}
