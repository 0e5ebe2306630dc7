//! The two subpartitions of a partition: one for its linearizable databases, and one for its eventually consistent ones.
//!
//! Each database is in one of them, and changes over when the cluster's policy for it does.

use std::sync::atomic::{AtomicUsize, Ordering};

use coterie_base::databases::Databases;
use coterie_consensus::{ReplicaState, Term};
use coterie_protocol::{DatabaseId, PartitionId, Version};

use crate::locking::narrowing::Part;
use crate::mode::ConsistencyMode;
use crate::partition::{Garbage, Partition};

/// See the module.
pub(crate) struct Subpartitions {
    linearizable: Partition,
    eventual: Option<Box<Partition>>,
    /// The eventually consistent databases.
    eventual_databases: Databases,
    /// Those of them that are about to change over, or have just done so, and take no writes. That is over when a later term
    /// than this one begins.
    closed: (Term, Databases),
    /// The keys that are here.
    pub part: Part,
}

impl Subpartitions {
    pub fn new(id: PartitionId, seed: u64) -> Self {
        Subpartitions {
            linearizable: Partition::new(id, seed),
            eventual: None,
            eventual_databases: Databases::default(),
            closed: Default::default(),
            part: Part::Whole,
        }
    }

    pub fn mode_of(&self, database: DatabaseId) -> ConsistencyMode {
        match self.eventual_databases.contains(database) {
            true => ConsistencyMode::Eventual,
            false => ConsistencyMode::Linearizable,
        }
    }

    #[inline]
    pub fn get(&self, mode: ConsistencyMode) -> &Partition {
        match (mode, &self.eventual) {
            (ConsistencyMode::Eventual, Some(eventual)) => eventual,
            _ => &self.linearizable,
        }
    }

    #[inline]
    pub fn get_mut(&mut self, mode: ConsistencyMode) -> &mut Partition {
        match (mode, &mut self.eventual) {
            (ConsistencyMode::Eventual, Some(eventual)) => eventual,
            _ => &mut self.linearizable,
        }
    }

    /// Makes sure that there is an eventually consistent subpartition.
    pub(crate) fn add_eventual(&mut self) {
        if self.eventual.is_none() {
            let (id, seed) = (self.linearizable.id(), self.linearizable.seed());
            let mut eventual = Box::new(Partition::new(id, seed));
            eventual.set_eventually_consistent(true);
            eventual.cold.shared = self.linearizable.cold.shared.clone();
            eventual.observers = self.linearizable.observers.split_off(&[]);
            self.eventual = Some(eventual);
        }
    }

    /// Whether there is an eventually consistent subpartition.
    pub fn has_second(&self) -> bool {
        self.eventual.is_some()
    }

    /// Returns the subpartitions that exist.
    pub fn all(&self) -> impl Iterator<Item = &Partition> {
        std::iter::once(&self.linearizable).chain(self.eventual.as_deref())
    }

    /// Returns the subpartitions that exist.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Partition> {
        std::iter::once(&mut self.linearizable).chain(self.eventual.as_deref_mut())
    }

    pub fn eventual_databases(&self) -> &Databases {
        &self.eventual_databases
    }

    pub fn closed(&self) -> Databases {
        let replica = self.linearizable.replica();
        let term = replica.map_or(Term::ZERO, |replica| replica.position().term);
        match self.closed.1.is_empty() || term > self.closed.0 {
            true => Databases::default(),
            false => self.closed.1.clone(),
        }
    }

    pub fn close(&mut self, databases: Databases) {
        let replica = self.linearizable.replica();
        let term = replica.map_or(Term::ZERO, ReplicaState::voted_term);
        self.closed = (term, databases);
    }

    /// Deletes everything.
    pub fn empty(&mut self) {
        self.linearizable.clear_all();
        self.linearizable.set_progress(None);
        self.linearizable.release_intents();
        self.linearizable.region = Default::default();
        if let Some(eventual) = &mut self.eventual {
            eventual.clear_all();
            self.linearizable.garbage.append(&mut eventual.garbage);
        }
    }

    /// Drops what is left in the eventually consistent subpartition of databases that are not in it.
    pub fn drop_stale_eventual_keys(&mut self) {
        let Some(eventual) = self
            .eventual
            .as_mut()
            .filter(|_| self.linearizable.is_linearizable_replica())
        else {
            return;
        };
        for database in eventual.databases() {
            if !self.eventual_databases.contains(database) {
                eventual.drop_known(database);
            }
        }
        self.linearizable.garbage.append(&mut eventual.garbage);
    }

    /// Makes exactly these databases eventually consistent.
    pub fn change_over(
        &mut self,
        eventual_databases: Databases,
        carry: Carry,
        count: &AtomicUsize,
    ) {
        let before = std::mem::replace(&mut self.eventual_databases, eventual_databases);
        self.closed = Default::default();
        match (before.is_empty(), self.eventual_databases.is_empty()) {
            (true, false) => _ = count.fetch_add(1, Ordering::AcqRel),
            (false, true) => _ = count.fetch_sub(1, Ordering::AcqRel),
            _ => {}
        }
        if self.eventual_databases == before {
            return;
        }
        self.all_mut().for_each(Partition::break_tap);
        self.add_eventual();
        let Some(eventual) = &mut self.eventual else {
            return;
        };
        for database in self.eventual_databases.without(&before).iter() {
            if let Carry::As(..) = carry {
                // The leader may have removed them. Here their deadlines would apply to later increments.
                let time_ms = self.linearizable.expiry_time();
                self.linearizable.take_out_expired(database, time_ms);
            }
            let keyspace = self.linearizable.take_keyspace(database);
            match (carry, keyspace) {
                (Carry::Nothing(_), keyspace) => {
                    self.linearizable
                        .garbage
                        .extend(keyspace.map(Garbage::Keyspace));
                    eventual.begin_unknown(database);
                }
                (_, None) => {}
                (Carry::As(version, _), Some(keyspace)) => {
                    eventual.adopt_database(database, keyspace, Some(version));
                }
                (Carry::AsWritten, Some(keyspace)) => {
                    eventual.adopt_database(database, keyspace, None)
                }
            }
        }
        for database in before.without(&self.eventual_databases).iter() {
            let (version, time_ms) = match carry {
                Carry::As(version, time_ms) => (version, Some(time_ms)),
                Carry::Nothing(version) => (version, None),
                // There is no other replica to agree with, so expired keys can be removed later.
                Carry::AsWritten => (eventual.version().successor(), None),
            };
            let entries = eventual.give_out(database, version, time_ms);
            if !matches!(carry, Carry::Nothing(_)) {
                self.linearizable.put_entries(database, entries);
            }
        }
        self.linearizable.garbage.append(&mut eventual.garbage);
        if carry == Carry::AsWritten && self.eventual_databases.is_empty() {
            // The node is alone, so that nothing can come late.
            self.eventual = None;
        }
        // A checkpoint in progress has to start over.
        self.linearizable.swaps += 1;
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
    /// This replica's data is not usable, and another's will replace it. Changes of it from before this version are ignored.
    Nothing(Version),
}

coterie_base::defragment_fields!(Subpartitions: linearizable, eventual);
