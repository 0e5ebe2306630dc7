//! A uniform view of both representations of a collection.

use super::small::Record;
use super::{Collection, Extent, Small};
use crate::Text;
use crate::effect::Kind;
use crate::value::entry::Entry;

/// A collection to read, whichever way it is stored.
#[derive(Clone, Copy)]
pub enum Form<'a> {
    /// Packed inline in the entry of its key.
    Small(Small<'a>),
    /// A separate object.
    Object(&'a Collection),
}

impl<'a> Form<'a> {
    /// Type of the key's value.
    pub fn kind(self) -> Kind {
        match self {
            Form::Small(small) => small.kind(),
            Form::Object(collection) => collection.kind(),
        }
    }

    /// Number of elements that are visible to clients.
    pub fn len(self) -> usize {
        match self {
            Form::Small(small) => small.len(),
            Form::Object(collection) => collection.len(),
        }
    }

    /// Largest size of the collection so far.
    pub fn extent(self) -> Extent {
        match self {
            Form::Small(small) => small.extent(),
            Form::Object(collection) => collection.extent(),
        }
    }

    /// The value of an element.
    #[inline]
    pub fn get(self, element: &[u8]) -> Option<Text<'a>> {
        match self {
            Form::Small(small) => small.get(element).map(Record::value),
            Form::Object(collection) => collection.get(element).map(Text::from),
        }
    }

    /// The collection, if it is packed.
    pub fn small(self) -> Option<Small<'a>> {
        match self {
            Form::Small(small) => Some(small),
            Form::Object(_) => None,
        }
    }

    /// The collection, if it is not packed.
    pub fn object(self) -> Option<&'a Collection> {
        match self {
            Form::Small(_) => None,
            Form::Object(collection) => Some(collection),
        }
    }

    /// Elements with their values, in no particular order. Not for lists.
    pub fn iter(self) -> impl Iterator<Item = (Text<'a>, Text<'a>)> {
        let small = self.small().into_iter().flat_map(Small::records);
        let object = self.object().into_iter().flat_map(Collection::iter);
        small
            .map(|record| (record.name(), record.value()))
            .chain(object.map(|(name, value)| (name.into(), value.into())))
    }

    /// Visits the next elements from a position in the hash table on; see `Table::scan`. A packed collection is
    /// visited in one step.
    pub fn scan(
        self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Option<u64> {
        match self {
            Form::Small(small) => {
                small
                    .records()
                    .for_each(|record| visit(&record.name(), &record.value()));
                None
            }
            Form::Object(collection) => {
                let visit = |entry: &Entry| visit(entry.key(), entry.value());
                collection.elements.scan(cursor, count, visit)
            }
        }
    }

    /// Visits up to `count` elements near a random one; at least one unless the collection is empty.
    pub fn sample(self, random: u64, count: usize, mut visit: impl FnMut(&[u8], &[u8])) {
        match self {
            Form::Small(small) => small.sample(random, count, visit),
            Form::Object(collection) => {
                let visit = |entry: &Entry| visit(entry.key(), entry.value());
                collection.elements.sample(random, count, visit);
            }
        }
    }
}
