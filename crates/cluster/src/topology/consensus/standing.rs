//! What a node's directory records about its membership: the topology that it began with, whether it was removed since,
//! and when it last ran.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::files;
use crate::topology::Topology;
use crate::transport::endpoint::encode;

/// File with the topology that this node began with. If it exists, the node is part of a cluster.
pub(super) const KNOWN: &str = "known";
const KNOWN_HEAD: &[u8; 8] = b"COTTOPK\x02";
/// File with the last topology that a node knew before it was removed. If it exists, the node is no longer a member.
const REMOVED: &str = "removed";
const REMOVED_HEAD: &[u8; 8] = b"COTTOPR\x02";

/// Interval at which a running node saves its [`Life`].
pub const LIFE_NOTED_EVERY: Duration = Duration::from_secs(10);
/// File with the latest [`Life`] of the node.
const LIFE: &str = "life";
const LIFE_HEAD: &[u8; 8] = b"COTTOPI\x01";

/// A fact about a node, which holds while its directory has an empty file of that name.
#[derive(Clone, Copy)]
pub struct Marker(&'static str);

impl Marker {
    /// The node has no data that a version before leaders has replicated, so it has leaders as soon as it has peers.
    pub const LEADERS: Marker = Marker("leaders");
    /// The node has created its cluster because of `cluster-size`, and others may be waiting to join.
    pub const FOUNDER: Marker = Marker("founder");
    /// The node has joined under the name of a member, whose place it may take, and has never met a node of that name.
    pub const SUCCESSOR: Marker = Marker("successor");

    pub fn exists(self, directory: &Path) -> bool {
        directory.join(self.0).exists()
    }

    pub fn create(self, directory: &Path) -> io::Result<()> {
        if !self.exists(directory) {
            std::fs::create_dir_all(directory)?;
            files::replace(&directory.join(self.0), &[])?;
        }
        Ok(())
    }

    pub fn remove(self, directory: &Path) -> io::Result<()> {
        let path = directory.join(self.0);
        std::fs::remove_file(&path)?;
        files::sync_directory(&path)
    }
}

pub(super) fn is_known(directory: &Path) -> bool {
    directory.join(KNOWN).exists()
}

pub(super) fn load_known(directory: &Path) -> io::Result<Option<Topology>> {
    load(&directory.join(KNOWN), KNOWN_HEAD)
}

pub(super) fn save_known(directory: &Path, topology: &Topology) -> io::Result<()> {
    files::save(&directory.join(KNOWN), KNOWN_HEAD, &encode(topology))
}

pub(super) fn load_removed(directory: &Path) -> io::Result<Option<Topology>> {
    load(&directory.join(REMOVED), REMOVED_HEAD)
}

pub(super) fn save_removed(directory: &Path, topology: &Topology) -> io::Result<()> {
    files::save(&directory.join(REMOVED), REMOVED_HEAD, &encode(topology))
}

/// Distinguishes one run of a node from the runs before. Both numbers only grow, whatever the clock says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Life {
    /// A time in Unix milliseconds: the clock's, or a later one if that was set back.
    pub time_ms: u64,
    /// Incarnation by which other nodes know this run.
    pub incarnation: u64,
}

pub(super) fn save_life(directory: &Path, life: Life) -> io::Result<()> {
    files::save(&directory.join(LIFE), LIFE_HEAD, &encode(&life))
}

/// Returns a new [`Life`], with higher numbers than all before, and saves it.
pub(super) fn next_life(directory: &Path, clock_ms: u64) -> Life {
    let last = load::<Life>(&directory.join(LIFE), LIFE_HEAD);
    if let Err(error) = &last {
        tracing::warn!(%error, "can't read when this node last ran");
    }
    let last = last.ok().flatten();
    let time_ms = match last {
        Some(last) if last.time_ms >= clock_ms => {
            let behind_ms = last.time_ms - clock_ms;
            tracing::warn!(behind_ms, "the clock was set back since this node last ran");
            last.time_ms + LIFE_NOTED_EVERY.as_millis() as u64 + 1
        }
        _ => clock_ms,
    };
    let next = last.map_or(0, |last| last.incarnation.saturating_add(1));
    let life = Life {
        time_ms,
        incarnation: next.max(time_ms),
    };
    if let Err(error) = save_life(directory, life) {
        // If the next run starts too low for that reason, other nodes will report the higher incarnation that they
        // know.
        tracing::warn!(%error, "can't record this node's restart on disk");
    }
    life
}

pub(super) fn load<T: DeserializeOwned>(path: &Path, head: &[u8; 8]) -> io::Result<Option<T>> {
    let Some(body) = files::load(path, head)? else {
        return Ok(None);
    };
    let value = postcard::from_bytes(&body).map_err(|_| files::unreadable(path))?;
    Ok(Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_life_has_larger_numbers_whatever_the_clock_says() {
        let directory = tempfile::tempdir().unwrap();
        let begin = |clock_ms| {
            let life = next_life(directory.path(), clock_ms);
            (life.time_ms, life.incarnation)
        };
        assert_eq!(begin(600_000), (600_000, 600_000));
        // The clock was set back, twice: the time is later than any that the clock can have shown since the last save.
        assert_eq!(begin(1000), (610_001, 610_001));
        assert_eq!(begin(2000), (620_002, 620_002));
        assert_eq!(begin(630_000), (630_000, 630_000));
        let life = Life {
            time_ms: 640_000,
            incarnation: 900_000,
        };
        save_life(directory.path(), life).unwrap();
        assert_eq!(begin(700_000), (700_000, 900_001));
        std::fs::write(directory.path().join(LIFE), "damage").unwrap();
        assert_eq!(begin(2_000_000), (2_000_000, 2_000_000));
        assert_eq!(begin(0), (2_010_001, 2_010_001));
    }
}
