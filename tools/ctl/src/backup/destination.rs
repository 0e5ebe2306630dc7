//! A cluster that is filled with keys. An empty one has a mark until it is whole.

use std::collections::BTreeMap;

use coterie_config::Config;
use coterie_engine::backup::UNFINISHED_RESTORE;
use coterie_protocol::{DatabaseId, Frame, PartitionId, Partitions};
use coterie_rdb::Payloads;
use coterie_rdb::file::Key;
use coterie_store::Entry;

use super::error::BackupError;
use super::leaders::{Leaders, is_passing};
use super::memory::Memory;
use super::nodes::{Fields, call, is_denied};
use crate::client::{Client, ClientError, Target};
use crate::cluster::progress::Progress;
use crate::cluster::topology::{integer, list, text};
use crate::output::escaped;

/// Number of keys for one place, and their bytes, from which on they are sent.
const BATCH_KEYS: usize = 1000;
const BATCH_BYTES: usize = 1 << 20;
/// Size of the parts in which a large value is sent.
const PART_BYTES: usize = 256 << 10;
/// The same while clients use the target. They would see a value grow, so most go in one part.
pub const LIVE_PART_BYTES: usize = 64 << 20;
/// Size of all waiting keys from which on they are sent. The keys of a file come in no order.
const WAITING_BYTES: usize = 64 << 20;

/// The beginning of the error of a database that takes module values only in one piece.
const TAKES_NO_PARTS: &str = "ERR An eventually consistent database";

/// The answer to `COTERIE.BACKUP DIGEST`.
pub struct Found {
    pub time_ms: u64,
    pub keys: u64,
    /// `None` unless the user may read all keys.
    pub digest: Option<String>,
}

/// A key with the arguments of its `RESTORE`.
pub struct Dumped {
    key: Vec<u8>,
    expire_at: String,
    value: Vec<u8>,
    /// `IDLETIME` or `FREQ`, with its number.
    usage: Option<(&'static str, String)>,
}

impl Dumped {
    fn of(entry: &Entry, value: Vec<u8>) -> Dumped {
        Dumped {
            key: entry.key().to_vec(),
            expire_at: entry.expire_at().map_or(0, |at| at.max(1)).to_string(),
            value,
            usage: None,
        }
    }

    pub fn of_file(key: &Key<'_>) -> Dumped {
        let idle = key.idle_seconds.map(|it| it.min(u32::MAX.into()));
        let idle = idle.map(|seconds| ("IDLETIME", seconds.to_string()));
        // A node expects long work only of a long request, so strings are not left compressed.
        let value = key.string().map(|text| encode_string(&text));
        Dumped {
            key: key.name.to_vec(),
            expire_at: key.expires_at_ms.unwrap_or(0).to_string(),
            value: value.unwrap_or_else(|| key.payload()),
            usage: idle.or(key.frequency.map(|count| ("FREQ", count.to_string()))),
        }
    }

    fn bytes(&self) -> usize {
        size_of::<Dumped>() + self.key.len() + self.value.len()
    }

    fn command(&self, argument_bytes: usize) -> Vec<&[u8]> {
        if self.value.len() > argument_bytes {
            let words: [&[u8]; 5] = [
                b"COTERIE.BACKUP",
                b"APPEND",
                &self.key,
                b"NEW",
                self.expire_at.as_bytes(),
            ];
            return words
                .into_iter()
                .chain(self.value.chunks(argument_bytes))
                .collect();
        }
        let mut words: Vec<&[u8]> = vec![
            b"RESTORE",
            &self.key,
            self.expire_at.as_bytes(),
            &self.value,
            b"ABSTTL",
            b"REPLACE",
        ];
        if let Some((option, number)) = &self.usage {
            words.extend([option.as_bytes(), number.as_bytes()]);
        }
        words
    }
}

fn encode_string(text: &[u8]) -> Vec<u8> {
    let mut value = vec![0];
    coterie_rdb::put_number(text.len() as u64, &mut value);
    value.extend_from_slice(text);
    coterie_rdb::sign(value)
}

type Place = (PartitionId, DatabaseId);

/// Keys that are not sent yet.
#[derive(Default)]
struct Batch {
    keys: Vec<Dumped>,
    bytes: usize,
}

pub struct Destination {
    leaders: Leaders,
    waiting: BTreeMap<Place, Batch>,
    waiting_bytes: usize,
    part_bytes: usize,
    /// Size above which a payload is spread over several arguments.
    argument_bytes: usize,
}

impl Destination {
    pub fn find(target: &Target) -> Result<Destination, ClientError> {
        let leaders = Leaders::find(target)?;
        let own = leaders.cluster.settings.get("proto-max-bulk-len");
        let argument_bytes = (own.and_then(|it| it.parse().ok()))
            .unwrap_or_else(|| Config::default().proto_max_bulk_len as usize);
        Ok(Destination {
            leaders,
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            part_bytes: PART_BYTES,
            argument_bytes,
        })
    }

    /// The same for a target that clients are using.
    pub fn find_live(target: &Target) -> Result<Destination, ClientError> {
        Ok(Destination {
            part_bytes: LIVE_PART_BYTES,
            ..Destination::find(target)?
        })
    }

    /// Returns the cluster-wide settings that were not at their defaults.
    pub fn settings(&self) -> &BTreeMap<String, String> {
        &self.leaders.cluster.settings
    }

    pub fn memory(&mut self) -> Memory {
        Memory::of(&mut self.leaders.cluster)
    }

    /// Returns the bytes that replacing a key frees, as far as the user may know.
    pub fn usage_of(&mut self, database: DatabaseId, key: &[u8]) -> Result<u64, BackupError> {
        let id = self.layout().partition_of_key(key);
        let usage = self.leaders.at(id, |client| {
            client.call(&["SELECT", &database.0.to_string()])?;
            call(client, &[b"MEMORY", b"USAGE", key])
        });
        match usage {
            Err(BackupError::Client(ClientError::Refused(_))) => Ok(0),
            usage => Ok(integer(&usage?).map_or(0, i64::unsigned_abs)),
        }
    }

    pub fn layout(&self) -> Partitions {
        self.leaders.cluster.partitions
    }

    pub fn databases(&self) -> u32 {
        self.leaders.cluster.databases
    }

    /// Returns the user that this program logs in as.
    pub fn user(&self) -> &str {
        self.leaders.cluster.target.user_name()
    }

    pub fn is_single_server(&self) -> bool {
        self.leaders.cluster.topology.members.len() <= 1
    }

    /// Makes a request that concerns the whole cluster. The inner error is a refusal for good.
    pub fn attempt<T>(
        &mut self,
        request: impl FnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<Result<T, String>, BackupError> {
        match self.leaders.at(self.home_of_mark(), request) {
            Err(BackupError::Client(ClientError::Refused(error))) => Ok(Err(error)),
            answer => answer.map(Ok),
        }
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

    /// Checks that the target is empty, or has only an earlier try with the same mark. Returns whether it has one.
    pub fn check_target(&mut self, own: &str) -> Result<bool, BackupError> {
        match text(&self.with_mark(&["GET", UNFINISHED_RESTORE])?) {
            Some(mark) if mark == own => return Ok(true),
            Some(_) => return Err(BackupError::NotEmpty("part of another restore or import")),
            None => {}
        }
        if self.has_keys()? {
            return Err(BackupError::NotEmpty("keys"));
        }
        let libraries = self
            .leaders
            .at(self.home_of_mark(), |it| it.call(&["FUNCTION", "LIST"]))?;
        match list(&libraries).is_some_and(<[Frame]>::is_empty) {
            true => Ok(false),
            false => Err(BackupError::NotEmpty("function libraries")),
        }
    }

    /// Returns whether there is a key other than the mark.
    fn has_keys(&mut self) -> Result<bool, BackupError> {
        for id in self.layout().iter() {
            if self.look_at(id)?.keys > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub fn look_at(&mut self, id: PartitionId) -> Result<Found, BackupError> {
        let target = self.leaders.cluster.target.clone();
        let is_alive = |address: &str| {
            let address = address.to_owned();
            Client::connect(&Target {
                address,
                ..target.clone()
            })
            .is_ok()
        };
        self.leaders.at(id, |client| {
            // The node may have to read the whole partition from its disk.
            let words = ["COTERIE.BACKUP", "DIGEST", &id.0.to_string()];
            let answer = client.call_patiently(&words, &is_alive)?;
            let fields = Fields(&answer);
            let numbers = fields.number("time").zip(fields.number("keys"));
            let (time_ms, keys) = numbers.ok_or_else(|| client.unexpected())?;
            let digest = fields.text("digest");
            Ok(Found {
                time_ms,
                keys,
                digest,
            })
        })
    }

    /// Marks the target as unfinished, and makes it refuse clients. `is_begun` is the result of [`Destination::check_target`].
    pub fn begin(&mut self, mark: &str, is_begun: bool) -> Result<(), BackupError> {
        self.set_mark(mark)?;
        if let Err(error) = self.set_loading("ON")? {
            eprintln!(
                "The target can't refuse clients, so keep them away until this command ends: {error}"
            );
        }
        // A client may have written since the check, and its key must not be overwritten.
        if !is_begun && self.has_keys()? {
            self.finish()?;
            return Err(BackupError::NotEmpty("keys"));
        }
        Ok(())
    }

    pub fn set_mark(&mut self, mark: &str) -> Result<(), BackupError> {
        self.with_mark(&["SET", UNFINISHED_RESTORE, mark]).map(drop)
    }

    fn set_loading(&mut self, state: &str) -> Result<Result<Frame, String>, BackupError> {
        self.attempt(|client| client.call(&["COTERIE.BACKUP", "LOADING", state]))
    }

    /// Lets clients in, and then removes the mark, without which the command could not be repeated.
    pub fn finish(&mut self) -> Result<(), BackupError> {
        match self.set_loading("OFF")? {
            Err(error) if !is_denied(&error, "loading") => Err(ClientError::Refused(error).into()),
            _ => self.with_mark(&["DEL", UNFINISHED_RESTORE]).map(drop),
        }
    }

    /// Loads one library at a time, since a cluster limits the size of one change.
    pub fn load_library(&mut self, code: &[u8]) -> Result<(), BackupError> {
        let loaded = self.leaders.at(self.home_of_mark(), |client| {
            call(client, &[b"FUNCTION", b"LOAD", b"REPLACE", code])
        });
        if let Err(BackupError::Client(ClientError::Refused(error))) = loaded {
            let heading = code.split(|byte| *byte == b'\n').next();
            let heading = escaped(heading.unwrap_or_default());
            return Err(BackupError::Library { heading, error });
        }
        loaded.map(drop)
    }

    /// Writes a key, at the latest with the next [`Destination::flush`].
    pub fn add(&mut self, database: DatabaseId, dumped: Dumped) -> Result<(), BackupError> {
        let place = (self.layout().partition_of_key(&dumped.key), database);
        let batch = self.waiting.entry(place).or_default();
        self.waiting_bytes += dumped.bytes();
        batch.bytes += dumped.bytes();
        batch.keys.push(dumped);
        if batch.keys.len() >= BATCH_KEYS || batch.bytes >= BATCH_BYTES {
            let batch = self.waiting.remove(&place).unwrap_or_default();
            self.send(place, &batch)?;
        }
        match self.waiting_bytes >= WAITING_BYTES {
            true => self.flush(),
            false => Ok(()),
        }
    }

    /// The same for a key of a backup. A large value is sent in parts, since it may be larger than a request, or than memory.
    pub fn add_entry(
        &mut self,
        database: DatabaseId,
        entry: &Entry,
        progress: &mut Progress,
    ) -> Result<(), BackupError> {
        match self.add_parts(database, entry, self.part_bytes, progress) {
            Err(BackupError::Key { error, .. })
                if is_denied(&error, "append")
                    || entry.module_tag().is_some() && error.starts_with(TAKES_NO_PARTS) =>
            {
                self.add_parts(database, entry, usize::MAX, progress)
            }
            added => added,
        }
    }

    fn add_parts(
        &mut self,
        database: DatabaseId,
        entry: &Entry,
        part_bytes: usize,
        progress: &mut Progress,
    ) -> Result<(), BackupError> {
        let parts: &mut dyn Iterator<Item = _> =
            match coterie_rdb::split_collection(entry, part_bytes) {
                Some(parts) => &mut parts.into_iter().map(Ok),
                None => &mut Payloads::of(entry, part_bytes),
            };
        for part in parts {
            let (index, payload) = part.map_err(BackupError::Temporary)?;
            progress.add_bytes(payload.len());
            match index {
                0 => self.add(database, Dumped::of(entry, payload))?,
                _ => self.append(database, entry.key(), index, &payload)?,
            }
        }
        Ok(())
    }

    /// Adds the elements of a payload to a value of which `index` elements have been written.
    pub fn append(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        index: usize,
        payload: &[u8],
    ) -> Result<(), BackupError> {
        self.flush()?;
        let (id, index) = (self.layout().partition_of_key(key), index.to_string());
        let mut words: Vec<&[u8]> = vec![b"COTERIE.BACKUP", b"APPEND", key, index.as_bytes()];
        words.extend(payload.chunks(self.argument_bytes));
        let appended = self.leaders.at(id, |client| {
            client.call(&["SELECT", &database.0.to_string()])?;
            call(client, &words)
        });
        if let Err(BackupError::Client(ClientError::Refused(error))) = appended {
            let (key, database) = (escaped(key), database.0);
            return Err(BackupError::Key {
                key,
                database,
                error,
            });
        }
        appended.map(drop)
    }

    /// Writes all keys that wait.
    pub fn flush(&mut self) -> Result<(), BackupError> {
        let mut batches = std::mem::take(&mut self.waiting).into_iter();
        batches.try_for_each(|(place, batch)| self.send(place, &batch))
    }

    fn send(
        &mut self,
        (id, DatabaseId(database)): Place,
        batch: &Batch,
    ) -> Result<(), BackupError> {
        self.waiting_bytes -= batch.bytes;
        match self
            .leaders
            .at(id, |it| put(it, database, &batch.keys, self.argument_bytes))?
        {
            None => Ok(()),
            Some((key, error)) => Err(BackupError::Key {
                key,
                database,
                error,
            }),
        }
    }
}

/// Writes keys of one database. Returns the first one that is refused for good, with the error.
fn put(
    client: &mut Client,
    database: u16,
    keys: &[Dumped],
    argument_bytes: usize,
) -> Result<Option<(String, String)>, ClientError> {
    client.call(&["SELECT", &database.to_string()])?;
    let commands: Vec<_> = keys.iter().map(|it| it.command(argument_bytes)).collect();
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
