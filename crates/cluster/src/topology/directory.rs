//! The topology's place in a node's data directory.

use std::path::{Path, PathBuf};

use coterie_config::Config;

use super::Marker;

/// Returns the directory of the topology's files within a data directory.
pub fn directory(data: &Path) -> PathBuf {
    data.join("topology")
}

/// Returns whether a node is told to join a cluster that it has not created. A founder has the same `join` as the others.
pub fn joins_others(config: &Config) -> bool {
    let is_founder = config.cluster_size > 0 && Marker::FOUNDER.exists(&directory(&config.dir));
    config.joins() && !is_founder
}
