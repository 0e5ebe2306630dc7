//! Logs expired keys and hash fields as deletions, so that consumers of the change feed need no clock (C9).
//!
//! They get records of their own, because a read or a transaction that is rolled back may have removed them.

use coterie_disk::wal::{LogOffset, RecordHeader};
use coterie_protocol::{DatabaseId, Incarnation, Version};
use coterie_store::effect::{Timing, encode_database, encode_expiry};
use coterie_store::{ConsistencyMode, Expired, PartitionGuard};

use crate::Engine;
use crate::records::{EFFECTS, RECEIVED};

/// Size from which a record takes no more expiries, in bytes.
const RECORD_BYTES: usize = 4 << 10;

impl Engine {
    /// Returns whether expiries can be logged now.
    pub(crate) fn has_room_for_expiries(&self) -> bool {
        self.log.room(RECORD_BYTES).is_ok()
    }

    /// Logs the expiries of the shown subpartition, outside of a transaction.
    pub(crate) fn flush_expiries(&self, guard: &mut PartitionGuard<'_>) {
        if guard.has_unlogged() {
            let version = guard.adopt(Version::ZERO);
            let expired = guard.take_unlogged(version);
            self.log_expiries(guard, (version, guard.time()), &expired);
        }
    }

    /// Logs the merged keys that have expired by a switch of consistency modes, which drops them without a record.
    pub(crate) fn expire_before_switch(&self, guard: &mut PartitionGuard<'_>, time_ms: u64) {
        if self.keeps_changes() && !guard.eventual_databases().is_empty() {
            guard.show(ConsistencyMode::Eventual);
            guard.collect_due(usize::MAX, time_ms);
            self.flush_expiries(guard);
            guard.show(ConsistencyMode::Linearizable);
        }
    }

    /// Logs expiries at a version and a time. The next record may have that version too: recovery gives it to no key.
    pub(crate) fn log_expiries(
        &self,
        guard: &mut PartitionGuard<'_>,
        (version, time_ms): (Version, u64),
        expired: &[Expired],
    ) {
        // Eventually consistent replicas each log their own expiries, as deletions that lose to everything and go to no peer.
        let (kind, stamped, timing) = match guard.is_eventually_consistent() {
            true => (RECEIVED, Version::ZERO, Timing::default()),
            false => (EFFECTS, version, self.timing(version, time_ms)),
        };
        guard.reach_time(timing.time_or(version));
        let header = RecordHeader {
            version,
            partition: guard.id(),
            database: DatabaseId::DEFAULT,
            kind,
        };
        let mut rest = expired.iter().peekable();
        while rest.peek().is_some() {
            let (mut effects, mut database) = (Vec::with_capacity(RECORD_BYTES), header.database);
            timing.encode(&mut effects);
            encode_expiry(stamped, &mut effects);
            while let Some(next) = rest.next_if(|_| effects.len() < RECORD_BYTES) {
                if std::mem::replace(&mut database, next.database) != next.database {
                    encode_database(database, &mut effects);
                }
                next.effect().encode(&mut effects);
            }
            let end = match kind {
                RECEIVED => {
                    self.append_received(header, Incarnation::default(), LogOffset::ZERO, &effects)
                }
                _ => self.log.append(header, &effects),
            };
            if guard.is_linearizable_replica() {
                self.wrote(guard, header, end, Some(&effects));
            }
        }
    }
}
