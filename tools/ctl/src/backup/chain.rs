//! A generation with the earlier ones that it needs: partitions are rebuilt from them, one at a time.

use std::path::{Path, PathBuf};
use std::{env, io};

use clap::Args;
use coterie_engine::backup::{ConsistentCut, HistoryError, Rebuilt, Trace, UNFINISHED_RESTORE};
use coterie_executor::node::usable_memory;
use coterie_protocol::DatabaseId;
use coterie_store::{Checksum, Entry};

use super::encryption::Key;
use super::error::{BackupError, MALFORMED};
use super::files::Stored;
use super::generation::{Generation, file_name};
use super::location::Location;
use super::oversized::LargeValue;
use super::temporary::{self, Temporary};
use super::times;
use crate::cluster::progress::Progress;

/// Options for reading a backup and rebuilding its partitions.
#[derive(Args, Clone)]
pub struct Resources {
    /// Memory for the partition that is being replayed, in MiB; values that don't fit go to temporary files
    #[arg(long, value_name = "MIB", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..))]
    memory: u32,
    /// Directory for those files and for a bucket's; by default that of the backup if it is writable and not encrypted, or else $TMPDIR
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
    /// File with a secret key from age-keygen, which encrypts and decrypts the backup
    #[arg(long, value_name = "FILE", env = "COTERIE_CTL_ENCRYPTION_KEY")]
    encryption_key: Option<PathBuf>,
}

impl Resources {
    /// Returns the backup that an argument names, and arranges that no temporary files stay behind.
    pub fn locate(&self, argument: &Path) -> Result<Location, BackupError> {
        let mut backup = Location::parse(argument, self.temp_dir())?;
        if let Some(path) = &self.encryption_key {
            backup.key = Some(Key::read(path, self.temp_dir())?.into());
        }
        temporary::remove_on_signals().map_err(BackupError::Signals)?;
        temporary::remove_leftovers(&self.temp_dir());
        if backup.bucket.is_none() {
            temporary::remove_leftovers(&backup.path);
        }
        Ok(backup)
    }

    /// Returns the directory for temporary files that can't be in the backup's own.
    pub fn temp_dir(&self) -> PathBuf {
        self.temp_dir.clone().unwrap_or_else(env::temp_dir)
    }
}

/// Where the replay of a partition's history ends.
pub struct Until<'a> {
    /// The time by which keys expire.
    pub at_ms: u64,
    /// The time of the last change.
    pub until_ms: u64,
    pub cut: Option<&'a ConsistentCut>,
    /// The bridge that follows the history.
    pub bridge: Option<(&'a Stored, Location)>,
}

pub struct Chain {
    backup: Location,
    resources: Resources,
    /// The oldest first.
    earlier: Vec<Generation>,
    pub last: Generation,
}

/// The contents of a partition, or of all.
#[derive(Default)]
pub struct Contents {
    pub keys: u64,
    pub digest: Checksum,
    pub highest_database: u16,
    pub large: Vec<LargeValue>,
}

impl Contents {
    /// Sums up a partition. Fails if it has the mark of a restore.
    pub fn of(rebuilt: &Rebuilt, at_ms: u64) -> Result<Contents, BackupError> {
        let mut contents = Contents::default();
        visit(rebuilt, |database, entry| {
            if database == DatabaseId::DEFAULT && entry.key() == UNFINISHED_RESTORE.as_bytes() {
                return Err(BackupError::HalfRestored);
            }
            contents.keys += 1;
            contents.large.extend(LargeValue::of(database, entry));
            contents
                .digest
                .add(checksum_of(database, entry, at_ms)?.unwrap_or_default());
            contents.highest_database = contents.highest_database.max(database.0);
            Ok(())
        })?;
        Ok(contents)
    }
}

impl Chain {
    /// Opens the generations that one needs, and checks that they are those which it went on from.
    pub fn of(
        backup: &Location,
        last: Generation,
        resources: &Resources,
    ) -> Result<Chain, BackupError> {
        let mut earlier: Vec<Generation> = Vec::new();
        for number in (last.needs()..last.number()).rev() {
            let generation = Generation::open(backup, number)?;
            let next = earlier.last().unwrap_or(&last);
            if next.manifest.previous.as_ref() != Some(&generation.checksum) {
                return Err(BackupError::damaged(
                    &Generation::folder(backup, number).path,
                    "belongs to another backup",
                ));
            }
            earlier.push(generation);
        }
        earlier.reverse();
        Ok(Chain {
            backup: backup.clone(),
            resources: resources.clone(),
            earlier,
            last,
        })
    }

    pub fn partitions(&self) -> usize {
        self.last.manifest.parts.len()
    }

    /// Rebuilds a partition as it was at some time, or at its end. With a `cut`, it has only whole distributed transactions.
    pub fn rebuild(
        &self,
        partition: usize,
        until_ms: Option<u64>,
        cut: Option<&ConsistentCut>,
        progress: &mut Progress,
    ) -> Result<Rebuilt, BackupError> {
        let at_ms = until_ms.unwrap_or(self.last.part(partition)?.until_ms);
        let until_ms = until_ms.unwrap_or(u64::MAX);
        let (last, bridged) = self.history_at(partition, until_ms)?;
        let bridge = bridged.and_then(|it| it.bridge(partition));
        let until = Until {
            at_ms,
            until_ms,
            cut,
            bridge,
        };
        self.replay(last, partition, &until, progress)
    }

    /// Returns the generation whose history of a partition leads to a time, and the one whose bridge has to follow that.
    fn history_at(
        &self,
        partition: usize,
        time_ms: u64,
    ) -> Result<(&Generation, Option<&Generation>), BackupError> {
        let (mut last, mut bridged) = (&self.last, None);
        loop {
            let part = last.part(partition)?;
            let based = self.generation(part.base)?;
            // A bridge is preferred as far as it goes, since no transaction can be taken back from a base.
            if part.bridged.is_none()
                || time_ms >= part.from_ms && time_ms > based.part(partition)?.until_ms
            {
                return Ok((last, bridged));
            }
            (last, bridged) = (self.generation(part.base - 1)?, Some(based));
        }
    }

    /// Refuses a time at which a base may have part of a transaction that the cut leaves out.
    fn check_bases(&self, until_ms: u64, cut: &ConsistentCut) -> Result<(), BackupError> {
        // What a base depends on was logged before the cuts of its generation, whatever the clocks showed.
        let mut newest = 0;
        for partition in 0..self.partitions() {
            newest = newest.max(
                self.history_at(partition, until_ms)?
                    .0
                    .part(partition)?
                    .base,
            );
        }
        let safe_ms = self.generation(newest)?.latest_ms();
        match !cut.is_exact() || until_ms < safe_ms && cut.leaves_out_any() {
            true => Err(BackupError::SplitTransaction(times::show(
                safe_ms.max(until_ms),
            ))),
            false => Ok(()),
        }
    }

    /// Replays a partition's history in one of the generations, from its base on.
    pub fn replay(
        &self,
        last: &Generation,
        partition: usize,
        until: &Until<'_>,
        progress: &mut Progress,
    ) -> Result<Rebuilt, BackupError> {
        let part = last.part(partition)?;
        let needed = self
            .all()
            .filter(|it| (part.base..=last.number()).contains(&it.number()));
        let history: Vec<_> = needed.filter_map(|it| it.items(partition)).collect();
        let files = history.iter().chain(&until.bridge).cloned();
        let (files, locations): (Vec<&Stored>, Vec<Location>) = files.unzip();
        let sizes = files.iter().map(|it| it.uncompressed_bytes());
        let bytes = sizes.fold(0, u64::saturating_add);
        self.with_room(part.databases, until.at_ms, bytes, |mut rebuilt| {
            rebuilt.set_base_time(part.from_ms);
            if let Some(cut) = until.cut {
                rebuilt.end_at(cut, partition);
            }
            for (index, opened) in Location::open_all(&locations).enumerate() {
                let path = &locations[index].path;
                files[index].read_items(path, opened?, &mut |items| {
                    progress.add_bytes(items.len());
                    let taken = match index < history.len() {
                        true => rebuilt.apply_items(items, until.until_ms),
                        false => rebuilt.apply_bridge(items, until.until_ms),
                    };
                    taken.map_err(|error| not_replayed(path, error))
                })?;
            }
            if let Some(cut) = until.cut {
                let path = last.files.path.join(file_name(partition));
                rebuilt
                    .conclude(cut)
                    .map_err(|error| not_replayed(&path, error))?;
            }
            Ok(rebuilt)
        })
    }

    /// Has `fill` replay a history of this many bytes, in memory or with temporary files.
    fn with_room(
        &self,
        databases: u32,
        at_ms: u64,
        bytes: u64,
        mut fill: impl FnMut(Rebuilt) -> Result<Rebuilt, BackupError>,
    ) -> Result<Rebuilt, BackupError> {
        let memory = u64::from(self.resources.memory) << 20;
        // Small elements take about twice as much in memory as in a history.
        let needed = bytes.saturating_mul(2);
        if needed > memory {
            match self.on_disk(databases, at_ms, memory).and_then(&mut fill) {
                // A full or read-only disk must not prevent a restore that the machine can do without it.
                Err(BackupError::Temporary(error))
                    if self.resources.temp_dir.is_none() && needed <= usable_memory() / 2 =>
                {
                    eprintln!(
                        "A partition is replayed in memory, since its temporary files failed: {error}"
                    );
                }
                outcome => return outcome,
            }
        }
        fill(Rebuilt::new(databases, at_ms))
    }

    fn on_disk(&self, databases: u32, at_ms: u64, memory: u64) -> Result<Rebuilt, BackupError> {
        let elsewhere = || Temporary::create(&self.resources.temp_dir());
        // The system's directory comes last, since it is often in memory.
        let is_plain_directory = self.backup.bucket.is_none() && self.backup.key.is_none();
        let directory = match self.resources.temp_dir.is_none() && is_plain_directory {
            true => Temporary::create(&self.backup.path).or_else(|_| elsewhere()),
            false => elsewhere(),
        };
        let rebuilt =
            directory.and_then(|it| Rebuilt::on_disk(databases, at_ms, Box::new(it), memory));
        rebuilt.map_err(BackupError::Temporary)
    }

    /// Returns its generations, the oldest first.
    pub fn all(&self) -> impl Iterator<Item = &Generation> {
        self.earlier.iter().chain([&self.last])
    }

    fn generation(&self, number: u32) -> Result<&Generation, BackupError> {
        let found = self.all().find(|it| it.number() == number);
        found.ok_or(BackupError::NoGeneration(number))
    }

    /// Returns what a partition has at some time, or at its end. Fails if that is the mark of a restore.
    pub fn contents(
        &self,
        partition: usize,
        until_ms: Option<u64>,
        progress: &mut Progress,
    ) -> Result<(Contents, Trace), BackupError> {
        let at_ms = until_ms.unwrap_or(self.last.manifest.parts[partition].until_ms);
        let rebuilt = self.rebuild(partition, until_ms, None, progress)?;
        Ok((Contents::of(&rebuilt, at_ms)?, rebuilt.into_trace()))
    }

    /// Reads and replays everything. Without a time, the result must also be what it was when the backup was made.
    pub fn check(&self, until_ms: Option<u64>) -> Result<(Contents, ConsistentCut), BackupError> {
        self.last.functions()?;
        self.last.indexes()?;
        let (mut total, mut traces) = (Contents::default(), Vec::new());
        each_partition(
            "partitions checked",
            self.partitions(),
            |partition, progress| {
                let (contents, trace) = self.contents(partition, until_ms, progress)?;
                traces.push(trace);
                if until_ms.is_none()
                    && contents.digest.text() != self.last.manifest.parts[partition].digest
                {
                    let path = self.last.files.path.join(file_name(partition));
                    return Err(BackupError::damaged(
                        &path,
                        "does not match the digest recorded when it was made",
                    ));
                }
                total.keys += contents.keys;
                total.digest.add(contents.digest);
                total.highest_database = total.highest_database.max(contents.highest_database);
                Ok(())
            },
        )?;
        let cut = ConsistentCut::find(traces, &self.last.manifest.beyond);
        if let Some(until_ms) = until_ms {
            self.check_bases(until_ms, &cut)?;
            let mut splits = self.all().flat_map(|it| &it.manifest.split_times);
            if let Some(split) = splits.find(|it| it.contains(&until_ms)) {
                return Err(BackupError::SplitPeriod {
                    from: times::show(split.start),
                    until: times::show(split.end),
                });
            }
        }
        Ok((total, cut))
    }
}

/// Visits the keys of a partition.
pub fn visit(
    rebuilt: &Rebuilt,
    visit: impl FnMut(DatabaseId, &Entry) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    rebuilt.try_visit(visit).map_err(BackupError::Temporary)?
}

/// Returns the checksum of a visited key; `None` if it has expired by some time.
pub fn checksum_of(
    database: DatabaseId,
    entry: &Entry,
    at_ms: u64,
) -> Result<Option<Checksum>, BackupError> {
    coterie_rdb::checksum_of_copy(database, entry, at_ms).map_err(BackupError::Temporary)
}

fn not_replayed(path: &Path, error: HistoryError) -> BackupError {
    match error {
        HistoryError::Malformed => BackupError::damaged(path, MALFORMED),
        error => BackupError::Temporary(io::Error::other(error)),
    }
}

/// Does something for each partition, and shows how far it is.
pub fn each_partition(
    unit: &'static str,
    count: usize,
    mut work: impl FnMut(usize, &mut Progress) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let mut progress = Progress::of(unit);
    progress.show_steps(0, count);
    let outcome = (0..count).try_for_each(|partition| {
        work(partition, &mut progress)?;
        progress.show_steps(partition + 1, count);
        Ok(())
    });
    progress.end();
    outcome
}
