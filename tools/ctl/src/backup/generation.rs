//! A generation: what one run has added to a backup, in a folder that is named by its number.
//!
//! The folder has a file for each partition with a base or with changes (see `coterie_engine::engine::backup`), one of the same format
//! for each bridge, `functions`, `indexes`, `users`, `metadata`, and `MANIFEST`: a line of JSON, and a line with the SHA-256 of that. In a bucket,
//! all but the manifest are in a subfolder. Fields of the manifest that are optional or have a default may be missing.
//!
//! Since format 2, the files of partitions and bridges are compressed with Zstandard.
//!
//! In an encrypted generation, each file is one of age, and sizes and checksums are those of its contents. The JSON of its manifest
//! has only a `format`, and the real manifest as `encrypted`, in Base64.

use std::ops::{Range, RangeInclusive};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use coterie_engine::backup::{Position, TransactionRecord};
use coterie_executor::metadata::history::History;
use coterie_executor::metadata::indexes::SearchMetadata;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::encryption::KeyError;
use super::error::{BackupError, MALFORMED};
use super::files::{self, Stored};
use super::location::Location;
use super::log::Bookmarks;
use super::policies::Policy;

/// The format that this program writes, and the newest that it reads. Raise it whenever an older one would misread a backup.
pub const FORMAT: u64 = 2;
/// The format around an encrypted manifest. An earlier program refuses that, while it would clean up a damaged one.
const ENCRYPTED_FORMAT: u64 = 3;
pub const FUNCTIONS: &str = "functions";
pub const INDEXES: &str = "indexes";
pub const METADATA: &str = "metadata";
pub const USERS: &str = "users";
pub const MANIFEST: &str = "MANIFEST";

#[derive(Serialize, Deserialize)]
pub struct Manifest {
    pub format: u64,
    pub generation: u32,
    /// Checksum of the manifest of the generation before, if this one goes on from it.
    pub previous: Option<String>,
    /// `FUNCTION DUMP`.
    pub functions: Option<Stored>,
    /// `COTERIE.BACKUP INDEXES`.
    pub indexes: Option<Stored>,
    /// By partition.
    pub parts: Vec<Part>,
    /// `ACL LIST`.
    pub users: Option<Stored>,
    /// `COTERIE.BACKUP METADATA` of each node since the generation before, as a list in postcard.
    pub metadata: Option<Stored>,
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
    /// Times at which its changes have only part of a transaction of a group.
    #[serde(default)]
    pub split_times: Vec<Range<u64>>,
    /// Whether its run has checked that no earlier generation needs another key than this one.
    #[serde(default)]
    pub has_checked_key: bool,
    /// The most keys that an earlier generation of its cluster had.
    #[serde(default)]
    pub most_keys_before: u64,
    /// Whether a value may be too large to restore.
    #[serde(default)]
    pub has_oversized: bool,
    /// The subfolder with the files, if the generation was written to a bucket.
    pub upload: Option<String>,
}

impl Manifest {
    /// Returns the partitions whose history does not reach back to the generation before.
    pub fn gaps(&self) -> impl Iterator<Item = u16> {
        let parts = self.parts.iter().zip(0..=u16::MAX);
        parts.filter_map(|(part, id)| (part.origin().generation == self.generation).then_some(id))
    }

    fn is_sound(&self, number: u32) -> bool {
        let is_based = |part: &Part| {
            part.base <= number
                && part
                    .bridged
                    .or(part.may_bridge)
                    .is_none_or(|it| it.generation < part.base)
        };
        let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '-';
        self.generation == number
            && self.parts.len().is_power_of_two()
            && self.parts.iter().all(is_based)
            && self.upload.iter().all(|it| it.chars().all(is_plain))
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
    /// Time of that node's latest change, which may be ahead of its clock.
    pub latest_ms: Option<u64>,
    /// The earliest time that the next change gets.
    #[serde(default)]
    pub floor_ms: u64,
    /// Whether a replica of eventually consistent databases was away.
    pub unheard: bool,
    /// Number and checksum of the keys at the end.
    pub keys: u64,
    pub digest: String,
    /// Position at `end`, in a cluster.
    pub position: Option<Position>,
    /// The earliest base that bridges connect this history with.
    pub bridged: Option<Origin>,
    /// The same in a full generation, which needs the earlier ones only for a time before its own.
    pub may_bridge: Option<Origin>,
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
    /// The folder with all but the manifest.
    pub files: Location,
    pub manifest: Manifest,
    /// Checksum of the manifest; empty until that is written.
    pub checksum: String,
}

impl Generation {
    /// Returns the numbers of the folders of a backup, in order.
    pub fn folders(backup: &Location) -> Result<Vec<u32>, BackupError> {
        let number = |name: &String| name.parse().ok().filter(|it| name_of(*it) == *name);
        let mut numbers: Vec<u32> = backup.names()?.iter().filter_map(number).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Returns the numbers of the finished generations, in order. In a bucket, a folder exists before it is finished.
    pub fn numbers(backup: &Location) -> Result<Vec<u32>, BackupError> {
        let numbers = Generation::folders(backup)?;
        let manifest = |number: &u32| Generation::folder(backup, *number).join(MANIFEST).path;
        match &backup.bucket {
            Some(bucket) => bucket.existing(numbers, manifest),
            None => Ok(numbers),
        }
    }

    pub fn folder(backup: &Location, number: u32) -> Location {
        backup.join(name_of(number))
    }

    /// Reads and checks the manifest of a generation.
    pub fn open(backup: &Location, number: u32) -> Result<Generation, BackupError> {
        let mut folder = Generation::folder(backup, number);
        let file = folder.join(MANIFEST).unencrypted();
        let text = String::from_utf8(file.read()?).unwrap_or_default();
        let (json, checksum) = text.trim_end().rsplit_once('\n').unwrap_or_default();
        if files::checksum(json.as_bytes()) != checksum {
            return Err(BackupError::damaged(&file.path, "has the wrong checksum"));
        }
        let mut value: Value = serde_json::from_str(json).unwrap_or_default();
        match (value["encrypted"].as_str(), &backup.key) {
            (None, _) => folder = folder.unencrypted(),
            (Some(_), None) => return Err(KeyError::Missing(file.path).into()),
            (Some(text), Some(key)) => {
                let encrypted = BASE64_STANDARD.decode(text).unwrap_or_default();
                let json = files::read(&file.path, key.decrypt(&file.path, &encrypted[..])?)?;
                value = serde_json::from_slice(&json).unwrap_or_default();
            }
        }
        if let Some(format) = value["format"].as_u64().filter(|it| *it > FORMAT) {
            let path = folder.path;
            return Err(BackupError::Newer { path, format });
        }
        let manifest = serde_json::from_value::<Manifest>(value).ok();
        let Some(manifest) = manifest.filter(|it| it.is_sound(number)) else {
            let problem = "does not belong to this generation";
            return Err(BackupError::damaged(&file.path, problem));
        };
        Ok(Generation {
            files: match &manifest.upload {
                Some(upload) => folder.join(upload),
                None => folder,
            },
            manifest,
            checksum: checksum.to_owned(),
        })
    }

    /// Notes the checksum of the manifest. Returns the text of its file.
    pub fn seal(&mut self) -> Result<String, BackupError> {
        let json = serde_json::to_string(&self.manifest);
        let mut json = json.map_err(|error| BackupError::at(&self.files.path)(error.into()))?;
        if let Some(key) = &self.files.key {
            let encrypted = key.encrypt(json.as_bytes(), Vec::new());
            let encrypted =
                BASE64_STANDARD.encode(encrypted.map_err(BackupError::at(&self.files.path))?);
            json = json!({"format": ENCRYPTED_FORMAT, "encrypted": encrypted}).to_string();
        }
        self.checksum = files::checksum(json.as_bytes());
        Ok(format!("{json}\n{}\n", self.checksum))
    }

    pub fn number(&self) -> u32 {
        self.manifest.generation
    }

    pub fn keys(&self) -> u64 {
        self.manifest
            .parts
            .iter()
            .map(|it| it.keys)
            .fold(0, u64::saturating_add)
    }

    /// Returns the most keys that its cluster has had in this backup so far.
    pub fn most_keys(&self) -> u64 {
        self.keys().max(self.manifest.most_keys_before)
    }

    /// The earliest programs did not record the cluster.
    pub fn is_of_other_cluster(&self, other: &Generation) -> bool {
        let clusters = self
            .manifest
            .cluster
            .as_ref()
            .zip(other.manifest.cluster.as_ref());
        clusters.is_some_and(|(own, other)| own != other)
    }

    /// Makes a full generation reach back to the one before, as far as it has bridges.
    pub fn use_bridges(&mut self) {
        for part in &mut self.manifest.parts {
            part.bridged = part.bridged.or(part.may_bridge);
        }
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

    /// Returns the time of its end by the fastest clock.
    pub fn latest_ms(&self) -> u64 {
        let times = self
            .manifest
            .parts
            .iter()
            .flat_map(|it| [Some(it.until_ms), it.latest_ms]);
        times.flatten().max().unwrap_or_default()
    }

    /// Returns the file that it adds to the history of a partition.
    pub fn items(&self, partition: usize) -> Option<(&Stored, Location)> {
        let file = self.manifest.parts.get(partition)?.file.as_ref()?;
        Some((file, self.files.join(file_name(partition))))
    }

    /// Returns the file of the bridge to its base of a partition.
    pub fn bridge(&self, partition: usize) -> Option<(&Stored, Location)> {
        let file = self.manifest.parts.get(partition)?.bridge.as_ref()?;
        Some((file, self.files.join(bridge_name(partition))))
    }

    pub fn part(&self, partition: usize) -> Result<&Part, BackupError> {
        let part = self.manifest.parts.get(partition);
        part.ok_or_else(|| BackupError::damaged(&self.files.path, "lacks a partition"))
    }

    pub fn users(&self) -> Result<Vec<u8>, BackupError> {
        self.read(self.manifest.users.as_ref(), USERS)
    }

    pub fn functions(&self) -> Result<Vec<u8>, BackupError> {
        self.read(self.manifest.functions.as_ref(), FUNCTIONS)
    }

    pub fn indexes(&self) -> Result<SearchMetadata, BackupError> {
        let bytes = self.read(self.manifest.indexes.as_ref(), INDEXES)?;
        let damaged = || BackupError::damaged(&self.files.path.join(INDEXES), "is malformed");
        super::indexes::decode(&bytes).ok_or_else(damaged)
    }

    pub fn metadata(&self) -> Result<Vec<History>, BackupError> {
        let Some(stored) = &self.manifest.metadata else {
            return Ok(Vec::new());
        };
        let histories = postcard::from_bytes(&self.read(Some(stored), METADATA)?);
        histories.map_err(|_| BackupError::damaged(&self.files.path.join(METADATA), MALFORMED))
    }

    fn read(&self, stored: Option<&Stored>, name: &str) -> Result<Vec<u8>, BackupError> {
        let file = self.files.join(name);
        stored.map_or(Ok(Vec::new()), |it| it.read(&file.path, file.open()?))
    }
}

fn name_of(number: u32) -> String {
    format!("{number:06}")
}

/// Returns the name of the file with a partition's bridge.
pub fn bridge_name(partition: usize) -> String {
    format!("bridge-{partition:05}")
}

/// Returns the name of the file of a partition.
pub fn file_name(partition: usize) -> String {
    format!("partition-{partition:05}")
}
