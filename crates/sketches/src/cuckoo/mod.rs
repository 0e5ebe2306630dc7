//! Cuckoo filters (Fan and others, 2014) with fingerprints of one byte. The array has one table of buckets after the other.
//!
//! Each operation picks the slots that Redis picks, so a filter stays the same on both sides of a replication link.

pub mod commands;
mod formats;

use std::ops::Range;

use coterie_types::command::{Host, Outcome};

use crate::command::PROBE_NS;
use crate::filter::Filter;
use crate::murmur::{MULTIPLIER_32, hash_64};
use crate::pages::{Pages, Words};
use crate::sketch::Header;

/// The byte of a free slot, which is no fingerprint.
const FREE: u8 = 0;
/// A filter is compacted when it has had more than one deletion for this many items.
const ITEMS_PER_DELETION: u64 = 10;

/// The parameters of a new filter, and the limit for all.
#[derive(Clone, Copy)]
pub struct Settings {
    pub capacity: u64,
    pub bucket_size: u8,
    pub max_iterations: u16,
    /// A filter with 0 does not grow.
    pub expansion: u16,
    /// A filter with this many tables takes no more items.
    pub max_tables: u32,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Cuckoo {
    items: u64,
    /// Since the last compaction.
    deletions: u64,
    tables: u16,
    max_iterations: u16,
    /// A power of two, or 0.
    expansion: u16,
    bucket_size: u8,
    /// The binary logarithm of the number of buckets in the first table.
    bucket_bits: u8,
}

/// A fingerprint, with a hash whose lowest bits choose one of its two buckets in any table.
#[derive(Clone, Copy)]
pub(crate) struct Probe {
    fingerprint: u8,
    hash: usize,
}

impl Probe {
    /// Returns the probe of the other bucket.
    fn alternate(self) -> Probe {
        let hash = self.hash ^ (usize::from(self.fingerprint) * MULTIPLIER_32 as usize);
        Probe { hash, ..self }
    }
}

#[derive(Clone, Copy)]
struct Table {
    offset: usize,
    buckets: usize,
    bucket_size: usize,
}

impl Table {
    fn range(self) -> Range<usize> {
        self.offset..self.offset + self.buckets * self.bucket_size
    }

    fn bucket(self, probe: Probe) -> Range<usize> {
        let offset = self.offset + (probe.hash & (self.buckets - 1)) * self.bucket_size;
        offset..offset + self.bucket_size
    }

    #[inline]
    fn slot_in_bucket(self, array: &impl Words, probe: Probe, byte: u8) -> Option<usize> {
        let bucket = self.bucket(probe);
        Some(bucket.start + array.bytes(bucket).position(|it| it == byte)?)
    }

    /// Returns the offset of the first slot that has this byte, in either bucket.
    #[inline]
    fn slot(self, array: &impl Words, probe: Probe, byte: u8) -> Option<usize> {
        self.slot_in_bucket(array, probe, byte)
            .or_else(|| self.slot_in_bucket(array, probe.alternate(), byte))
    }

    /// Stores a fingerprint if one of its buckets has room.
    #[inline]
    fn place(self, array: &mut impl Words, probe: Probe) -> bool {
        let slot = self.slot(array, probe, FREE);
        slot.inspect(|it| array.set_byte(*it, probe.fingerprint))
            .is_some()
    }

    /// Stores a fingerprint by moving others to their alternate buckets. If that finds no room, all move back (K3).
    fn displace(self, array: &mut impl Words, mut probe: Probe, moves: usize) -> bool {
        for turn in 0..moves {
            probe = self.exchange(array, probe, turn).alternate();
            if let Some(slot) = self.slot_in_bucket(array, probe, FREE) {
                array.set_byte(slot, probe.fingerprint);
                return true;
            }
        }
        for turn in (0..moves).rev() {
            probe = self.exchange(array, probe.alternate(), turn);
        }
        false
    }

    /// Stores a fingerprint in the slot whose turn it is, and returns the one that was there.
    fn exchange(self, array: &mut impl Words, probe: Probe, turn: usize) -> Probe {
        let slot = self.bucket(probe).start + turn % self.bucket_size;
        let fingerprint = array.byte(slot);
        array.set_byte(slot, probe.fingerprint);
        Probe {
            fingerprint,
            ..probe
        }
    }
}

impl Cuckoo {
    fn new(settings: Settings) -> Cuckoo {
        let buckets = settings.capacity / u64::from(settings.bucket_size);
        Cuckoo {
            items: 0,
            deletions: 0,
            tables: 1,
            max_iterations: settings.max_iterations,
            expansion: match settings.expansion {
                0 => 0,
                factor => factor.next_power_of_two(),
            },
            bucket_size: settings.bucket_size,
            bucket_bits: buckets.next_power_of_two().ilog2() as u8,
        }
    }

    fn buckets(self) -> u64 {
        1 << self.bucket_bits
    }

    fn bucket_bits_of(self, table: u16) -> u32 {
        u32::from(self.bucket_bits) + u32::from(table) * self.expansion.max(1).ilog2()
    }

    #[inline]
    fn table(self, index: u16) -> Table {
        let (first, buckets) = (self.buckets() as usize, 1 << self.bucket_bits_of(index));
        let buckets_before = match self.expansion {
            0 | 1 => first * usize::from(index),
            factor => (buckets - first) / usize::from(factor - 1),
        };
        let bucket_size = usize::from(self.bucket_size);
        Table {
            offset: buckets_before * bucket_size,
            buckets,
            bucket_size,
        }
    }

    fn newest(self) -> Table {
        self.table(self.tables - 1)
    }

    fn oldest_first(self) -> impl DoubleEndedIterator<Item = Table> {
        (0..self.tables).map(move |it| self.table(it))
    }

    /// Returns the time to search a bucket, in nanoseconds.
    fn bucket_work(self) -> usize {
        PROBE_NS + usize::from(self.bucket_size)
    }

    /// Returns the slot from which an item may be deleted. That is in the newest table: should it be another item's, then
    /// the slot in an older table, which tells fewer hashes apart, stands for that item too.
    #[inline]
    fn slot(self, array: &impl Words, probe: Probe) -> Option<usize> {
        self.oldest_first()
            .rev()
            .find_map(|it| it.slot(array, probe, probe.fingerprint))
    }

    fn count(self, array: &Pages, probe: Probe) -> usize {
        let buckets = self
            .oldest_first()
            .flat_map(|it| [it.bucket(probe), it.bucket(probe.alternate())]);
        buckets
            .flat_map(|it| array.bytes(it))
            .filter(|it| *it == probe.fingerprint)
            .count()
    }

    /// Returns whether there was room.
    #[inline]
    fn add(&mut self, array: &mut impl Words, probe: Probe, host: &dyn Host) -> Outcome<bool> {
        let mut is_added = self.oldest_first().rev().any(|it| it.place(array, probe));
        if !is_added {
            let moves = usize::from(self.max_iterations);
            host.allow_work(2 * moves * self.bucket_work())?;
            is_added = self.newest().displace(array, probe, moves)
                || (self.grow() && self.newest().place(array, probe));
        }
        self.items = self.items.saturating_add(is_added.into());
        Ok(is_added)
    }

    fn grow(&mut self) -> bool {
        let tables = self.tables.checked_add(1);
        let grown = tables.and_then(|tables| Cuckoo { tables, ..*self }.checked().ok());
        grown.inspect(|it| *self = *it).is_some()
    }

    fn after_deletion(self) -> Cuckoo {
        Cuckoo {
            items: self.items.saturating_sub(1),
            deletions: self.deletions.saturating_add(1),
            ..self
        }
    }

    fn needs_compaction(self) -> bool {
        self.tables > 1 && self.deletions > self.items / ITEMS_PER_DELETION
    }

    /// Moves fingerprints to older tables, and drops the newest tables while they are empty.
    fn compacted(mut self, array: &mut Pages, reach: Reach, host: &dyn Host) -> Outcome<Cuckoo> {
        for index in (1..self.tables).rev() {
            host.allow_work(
                self.table(index)
                    .range()
                    .len()
                    .saturating_mul(self.work(&[])),
            )?;
            if self.drain(array, index) && index == self.tables - 1 {
                self.tables -= 1;
            } else if reach == Reach::NewestTables {
                break;
            }
        }
        Ok(Cuckoo {
            deletions: 0,
            ..self
        })
    }

    /// Moves a table's fingerprints to free slots of older tables. Returns whether all have found one.
    fn drain(self, array: &mut Pages, index: u16) -> bool {
        let (table, mut is_empty) = (self.table(index), true);
        for slot in table.range() {
            let fingerprint = array.byte(slot);
            if fingerprint == FREE {
                continue;
            }
            let probe = Probe {
                fingerprint,
                hash: (slot - table.offset) / table.bucket_size,
            };
            match (0..index).any(|older| self.table(older).place(array, probe)) {
                true => array.set_byte(slot, FREE),
                false => is_empty = false,
            }
        }
        is_empty
    }
}

/// How far a compaction goes.
#[derive(Clone, Copy, PartialEq)]
enum Reach {
    /// Up to the first table that can't be dropped.
    NewestTables,
    AllTables,
}

impl Filter for Cuckoo {
    type Hash = Probe;

    #[inline]
    fn hash(item: &[u8]) -> Probe {
        let hash = hash_64(item, 0);
        Probe {
            fingerprint: (hash % 255 + 1) as u8,
            hash: hash as usize,
        }
    }

    #[inline]
    fn contains(&self, array: &impl Words, probe: Probe) -> bool {
        self.slot(array, probe).is_some()
    }

    fn work(&self, item: &[u8]) -> usize {
        item.len() + 2 * usize::from(self.tables) * self.bucket_work()
    }

    fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        self.oldest_first().map(Table::range)
    }
}
