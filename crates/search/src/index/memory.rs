//! Estimates the memory of an index, and the parts of it that are garbage or belong to a snapshot alone.

use super::{Column, Index, Points, Record, Summary};

const SLOT_BYTES: usize = size_of::<Option<Record>>() + size_of::<Summary>() + size_of::<f32>();
/// The bytes of a sorted map that a new entry may unshare.
pub(super) const PATH_BYTES: usize = 1024;

impl Record {
    pub(super) fn memory(&self) -> usize {
        24 + self.key.len() + size_of_val(&*self.terms)
    }
}

impl Index {
    /// Estimates its bytes, in time that does not depend on the documents.
    pub fn memory(&self) -> usize {
        self.table_memory()
            + self.dictionary.memory()
            + self.sortable_memory()
            + self.vector_memory()
    }

    pub(super) fn table_memory(&self) -> usize {
        self.records.len() * SLOT_BYTES + self.record_bytes + self.expiries.allocated_bytes()
    }

    pub(super) fn sortable_memory(&self) -> usize {
        let columns = self.columns.values().map(Column::memory);
        self.points
            .values()
            .map(Points::memory)
            .chain(columns)
            .sum()
    }

    pub(super) fn vector_memory(&self) -> usize {
        self.vectors
            .values()
            .map(coterie_vector::Index::memory)
            .sum()
    }

    /// Estimates the part of [`Index::memory`] that compaction will free or new documents will reuse.
    pub fn garbage(&self) -> usize {
        self.free.len() * SLOT_BYTES
            + self.dictionary.garbage()
            + self.columns.values().map(Column::garbage).sum::<usize>()
            + self
                .vectors
                .values()
                .map(coterie_vector::Index::removed_memory)
                .sum::<usize>()
    }

    /// Estimates the part of [`Index::memory`] that a clone no longer shares after its changes.
    pub fn unshared_memory(&self, later: &Index) -> usize {
        if later.emptied != self.emptied {
            return self.memory();
        }
        let points = (self.points.values().zip(later.points.values()))
            .map(|(own, later)| own.unshared_memory(later));
        let columns = (self.columns.values().zip(later.columns.values()))
            .map(|(own, later)| own.unshared_memory(later));
        let vectors = (self.vectors.values().zip(later.vectors.values()))
            .map(|(own, later)| own.unshared_memory(later));
        let new_expiries = later.expiries.len().saturating_sub(self.expiries.len());
        self.records
            .unshared_part(&later.records, self.table_memory())
            + self
                .expiries
                .allocated_bytes()
                .min(new_expiries * PATH_BYTES)
            + self.dictionary.unshared_memory(&later.dictionary)
            + points.chain(columns).chain(vectors).sum::<usize>()
    }
}
