//! Writes a backup into an empty cluster of any size, and compares the two.

use coterie_engine::engine::backup::ConsistentCut;
use coterie_lua::lua::functions;
use coterie_protocol::PartitionId;
use coterie_store::store::Checksum;

use super::chain::{Chain, checksum_of, each_partition, visit};
use super::destination::{Destination, Found};
use super::error::{BackupError, MALFORMED};
use super::generation::FUNCTIONS;
use super::nodes::ask_topology;
use super::outcome::Outcome;
use super::policies::{self, Policy};
use super::users::{Plan, Selection};
use crate::client::Target;
use crate::cluster::progress::Progress;

/// Which parts of a generation are restored.
pub struct Scope {
    pub until_ms: Option<u64>,
    pub users: Selection,
    pub has_policies: bool,
}

pub struct Restored {
    pub keys: u64,
    pub users: Outcome,
    pub policies: Outcome,
}

/// Restores the last generation of a chain.
pub fn restore(target: &Target, chain: &Chain, scope: &Scope) -> Result<Restored, BackupError> {
    let until_ms = scope.until_ms;
    let mut restore = Restore {
        destination: Destination::find(target)?,
        chain,
        until_ms,
        cut: None,
    };
    if restore
        .destination
        .look_at(PartitionId(0))?
        .digest
        .is_none()
    {
        return Err(BackupError::SomeKeys);
    }
    let mark = restore.mark();
    let is_begun = restore.destination.check_target(&mark)?;
    let (contents, cut) = chain.check(until_ms)?;
    // Only an earlier version has made such a generation.
    if !cut.is_exact() || until_ms.is_none() && chain.last.manifest.may_split_transactions {
        eprintln!(
            "The restored data may have only part of a transaction across partitions. To avoid that, choose another \
             generation or a later time."
        );
    }
    restore.cut = Some(cut);
    let (used, configured) = (contents.highest_database, restore.destination.databases());
    if u32::from(used) >= configured {
        return Err(BackupError::Databases { used, configured });
    }
    if is_begun {
        eprintln!("Resuming an unfinished restore.");
    }
    let saved = chain.last.users()?;
    let mut users = Plan::make(&mut restore.destination, &saved, scope.users)?;
    let policies = match scope.has_policies {
        true => &chain.last.manifest.policies[..],
        false => &[],
    };
    restore.destination.begin(&mark)?;
    let filled = restore.fill(policies, &mut users);
    let (keys, policies) = filled.map_err(|error| BackupError::RestoreGivenUp(error.into()))?;
    let users = users.finish(&mut restore.destination)?;
    Ok(Restored {
        keys,
        users,
        policies,
    })
}

struct Restore<'a> {
    destination: Destination,
    chain: &'a Chain,
    until_ms: Option<u64>,
    /// Known once the backup is checked.
    cut: Option<ConsistentCut>,
}

impl Restore<'_> {
    /// Returns the value of the mark, which tells this restore from others.
    fn mark(&self) -> String {
        let last = &self.chain.last;
        let until = self
            .until_ms
            .map_or("its end".to_owned(), |at| at.to_string());
        format!(
            "generation {} ({}) until {until}",
            last.number(),
            last.checksum
        )
    }

    /// Writes everything, and removes the mark if the target is equal to the backup. Returns the number of keys, and what
    /// became of the policies.
    fn fill(
        &mut self,
        policies: &[Policy],
        users: &mut Plan<'_>,
    ) -> Result<(u64, Outcome), BackupError> {
        // Policies come first, since the keys may fit only with their number of replicas.
        let policies = policies::restore(&mut self.destination, policies)?;
        self.compare_layout()?;
        self.load_libraries()?;
        super::indexes::restore(&mut self.destination, &self.chain.last.indexes()?)?;
        each_partition(
            "partitions written",
            self.chain.partitions(),
            |it, progress| self.write(it, progress),
        )?;
        let keys = self.compare()?;
        // Users come last, so that their applications can't log in to half of the data.
        users.restore_others(&mut self.destination)?;
        self.destination.finish()?;
        Ok((keys, policies))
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

    fn load_libraries(&mut self) -> Result<(), BackupError> {
        let last = &self.chain.last;
        let codes = functions::decode(&last.functions()?)
            .map_err(|_| BackupError::damaged(&last.files.path.join(FUNCTIONS), MALFORMED))?;
        let mut codes = codes.iter();
        codes.try_for_each(|code| self.destination.load_library(code))
    }

    fn write(&mut self, partition: usize, progress: &mut Progress) -> Result<(), BackupError> {
        let rebuilt = self
            .chain
            .rebuild(partition, self.until_ms, self.cut.as_ref(), progress)?;
        visit(&rebuilt, |database, entry| {
            self.destination.add_entry(database, entry, progress)
        })?;
        self.destination.flush()
    }

    /// Compares each partition of the target with the keys of the backup that belong there. Returns their number.
    fn compare(&mut self) -> Result<u64, BackupError> {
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
                        .rebuild(partition, self.until_ms, self.cut.as_ref(), progress)?;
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
        for (partition, (found, (expected, digest))) in found.iter().zip(expected).enumerate() {
            if found.digest != Some(digest.text()) {
                return Err(BackupError::Differs {
                    partition,
                    found: found.keys,
                    expected,
                });
            }
        }
        Ok(found.iter().map(|it| it.keys).sum())
    }
}
