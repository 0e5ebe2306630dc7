//! The disk tier: datasets of incompressible values that are many times larger than memory.

mod hot;
mod reads;
mod writes;

use crate::{
    cases::{Entry, Settings},
    error::Result,
    generator::{Generator, Pacing, Tally, Until},
    group::Group,
    resp::write_command,
    server::{Contender, Durability, Launcher, Product},
    workload::{Expected, Random, Rng, Workload, key_name},
};

/// Start of the names of these cases.
pub const PREFIX: &str = "tier-";
const MIB: u64 = 1 << 20;
/// Smallest memory limit, which leaves a small dataset room for the server itself.
const MEMORY_MIN: u64 = 128 * MIB;
const UNPIPELINED: Pacing = Pacing::Closed { pipeline: 1 };

/// The shape of a dataset.
#[derive(Clone, Copy)]
struct Dataset {
    value_len: usize,
    /// Ratio of the data to the memory limit.
    ratio: u64,
    /// Number of replicas. They share one disk, so the dataset is that many times smaller.
    nodes: usize,
}

const SMALL: Dataset = Dataset {
    value_len: 1024,
    ratio: 10,
    nodes: 1,
};
const LARGE: Dataset = Dataset {
    value_len: 4096,
    ratio: 30,
    nodes: 1,
};
const REPLICATED: Dataset = Dataset {
    ratio: 10,
    nodes: 3,
    ..LARGE
};

pub fn entries() -> Vec<Entry> {
    let mut entries = vec![hot::entry()];
    for (name, dataset) in [("1k", SMALL), ("4k", LARGE), ("cluster", REPLICATED)] {
        entries.extend([reads::entry(name, dataset), writes::entry(name, dataset)]);
    }
    entries
}

impl Dataset {
    fn label(self) -> String {
        format!(
            "incompressible values of {} bytes, {} times the memory limit (which is at least {} MiB); nodes: {}",
            self.value_len,
            self.ratio,
            MEMORY_MIN / MIB,
            self.nodes
        )
    }

    fn bytes(self, settings: &Settings) -> u64 {
        settings.tier_mib * MIB / self.nodes as u64
    }

    fn keys(self, settings: &Settings) -> u64 {
        self.bytes(settings) / self.value_len as u64
    }

    fn memory(self, settings: &Settings) -> u64 {
        (self.bytes(settings) / self.ratio).max(MEMORY_MIN)
    }

    fn launcher(self, settings: &Settings) -> Launcher {
        let mut launcher = settings.launcher.with_default_layout();
        let memory = self.memory(settings).to_string();
        let arguments = ["--disk-tier", "yes", "--maxmemory", &memory];
        launcher.coterie_args.splice(..0, arguments.map(Into::into));
        launcher
    }

    /// Starts empty nodes. Returns the leader's port, too.
    fn start(self, settings: &Settings) -> Result<(Group, u16)> {
        let group = Group::start(
            &self.launcher(settings),
            durable(Product::Coterie),
            self.nodes,
        )?;
        let port = match group.servers() {
            [only] => only.port(),
            _ => group.sentinel_master()?,
        };
        Ok((group, port))
    }

    /// Writes each key once.
    fn fill(self, settings: &Settings, port: u16) -> Result<Tally> {
        eprintln!("  writing {} MiB", self.bytes(settings) / MIB);
        self.write(port, 0..self.keys(settings))
    }

    fn write(self, port: u16, keys: impl Iterator<Item = u64>) -> Result<Tally> {
        let mut requests = Incompressible {
            keys,
            value: vec![0; self.value_len],
            rng: Rng::new(port.into()),
        };
        let pacing = Pacing::Closed { pipeline: 16 };
        Generator::connect(port, 16)?.run(&mut requests, pacing, Until::Exhausted)
    }

    /// Returns reads of all keys. Each seed reads others, so that a round does not find those of the last one cached.
    fn reads(self, settings: &Settings, seed: u64) -> Random {
        Random::get(self.keys(settings), self.value_len).seeded(seed)
    }
}

fn durable(product: Product) -> Contender {
    Contender {
        product,
        durability: Durability::Everysec,
    }
}

/// Sets keys to random bytes. No two values are alike, since a dictionary would compress a repeated one to nothing.
struct Incompressible<K> {
    keys: K,
    value: Vec<u8>,
    rng: Rng,
}

impl<K: Iterator<Item = u64>> Workload for Incompressible<K> {
    fn next(&mut self, out: &mut Vec<u8>) -> Option<Expected> {
        let key = key_name(self.keys.next()?);
        for word in self.value.as_chunks_mut().0 {
            *word = self.rng.below(u64::MAX).to_le_bytes();
        }
        write_command(out, &[b"SET", &key, &self.value]);
        Some(Expected::Ok)
    }
}
