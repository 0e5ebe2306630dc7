//! Defragmentation of the standard B-trees. Their nodes are private, so runs of entries are removed and inserted again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Included, Unbounded};

use super::{Defragment, Defragmenter, Level, Paused, Progress};

/// A run spans many nodes, since those at its ends may stay.
const RUN_KEYS: usize = 128;
/// The fewest keys of a node other than the root.
const NODE_KEYS_MIN: usize = 5;

impl<K: Ord + Clone + Send + 'static, V: Defragment> Defragment for BTreeMap<K, V> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.each_run::<K>(|from, defragmenter| {
            let keys = self.range::<K, _>((from, Unbounded)).map(|it| it.0);
            // SAFETY: a tree has its keys in its nodes.
            let (sparse, next) = unsafe { defragmenter.examine_run(keys) };
            let take = |key: K| self.remove(&key).map(|value| (key, value));
            let entries = Vec::from_iter(sparse.into_iter().filter_map(take));
            // An emptied tree still has its root.
            match self.is_empty() {
                true => *self = Self::from_iter(entries),
                false => self.extend(entries),
            }
            let run = self.range_mut::<K, _>((from, Unbounded)).take(RUN_KEYS);
            defragmenter.each(run, |(_, value), it| value.defragment(it))?;
            Ok(next)
        })
    }
}

impl<K: Ord + Clone + Send + 'static> Defragment for BTreeSet<K> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.each_run::<K>(|from, defragmenter| {
            let keys = self.range::<K, _>((from, Unbounded));
            // SAFETY: a tree has its keys in its nodes.
            let (sparse, next) = unsafe { defragmenter.examine_run(keys) };
            sparse.iter().for_each(|key| _ = self.remove(key));
            match self.is_empty() {
                true => *self = Self::from_iter(sparse),
                false => self.extend(sparse),
            }
            Ok(next)
        })
    }
}

impl Defragmenter {
    /// Walks over a tree. A visit gets the start of a run, and returns the first key of the next.
    fn each_run<K: Send + 'static>(
        &mut self,
        mut visit: impl FnMut(Bound<&K>, &mut Self) -> Result<Option<K>, Paused>,
    ) -> Progress {
        let mut from = match self.cursor.path.pop() {
            Some(Level::Key(key)) => key.downcast::<Bound<K>>().map_or(Unbounded, |it| *it),
            _ => Unbounded,
        };
        while let Ok(next) = visit(from.as_ref(), self) {
            self.cursor.path.clear();
            let Some(next) = next else { return Ok(()) };
            from = Included(next);
            if self.visits_left == 0 {
                break;
            }
        }
        self.cursor.path.push(Level::Key(Box::new(from)));
        Err(Paused)
    }

    /// Returns copies of those keys of the first run that are to move, and the key after it.
    ///
    /// # Safety
    /// The keys must be in live allocations of the global allocator.
    unsafe fn examine_run<'k, K: Clone + 'k>(
        &mut self,
        mut keys: impl Iterator<Item = &'k K> + Clone,
    ) -> (Vec<K>, Option<K>) {
        let run = keys.clone().take(RUN_KEYS);
        if self.cursor.path.is_empty() {
            self.visits_left = self.visits_left.saturating_sub(run.clone().count());
        }
        let is_sparse = run.clone().step_by(NODE_KEYS_MIN).any(|key| {
            // SAFETY: guaranteed by the caller.
            unsafe { self.should_move(std::ptr::from_ref(key).cast(), size_of::<K>()) }
        });
        let sparse = run.take_while(|_| is_sparse).cloned().collect();
        (sparse, keys.nth(RUN_KEYS).cloned())
    }
}
