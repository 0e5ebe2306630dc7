//! Totals over all partitions: keys, expiries, tables.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use coterie_executor::cluster::own_share;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{Keyspace, Partition, View};

use super::value::{Field, Value};

/// Number of keys sampled to estimate the mean time until expiry. Each partition gives at least one.
const TTL_SAMPLES: usize = 64;

/// Totals of one database.
#[derive(Clone, Copy, Debug, Default)]
pub struct DatabaseTotals {
    /// Number of keys, including expired ones that were not removed yet.
    pub keys: u64,
    /// Number of keys with an expiry.
    pub volatile: u64,
    /// Number of hashes with fields that expire.
    pub lapsing: u64,
    /// Size of the tables of keys, in bytes.
    pub table_bytes: usize,
    /// Size of the tables of keys with an expiry, in bytes.
    pub volatile_table_bytes: usize,
    /// Sum of the milliseconds until expiry over all keys that have one, estimated from samples.
    ttl_sum_ms: u128,
    /// Number of expired keys that were not removed yet, estimated from samples.
    stale: f64,
}

impl DatabaseTotals {
    /// Returns the mean time until expiry of the keys that have one, in milliseconds.
    pub(crate) fn average_ttl_ms(&self) -> u64 {
        (self.ttl_sum_ms / u128::from(self.volatile.max(1))) as u64
    }

    fn add(&mut self, keyspace: &Keyspace, count: usize, now_ms: u64) {
        self.keys += keyspace.len() as u64;
        self.volatile += keyspace.volatile_len() as u64;
        self.lapsing += keyspace.lapsing_len() as u64;
        self.table_bytes += keyspace.table_bytes();
        self.volatile_table_bytes += keyspace.volatile_table_bytes();
        if keyspace.volatile_len() == 0 {
            return;
        }
        let (mut samples, mut left_ms, mut stale) = (0, 0, 0);
        keyspace.sample(rand::random(), count, true, |entry| {
            samples += 1;
            let at = entry.expire_at().unwrap_or(now_ms);
            left_ms += u128::from(at.saturating_sub(now_ms));
            stale += u32::from(at <= now_ms);
        });
        let estimate = left_ms * keyspace.volatile_len() as u128;
        self.ttl_sum_ms += estimate.checked_div(samples).unwrap_or(0);
        self.stale += f64::from(stale) / (samples.max(1) as f64) * keyspace.volatile_len() as f64;
    }
}

/// Totals of all databases.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    /// Databases that have keys, by number.
    pub databases: BTreeMap<DatabaseId, DatabaseTotals>,
    /// Number of keys that expired and were removed since the start.
    pub expired: u64,
    /// The same for fields of hashes.
    pub expired_fields: u64,
    /// Number of keys with tombstones: deleted or expired keys that are still remembered, and live keys that may have
    /// deleted elements.
    pub tombstones: u64,
}

impl Totals {
    /// Adds up all partitions, one after the other.
    pub fn gather(node: &Node, data: &dyn View, now_ms: u64) -> Self {
        Totals::of(node, node.engine.store().ids(), data, now_ms)
    }

    /// Adds up these partitions, one after the other.
    fn of(
        node: &Node,
        partitions: impl Iterator<Item = PartitionId>,
        data: &dyn View,
        now_ms: u64,
    ) -> Self {
        let samples = TTL_SAMPLES.div_ceil(node.engine.store().layout().count().into());
        let mut totals = Totals::default();
        for id in partitions {
            data.look_at_all(id, &mut |partition| totals.add(partition, samples, now_ms));
        }
        totals
    }

    fn add(&mut self, partition: &Partition, samples: usize, now_ms: u64) {
        self.expired += partition.expired();
        self.expired_fields += partition.expired_fields();
        self.tombstones += partition.tombstones() as u64;
        for database in partition.databases() {
            if let Some(keyspace) = partition.keyspace(database)
                && !keyspace.is_empty()
            {
                let sums = self.databases.entry(database).or_default();
                sums.add(keyspace, samples, now_ms);
            }
        }
    }

    /// Returns the number of keys in all databases.
    pub fn keys(&self) -> u64 {
        self.databases.values().map(|database| database.keys).sum()
    }

    /// Returns how many of the keys with an expiry have expired but were not removed yet, in percent. An estimate.
    pub(crate) fn stale_percentage(&self) -> f64 {
        let databases = self.databases.values();
        let (stale, volatile) = databases.fold((0.0, 0), |(stale, volatile), it| {
            (stale + it.stale, volatile + it.volatile)
        });
        stale / volatile.max(1) as f64 * 100.0
    }
}

/// Returns the number of keys on this node. If clients ask every node for its share, only the partitions that this node
/// answers for are counted.
pub(super) fn keyspace(node: &Node, data: &dyn View, all: &OnceCell<Totals>) -> Vec<Field> {
    let now_ms = node.now_ms();
    let totals = match own_share(node) {
        Some(share) => &Totals::of(node, share.iter().copied(), data, now_ms),
        None => all.get_or_init(|| Totals::gather(node, data, now_ms)),
    };
    let field = |(number, database): (&DatabaseId, &DatabaseTotals)| {
        let values = vec![
            ("keys".into(), Value::count(database.keys)),
            ("expires".into(), Value::count(database.volatile)),
            ("avg_ttl".into(), Value::count(database.average_ttl_ms())),
            ("subexpiry".into(), Value::count(database.lapsing)),
        ];
        Field::of("db", number.to_string(), Value::Record(values))
    };
    totals.databases.iter().map(field).collect()
}
