//! Propagates the changes of a partition as the commands that make them in Redis, for replicas that are Redis servers.
//!
//! The log can't provide them: it names the elements of lists by position, not by index, and it lacks expiry, which a replica
//! leaves to its master. So a partition that someone follows has a [`Tap`], which sees each effect together with the state
//! before it. The commands go to the [`Outlet`]s when the partition is unlocked.

mod commands;
mod keys;
mod large;
mod lists;
mod outlet;
mod snapshot;
mod streams;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use coterie_protocol::DatabaseId;

use crate::effect::Effect;
use crate::{ColdPage, ConsistencyMode, Entry, Partition, PartitionGuard};
use commands::{About, Commands};
use snapshot::Copying;

pub use commands::{Payload, Propagated, put_argument};
pub use large::LargeKey;
pub use outlet::{Broken, Cut, LoadError, Outlet};
pub use snapshot::{KeyEncoder, Snapshot, Tally};

/// See the module.
pub(crate) struct Tap {
    dump: fn(&Entry) -> Payload,
    outlets: Vec<Arc<Outlet>>,
    /// Snapshots that lack keys of the partition.
    copies: Vec<Copying>,
    /// The changes since the partition was locked.
    pub commands: Commands,
    /// Whether a request has been propagated in place of the effects that are being applied.
    is_muted: bool,
}

impl Partition {
    #[inline]
    fn with_tap(&mut self, work: impl FnOnce(&mut Tap, &Partition)) {
        if let Some(mut tap) = self.observers.tap.take() {
            std::hint::cold_path();
            work(&mut tap, self);
            self.observers.tap = Some(tap);
        }
    }

    /// Adds a key to the snapshots that lack it. They keep only a stub if this comes before its value is promoted.
    pub(crate) fn preserve(&mut self, database: DatabaseId, key: &[u8]) {
        self.with_tap(|tap, partition| tap.preserve(partition, database, key));
    }

    /// Returns the cold page that telling an effect reads, besides those that applying it does.
    pub fn cold_to_tell(&self, database: DatabaseId, effect: &Effect<'_>) -> Option<&ColdPage> {
        self.observers.tap.as_ref()?;
        let entry = self.find_paged(database, effect.key()?)?;
        let page = match *effect {
            Effect::ElementSet { element, .. } if entry.cold_pages_for(effect).is_empty() => {
                lists::cold_to_tell(entry.list()?, element)
            }
            Effect::AttributeSet { name, value, .. } => {
                streams::cold_to_tell(entry.stream()?, name, value)
            }
            _ => None,
        };
        page.filter(|it| !it.is_lost() && !it.is_loaded())
    }

    /// Propagates a change of a key that is about to be applied.
    #[inline]
    pub(crate) fn propagate(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        let Some(key) = effect.key() else { return };
        self.with_tap(|tap, partition| {
            tap.preserve(partition, database, key);
            if !tap.is_muted && !tap.commands.is_restated(database, key) {
                let old = partition.entry(database, key);
                keys::propagate(&mut tap.commands.about(database, key), old, effect);
            }
        });
    }

    /// Propagates a request in place of its effects on a key, which must be all until [`Partition::end_verbatim`].
    pub fn begin_verbatim(&mut self, database: DatabaseId, key: &[u8], request: &[&[u8]]) {
        self.with_tap(|tap, _| {
            tap.is_muted = true;
            if !tap.commands.is_restated(database, key) {
                tap.commands.add(database, request);
            }
        });
    }

    pub fn end_verbatim(&mut self) {
        self.with_tap(|tap, _| tap.is_muted = false);
    }

    /// Has a key sent whole, after changes that are about to be made.
    #[inline]
    pub(crate) fn propagate_key(&mut self, database: DatabaseId, key: &[u8]) {
        self.with_tap(|tap, partition| {
            tap.preserve(partition, database, key);
            tap.commands.about(database, key).restate();
        });
    }

    /// The same for all keys of a database.
    #[cold]
    pub fn propagate_database(&mut self, database: DatabaseId) {
        self.with_tap(|tap, partition| {
            let keyspace = partition.keyspace(database).into_iter();
            for entry in keyspace.flat_map(|keyspace| keyspace.iter()) {
                tap.preserve(partition, database, entry.key());
                tap.commands.about(database, entry.key()).restate();
            }
        });
    }

    /// Ends everything that follows the partition, after a change that can't be propagated.
    pub fn break_tap(&mut self) {
        if let Some(tap) = self.observers.tap.take() {
            (tap.outlets.iter()).for_each(|outlet| outlet.end(Broken::Replaced));
            (tap.copies.iter()).for_each(|copy| copy.snapshot.end(Broken::Replaced));
        }
    }

    /// Returns whether anything follows the partition.
    #[inline]
    pub fn is_tapped(&self) -> bool {
        self.observers.tap.is_some()
    }

    /// Forgets the changes of a transaction that was rolled back.
    pub(crate) fn take_back_told(&mut self) {
        self.with_tap(|tap, _| tap.commands.take_back());
    }

    /// Completes the commands that depend on the state after all changes.
    fn finish_told(&mut self) {
        self.with_tap(|tap, partition| tap.commands.finish(partition, tap.dump));
    }
}

impl Tap {
    fn preserve(&mut self, partition: &Partition, database: DatabaseId, key: &[u8]) {
        for copy in &mut self.copies {
            copy.preserve(partition, database, key, &mut self.commands);
        }
    }
}

impl PartitionGuard<'_> {
    /// Has the changes from now on go to an outlet.
    pub fn attach(&mut self, outlet: &Arc<Outlet>) {
        let has_eventual = !self.eventual_databases().is_empty();
        for subpartition in (self.subpartitions.all_mut())
            .filter(|subpartition| has_eventual || !subpartition.is_eventually_consistent())
        {
            let tap = subpartition.observers.tap.get_or_insert_with(|| {
                Box::new(Tap {
                    dump: outlet.dump,
                    outlets: Vec::new(),
                    copies: Vec::new(),
                    commands: Commands::default(),
                    is_muted: false,
                })
            });
            tap.outlets.push(outlet.clone());
        }
    }

    /// Sends the changes since the partition was locked, and removes a tap that nothing needs any more.
    #[cold]
    pub(crate) fn drain_tap(&mut self) {
        send_together(std::slice::from_mut(self));
        for subpartition in self.subpartitions.all_mut() {
            subpartition.observers.tap.take_if(|tap| {
                tap.outlets.retain(|outlet| !outlet.is_ended());
                tap.copies.retain(|copy| !copy.snapshot.is_ended());
                tap.outlets.is_empty() && tap.copies.is_empty()
            });
        }
    }
}

/// Sends the changes of some partitions as one transaction.
#[cold]
pub fn send_together(guards: &mut [PartitionGuard<'_>]) {
    let mut transactions: Vec<(Arc<Outlet>, outlet::Transaction)> = Vec::new();
    for guard in guards {
        let replica = guard
            .subpartitions
            .get(ConsistencyMode::Linearizable)
            .replica();
        let reached = replica.map(|replica| (guard.id(), replica.position()));
        for subpartition in guard.subpartitions.all_mut() {
            subpartition.finish_told();
            let Some(tap) = &mut subpartition.observers.tap else {
                continue;
            };
            let commands = std::mem::take(&mut tap.commands);
            if commands.is_flushed {
                (tap.copies.iter()).for_each(|copy| copy.snapshot.end(Broken::Flushed));
            }
            for outlet in tap.outlets.iter().filter(|_| !commands.is_empty()) {
                let known = transactions
                    .iter()
                    .position(|it| Arc::ptr_eq(&it.0, outlet));
                let index = known.unwrap_or_else(|| {
                    transactions.push((outlet.clone(), outlet::Transaction::default()));
                    transactions.len() - 1
                });
                commands.encode(&mut transactions[index].1);
                transactions[index].1.reached.extend(reached);
            }
        }
    }
    for (outlet, transaction) in transactions {
        outlet.add(transaction);
    }
}

/// Propagates a change of a whole database that is about to be applied to all partitions of the node, which are these.
#[cold]
pub fn propagate_to_all(
    guards: &mut [PartitionGuard<'_>],
    database: DatabaseId,
    effect: &Effect<'_>,
) {
    // The commands of the first partition are sent first, so it takes all that must come before this one.
    let mut earlier = Commands::default();
    for guard in guards.iter_mut() {
        guard.finish_told();
        guard.with_tap(|tap, partition| {
            earlier.append(&mut tap.commands);
            tap.commands.is_flushed |=
                matches!(effect, Effect::Swap { .. }) || partition.keyspace(database).is_some();
        });
    }
    match effect {
        Effect::Swap { with } => {
            let [one, other] = [database, *with].map(|it| it.0.to_string());
            earlier.add(database, &[b"SWAPDB", one.as_bytes(), other.as_bytes()]);
        }
        _ => earlier.add(database, &[b"FLUSHDB"]),
    }
    if let Some(first) = guards.first_mut() {
        first.with_tap(|tap, _| tap.commands.append(&mut earlier));
    }
}

/// Returns the number of the first items, of `count`, for which `is_before` holds.
fn count_before(count: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low.midpoint(high);
        match is_before(middle) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    low
}

fn digits(number: impl itoa::Integer) -> Vec<u8> {
    itoa::Buffer::new().format(number).into()
}
