//! Owns the large recorded replies of all partitions, so that they are freed without waiting for another write to each.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use coterie_base::clock::now_ns;
use coterie_base::lock::Mutex;
use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_protocol::{Actor, PartitionId};

use super::KEPT_FOR;
use crate::store::effect::OperationId;

/// They may take one in this many bytes of the pool. Those of native clients, which stay for seconds, may fill that.
const POOL_SHARE: usize = 4;
/// Their limit in a large pool.
const BYTES_MAX: usize = 1 << 30;
/// Memory of a reply besides its bytes.
const ENTRY_BYTES: usize = 128;

struct Kept {
    reply: Arc<Vec<u8>>,
    since_ns: u64,
}

#[derive(Default)]
struct Table {
    /// By origin, none of which is empty, and by number. The parts of a request in several partitions share its number.
    origins: BTreeMap<Actor, BTreeMap<(u64, PartitionId), Kept>>,
    bytes: usize,
    reservation: Option<Reservation>,
}

impl Table {
    /// Drops the first replies of an origin, while a condition holds for their numbers and times.
    fn drop_while(&mut self, origin: Actor, is_over: impl Fn(u64, u64) -> bool) {
        let Some(replies) = self.origins.get_mut(&origin) else {
            return;
        };
        while let Some(first) = replies.first_entry()
            && is_over(first.key().0, first.get().since_ns)
        {
            self.bytes -= ENTRY_BYTES + first.remove().reply.len();
        }
        if replies.is_empty() {
            self.origins.remove(&origin);
        }
    }

    fn oldest(&self) -> Option<OperationId> {
        let firsts = self.origins.iter().filter_map(|(&origin, replies)| {
            let (&(number, _), kept) = replies.first_key_value()?;
            Some((kept.since_ns, OperationId { origin, number }))
        });
        firsts.min().map(|(_, id)| id)
    }

    /// Drops the oldest replies above the limit, and counts the others in the pool.
    fn account(&mut self) {
        let pool = self
            .reservation
            .as_ref()
            .map_or(usize::MAX, |it| it.pool().limit());
        while self.bytes > BYTES_MAX.min(pool / POOL_SHARE)
            && let Some(oldest) = self.oldest()
        {
            self.drop_while(oldest.origin, |number, _| number == oldest.number);
        }
        if let Some(reservation) = &mut self.reservation {
            reservation.resize(self.bytes);
        }
    }
}

/// The large recorded replies of a node. A request whose reply is dropped still counts as executed.
#[derive(Default)]
pub struct LargeReplies(Mutex<Table>);

impl LargeReplies {
    /// Counts them in a pool from now on.
    pub fn count_in(&self, pool: &Arc<MemoryPool>) {
        self.0.lock().reservation = Some(pool.reservation(Consumer::Reply));
    }

    /// Adds a reply. Its origin has those to all requests below `settled`.
    pub(in crate::store) fn add(
        &self,
        (id, partition): (OperationId, PartitionId),
        settled: u64,
        reply: Vec<u8>,
    ) -> Weak<Vec<u8>> {
        let kept = Kept {
            reply: Arc::new(reply),
            since_ns: now_ns(),
        };
        let (weak, mut table) = (Arc::downgrade(&kept.reply), self.0.lock());
        table.bytes += ENTRY_BYTES + kept.reply.len();
        let replies = table.origins.entry(id.origin).or_default();
        if let Some(replaced) = replies.insert((id.number, partition), kept) {
            table.bytes -= ENTRY_BYTES + replaced.reply.len();
        }
        table.drop_while(id.origin, |number, _| number < settled);
        table.account();
        weak
    }

    /// Returns the origins for which replies are kept.
    pub fn origins(&self) -> Vec<Actor> {
        self.0.lock().origins.keys().copied().collect()
    }

    /// Drops the replies below an origin's watermark, or its old ones if that is unknown.
    pub fn release(&self, origin: Actor, settled: Option<u64>) {
        let (now_ns, mut table) = (now_ns(), self.0.lock());
        table.drop_while(origin, |number, since_ns| match settled {
            Some(settled) => number < settled,
            None => u128::from(now_ns.saturating_sub(since_ns)) > KEPT_FOR.as_nanos(),
        });
        table.account();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_stay_until_they_are_settled_or_exceed_their_share() {
        let (replies, pool) = (LargeReplies::default(), MemoryPool::unlimited());
        pool.set_limit(POOL_SHARE * 350_000);
        replies.count_in(&pool);
        let add = |origin, number, settled| {
            let id = OperationId {
                origin: Actor(origin),
                number,
            };
            replies.add((id, PartitionId(number as u16)), settled, vec![0; 100_000])
        };
        let first = [add(1, 1, 0), add(2, 1, 0), add(2, 2, 2), add(2, 3, 2)];
        let kept = || first.each_ref().map(Weak::strong_count);
        assert_eq!(kept(), [1, 0, 1, 1]);
        add(2, 4, 2);
        replies.release(Actor(2), None);
        assert_eq!(kept(), [0, 0, 1, 1]);
        assert!(pool.used_by(Consumer::Reply) > 250_000);
        replies.release(Actor(2), Some(5));
        assert_eq!((pool.used(), replies.origins().len()), (0, 0));
    }
}
