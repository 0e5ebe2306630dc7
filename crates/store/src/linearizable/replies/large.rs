//! Keeps the large recorded replies of all partitions, so that they can be freed or spilled without another write to each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_base::clock::now_ns;
use coterie_base::lock::Mutex;
use coterie_base::test_hooks::watch;
use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_protocol::Incarnation;

use crate::effect::OperationId;

/// They are spilled above one in this many bytes of the pool. Those of native clients, which stay for seconds, may fill that.
const POOL_SHARE: usize = 4;
/// Age at which one is spilled in any case, since its origin may never tell that it has arrived.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Size of the replies that are spilled together.
const BATCH_BYTES: usize = 16 << 20;
/// Memory of a reply besides its bytes.
const ENTRY_BYTES: usize = 128;

/// The origin and number of a request, which its parts in several partitions share, and a serial number.
type Key = (Incarnation, u64, u64);

struct Resident {
    key: Key,
    bytes: usize,
    since_ns: u64,
}

#[derive(Default)]
struct Table {
    replies: BTreeMap<Key, Bytes>,
    /// Those that are not spilled, by serial number, and their memory.
    resident: BTreeMap<u64, Resident>,
    bytes: usize,
    last_serial: u64,
    reservation: Option<Reservation>,
}

impl Table {
    fn pool_bytes(&self) -> usize {
        let reservation = self.reservation.as_ref();
        reservation.map_or(usize::MAX, |it| it.pool().limit())
    }

    fn set_bytes(&mut self, bytes: usize) {
        self.bytes = bytes;
        if let Some(reservation) = &mut self.reservation {
            reservation.resize(bytes);
        }
    }

    fn end_residence(&mut self, (.., serial): Key) {
        if let Some(resident) = self.resident.remove(&serial) {
            self.set_bytes(self.bytes - resident.bytes);
        }
    }

    fn remove(&mut self, key: Key) {
        self.replies.remove(&key);
        self.end_residence(key);
    }

    fn release(&mut self, origin: Incarnation, settled: u64) {
        let range = (origin, 0, 0)..(origin, settled, 0);
        while let Some((&key, _)) = self.replies.range(range.clone()).next() {
            self.remove(key);
        }
    }

    /// Returns the next batch to spill. It frees half of the limit, so that files are not tiny.
    fn due(&self, bytes_max: usize, now_ns: u64) -> impl Iterator<Item = Key> {
        let limit = bytes_max.min(self.pool_bytes() / POOL_SHARE);
        let excess = if self.bytes > limit {
            self.bytes - limit / 2
        } else {
            0
        };
        let mut taken = 0;
        self.resident.values().map_while(move |it| {
            let is_old = Duration::from_nanos(now_ns.saturating_sub(it.since_ns)) > AGE_MAX;
            let is_due = taken < BATCH_BYTES && (taken < excess || is_old);
            taken += it.bytes;
            is_due.then_some(it.key)
        })
    }
}

/// The large recorded replies of a node.
pub struct LargeReplies {
    table: Mutex<Table>,
    spill_due: watch::Sender<()>,
}

impl Default for LargeReplies {
    fn default() -> Self {
        LargeReplies {
            table: Mutex::default(),
            spill_due: watch::Sender::new(()),
        }
    }
}

impl LargeReplies {
    /// Counts them in a pool from now on.
    pub fn count_in(&self, pool: &Arc<MemoryPool>) {
        self.table.lock().reservation = Some(pool.reservation(Consumer::Reply));
    }

    /// Adds a reply. Its origin has those to all requests below `settled`.
    pub(crate) fn add(
        self: &Arc<Self>,
        id: OperationId,
        settled: u64,
        reply: Vec<u8>,
    ) -> LargeReply {
        let (length, since_ns, mut table) = (reply.len(), now_ns(), self.table.lock());
        let table = &mut *table;
        table.release(id.origin, settled);
        table.last_serial += 1;
        let (key, bytes) = (
            (id.origin, id.number, table.last_serial),
            ENTRY_BYTES + length,
        );
        table.replies.insert(key, reply.into());
        table.resident.insert(
            table.last_serial,
            Resident {
                key,
                bytes,
                since_ns,
            },
        );
        table.set_bytes(table.bytes + bytes);
        // A disk that is full or stalled must not end the process. The new reply stays, however large it is.
        while table.bytes > table.pool_bytes().max(BATCH_BYTES).max(bytes)
            && let Some(oldest) = table.resident.values().next()
        {
            table.remove(oldest.key);
        }
        self.notify_if_due(table, since_ns);
        LargeReply {
            all: self.clone(),
            key,
            length,
        }
    }

    /// Returns the origins for which replies are kept.
    pub fn origins(&self) -> Vec<Incarnation> {
        let table = self.table.lock();
        let first_from = |incarnation| {
            Some(
                table
                    .replies
                    .range((Incarnation(incarnation), 0, 0)..)
                    .next()?
                    .0
                    .0,
            )
        };
        std::iter::successors(first_from(0), |it| first_from(it.0.checked_add(1)?)).collect()
    }

    /// Drops the replies below an origin's watermark, if that is known, and has old ones spilled.
    pub fn release(&self, origin: Incarnation, settled: Option<u64>) {
        let mut table = self.table.lock();
        table.release(origin, settled.unwrap_or(0));
        self.notify_if_due(&table, now_ns());
    }

    fn notify_if_due(&self, table: &Table, now_ns: u64) {
        if table.due(usize::MAX, now_ns).next().is_some() {
            self.spill_due.send_modify(|()| ());
        }
    }

    /// Returns a receiver that changes when there is something to spill.
    pub fn spill_due(&self) -> watch::Receiver<()> {
        self.spill_due.subscribe()
    }

    /// Spills the old replies, and those above their share of the pool or `bytes_max`. `write` returns the concatenation of some
    /// replies as a mapped file, and runs without a lock.
    pub fn spill<E>(
        &self,
        bytes_max: usize,
        write: impl Fn(&[Bytes]) -> Result<Bytes, E>,
    ) -> Result<(), E> {
        loop {
            let table = self.table.lock();
            let keys = Vec::from_iter(table.due(bytes_max, now_ns()));
            let replies = Vec::from_iter(keys.iter().map(|it| table.replies[it].clone()));
            drop(table);
            if keys.is_empty() {
                return Ok(());
            }
            let mut file = write(&replies)?;
            for (key, reply) in keys.into_iter().zip(replies) {
                let (spilled, mut table) = (file.split_to(reply.len()), self.table.lock());
                table.replies.entry(key).and_modify(|it| *it = spilled);
                table.end_residence(key);
            }
        }
    }
}

/// One of the [`LargeReplies`], which is removed when this is dropped.
pub(crate) struct LargeReply {
    all: Arc<LargeReplies>,
    key: Key,
    pub length: usize,
}

impl LargeReply {
    /// Returns `None` once it has been released.
    pub fn get(&self) -> Option<Bytes> {
        self.all.table.lock().replies.get(&self.key).cloned()
    }
}

impl Drop for LargeReply {
    fn drop(&mut self) {
        self.all.table.lock().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use coterie_base::test_hooks::simulated;

    use super::*;

    const BYTES: usize = 100_000;

    fn with_room_for_three() -> (Arc<LargeReplies>, Arc<MemoryPool>) {
        let (replies, pool) = (Arc::<LargeReplies>::default(), MemoryPool::unlimited());
        pool.set_limit(POOL_SHARE * 350_000);
        replies.count_in(&pool);
        (replies, pool)
    }

    fn add(replies: &Arc<LargeReplies>, origin: u16, number: u64) -> LargeReply {
        let origin = Incarnation(origin);
        replies.add(OperationId { origin, number }, 0, vec![number as u8; BYTES])
    }

    #[test]
    fn replies_outlast_their_share_and_their_age_until_they_are_settled() {
        simulated::begin(0, None);
        let (replies, pool) = with_room_for_three();
        let all = [(1, 1), (2, 2), (2, 3), (2, 4)].map(|it| add(&replies, it.0, it.1));
        let kept = || all.each_ref().map(|it| it.get().map(|reply| reply[0]));
        for (uptime_ms, resident) in [(1, 1), (61_000, 0)] {
            simulated::set_uptime_ms(uptime_ms);
            replies.release(Incarnation(2), None);
            replies
                .spill::<()>(usize::MAX, |it| {
                    Ok(Bytes::from_iter(it.iter().flatten().copied()))
                })
                .unwrap();
            assert_eq!(pool.used().div_ceil(BYTES), resident);
            assert_eq!(kept(), [1, 2, 3, 4].map(Some));
        }
        replies.release(Incarnation(2), Some(4));
        assert_eq!(kept(), [Some(1), None, None, Some(4)]);
        assert_eq!(replies.origins(), [Incarnation(1), Incarnation(2)]);
        drop(all);
        assert!(replies.origins().is_empty());
    }

    #[test]
    fn memory_is_bounded_if_nothing_can_be_spilled() {
        let (replies, pool) = with_room_for_three();
        let all = Vec::from_iter((0..200).map(|number| add(&replies, 1, number)));
        assert_eq!(replies.spill(usize::MAX, |_| Err(())), Err(()));
        assert!(pool.used() <= BATCH_BYTES);
        assert!(all[0].get().is_none() && all[50].get().is_some());
    }
}
