//! Stores the keys of an RDB file in a single server. Keys of one partition share a lock and a record of the log.

use std::time::Duration;

use coterie_disk::wal::{Log, NoRoom};
use coterie_engine::{Moment, Scope, Transaction};
use coterie_executor::call::bytes_max;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, Incarnation, PartitionId};
use coterie_rdb::exact;
use coterie_rdb::file::{FileError, Item, Key};
use coterie_store::effect::{Effect, StringEncoding};
use coterie_store::partition::pinned::UnreadableKey;
use coterie_store::{PREFETCH_KEYS, Prefetch};

use super::append::{Continuation, Mismatch, module_effect};
use super::capability_of;
use super::kept;
use crate::keys::Copied;

/// Longest wait for room in the log before it is asked for again.
const ROOM_WITHIN: Duration = Duration::from_secs(1);
/// Size from which a record takes no further key, in bytes.
const RECORD_BYTES: usize = 32 << 10;

/// Reason why a key was not stored.
#[derive(Debug, thiserror::Error)]
pub enum NotLoaded {
    #[error("the file can't be read {0}")]
    Damaged(FileError),
    #[error("the file has keys in database {used}, and there are only {configured} databases")]
    Databases { used: u64, configured: u32 },
    #[error(transparent)]
    NoRoom(NoRoom),
    #[error("the node is part of a cluster")]
    Clustered,
    #[error(
        "the previous version of Coterie can't read the key \"{0}\". Finalize the upgrade first"
    )]
    TooNew(String),
    #[error(transparent)]
    Part(#[from] Mismatch),
    #[error(transparent)]
    Unreadable(UnreadableKey),
}

/// A key with the place where it belongs.
pub struct Placed<'k> {
    place: (PartitionId, DatabaseId),
    key: &'k Key<'k>,
}

/// The keys among some items, in order of their places.
pub struct Sorted<'k>(Vec<Placed<'k>>);

impl<'k> Sorted<'k> {
    /// Returns groups of a few keys with the same place.
    pub fn groups(&self) -> impl Iterator<Item = &[Placed<'k>]> {
        let places = self.0.chunk_by(|one, other| one.place == other.place);
        places.flat_map(|keys| keys.chunks(PREFETCH_KEYS))
    }
}

/// Stores keys, as if it were a certain time.
pub struct KeyLoader<'n> {
    node: &'n Node,
    moment: Moment,
    payload: Vec<u8>,
    /// Number of keys that were left out because they have expired.
    pub expired: u64,
    /// The keys that were left out because their values are of unknown variants. The caller takes them.
    pub foreign: Vec<Item<'static>>,
}

/// Result of trying to store a key.
enum Put {
    Stored,
    Expired,
    Foreign(Item<'static>),
    /// The log has no room for this many bytes yet.
    Needs(usize),
}

impl<'n> KeyLoader<'n> {
    pub fn new(node: &'n Node, now_ms: u64) -> Self {
        let moment = node.moment(&node.config.load());
        KeyLoader {
            node,
            moment: Moment { now_ms, ..moment },
            payload: Vec::new(),
            expired: 0,
            foreign: Vec::new(),
        }
    }

    /// Finds the place of each key.
    pub fn sort<'k>(&self, items: &'k [Item<'k>]) -> Result<Sorted<'k>, NotLoaded> {
        let store = self.node.engine.store();
        let mut keys = Vec::with_capacity(items.len());
        for item in items {
            let Item::Key(key) = item else { continue };
            let (used, configured) = (key.database, store.databases());
            if used >= u64::from(configured) {
                return Err(NotLoaded::Databases { used, configured });
            }
            let place = (store.partition_of(&key.name), DatabaseId(used as u16));
            keys.push(Placed { place, key });
        }
        keys.sort_by_key(|placed| u32::from(placed.place.0.0) << 16 | u32::from(placed.place.1.0));
        Ok(Sorted(keys))
    }

    /// Stores a group of keys, in place of any with the same names. Blocks while the log has no room, or spilling lags.
    pub(crate) fn put_all(&mut self, mut group: &[Placed<'_>]) -> Result<(), NotLoaded> {
        let engine = &self.node.engine;
        let mut prefetch = Prefetch::new(engine.store());
        for Placed { place, key } in group {
            prefetch.add(place.1, &key.name, None);
        }
        prefetch.finish();
        let mut needed = 0;
        while let Some(&Placed { place, key }) = group.first() {
            engine.block_for_memory();
            wait_for_room(engine.log(), std::mem::take(&mut needed))?;
            let (scope, database) = (Scope::Partition(place.0), place.1);
            let moment = Moment {
                database,
                ..self.moment
            };
            let mut transaction = engine.begin(scope, moment, &mut self.payload);
            if transaction.is_clustered() {
                return Err(NotLoaded::Clustered);
            }
            let share = key.announced / u64::from(engine.store().layout().count());
            transaction.expect_keys(database, group.len(), share as usize);
            while let [Placed { key, .. }, rest @ ..] = group
                && needed == 0
                && transaction.changed_bytes() < RECORD_BYTES
            {
                match put(&mut transaction, self.node, key)? {
                    Put::Stored => group = rest,
                    Put::Expired => (group, self.expired) = (rest, self.expired + 1),
                    Put::Foreign(item) => {
                        self.foreign.push(item);
                        group = rest;
                    }
                    Put::Needs(bytes) => needed = bytes,
                }
            }
            transaction.commit();
        }
        Ok(())
    }
}

/// Adds a key to the database of a transaction.
fn put(transaction: &mut Transaction<'_>, node: &Node, key: &Key<'_>) -> Result<Put, NotLoaded> {
    let log = node.engine.log();
    let (expire_at, now_ms) = (key.expires_at_ms, transaction.now_ms());
    if key.elements_before() > 0 {
        return put_part(transaction, log, key);
    }
    if expire_at.is_some_and(|at| at < now_ms) {
        return Ok(Put::Expired);
    }
    if let Some(value) = key.string() {
        let put = Effect::Put {
            key: &key.name,
            value: &value,
            encoding: StringEncoding::of(&value),
            expire_at,
        };
        return Ok(apply(transaction, log, key, &[put]));
    }
    let value = match key.any_value() {
        Ok(value) => value,
        Err(error) => {
            return key
                .as_foreign(error)
                .map(Put::Foreign)
                .map_err(NotLoaded::Damaged);
        }
    };
    if capability_of(&value).is_some_and(|it| !node.may_write(it)) {
        return Err(NotLoaded::TooNew(key.name.escape_ascii().to_string()));
    }
    let Some(value) = kept(value, now_ms, Incarnation::default()) else {
        return Ok(Put::Expired);
    };
    let copied = Copied { value, expire_at };
    Ok(apply(
        transaction,
        log,
        key,
        &Vec::from_iter(copied.effects(&key.name)),
    ))
}

/// Continues a long list, stream or module value.
fn put_part(transaction: &mut Transaction<'_>, log: &Log, key: &Key<'_>) -> Result<Put, NotLoaded> {
    let database = transaction.moment().database;
    transaction.read_under_locks();
    transaction
        .load(database, &key.name)
        .map_err(|error| NotLoaded::Unreadable(UnreadableKey::new(database, &key.name, error)))?;
    let entry = transaction.peek(database, &key.name);
    if key.is_module_part() {
        let payload = key.payload();
        let part = exact::part_of(&payload).ok_or(Mismatch)?;
        let effect = module_effect(&key.name, entry, key.elements_before(), &part)?;
        return Ok(effect.map_or(Put::Stored, |it| apply(transaction, log, key, &[it.0])));
    }
    let part = key.value().map_err(NotLoaded::Damaged)?;
    let more = Continuation::new(entry, key.elements_before(), part, Incarnation::default())?;
    Ok(more.map_or(Put::Stored, |more| {
        apply(transaction, log, key, &more.effects(&key.name))
    }))
}

fn apply(
    transaction: &mut Transaction<'_>,
    log: &Log,
    key: &Key<'_>,
    effects: &[Effect<'_>],
) -> Put {
    let bytes = effects.iter().map(bytes_max).sum();
    if !log.has_room(transaction.changed_bytes() + bytes) {
        return Put::Needs(bytes);
    }
    let (database, clock) = (transaction.moment().database, transaction.moment().access);
    transaction.apply_another(database, effects);
    let access = match clock.counts_uses() {
        true => key.frequency.map(|count| clock.used(count)),
        false => key.idle_seconds.map(|seconds| clock.idle_for(seconds)),
    };
    if let Some(access) = access {
        transaction.set_access(database, &key.name, access);
    }
    Put::Stored
}

/// Blocks until the log has room for a record of this many bytes.
pub fn wait_for_room(log: &Log, bytes: usize) -> Result<(), NotLoaded> {
    loop {
        match log.room(bytes) {
            Err(NoRoom::Preparing) => log.block_for_room(bytes, ROOM_WITHIN),
            done => return done.map_err(NotLoaded::NoRoom),
        }
    }
}
