//! The two halves of a partition: databases whose changes have one order, and databases whose replicas merge.
//!
//! Each database is in one of them, and changes over when the cluster's policy for it does.

use std::sync::atomic::{AtomicUsize, Ordering};

use coterie_base::databases::Databases;
use coterie_order::{PartitionCopy, Term};
use coterie_protocol::{DatabaseId, PartitionId, Version};

use crate::locking::narrowing::Part;
use crate::mode::Half;
use crate::partition::{Garbage, Partition};

/// See the module.
pub(crate) struct Halves {
    ordered: Partition,
    merging: Option<Box<Partition>>,
    /// Databases that are in the second half.
    merged: Databases,
    /// Those of them that are about to change over, or have just done so, and take no writes. That is over when a later term
    /// than this one begins.
    closed: (Term, Databases),
    /// The keys that are here.
    pub part: Part,
}

impl Halves {
    pub fn new(id: PartitionId, seed: u64) -> Self {
        Halves {
            ordered: Partition::new(id, seed),
            merging: None,
            merged: Databases::default(),
            closed: Default::default(),
            part: Part::Whole,
        }
    }

    pub fn half_of(&self, database: DatabaseId) -> Half {
        match self.merged.contains(database) {
            true => Half::Merging,
            false => Half::Ordered,
        }
    }

    #[inline]
    pub fn get(&self, half: Half) -> &Partition {
        match (half, &self.merging) {
            (Half::Merging, Some(merging)) => merging,
            _ => &self.ordered,
        }
    }

    #[inline]
    pub fn get_mut(&mut self, half: Half) -> &mut Partition {
        match (half, &mut self.merging) {
            (Half::Merging, Some(merging)) => merging,
            _ => &mut self.ordered,
        }
    }

    /// Makes sure that there is a second half.
    pub(crate) fn begin_merging(&mut self) {
        if self.merging.is_none() {
            let (id, seed) = (self.ordered.id(), self.ordered.seed());
            let mut merging = Box::new(Partition::new(id, seed));
            merging.set_replicated(true);
            merging.cold.shared = self.ordered.cold.shared.clone();
            merging.observers = self.ordered.observers.split_off(&[]);
            self.merging = Some(merging);
        }
    }

    /// Whether there is a second half.
    pub fn has_second(&self) -> bool {
        self.merging.is_some()
    }

    /// Returns the halves that there are.
    pub fn all(&self) -> impl Iterator<Item = &Partition> {
        std::iter::once(&self.ordered).chain(self.merging.as_deref())
    }

    /// Returns the halves that there are.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Partition> {
        std::iter::once(&mut self.ordered).chain(self.merging.as_deref_mut())
    }

    pub fn merged(&self) -> &Databases {
        &self.merged
    }

    pub fn closed(&self) -> Databases {
        let copy = self.ordered.copy();
        let term = copy.map_or(Term::ZERO, |copy| copy.position().term);
        match self.closed.1.is_empty() || term > self.closed.0 {
            true => Databases::default(),
            false => self.closed.1.clone(),
        }
    }

    pub fn close(&mut self, databases: Databases) {
        let copy = self.ordered.copy();
        let term = copy.map_or(Term::ZERO, PartitionCopy::promised);
        self.closed = (term, databases);
    }

    /// Deletes everything.
    pub fn empty(&mut self) {
        self.ordered.clear_all();
        self.ordered.set_progress(None);
        self.ordered.release_intents();
        self.ordered.region = Default::default();
        if let Some(merging) = &mut self.merging {
            merging.clear_all();
            self.ordered.garbage.append(&mut merging.garbage);
        }
    }

    /// Drops what is left in the second half of databases that are not in it.
    pub fn drop_unmerged(&mut self) {
        let Some(merging) = self.merging.as_mut().filter(|_| self.ordered.is_ordered()) else {
            return;
        };
        for database in merging.databases() {
            if !self.merged.contains(database) {
                merging.drop_known(database);
            }
        }
        self.ordered.garbage.append(&mut merging.garbage);
    }

    /// Has exactly these databases merge from now on.
    pub fn change_over(&mut self, merged: Databases, carry: Carry, count: &AtomicUsize) {
        let before = std::mem::replace(&mut self.merged, merged);
        self.closed = Default::default();
        match (before.is_empty(), self.merged.is_empty()) {
            (true, false) => _ = count.fetch_add(1, Ordering::AcqRel),
            (false, true) => _ = count.fetch_sub(1, Ordering::AcqRel),
            _ => {}
        }
        if self.merged == before {
            return;
        }
        self.all_mut().for_each(Partition::break_tap);
        self.begin_merging();
        let Some(merging) = &mut self.merging else {
            return;
        };
        for database in self.merged.without(&before).iter() {
            if let Carry::As(..) = carry {
                // The leader may have removed them. Here their deadlines would apply to later increments.
                let time_ms = self.ordered.expiry_time();
                self.ordered.take_out_expired(database, time_ms);
            }
            let keyspace = self.ordered.take_keyspace(database);
            match (carry, keyspace) {
                (Carry::Nothing(_), keyspace) => {
                    self.ordered.garbage.extend(keyspace.map(Garbage::Keyspace));
                    merging.begin_unknown(database);
                }
                (_, None) => {}
                (Carry::As(version, _), Some(keyspace)) => {
                    merging.take_in(database, keyspace, Some(version));
                }
                (Carry::AsWritten, Some(keyspace)) => merging.take_in(database, keyspace, None),
            }
        }
        for database in before.without(&self.merged).iter() {
            let (version, time_ms) = match carry {
                Carry::As(version, time_ms) => (version, Some(time_ms)),
                Carry::Nothing(version) => (version, None),
                // There is no other replica to agree with, so expired keys can be removed later.
                Carry::AsWritten => (merging.version().successor(), None),
            };
            let entries = merging.give_out(database, version, time_ms);
            if !matches!(carry, Carry::Nothing(_)) {
                self.ordered.put_entries(database, entries);
            }
        }
        self.ordered.garbage.append(&mut merging.garbage);
        if carry == Carry::AsWritten && self.merged.is_empty() {
            // The node is alone, so that nothing can come late.
            self.merging = None;
        }
        // A checkpoint in progress has to start over.
        self.ordered.swaps += 1;
    }
}

/// What becomes of a database that changes over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Carry {
    /// Its keys go with it unless they have expired by this time. They count as written at this version, which is later than
    /// all of them.
    As(Version, u64),
    /// Its keys go with it, as they were written, on a node that is alone.
    AsWritten,
    /// This copy of it is not good: another one takes its place. What comes of it from before this version is not taken in.
    Nothing(Version),
}

coterie_base::defragment_fields!(Halves: ordered, merging);
