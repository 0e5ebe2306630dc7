//! Takes the chunks of a source's snapshots, and holds each until the feed has reached its point of the log.

use std::collections::VecDeque;

use coterie_disk::wal::LogOffset;
use coterie_engine::Engine;
use coterie_engine::changes::chunks::Chunk;
use coterie_engine::linearizable::deferred::OnDamage;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{ConsistencyMode, PartitionGuard};

use crate::changes::filter::Filter;
use crate::changes::{ChangesError, Copied, Item, Keys, Scope};

/// Limits of the chunks that wait together.
const WAITING_BYTES_MAX: usize = 256 << 10;
const WAITING_MAX: usize = 64;
/// Number of keys that are scanned under one lock.
const SCANNED_MAX: usize = 4096;

type Place = (DatabaseId, u64);

struct Waiting {
    partition: PartitionId,
    chunk: Chunk,
    /// The start of the next chunk; `None` after the last.
    next: Option<Place>,
    /// Number of named keys in it.
    named: usize,
    requests: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Snapshots {
    /// Incomplete partitions without a waiting chunk.
    due: VecDeque<PartitionId>,
    waiting: VecDeque<Waiting>,
}

impl Snapshots {
    pub fn of(filter: &Filter) -> Snapshots {
        let copying = filter.cursor.iter().filter(|(_, it)| it.snapshot.is_some());
        Snapshots {
            due: copying.map(|it| it.0).collect(),
            waiting: VecDeque::new(),
        }
    }

    pub fn is_done(&self) -> bool {
        self.due.is_empty() && self.waiting.is_empty()
    }

    pub fn held_bytes(&self) -> usize {
        self.waiting.iter().map(|it| it.chunk.bytes()).sum()
    }

    /// Returns up to where the log must be read before the next chunk.
    pub(crate) fn next_offset(&self) -> Option<LogOffset> {
        self.waiting.front().map(|it| it.chunk.offset())
    }

    /// Takes a chunk of each of the next partitions, unless some are waiting. Blocks.
    pub(crate) fn take_chunks(&mut self, engine: &Engine, filter: &Filter) {
        if !self.waiting.is_empty() {
            return;
        }
        let mut bytes = 0;
        while bytes < WAITING_BYTES_MAX
            && self.waiting.len() < WAITING_MAX
            && let Some(partition) = self.due.pop_front()
        {
            let waiting = match filter.scope.named.contains_key(&partition) {
                true => take_named(engine, &filter.scope, partition),
                false => scan(
                    engine,
                    &filter.scope,
                    partition,
                    copied_of(filter, partition).next,
                ),
            };
            bytes += waiting.chunk.bytes();
            self.waiting.push_back(waiting);
        }
    }

    /// Adds the next part of the first chunk. Returns `false` if its snapshot was lost, so that a new source has to go on. Blocks.
    pub(crate) fn add_part(
        &mut self,
        engine: &Engine,
        filter: &mut Filter,
    ) -> Result<bool, ChangesError> {
        let Some(waiting) = self.waiting.front_mut() else {
            return Ok(true);
        };
        let (partition, version, database) = (
            waiting.partition,
            waiting.chunk.version(),
            waiting.chunk.database(),
        );
        let on_damage = match filter.scope.skips_damaged {
            true => OnDamage::Delete,
            false => OnDamage::Fail,
        };
        let (effects, is_last) = match waiting.chunk.next_part(engine, on_damage) {
            Ok(part) => part,
            Err(error) if error.is_interrupted() => return Ok(false),
            Err(error) => return Err(ChangesError::Unreadable(error.to_string())),
        };
        let copied = match (copied_of(filter, partition), waiting.next) {
            (Copied::NAMED, _) => Copied::NAMED,
            (_, Some(next)) if is_last => Copied {
                next,
                needs_reader: false,
            },
            (before, _) => Copied {
                needs_reader: true,
                ..before
            },
        };
        if !effects.is_empty() || waiting.next.is_some() {
            filter.item(&Item::Snapshot {
                partition,
                version,
                database,
                copied,
                effects,
            });
        }
        if !is_last {
            return Ok(true);
        }
        if let Some(named) = filter.scope.named.get_mut(&partition) {
            (0..waiting.named).for_each(|_| drop(named.pop_first()));
        }
        match waiting.next {
            Some(_) => self.due.push_front(partition),
            None => filter.item(&Item::SnapshotEnd {
                partition,
                requests: &waiting.requests,
            }),
        }
        self.waiting.pop_front();
        Ok(true)
    }
}

fn copied_of(filter: &Filter, partition: PartitionId) -> Copied {
    filter
        .cursor
        .get(partition)
        .and_then(|it| it.snapshot)
        .unwrap_or_default()
}

/// Takes the keys of the scope from a place on.
fn scan(engine: &Engine, scope: &Scope, partition: PartitionId, from: Place) -> Waiting {
    let (database, from) = from.max((scope.database.unwrap_or_default(), 0));
    let mut next = None;
    let chunk = engine.chunk(partition, database, &mut |guard, chunk| {
        if !scope.is_replica {
            chunk.keep_strings_whole();
        }
        let (mut scanned, mut to) = (0, None);
        if let Keys::One(key) = &scope.keys {
            guard
                .find(database, key, 0)
                .into_iter()
                .for_each(|entry| chunk.add(guard, entry));
        } else {
            to = guard.scan_entries(database, from, |entry| {
                if scope.keys.contains(entry.key()) {
                    chunk.add(guard, entry);
                }
                scanned += 1;
                chunk.is_full() || scanned >= SCANNED_MAX
            });
        }
        next = match to {
            Some(to) => Some((database, to)),
            None if scope.database.is_some() => None,
            None => next_database(guard, database).map(|it| (it, 0)),
        };
    });
    Waiting {
        partition,
        chunk,
        next,
        named: 0,
        requests: Vec::new(),
    }
}

/// Returns the first later database that may have keys.
fn next_database(guard: &mut PartitionGuard<'_>, after: DatabaseId) -> Option<DatabaseId> {
    let by_mode = guard.consistency_modes().filter_map(|mode| {
        guard.show(mode);
        guard
            .databases()
            .find(|it| *it > after && guard.keyspace(*it).is_some())
    });
    by_mode.min()
}

/// Takes the first of the named keys that are left.
fn take_named(engine: &Engine, scope: &Scope, partition: PartitionId) -> Waiting {
    let names = &scope.named[&partition];
    let database = names.first().map_or(DatabaseId::DEFAULT, |name| name.0);
    let (mut named, mut requests) = (0, Vec::new());
    let chunk = engine.chunk(partition, database, &mut |guard, chunk| {
        for (_, key) in names.iter().take_while(|name| name.0 == database) {
            chunk.delete(key);
            guard
                .find(database, key, 0)
                .into_iter()
                .for_each(|entry| chunk.add(guard, entry));
            named += 1;
            if chunk.is_full() {
                break;
            }
        }
        if named == names.len() && scope.is_replica {
            guard.show(ConsistencyMode::Linearizable);
            guard.encode_requests(&mut requests);
        }
    });
    let next = (named < names.len()).then_some(Copied::NAMED.next);
    Waiting {
        partition,
        chunk,
        next,
        named,
        requests,
    }
}
