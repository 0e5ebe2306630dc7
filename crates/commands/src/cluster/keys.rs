//! Keys of one slot on this node: `CLUSTER COUNTKEYSINSLOT` and `CLUSTER GETKEYSINSLOT`.

use std::time::{Duration, Instant};

use coterie_executor::call::at_once;
use coterie_executor::reply::encoded;
use coterie_executor::{CommandError, Control, Deferred};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{DatabaseId, PartitionId, RespVersion, Slot};
use coterie_store::{Entry, View};

/// Number of keys that are visited under one lock.
const STEP: usize = 256;
/// Time after which an iteration lets other tasks of its thread have their turn.
const WORK: Duration = Duration::from_micros(300);

pub fn count(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let number = integer(call, 2)?;
    let slot = slot(number).ok_or(CommandError::line("ERR Invalid slot"))?;
    let (walk, resp) = (Walk::new(call, slot), call.session.origin.resp);
    Ok(match call.transaction.as_deref() {
        Some(transaction) => at_once(number_of(walk, transaction, resp)),
        None => Box::pin(number_of(walk, call.node.clone(), resp)),
    })
}

async fn number_of(walk: Walk, data: impl View, resp: RespVersion) -> Vec<u8> {
    let mut keys = 0;
    walk.visit(&data, usize::MAX, |_| keys += 1).await;
    encoded(resp, |reply| reply.integer(keys))
}

pub fn get(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let (number, most) = (integer(call, 2)?, integer(call, 3)?);
    let wrong = CommandError::line("ERR Invalid slot or number of keys");
    let (Some(slot), Ok(most)) = (slot(number), usize::try_from(most)) else {
        return Err(wrong);
    };
    let (walk, resp) = (Walk::new(call, slot), call.session.origin.resp);
    Ok(match call.transaction.as_deref() {
        Some(transaction) => at_once(names(walk, transaction, most, resp)),
        None => Box::pin(names(walk, call.node.clone(), most, resp)),
    })
}

async fn names(walk: Walk, data: impl View, most: usize, resp: RespVersion) -> Vec<u8> {
    let mut keys: Vec<Box<[u8]>> = Vec::new();
    walk.visit(&data, most, |entry| keys.push(entry.key().into()))
        .await;
    encoded(resp, |reply| {
        reply.array(keys.len());
        for key in &keys {
            reply.bulk(key);
        }
    })
}

fn integer(call: &Control<'_, '_>, index: usize) -> Result<i64, CommandError> {
    parse_i64(call.request.arg(index)).ok_or(CommandError::NotInteger)
}

fn slot(number: i64) -> Option<Slot> {
    u16::try_from(number).ok().and_then(Slot::new)
}

/// An iteration over the keys of a slot, or of a whole partition, in one database.
pub(super) struct Walk {
    partition: PartitionId,
    database: DatabaseId,
    slot: Option<Slot>,
    now_ms: u64,
}

impl Walk {
    fn new(call: &Control<'_, '_>, slot: Slot) -> Self {
        Walk {
            partition: call.node.engine.store().layout().partition_of(slot),
            database: call.session.origin.database,
            slot: Some(slot),
            now_ms: call.now_ms,
        }
    }

    pub(super) fn of_partition(partition: PartitionId, database: DatabaseId, now_ms: u64) -> Self {
        Walk {
            partition,
            database,
            slot: None,
            now_ms,
        }
    }

    /// Visits at most this many keys that are not expired.
    pub(super) async fn visit(&self, data: &impl View, most: usize, mut visit: impl FnMut(&Entry)) {
        let (mut left, mut position) = (most, 0);
        let mut began = Instant::now();
        while left > 0 {
            let mut next = None;
            data.look(self.partition, self.database, &mut |partition| {
                next = partition.keyspace(self.database).and_then(|keys| {
                    keys.scan(position, STEP, |entry| {
                        let is_there =
                            !entry.is_expired(self.now_ms) && !entry.is_lapsed(self.now_ms);
                        let is_one =
                            is_there && self.slot.is_none_or(|slot| Slot::of(entry.key()) == slot);
                        if is_one && left > 0 {
                            left -= 1;
                            visit(entry);
                        }
                    })
                });
            });
            let Some(next) = next else { break };
            position = next;
            if began.elapsed() > WORK {
                tokio::task::yield_now().await;
                began = Instant::now();
            }
        }
    }
}
