//! Writes a backup into an empty cluster of any size, and compares the two.

use coterie_engine::backup::ConsistentCut;
use coterie_protocol::PartitionId;
use coterie_store::Checksum;

use super::chain::{Chain, checksum_of, each_partition, visit};
use super::destination::{Destination, Found};
use super::error::BackupError;
use super::headroom::with_headroom;
use super::metadata::Metadata;
use super::nodes::ask_topology;
use super::outcome::Outcome;
use super::users::{Plan, Selection};
use super::{policies, settings};
use crate::client::Target;
use crate::cluster::progress::Progress;

/// Which parts of a generation are restored.
pub struct Scope {
    // In an eventually consistent database, a write that reached the leader through anti-entropy is dated at the partition's last
    // change before that. An earlier time omits it, even if it was acknowledged.
    pub until_ms: Option<u64>,
    /// `None` if the operator has not chosen.
    pub users: Option<Selection>,
    pub has_policies: bool,
    pub has_settings: bool,
    pub replaces_settings: bool,
}

impl Scope {
    fn metadata(&self, chain: &Chain) -> Result<Metadata, BackupError> {
        let mut metadata = match self.until_ms {
            Some(time_ms) => Metadata::at(chain, time_ms)?,
            None => Metadata::of(&chain.last)?,
        };
        if !self.has_policies {
            metadata.policies.clear();
        }
        if !self.has_settings {
            metadata.settings = None;
        }
        Ok(metadata)
    }

    /// Names the things that are to be restored but that the backup lacks. Returns whether the restore is incomplete.
    fn warn_of_missing(&self, metadata: &Metadata) -> bool {
        let lacks_users = self.users != Some(Selection::None) && metadata.users.is_empty();
        let lacks_settings = self.has_settings && metadata.settings.is_none();
        for (lacks, kind, command) in [
            (lacks_users, "users", "ACL LIST"),
            (lacks_settings, "settings", "COTERIE.BACKUP METADATA"),
        ] {
            if lacks {
                eprintln!(
                    "The backup has no {kind}, so check those of the target. It is from an earlier version, or {command} was refused."
                );
            }
        }
        lacks_users || lacks_settings && self.until_ms.is_some()
    }
}

#[derive(Default)]
pub struct Restored {
    pub keys: u64,
    /// Number of keys that the target has evicted for lack of memory.
    pub evicted: u64,
    /// Whether it is left with more than its `maxmemory` holds.
    pub exceeds_memory: bool,
    pub users: Outcome,
    pub policies: Outcome,
    pub settings: Outcome,
    /// Whether the backup may lack metadata, part of a transaction, or a key that was asked for.
    pub is_doubtful: bool,
}

impl Restored {
    pub fn is_complete(&self) -> bool {
        let outcomes = [&self.users, &self.policies, &self.settings];
        !self.is_doubtful
            && !self.exceeds_memory
            && self.evicted == 0
            && outcomes
                .iter()
                .all(|it| it.refused.is_empty() && !it.is_unsaved)
    }
}

/// Restores the last generation of a chain.
pub fn restore(target: &Target, chain: &Chain, scope: &Scope) -> Result<Restored, BackupError> {
    let (until_ms, mut destination) = (scope.until_ms, Destination::find(target)?);
    if destination.look_at(PartitionId(0))?.digest.is_none() {
        return Err(BackupError::SomeKeys);
    }
    let mark = mark_of(chain, until_ms);
    let is_begun = destination.check_target(&mark)?;
    let (contents, cut) = chain.check(until_ms)?;
    let may_split = warn_of_split(chain, until_ms, &cut);
    let (used, configured) = (contents.highest_database, destination.databases());
    if u32::from(used) >= configured {
        return Err(BackupError::Databases { used, configured });
    }
    if is_begun {
        eprintln!("Resuming an unfinished restore.");
    }
    let metadata = scope.metadata(chain)?;
    let is_partial = scope.warn_of_missing(&metadata);
    let settings = metadata
        .settings
        .as_ref()
        .map(|it| settings::Plan::make(&destination, it, scope.replaces_settings));
    let mut users = Plan::make(&mut destination, &metadata.users, scope.users)?;
    let mut restore = Restore {
        destination,
        chain,
        until_ms,
        cut,
        mark,
    };
    let restored = with_headroom(target, || {
        restore.destination.begin(&restore.mark, is_begun)?;
        let filled = restore.fill(&metadata, settings.unwrap_or_default(), &mut users);
        filled.map_err(|error| BackupError::RestoreGivenUp(error.into()))
    })?;
    Ok(Restored {
        users: users.finish(&mut restore.destination)?,
        is_doubtful: may_split || is_partial || metadata.may_be_outdated,
        ..restored
    })
}

/// Returns whether a generation may have part of a transaction, and says so. Only an earlier version has made such a one.
pub fn warn_of_split(chain: &Chain, until_ms: Option<u64>, cut: &ConsistentCut) -> bool {
    let may_split =
        !cut.is_exact() || until_ms.is_none() && chain.last.manifest.may_split_transactions;
    if may_split {
        eprintln!(
            "The restored data may have only part of a transaction across partitions. To avoid that, choose another \
             generation or a later time."
        );
    }
    may_split
}

/// Returns the value of the mark, which tells this restore from others.
fn mark_of(chain: &Chain, until_ms: Option<u64>) -> String {
    let until = until_ms.map_or("its end".to_owned(), |at| at.to_string());
    format!(
        "generation {} ({}) until {until}",
        chain.last.number(),
        chain.last.checksum
    )
}

struct Restore<'a> {
    destination: Destination,
    chain: &'a Chain,
    until_ms: Option<u64>,
    cut: ConsistentCut,
    mark: String,
}

impl Restore<'_> {
    /// Writes everything, and removes the mark if the target is equal to the backup but for evicted keys.
    fn fill(
        &mut self,
        metadata: &Metadata,
        mut settings: settings::Plan,
        users: &mut Plan<'_>,
    ) -> Result<Restored, BackupError> {
        let before = self.destination.memory();
        // Policies come first, since the keys may fit only with their number of replicas.
        let policies = policies::restore(&mut self.destination, &metadata.policies)?;
        settings.begin(&mut self.destination)?;
        self.compare_layout()?;
        for code in &metadata.libraries {
            self.destination.load_library(code)?;
        }
        super::indexes::restore(&mut self.destination, &metadata.search)?;
        each_partition(
            "partitions written",
            self.chain.partitions(),
            |it, progress| self.write(it, progress),
        )?;
        let (keys, evicted) = self.compare(before.evicted)?;
        let exceeds_memory = self.destination.memory().warn_of_excess(&before);
        let settings = settings.finish(&mut self.destination)?;
        // Users come last, so that their applications can't log in to half of the data.
        users.restore_others(&mut self.destination)?;
        self.destination.finish()?;
        Ok(Restored {
            keys,
            evicted,
            exceeds_memory,
            policies,
            settings,
            ..Restored::default()
        })
    }

    /// Warns if applications may miss the source's layout. It is not restored, since the target's nodes may be smaller.
    fn compare_layout(&mut self) -> Result<(), BackupError> {
        if self.chain.last.manifest.was_single
            && (self.destination.attempt(ask_topology)?).is_ok_and(|it| !it.is_single)
        {
            eprintln!(
                "The backup is from a cluster with the single layout, and the target stays sharded. To change that, \
                 run: coterie-ctl cluster layout single"
            );
        }
        Ok(())
    }

    fn write(&mut self, partition: usize, progress: &mut Progress) -> Result<(), BackupError> {
        let rebuilt = self
            .chain
            .rebuild(partition, self.until_ms, Some(&self.cut), progress)?;
        visit(&rebuilt, |database, entry| {
            self.destination.add_entry(database, entry, progress)
        })?;
        self.destination.flush()?;
        // A cache would evict the mark first, as its oldest key.
        self.destination.set_mark(&self.mark)
    }

    /// Compares each partition of the target with the keys of the backup that belong there. Returns how many it has, and
    /// how many it has evicted.
    fn compare(&mut self, evicted_before: u64) -> Result<(u64, u64), BackupError> {
        let layout = self.destination.layout();
        let mut found: Vec<Found> = Vec::new();
        each_partition("digests fetched", layout.count().into(), |id, _| {
            found.push(self.destination.look_at(PartitionId(id as u16))?);
            Ok(())
        })?;
        let mut expected = vec![(0, Checksum::default()); found.len()];
        each_partition(
            "partitions compared",
            self.chain.partitions(),
            |partition, progress| {
                let rebuilt =
                    self.chain
                        .rebuild(partition, self.until_ms, Some(&self.cut), progress)?;
                visit(&rebuilt, |database, entry| {
                    let home = layout.partition_of_key(entry.key()).index();
                    if let Some(checksum) = checksum_of(database, entry, found[home].time_ms)? {
                        expected[home].0 += 1;
                        expected[home].1.add(checksum);
                    }
                    Ok(())
                })
            },
        )?;
        let (evictions, mut missing) = (
            self.destination
                .memory()
                .evicted
                .saturating_sub(evicted_before),
            0,
        );
        for (partition, (found, (expected, digest))) in found.iter().zip(expected).enumerate() {
            missing += u64::saturating_sub(expected, found.keys);
            let is_evicted = found.keys < expected && missing <= evictions;
            if found.digest != Some(digest.text()) && !is_evicted {
                return Err(BackupError::Differs {
                    partition,
                    found: found.keys,
                    expected,
                });
            }
        }
        Ok((found.iter().map(|it| it.keys).sum(), missing))
    }
}
