//! The store in which a partition of a backup is rebuilt: in memory, or with a disk tier in a temporary directory.

use std::io;
use std::path::Path;

use coterie_disk::wal;
use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_protocol::Partitions;
use coterie_store::Store;

use super::HistoryError;
use crate::tiering::{TierOptions, TierSettings};
use crate::{Engine, EngineOptions};

const LAYOUT: Partitions = Partitions::new(1).expect("a power of two");

/// The owner of a directory, which may remove it when it is dropped.
pub type Directory = Box<dyn AsRef<Path> + Send + Sync>;

pub(crate) enum Scratch {
    Memory(Box<Store>),
    /// The engine only spills values and collects their garbage. Nothing is logged.
    Disk(Box<Engine>, Directory),
}

impl Scratch {
    pub fn in_memory(databases: u32) -> Self {
        Scratch::Memory(Box::new(Store::new(LAYOUT, databases, 0)))
    }

    pub fn on_disk(databases: u32, directory: Directory, memory_bytes: u64) -> io::Result<Self> {
        let path = (*directory).as_ref().to_owned();
        let mut log = wal::Options::new(path.clone());
        log.segment_bytes = 1 << 20;
        let options = EngineOptions {
            directory: path,
            databases,
            partitions: LAYOUT,
            seed: Some(0),
            threads: 1,
            log,
        };
        let mut tier = TierOptions::default();
        // The page cache makes replay fast wherever the machine has memory to spare.
        tier.settings = TierSettings {
            is_on: true,
            memory_bytes,
            direct_io: false,
            ..tier.settings
        };
        let (engine, _) = Engine::open_tiered(options, tier).map_err(io::Error::other)?;
        Ok(Scratch::Disk(Box::new(engine), directory))
    }

    pub fn store(&self) -> &Store {
        match self {
            Scratch::Memory(store) => store,
            Scratch::Disk(engine, _) => engine.store(),
        }
    }

    /// Spills values until the rest fits, or can't be spilled. The partition must not be locked.
    pub fn make_room(&self) -> Result<(), HistoryError> {
        match self {
            Scratch::Disk(engine, directory) if engine.tiering().must_wait() => spill(engine)
                .map_err(|source| {
                    let path = (**directory).as_ref().to_owned();
                    CheckpointError::Io {
                        action: "writing to",
                        path,
                        source,
                    }
                    .into()
                }),
            _ => Ok(()),
        }
    }
}

fn spill(engine: &Engine) -> io::Result<()> {
    engine.block_for_memory();
    if engine.tiering().statistics().is_full {
        return Err(io::ErrorKind::StorageFull.into());
    }
    while engine.collect_some()? {}
    Ok(())
}
