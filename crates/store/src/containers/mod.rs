//! Ordered containers for the elements of collections. Pure data structures: no keys, no effects, no stamps.
//!
//! | container | for |
//! | --- | --- |
//! | [`SortedSet`] | elements found by hash and by order of score |
//! | [`Sequence`] | elements sorted by a key of their own: lists by position, streams by ID |
//!
//! They share one mechanism, the [`CountedTree`]. Both report the memory they take as the allocator
//! counts it, without the heap memory that their elements point to.

pub(crate) mod buckets;
mod chunked;
mod counted_tree;
mod numbered;
pub(crate) mod prefetch;
mod score_index;
mod sequence;
mod sorted_set;
pub(crate) mod table;

pub use chunked::Chunked;
pub use counted_tree::{CountedTree, Keyed, Range};
pub use score_index::{Bound, Members, ScoreIndex};
pub use sequence::Sequence;
pub use sorted_set::{Scored, SortedSet};

use coterie_base::allocator::size_class;

/// Memory of a vector's buffer, in bytes.
pub(crate) fn buffer_bytes<T>(vector: &Vec<T>) -> usize {
    size_class(vector.capacity() * size_of::<T>())
}

/// Reserves room for `more` elements, rounded up to what the allocator's size class holds anyway.
#[inline]
pub(crate) fn reserve_to_class<T>(vector: &mut Vec<T>, more: usize) {
    let length = vector.len() + more;
    if length > vector.capacity() {
        let fits = size_class(length * size_of::<T>()) / size_of::<T>();
        vector.reserve_exact(fits - vector.len());
    }
}

/// Shrinks a vector's buffer once more than half of it is unused.
pub(crate) fn give_back<T>(vector: &mut Vec<T>) {
    if vector.len() * 2 < vector.capacity() {
        let fits = size_class(vector.len() * size_of::<T>()) / size_of::<T>();
        vector.shrink_to(fits);
    }
}

/// Replaces a range of bytes with others, which may be of another length.
#[inline]
pub(crate) fn splice(bytes: &mut Vec<u8>, place: std::ops::Range<usize>, new: &[u8]) {
    let (old_length, gone) = (bytes.len(), place.len());
    if new.len() > gone {
        reserve_to_class(bytes, new.len() - gone);
        bytes.extend_from_slice(&new[gone..]);
        if place.start == old_length {
            return;
        }
    }
    if new.len() != gone {
        bytes.copy_within(place.end..old_length, place.start + new.len());
    }
    bytes[place.start..][..new.len()].copy_from_slice(new);
    bytes.truncate(old_length + new.len() - gone);
}
