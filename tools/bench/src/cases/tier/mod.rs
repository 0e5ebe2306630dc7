//! The disk tier: datasets of incompressible values that are many times larger than memory.

mod hot;
mod reads;
mod writes;

use crate::{
    cases::{Entry, Settings},
    error::Result,
    generator::{Generator, Pacing, Tally, Until},
    group::Group,
    server::{Contender, Durability, Launcher, Product},
    workload::{Incompressible, Random},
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

/// Returns the memory limit of the cases tier-*-4k, in MiB.
pub fn memory_mib_of_4k(settings: &Settings) -> u64 {
    LARGE.memory(settings) / MIB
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
        let mut requests = Incompressible::new(keys, self.value_len, port.into());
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
