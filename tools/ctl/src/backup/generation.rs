//! A generation: what one run has added to a backup, in a folder that is named by its number.
//!
//! The folder has a file for each partition with a base or with changes (see `coterie_engine::engine::backup`), one of the same format
//! for each bridge, `functions`, `users`, and `MANIFEST`: a line of JSON, and a line with the SHA-256 of that. It gets its name
//! when all of it is on the disk. Fields of the manifest that are optional or have a default may be missing, or be ignored.
//!
//! Since format 2, the files of partitions and bridges are compressed with Zstandard.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use coterie_engine::engine::backup::{Position, TransactionRecord};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::error::BackupError;
use super::files::{self, Stored};
use super::log::Bookmarks;
use super::policies::Policy;

/// The format that this program writes, and the newest that it reads. Raise it whenever an older one would misread a backup.
pub const FORMAT: u64 = 2;
pub const FUNCTIONS: &str = "functions";
pub const USERS: &str = "users";
const MANIFEST: &str = "MANIFEST";

#[derive(Serialize, Deserialize)]
pub struct Manifest {
    pub format: u64,
    pub generation: u32,
    /// Checksum of the manifest of the generation before, if this one goes on from it.
    pub previous: Option<String>,
    /// `FUNCTION DUMP`.
    pub functions: Option<Stored>,
    /// By partition.
    pub parts: Vec<Part>,
    /// `ACL LIST`.
    pub users: Option<Stored>,
    #[serde(default)]
    pub policies: Vec<Policy>,
    /// Id of the cluster. Positions mean nothing in another one.
    pub cluster: Option<String>,
    #[serde(default)]
    pub bookmarks: Bookmarks,
    /// Whether the source was a cluster with the single layout.
    #[serde(default)]
    pub was_single: bool,
    /// What the leaders logged of distributed transactions between their own cut and the last one.
    #[serde(default)]
    pub beyond: Vec<TransactionRecord>,
    /// Whether that is incomplete, since a leader changed.
    #[serde(default)]
    pub may_split_transactions: bool,
}

impl Manifest {
    /// Returns the partitions whose history does not reach back to the generation before.
    pub fn gaps(&self) -> impl Iterator<Item = u16> {
        let parts = self.parts.iter().zip(0..=u16::MAX);
        parts.filter_map(|(part, id)| (part.origin().generation == self.generation).then_some(id))
    }
}

/// The base that a history begins with.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Origin {
    pub generation: u32,
    pub from_ms: u64,
}

/// A generation's entry for a partition.
#[derive(Clone, Serialize, Deserialize)]
pub struct Part {
    /// The generation with the base of its history.
    pub base: u32,
    /// The piece of the history that this generation adds.
    pub file: Option<Stored>,
    /// The run of the node that the history is from. A log may be another one after a restart.
    pub run: String,
    /// Number of databases of that node.
    pub databases: u32,
    /// Offset in its log up to which the history goes.
    pub end: u64,
    /// Times between which the history has each state, by that node's clock.
    pub from_ms: u64,
    pub until_ms: u64,
    /// Whether a replica of merged databases was away.
    pub unheard: bool,
    /// Number and checksum of the keys at the end.
    pub keys: u64,
    pub digest: String,
    /// Position at `end`, in a cluster.
    pub position: Option<Position>,
    /// The earliest base that bridges connect this history with.
    pub bridged: Option<Origin>,
    /// The changes since the generation before, if this one has the base and there were any.
    pub bridge: Option<Stored>,
}

impl Part {
    pub fn origin(&self) -> Origin {
        self.bridged.unwrap_or(Origin {
            generation: self.base,
            from_ms: self.from_ms,
        })
    }
}

pub struct Generation {
    pub path: PathBuf,
    pub manifest: Manifest,
    /// Checksum of the manifest; empty until that is written.
    pub checksum: String,
}

impl Generation {
    /// Returns the numbers of the finished generations of a backup, in order.
    pub fn numbers(backup: &Path) -> Result<Vec<u32>, BackupError> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(backup).map_err(BackupError::at(backup))? {
            let path = entry.map_err(BackupError::at(backup))?.path();
            let number = path
                .file_name()
                .and_then(|name| name.to_str()?.parse().ok());
            numbers.extend(number.filter(|number| Generation::path_of(backup, *number) == path));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    pub fn path_of(backup: &Path, number: u32) -> PathBuf {
        backup.join(format!("{number:06}"))
    }

    /// Reads and checks the manifest of a generation.
    pub fn open(backup: &Path, number: u32) -> Result<Generation, BackupError> {
        let path = Generation::path_of(backup, number);
        let file = path.join(MANIFEST);
        let text = String::from_utf8(files::read(&file)?).unwrap_or_default();
        let (json, checksum) = text.trim_end().rsplit_once('\n').unwrap_or_default();
        if files::checksum(json.as_bytes()) != checksum {
            return Err(BackupError::damaged(&file, "has the wrong checksum"));
        }
        let value: Value = serde_json::from_str(json).unwrap_or_default();
        if let Some(format) = value["format"].as_u64().filter(|it| *it > FORMAT) {
            return Err(BackupError::Newer { path, format });
        }
        let is_sound = |it: &Manifest| {
            let is_based = |part: &Part| {
                part.base <= number && part.bridged.is_none_or(|it| it.generation < part.base)
            };
            it.generation == number
                && it.parts.len().is_power_of_two()
                && it.parts.iter().all(is_based)
        };
        match serde_json::from_value(value).ok().filter(is_sound) {
            Some(manifest) => Ok(Generation {
                path,
                manifest,
                checksum: checksum.to_owned(),
            }),
            None => Err(BackupError::damaged(
                &file,
                "does not belong to this generation",
            )),
        }
    }

    /// Writes the manifest, and gives the folder its name.
    pub fn finish(&mut self, backup: &Path) -> Result<(), BackupError> {
        let file = self.path.join(MANIFEST);
        let json = serde_json::to_string(&self.manifest);
        let json = json.map_err(|error| BackupError::at(&file)(error.into()))?;
        self.checksum = files::checksum(json.as_bytes());
        files::write(file, format!("{json}\n{}\n", self.checksum).as_bytes())?;
        files::sync(&self.path)?;
        let path = Generation::path_of(backup, self.number());
        fs::rename(&self.path, &path).map_err(BackupError::at(&path))?;
        self.path = path;
        files::sync(backup)
    }

    pub fn number(&self) -> u32 {
        self.manifest.generation
    }

    /// Returns the oldest generation that this one needs.
    pub fn needs(&self) -> u32 {
        let bases = self
            .manifest
            .parts
            .iter()
            .map(|part| part.origin().generation);
        bases.min().unwrap_or(self.number())
    }

    /// Returns the times at which it has all partitions. Empty if one was copied only after the end of another.
    pub fn times(&self) -> RangeInclusive<u64> {
        let parts = || self.manifest.parts.iter();
        let from_ms = parts()
            .map(|part| part.origin().from_ms)
            .max()
            .unwrap_or(u64::MAX);
        from_ms..=parts().map(|part| part.until_ms).min().unwrap_or(0)
    }

    /// Returns the file that it adds to the history of a partition.
    pub fn items(&self, partition: usize) -> Option<(&Stored, PathBuf)> {
        let file = self.manifest.parts.get(partition)?.file.as_ref()?;
        Some((file, file_of(&self.path, partition)))
    }

    /// Returns the file of the bridge to its base of a partition.
    pub fn bridge(&self, partition: usize) -> Option<(&Stored, PathBuf)> {
        let file = self.manifest.parts.get(partition)?.bridge.as_ref()?;
        Some((file, bridge_of(&self.path, partition)))
    }

    pub fn part(&self, partition: usize) -> Result<&Part, BackupError> {
        let part = self.manifest.parts.get(partition);
        part.ok_or_else(|| BackupError::damaged(&self.path, "lacks a partition"))
    }

    pub fn users(&self) -> Result<Vec<u8>, BackupError> {
        let file = self.manifest.users.as_ref();
        file.map_or(Ok(Vec::new()), |it| it.read(&self.path.join(USERS)))
    }

    pub fn functions(&self) -> Result<Vec<u8>, BackupError> {
        let file = self.manifest.functions.as_ref();
        file.map_or(Ok(Vec::new()), |it| it.read(&self.path.join(FUNCTIONS)))
    }
}

/// Returns the file of a partition's bridge in the folder of a generation.
pub fn bridge_of(folder: &Path, partition: usize) -> PathBuf {
    folder.join(format!("bridge-{partition:05}"))
}

/// Returns the file of a partition in the folder of a generation.
pub fn file_of(folder: &Path, partition: usize) -> PathBuf {
    folder.join(format!("partition-{partition:05}"))
}
