//! Fills a dataset, overwrites it and restarts, while watching memory and disk space.

use std::time::Duration;

use super::{Dataset, MIB};
use crate::{
    cases::{Case, Entry, Settings, expect_keys},
    error::Result,
    generator::Tally,
    proc::{bytes_written, peak_resident},
    report::{Metric, Sample, compared},
    server::Server,
    workload::Rng,
};

const METRICS: &[Metric] = &[
    compared("fill MiB/s", 0),
    compared("overwrite MiB/s", 0),
    compared("its p99 ms", 0),
    compared("peak disk/data", 2),
    compared("disk writes/data", 2),
    compared("peak resident/limit", 2),
    compared("restart s", 1),
    compared("its resident/limit", 2),
];
/// Number of times that the dataset's size is overwritten. Garbage collection begins during the first.
const PASSES: u64 = 2;
const SAMPLE_EVERY: Duration = Duration::from_millis(100);

pub fn entry(name: &str, dataset: Dataset) -> Entry {
    let description = format!(
        "write each key, then {PASSES} times as many random ones, then kill -9 and start; {}",
        dataset.label()
    );
    Entry::new(format!("tier-write-{name}"), description, move |_| {
        Writes(dataset)
    })
}

struct Writes(Dataset);

impl Writes {
    /// Overwrites random keys. Returns the largest size that a server's directory has had, too.
    fn overwrite(&self, keys: u64, servers: &[Server], port: u16) -> Result<(Tally, u64)> {
        eprintln!("  overwriting");
        let mut rng = Rng::new(0);
        let random = (0..PASSES * keys).map(|_| rng.below(keys));
        std::thread::scope(|scope| {
            let (writer, mut peak) = (scope.spawn(|| self.0.write(port, random)), 0);
            loop {
                peak = servers.iter().map(Server::disk_bytes).fold(peak, u64::max);
                if writer.is_finished() {
                    return Ok((writer.join().expect("no panic")?, peak));
                }
                std::thread::sleep(SAMPLE_EVERY);
            }
        })
    }
}

impl Case for Writes {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        vec![format!("Coterie x{}", self.0.nodes)]
    }

    fn measure(&mut self, settings: &Settings, _: usize) -> Result<Sample> {
        let dataset = self.0;
        let (keys, data) = (dataset.keys(settings), dataset.bytes(settings) as f64);
        let (mut group, port) = dataset.start(settings)?;
        let filled = dataset.fill(settings, port)?;
        let before = bytes_written(group.pids()[0]);
        let (overwritten, disk) = self.overwrite(keys, group.servers(), port)?;
        let written = bytes_written(group.pids()[0]).saturating_sub(before);
        let resident = group
            .pids()
            .into_iter()
            .map(peak_resident)
            .fold(0, u64::max);

        let (launcher, server) = (dataset.launcher(settings), group.server_mut(0));
        server.kill();
        let began = std::time::Instant::now();
        launcher.start_again(server)?;
        if dataset.nodes > 1 {
            group.wait_until_complete()?;
        }
        let restart = began.elapsed();
        expect_keys(&group.servers()[0], keys)?;

        let mib_per_second = |it: &Tally| it.per_second() * dataset.value_len as f64 / MIB as f64;
        let of_limit = |bytes: u64| bytes as f64 / dataset.memory(settings) as f64;
        Ok(vec![
            mib_per_second(&filled),
            mib_per_second(&overwritten),
            overwritten.milliseconds_at(0.99),
            disk as f64 / data,
            written as f64 / (PASSES as f64 * data),
            of_limit(resident),
            restart.as_secs_f64(),
            of_limit(peak_resident(group.pids()[0])),
        ])
    }
}
