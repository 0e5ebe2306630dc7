//! Moves the allocations of a data structure out of sparse slabs, in steps of bounded length.
//!
//! A walk that pauses leaves the path to where it was. If the structure changes before the next step, some allocations
//! are passed over or visited twice, which does no harm.

mod pointers;
mod trees;

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// The allocator's part in defragmentation.
pub trait Slabs {
    /// If an allocation is in a sparse slab, directs this thread's next ones to a better place, and returns the bytes of pages
    /// that its move frees.
    ///
    /// # Safety
    /// The address must be in a live allocation of the global allocator.
    unsafe fn prepare_move(&mut self, address: *const u8) -> Option<usize>;
}

/// The step has used up its visits.
#[derive(Debug)]
pub struct Paused;

/// Whether a walk has reached its end.
pub type Progress = Result<(), Paused>;

/// An owner of allocations that can move.
pub trait Defragment {
    /// Moves them, and changes neither contents nor capacities. It may pass the defragmenter on to only one part, because
    /// the path would not tell two apart. [`Defragmenter::parts`] takes several.
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress;
}

/// The place at which a walk has paused.
#[derive(Default)]
pub struct Cursor {
    /// The outermost level is last.
    path: Vec<Level>,
    /// Whether anything of the current key was moved.
    is_key_hit: bool,
}

/// The place within one container.
enum Level {
    Index(usize),
    /// A `Bound` of the keys of a tree.
    Key(Box<dyn Any + Send>),
}

/// The results of some steps.
#[derive(Clone, Copy, Default, Debug)]
pub struct Counts {
    /// Allocations that were moved.
    pub hits: u64,
    /// Allocations that were left in place.
    pub misses: u64,
    /// Keys of which something was moved.
    pub key_hits: u64,
    pub key_misses: u64,
    /// The size of the slabs whose last allocation was moved.
    pub freed_bytes: usize,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.hits += other.hits;
        self.misses += other.misses;
        self.key_hits += other.key_hits;
        self.key_misses += other.key_misses;
        self.freed_bytes += other.freed_bytes;
    }
}

/// Copying this many bytes counts as a further visit.
const VISIT_BYTES: usize = 512;

/// Walks over structures on the current thread.
pub struct Defragmenter {
    slabs: Box<dyn Slabs>,
    cursor: Cursor,
    visits_left: usize,
    is_in_key: bool,
    pub counts: Counts,
}

impl Defragmenter {
    pub fn new(slabs: Box<dyn Slabs>) -> Self {
        Defragmenter {
            slabs,
            cursor: Cursor::default(),
            visits_left: 0,
            is_in_key: false,
            counts: Counts::default(),
        }
    }

    /// Continues a walk for about this many elements. At its end, the cursor is back at the start.
    pub fn step(
        &mut self,
        root: &mut dyn Defragment,
        cursor: &mut Cursor,
        visits: usize,
    ) -> Progress {
        (self.cursor, self.visits_left) = (std::mem::take(cursor), visits);
        // Unwinding could leave a structure without the part that was being moved, or with its old address.
        catch_unwind(AssertUnwindSafe(|| root.defragment(self)))
            .unwrap_or_else(|_| std::process::abort())
            .inspect_err(|_| *cursor = std::mem::take(&mut self.cursor))
    }

    /// Walks over the parts of a structure.
    pub fn parts(&mut self, parts: &mut [&mut dyn Defragment]) -> Progress {
        self.each(parts, |part, it| part.defragment(it))
    }

    /// Walks over some items. Their iterator must be short, or skip in constant time.
    pub fn each<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut visit: impl FnMut(T, &mut Self) -> Progress,
    ) -> Progress {
        let first = match self.cursor.path.pop() {
            Some(Level::Index(index)) => index,
            _ => 0,
        };
        for (index, item) in items.into_iter().enumerate().skip(first) {
            let progress = match self.visits_left {
                // Every step gets further, however few visits it has.
                0 if index > first => Err(Paused),
                _ => visit(item, self),
            };
            progress.inspect_err(|_| self.cursor.path.push(Level::Index(index)))?;
            // The item may have become shallower than the path.
            self.cursor.path.clear();
            self.visits_left = self.visits_left.saturating_sub(1);
        }
        Ok(())
    }

    /// Walks over an entry, and counts it as a key unless it is within another.
    pub fn entry(&mut self, visit: impl FnOnce(&mut Self) -> Progress) -> Progress {
        if std::mem::replace(&mut self.is_in_key, true) {
            return visit(self);
        }
        let hits = self.counts.hits;
        let progress = visit(self);
        self.is_in_key = false;
        self.cursor.is_key_hit |= self.counts.hits > hits;
        progress?;
        match std::mem::take(&mut self.cursor.is_key_hit) {
            true => self.counts.key_hits += 1,
            false => self.counts.key_misses += 1,
        }
        Ok(())
    }

    /// Returns whether an allocation is to move. The caller must then allocate the copy before it frees the original.
    ///
    /// # Safety
    /// Unless `bytes` is 0, the address must be in a live allocation of the global allocator.
    pub unsafe fn should_move(&mut self, address: *const u8, bytes: usize) -> bool {
        // Allocations on the way back to the cursor have had their turn.
        if bytes == 0 || !self.cursor.path.is_empty() {
            return false;
        }
        // SAFETY: guaranteed by the caller.
        let Some(freed_bytes) = (unsafe { self.slabs.prepare_move(address) }) else {
            self.counts.misses += 1;
            return false;
        };
        self.counts.hits += 1;
        self.counts.freed_bytes += freed_bytes;
        self.visits_left = self.visits_left.saturating_sub(bytes / VISIT_BYTES);
        true
    }

    /// The same for an `Arc`. One that is shared stays, since a copy would free nothing.
    pub fn should_move_arc<T: ?Sized>(&mut self, arc: &mut Arc<T>) -> bool {
        Arc::get_mut(arc).is_some() && self.should_move_shared(arc)
    }

    /// The same for an `Arc` of which the caller replaces all clones.
    pub fn should_move_shared<T: ?Sized>(&mut self, arc: &Arc<T>) -> bool {
        // SAFETY: a value that has a size is in the allocation of its `Arc`.
        unsafe { self.should_move(Arc::as_ptr(arc).cast(), size_of_val::<T>(arc)) }
    }

    /// The same for a box.
    #[allow(
        clippy::borrowed_box,
        reason = "a plain reference may point outside the heap"
    )]
    pub fn should_move_box<T: ?Sized>(&mut self, boxed: &Box<T>) -> bool {
        // SAFETY: a box of any bytes has an allocation.
        unsafe { self.should_move((&raw const **boxed).cast(), size_of_val::<T>(boxed)) }
    }
}

/// Implements [`Defragment`] for a struct, given the fields that own allocations. Type parameters go first, in brackets.
#[macro_export]
macro_rules! defragment_fields {
    ([$($parameters:tt)*] $type:ty: $($field:tt),*) => {
        impl<$($parameters)*> $crate::allocator::defragment::Defragment for $type {
            fn defragment(
                &mut self,
                defragmenter: &mut $crate::allocator::defragment::Defragmenter,
            ) -> $crate::allocator::defragment::Progress {
                defragmenter.parts(&mut [$(&mut self.$field),*])
            }
        }
    };
    ($type:ty: $($field:tt),*) => {
        $crate::defragment_fields!([] $type: $($field),*);
    };
    ($type:ty) => {
        $crate::defragment_fields!([] $type:);
    };
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    struct AllSparse;

    impl Slabs for AllSparse {
        unsafe fn prepare_move(&mut self, _: *const u8) -> Option<usize> {
            Some(0)
        }
    }

    #[test]
    fn nested_trees_are_walked_to_their_ends_and_keep_their_contents() {
        let value = |key| (BTreeSet::from_iter(0..key), Box::new(key));
        let build = || BTreeMap::from_iter((0..200_u32).map(|key| (key, value(key))));
        for visits in [1, 300] {
            let (mut tree, mut cursor) = (build(), Cursor::default());
            let mut defragmenter = Defragmenter::new(Box::new(AllSparse));
            let steps = (0..1000)
                .take_while(|_| defragmenter.step(&mut tree, &mut cursor, visits).is_err());
            assert!((40..1000).contains(&steps.count()));
            // The runs of the map, the boxes, and the first and second runs of the sets.
            assert_eq!(defragmenter.counts.hits, 2 + 200 + 199 + 71);
            assert_eq!(tree, build());
        }
    }

    #[test]
    fn steps_of_any_length_move_all_that_is_not_shared_once() {
        let build =
            || Vec::from_iter((0..5).map(|_| Arc::new(Vec::from_iter((0..20_u8).map(Box::new)))));
        for visits in [1, 7, 1000] {
            let mut lists = build();
            let shared = lists[2].clone();
            let (mut defragmenter, mut cursor) =
                (Defragmenter::new(Box::new(AllSparse)), Cursor::default());
            let mut steps = 1;
            while defragmenter.step(&mut lists, &mut cursor, visits).is_err() {
                steps += 1;
            }
            assert!(steps >= 80 / visits);
            assert_eq!(defragmenter.counts.hits, 1 + 4 * 22);
            assert!(lists == build() && Arc::ptr_eq(&shared, &lists[2]));
        }
    }
}
