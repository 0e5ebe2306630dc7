//! The values of a sortable field that is not numeric. Each distinct one is stored once, and documents have its ordinal.

use std::hash::BuildHasher;
use std::sync::Arc;

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};
use coterie_types::PagedVec;
use hashbrown::DefaultHashBuilder;

use super::table::CowTable;

/// The ordinal of the documents that lack the field.
const MISSING: u32 = 0;
/// The bytes of a value besides its text: the header of its allocation, and its place in a table that may be half empty.
const VALUE_BYTES: usize = size_of::<Distinct>() + 16 + 18;

#[derive(Clone, Default)]
struct Distinct {
    /// `None` for [`MISSING`] and for a free ordinal.
    text: Option<Arc<[u8]>>,
    documents: u32,
}

#[derive(Clone)]
pub(crate) struct Column {
    /// By slot. It ends with the last slot that has had a value.
    ordinals: PagedVec<u32>,
    /// By ordinal, in no order of their texts.
    values: PagedVec<Distinct>,
    free: Vec<u32>,
    hasher: DefaultHashBuilder,
    by_text: CowTable<u32>,
    text_bytes: usize,
}

impl Default for Column {
    fn default() -> Column {
        let mut values = PagedVec::default();
        values.push(Distinct::default());
        Column {
            ordinals: PagedVec::default(),
            values,
            free: Vec::new(),
            hasher: DefaultHashBuilder::default(),
            by_text: CowTable::default(),
            text_bytes: 0,
        }
    }
}

fn text_of(values: &PagedVec<Distinct>, ordinal: u32) -> &[u8] {
    let text = values[ordinal as usize].text.as_deref();
    text.expect("a listed ordinal has a text")
}

impl Column {
    /// Returns a number that is above all ordinals.
    pub(crate) fn ordinal_end(&self) -> usize {
        self.values.len()
    }

    /// Returns a number that two documents share exactly if they have the same value, or none.
    #[inline]
    pub(crate) fn ordinal(&self, slot: u32) -> usize {
        *self.ordinals.get(slot as usize).unwrap_or(&MISSING) as usize
    }

    #[inline]
    pub fn get(&self, slot: u32) -> Option<&Arc<[u8]>> {
        self.values[self.ordinal(slot)].text.as_ref()
    }

    /// Returns the number of documents with each ordinal, if the index has so many in all.
    pub fn counts(&self, documents: usize) -> Vec<u32> {
        let mut counts = Vec::from_iter(self.values.iter().map(|it| it.documents));
        counts[MISSING as usize] = documents as u32 - counts.iter().sum::<u32>();
        counts
    }

    pub(super) fn set(&mut self, slot: u32, text: Option<&[u8]>) {
        if self.get(slot).map(|it| &**it) == text {
            return;
        }
        let ordinal = text.map_or(MISSING, |text| self.intern(text));
        self.ordinals.grow_to(slot as usize + 1);
        let before = std::mem::replace(&mut self.ordinals[slot as usize], ordinal);
        if before != MISSING {
            self.release(before);
        }
    }

    /// Counts one more document with a text, and returns its ordinal.
    fn intern(&mut self, text: &[u8]) -> u32 {
        let hash = self.hasher.hash_one(text);
        let known = (self.by_text).find(hash, |&it| text_of(&self.values, it) == text);
        let ordinal = known.copied().unwrap_or_else(|| self.add(hash, text));
        self.values[ordinal as usize].documents += 1;
        ordinal
    }

    fn add(&mut self, hash: u64, text: &[u8]) -> u32 {
        let ordinal = self.free.pop().unwrap_or(self.values.len() as u32);
        self.values.grow_to(ordinal as usize + 1);
        self.values[ordinal as usize].text = Some(text.into());
        self.text_bytes += text.len();
        self.by_text.insert_unique(hash, ordinal);
        ordinal
    }

    fn release(&mut self, ordinal: u32) {
        let value = &mut self.values[ordinal as usize];
        value.documents -= 1;
        if let Some(text) = value.text.take_if(|_| value.documents == 0) {
            (self.by_text).remove(self.hasher.hash_one(&*text), |&it| it == ordinal);
            self.text_bytes -= text.len();
            self.free.push(ordinal);
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.ordinal_memory() + self.value_memory()
    }

    fn ordinal_memory(&self) -> usize {
        self.ordinals.len() * size_of::<u32>()
    }

    fn value_memory(&self) -> usize {
        (self.values.len() - 1) * VALUE_BYTES + self.text_bytes
    }

    pub(super) fn garbage(&self) -> usize {
        self.free.len() * VALUE_BYTES
    }

    pub(super) fn unshared_memory(&self, later: &Column) -> usize {
        (self.ordinals).unshared_part(&later.ordinals, self.ordinal_memory())
            + (self.values).unshared_part(&later.values, self.value_memory())
    }

    fn move_ordinals(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.ordinals.move_pages(defragmenter)
    }

    fn move_values(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.values.defragment(defragmenter)
    }
}

impl Defragment for Column {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let parts = [Column::move_ordinals, Column::move_values];
        defragmenter.each(parts, |part, it| part(self, it))
    }
}

coterie_base::defragment_fields!(Distinct: text);

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use proptest::collection::vec;
    use proptest::option;

    use super::*;

    proptest::proptest! {
        #[test]
        fn equal_texts_share_an_ordinal_until_their_last_document_goes(
            changes in vec((0..8_u32, option::of("[a-c]{0,2}")), 0..60),
        ) {
            let (mut column, mut model) = (Column::default(), vec![None; 8]);
            for (slot, text) in changes {
                column.set(slot, text.as_deref().map(str::as_bytes));
                model[slot as usize] = text.map(String::into_bytes);
                for (slot, text) in (0..).zip(&model) {
                    assert_eq!(column.get(slot).map(|it| it.to_vec()), *text);
                }
                let texts = HashSet::<_>::from_iter(model.iter().flatten());
                assert_eq!(column.ordinal_end() - 1 - column.free.len(), texts.len());
                assert_eq!(column.text_bytes, texts.iter().map(|it| it.len()).sum::<usize>());
            }
        }
    }
}
