//! Writes the keys of a backup into an empty cluster of any size, and compares the two.

use std::collections::BTreeMap;

use coterie::engine::backup::UNFINISHED_RESTORE;
use coterie::lua::functions;
use coterie::store::{Checksum, Entry, encode_exact};
use coterie_protocol::{DatabaseId, Frame, PartitionId};

use super::chain::{Chain, each_partition};
use super::error::BackupError;
use super::generation::FUNCTIONS;
use super::leaders::{Leaders, is_passing};
use super::nodes::{ask, call};
use crate::client::{Client, ClientError, Target};
use crate::cluster::topology::{list, text};
use crate::output::escaped;

/// Number of keys, and their bytes, from which on they are sent.
const BATCH_KEYS: usize = 1000;
const BATCH_BYTES: usize = 4 << 20;

/// Restores the last generation of a chain, up to a time or to its end. Returns the number of keys.
pub fn restore(target: &Target, chain: &Chain, until_ms: Option<u64>) -> Result<u64, BackupError> {
    let mut restore = Restore {
        leaders: Leaders::find(target)?,
        chain,
        until_ms,
    };
    let is_begun = restore.check_target()?;
    let (used, configured) = (
        chain.check(until_ms)?.highest_database,
        restore.leaders.cluster.databases,
    );
    if u32::from(used) >= configured {
        return Err(BackupError::Databases { used, configured });
    }
    if is_begun {
        eprintln!("Going on with a restore that was not finished.");
    }
    let mark = restore.mark();
    restore.with_mark(&["SET", UNFINISHED_RESTORE, &mark])?;
    restore
        .fill()
        .map_err(|error| BackupError::RestoreGivenUp(error.into()))
}

struct Restore<'a> {
    leaders: Leaders,
    chain: &'a Chain,
    until_ms: Option<u64>,
}

/// The answer to `COTERIE.BACKUP DIGEST`.
struct Found {
    time_ms: u64,
    keys: u64,
    digest: String,
}

/// A key with the arguments of its `RESTORE`.
struct Dumped {
    key: Vec<u8>,
    expire_at: String,
    value: Vec<u8>,
}

impl Dumped {
    fn of(entry: &Entry) -> Dumped {
        Dumped {
            key: entry.key().to_vec(),
            expire_at: entry.expire_at().map_or(0, |at| at.max(1)).to_string(),
            value: encode_exact(entry),
        }
    }

    fn command(&self) -> Vec<&[u8]> {
        vec![
            b"RESTORE",
            &self.key,
            self.expire_at.as_bytes(),
            &self.value,
            b"ABSTTL",
            b"REPLACE",
        ]
    }
}

/// Keys that are not sent yet, by their place in the target.
type Batch = BTreeMap<(PartitionId, DatabaseId), Vec<Dumped>>;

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

    fn home_of_mark(&self) -> PartitionId {
        self.leaders
            .cluster
            .partitions
            .partition_of_key(UNFINISHED_RESTORE.as_bytes())
    }

    fn with_mark(&mut self, words: &[&str]) -> Result<Frame, BackupError> {
        self.leaders.at(self.home_of_mark(), |client| {
            client.call(&["SELECT", "0"])?;
            client.call(words)
        })
    }

    /// Checks that the target is empty, or has only an earlier try of this restore. Returns whether it has one.
    fn check_target(&mut self) -> Result<bool, BackupError> {
        match text(&self.with_mark(&["GET", UNFINISHED_RESTORE])?) {
            Some(mark) if mark == self.mark() => return Ok(true),
            Some(_) => return Err(BackupError::NotEmpty("part of another restore")),
            None => {}
        }
        for id in self.leaders.cluster.partitions.iter() {
            if self.look_at(id)?.keys > 0 {
                return Err(BackupError::NotEmpty("keys"));
            }
        }
        let libraries = self
            .leaders
            .at(self.home_of_mark(), |it| it.call(&["FUNCTION", "LIST"]))?;
        match list(&libraries).is_some_and(<[Frame]>::is_empty) {
            true => Ok(false),
            false => Err(BackupError::NotEmpty("libraries of functions")),
        }
    }

    fn look_at(&mut self, id: PartitionId) -> Result<Found, BackupError> {
        self.leaders.at(id, |client| {
            ask(client, &["DIGEST", &id.0.to_string()], |it| {
                Some(Found {
                    time_ms: it.number("time")?,
                    keys: it.number("keys")?,
                    digest: it.text("digest")?,
                })
            })
        })
    }

    /// Writes everything, and removes the mark if the target is equal to the backup. Returns the number of keys.
    fn fill(&mut self) -> Result<u64, BackupError> {
        self.load_libraries()?;
        each_partition("partitions written", self.chain.partitions(), |it| {
            self.write(it)
        })?;
        let keys = self.compare()?;
        self.with_mark(&["DEL", UNFINISHED_RESTORE])?;
        Ok(keys)
    }

    /// Loads one library at a time, since a cluster limits the size of one change.
    fn load_libraries(&mut self) -> Result<(), BackupError> {
        let last = &self.chain.last;
        let codes = functions::decode(&last.functions()?).map_err(|_| {
            BackupError::damaged(
                &last.path.join(FUNCTIONS),
                "is malformed, or from a newer server than this coterie-ctl",
            )
        })?;
        for code in codes {
            let loaded = self.leaders.at(self.home_of_mark(), |client| {
                call(client, &[b"FUNCTION", b"LOAD", b"REPLACE", &code])
            });
            if let Err(BackupError::Client(ClientError::Refused(error))) = loaded {
                let heading = code.split(|byte| *byte == b'\n').next();
                let heading = escaped(heading.unwrap_or_default());
                return Err(BackupError::Library { heading, error });
            }
            loaded?;
        }
        Ok(())
    }

    fn write(&mut self, partition: usize) -> Result<(), BackupError> {
        let layout = self.leaders.cluster.partitions;
        let (mut batch, mut keys, mut bytes) = (Batch::new(), 0, 0);
        self.chain
            .rebuild(partition, self.until_ms)?
            .visit(|database, entry| {
                let dumped = Dumped::of(entry);
                (keys, bytes) = (keys + 1, bytes + dumped.key.len() + dumped.value.len());
                let place = (layout.partition_of_key(entry.key()), database);
                batch.entry(place).or_default().push(dumped);
                if keys < BATCH_KEYS && bytes < BATCH_BYTES {
                    return Ok(());
                }
                (keys, bytes) = (0, 0);
                self.send(std::mem::take(&mut batch))
            })?;
        self.send(batch)
    }

    fn send(&mut self, batch: Batch) -> Result<(), BackupError> {
        for ((id, DatabaseId(database)), keys) in batch {
            if let Some((key, error)) =
                self.leaders.at(id, |client| put(client, database, &keys))?
            {
                return Err(BackupError::Key {
                    key,
                    database,
                    error,
                });
            }
        }
        Ok(())
    }

    /// Compares each partition of the target with the keys of the backup that belong there. Returns their number.
    fn compare(&mut self) -> Result<u64, BackupError> {
        let layout = self.leaders.cluster.partitions;
        let found = layout.iter().map(|id| self.look_at(id));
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

/// Writes keys of one database. Returns the first one that is refused for good, with the error.
fn put(
    client: &mut Client,
    database: u16,
    keys: &[Dumped],
) -> Result<Option<(String, String)>, ClientError> {
    client.call(&["SELECT", &database.to_string()])?;
    let commands: Vec<_> = keys.iter().map(Dumped::command).collect();
    for (dumped, answer) in keys.iter().zip(client.call_all(&commands)?) {
        if let Frame::SimpleError { data, .. } = answer {
            let error = ClientError::Refused(data);
            return match is_passing(&error) {
                true => Err(error),
                false => Ok(Some((escaped(&dumped.key), error.to_string()))),
            };
        }
    }
    Ok(None)
}
