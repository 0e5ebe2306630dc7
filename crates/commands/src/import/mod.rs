//! Loads the RDB and append-only files of Redis and Valkey: at a node's first start, or for `coterie-ctl import`.

mod append_only;
mod error;
mod first_start;
mod input;
mod load;
mod replay;
mod report;
mod snapshot;
mod source;

use std::path::Path;
use std::sync::Arc;

use coterie_base::clock::Clock;
use coterie_base::cluster_version::ClusterVersion;
use coterie_config::{Config, Durability};
use coterie_engine::tiering::TierOptions;
use coterie_engine::{Engine, EngineOptions};
use coterie_executor::node::{Node, tiering};

use crate::known_commands;

pub use error::ImportError;
pub use first_start::FirstStart;
pub use first_start::NotStarted;
pub use load::{Accepted, Progress};
pub use report::Report;
pub use snapshot::Snapshot;
pub use source::{Source, begins_with_snapshot};

/// Loads files into a node that serves nobody, so that its keys can be copied. Its log goes into `scratch`, an empty
/// directory. Values beyond `memory_bytes` go to disk, unless that is 0, and can be read while `scratch` exists. Call outside a
/// runtime.
///
/// # Errors
/// The files are damaged, or more would be lost than is accepted.
pub fn load_offloaded(
    source: &Source,
    (scratch, databases): (&Path, u32),
    memory_bytes: u64,
    accepted: Accepted,
    progress: Progress<'_>,
) -> Result<(Arc<Node>, Report), ImportError> {
    let mut config = Config::default();
    (config.dir, config.databases) = (scratch.to_owned(), databases);
    (config.disk_tier, config.maxmemory) = (memory_bytes > 0, memory_bytes);
    config.durability = Durability::Os;
    config.log_segment_size = 8 << 20;
    let options = EngineOptions::of(&config).expect("the default number of partitions");
    let (engine, _) =
        Engine::open_tiered(options, TierOptions::of(&config)).map_err(ImportError::storage)?;
    // No earlier program reads this directory, and the target checks for itself what it may store.
    (engine.raise_cluster_version(ClusterVersion::NEWEST)).map_err(ImportError::storage)?;
    let node = Node::new(engine, config, Clock::System, known_commands());
    tiering::start(&node, true).map_err(ImportError::storage)?;
    let report = load::load(&node, source, accepted, progress);
    node.engine.close().map_err(ImportError::storage)?;
    Ok((node, report?))
}
