//! Keeps the tier on across restarts if only `CONFIG SET` has turned it on. The start would otherwise load all values into memory.
//!
//! The file `DISK_TIER` then has `maxmemory` as text.

use std::path::Path;
use std::{fs, io};

use coterie_config::Config;
use coterie_disk::wal::{self, SystemFiles};

const NAME: &str = "DISK_TIER";

/// Returns the memory limit with which the tier was left on, in bytes.
pub fn read(directory: &Path) -> Option<u64> {
    fs::read_to_string(directory.join(NAME))
        .ok()?
        .trim()
        .parse()
        .ok()
}

/// Records that the tier is on with a memory limit, or removes that record. Blocks.
pub fn write(directory: &Path, memory_bytes: Option<u64>) -> io::Result<()> {
    match memory_bytes {
        Some(bytes) => wal::replace_file(&SystemFiles, directory, NAME, &format!("{bytes}\n"))
            .map_err(io::Error::other),
        None => fs::remove_file(directory.join(NAME)),
    }
}

/// Turns the tier on in the settings of a start, if it was left on.
pub fn restore(config: &mut Config) {
    if let Some(memory_bytes) = read(&config.dir).filter(|_| !config.disk_tier) {
        config.disk_tier = true;
        if config.maxmemory == 0 {
            config.maxmemory = memory_bytes;
        }
        tracing::warn!(
            maxmemory = config.maxmemory,
            "the disk tier stays on, as CONFIG SET has left it: add 'disk-tier' and 'maxmemory' to the configuration"
        );
    }
}
