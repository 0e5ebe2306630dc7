//! Writes the keys of a backup into an empty cluster of any size, and compares the two.

use coterie::lua::functions;
use coterie::store::Checksum;

use super::chain::{Chain, each_partition};
use super::destination::{Destination, Dumped, Found};
use super::error::BackupError;
use super::generation::FUNCTIONS;
use crate::client::Target;

/// Restores the last generation of a chain, up to a time or to its end. Returns the number of keys.
pub fn restore(target: &Target, chain: &Chain, until_ms: Option<u64>) -> Result<u64, BackupError> {
    let mut restore = Restore {
        destination: Destination::find(target)?,
        chain,
        until_ms,
    };
    let mark = restore.mark();
    let is_begun = restore.destination.check_target(&mark)?;
    let (used, configured) = (
        chain.check(until_ms)?.highest_database,
        restore.destination.databases(),
    );
    if u32::from(used) >= configured {
        return Err(BackupError::Databases { used, configured });
    }
    if is_begun {
        eprintln!("Going on with a restore that was not finished.");
    }
    restore.destination.begin(&mark)?;
    restore
        .fill()
        .map_err(|error| BackupError::RestoreGivenUp(error.into()))
}

struct Restore<'a> {
    destination: Destination,
    chain: &'a Chain,
    until_ms: Option<u64>,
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

    /// Writes everything, and removes the mark if the target is equal to the backup. Returns the number of keys.
    fn fill(&mut self) -> Result<u64, BackupError> {
        self.load_libraries()?;
        each_partition("partitions written", self.chain.partitions(), |it| {
            self.write(it)
        })?;
        let keys = self.compare()?;
        self.destination.finish()?;
        Ok(keys)
    }

    fn load_libraries(&mut self) -> Result<(), BackupError> {
        let last = &self.chain.last;
        let codes = functions::decode(&last.functions()?).map_err(|_| {
            BackupError::damaged(
                &last.path.join(FUNCTIONS),
                "is malformed, or from a newer server than this coterie-ctl",
            )
        })?;
        let mut codes = codes.iter();
        codes.try_for_each(|code| self.destination.load_library(code))
    }

    fn write(&mut self, partition: usize) -> Result<(), BackupError> {
        self.chain
            .rebuild(partition, self.until_ms)?
            .visit(|database, entry| self.destination.add(database, Dumped::of(entry)))?;
        self.destination.flush()
    }

    /// Compares each partition of the target with the keys of the backup that belong there. Returns their number.
    fn compare(&mut self) -> Result<u64, BackupError> {
        let layout = self.destination.layout();
        let found = layout.iter().map(|id| self.destination.look_at(id));
        let found: Vec<Found> = found.collect::<Result<_, _>>()?;
        let mut expected = vec![(0, Checksum::default()); found.len()];
        each_partition(
            "partitions compared",
            self.chain.partitions(),
            |partition| {
                self.chain
                    .rebuild(partition, self.until_ms)?
                    .visit(|database, entry| {
                        let home = layout.partition_of_key(entry.key()).index();
                        if let Some(checksum) =
                            Checksum::of_copy(database, entry, found[home].time_ms)
                        {
                            expected[home].0 += 1;
                            expected[home].1.add(checksum);
                        }
                        Ok(())
                    })
            },
        )?;
        for (partition, (found, (expected, digest))) in found.iter().zip(expected).enumerate() {
            if found.digest != digest.text() {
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
