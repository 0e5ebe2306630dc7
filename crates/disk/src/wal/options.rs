//! Options and durability levels of a log.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use super::files::{Files, SystemFiles};

/// When a write may be acknowledged, and how much a power loss may lose. `kill -9` loses no acknowledged write at any
/// of these levels.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum Durability {
    /// After the sync: a power loss loses nothing acknowledged.
    Always,
    /// Immediately; the log is synced every second.
    #[default]
    Everysec,
    /// Immediately; the operating system decides when to write to the disk, and the log syncs only full segments.
    Os,
}

impl Durability {
    /// All durability levels.
    pub const ALL: [Self; 3] = [Self::Always, Self::Everysec, Self::Os];

    /// Returns the name used in settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Always => "always",
            Self::Everysec => "everysec",
            Self::Os => "os",
        }
    }

    pub fn from_u8(value: u8) -> Self {
        match value {
            0 => Self::Always,
            1 => Self::Everysec,
            _ => Self::Os,
        }
    }

    /// Returns the durability to open a log with whose records need different levels: `Always` only if all need it,
    /// else the strictest of the others. Records that need `Always` then request their own syncs
    /// ([`Log::wait_until_synced`](super::Log::wait_until_synced)).
    pub fn of_all(all: impl IntoIterator<Item = Self>) -> Self {
        let (mut always, mut everysec, mut os) = (false, false, false);
        for one in all {
            match one {
                Self::Always => always = true,
                Self::Everysec => everysec = true,
                Self::Os => os = true,
            }
        }
        if always && !everysec && !os {
            Self::Always
        } else if everysec || !os {
            Self::Everysec
        } else {
            Self::Os
        }
    }
}

/// Called with the error of a failed write or sync. See [`Options::on_sync_failure`].
pub type SyncFailureHook = Box<dyn FnMut(io::Error) + Send>;

/// Options for opening a log.
pub struct Options {
    /// Directory of the log and its checkpoints, and of nothing else; created if it doesn't exist.
    pub directory: PathBuf,
    /// Size of a segment file: 64 KiB to 2 GiB, 64 MiB by default. May change from one run to the next.
    pub segment_bytes: u32,
    /// When a write may be acknowledged; `Everysec` by default.
    pub durability: Durability,
    /// Backpressure limit: there is no room while more bytes than this wait to be written; 16 MiB by default.
    pub pending_bytes: usize,
    /// Number of old segments kept for reuse; 2 by default.
    pub recycled_segments: usize,
    /// Called when data can't be written or synced. The contents of the disk are unknown then, so the process must
    /// stop: by default, the error is logged and the process aborts. The log itself accepts and acknowledges nothing
    /// from then on.
    pub on_sync_failure: SyncFailureHook,
    /// Id for a newly created log; random by default.
    pub log_id: Option<u128>,
    /// Id of the machine's current boot, to tell whether it was rebooted since the log was last opened; by default read
    /// from the system.
    pub boot: Option<String>,
    /// Directory in the machine's memory for the log's witness. Without one, which is the default, only a reboot or a failed
    /// sync counts as a loss of unsynced records. That is not enough for a log whose records are acknowledged to clients.
    pub shared_memory: Option<PathBuf>,
    /// File system that holds the log.
    pub files: Arc<dyn Files>,
}

/// Smallest configurable size of a segment, in bytes.
pub const MIN_SEGMENT_BYTES: u32 = 64 << 10;
/// Largest configurable size of a segment, in bytes. The segment of a large record may exceed it.
pub const MAX_SEGMENT_BYTES: u32 = 2 << 30;

impl Options {
    /// Returns the default options for a log in `directory`.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
            segment_bytes: 64 << 20,
            durability: Durability::default(),
            pending_bytes: 16 << 20,
            recycled_segments: 2,
            on_sync_failure: Box::new(|error| {
                tracing::error!(%error, "the write-ahead log can't be synced to disk; stopping");
                std::process::abort();
            }),
            log_id: None,
            boot: coterie_base::system::boot_id(),
            shared_memory: None,
            files: Arc::new(SystemFiles),
        }
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("directory", &self.directory)
            .field("segment_bytes", &self.segment_bytes)
            .field("durability", &self.durability)
            .field("pending_bytes", &self.pending_bytes)
            .field("recycled_segments", &self.recycled_segments)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::Durability::{Always, Everysec, Os};
    use super::*;

    #[test]
    fn a_log_of_several_durabilities_does_what_the_least_of_them_needs() {
        for (all, expected) in [
            (&[Always][..], Always),
            (&[Always, Always], Always),
            (&[Always, Os], Os),
            (&[Os, Everysec], Everysec),
            (&[Always, Everysec, Os], Everysec),
        ] {
            assert_eq!(Durability::of_all(all.iter().copied()), expected, "{all:?}");
        }
    }
}
