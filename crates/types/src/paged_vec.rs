//! A copy-on-write vector. A clone shares its full pages, and a change copies only the page that it touches.

use std::ops::{Index, IndexMut};

use triomphe::Arc;

use crate::defragment::{Defragment, Defragmenter, Progress};

/// The reference count of a page, with the padding that any item may need.
const HEADER_BYTES: usize = 16;

/// A vector that only grows. `PAGE_BYTES` should be a size class of the allocator, and small if items own much memory.
#[derive(Clone, Debug)]
pub struct PagedVec<T, const PAGE_BYTES: usize = 7168> {
    pages: Vec<Arc<[T]>>,
    /// The items that do not fill a page yet, so that a short vector takes no more than a plain one.
    tail: Vec<T>,
}

impl<T, const PAGE_BYTES: usize> Default for PagedVec<T, PAGE_BYTES> {
    fn default() -> Self {
        PagedVec {
            pages: Vec::new(),
            tail: Vec::new(),
        }
    }
}

impl<T: Clone, const PAGE_BYTES: usize> PagedVec<T, PAGE_BYTES> {
    const PER_PAGE: usize = (PAGE_BYTES - HEADER_BYTES) / size_of::<T>();

    #[inline]
    pub fn len(&self) -> usize {
        self.pages.len() * Self::PER_PAGE + self.tail.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the memory of the pages, without what the items point to.
    pub fn allocated_bytes(&self) -> usize {
        self.pages.len() * (PAGE_BYTES + size_of::<Arc<[T]>>())
            + self.tail.capacity() * size_of::<T>()
    }

    #[inline]
    pub fn get(&self, at: usize) -> Option<&T> {
        match self.pages.get(at / Self::PER_PAGE) {
            Some(page) => page.get(at % Self::PER_PAGE),
            None => self.tail.get(at - self.pages.len() * Self::PER_PAGE),
        }
    }

    #[inline]
    pub fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        let paged = self.pages.len() * Self::PER_PAGE;
        let Some(page) = self.pages.get_mut(at / Self::PER_PAGE) else {
            return self.tail.get_mut(at - paged);
        };
        if !page.is_unique() {
            unshare(page);
        }
        Arc::get_mut(page)?.get_mut(at % Self::PER_PAGE)
    }

    pub fn push(&mut self, item: T) {
        self.tail.push(item);
        if self.tail.len() == Self::PER_PAGE {
            self.pages.push(self.tail.drain(..).collect());
        }
    }

    /// Appends default items until it has this many.
    pub fn grow_to(&mut self, len: usize)
    where
        T: Default,
    {
        (self.len()..len).for_each(|_| self.push(T::default()));
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        (self.pages.iter().flat_map(|page| page.iter())).chain(&self.tail)
    }

    /// Returns the part of `bytes` that belongs to the items which a later version does not share, if all items have equal parts.
    pub fn unshared_part(&self, later: &Self, bytes: usize) -> usize {
        let pairs = self.pages.iter().zip(&later.pages);
        let shared = pairs.filter(|(own, other)| Arc::ptr_eq(own, other)).count();
        let unshared = self.len() - shared * Self::PER_PAGE;
        (bytes as u128 * unshared as u128 / self.len().max(1) as u128) as usize
    }
}

#[cold]
fn unshare<T: Clone>(page: &mut Arc<[T]>) {
    *page = page.iter().cloned().collect();
}

impl<T: Clone, const PAGE_BYTES: usize> Index<usize> for PagedVec<T, PAGE_BYTES> {
    type Output = T;

    #[inline]
    fn index(&self, at: usize) -> &T {
        self.get(at).expect("an index is below the length")
    }
}

impl<T: Clone, const PAGE_BYTES: usize> IndexMut<usize> for PagedVec<T, PAGE_BYTES> {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut T {
        self.get_mut(at).expect("an index is below the length")
    }
}

impl<T: Default, const PAGE_BYTES: usize> PagedVec<T, PAGE_BYTES> {
    /// Moves its unshared pages out of sparse slabs, but nothing that the items own.
    #[allow(unsafe_code)]
    pub fn move_pages(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.each(&mut self.pages, |page, it| {
            // SAFETY: the items of a page, which is never empty, are in the allocation of its `Arc`.
            if let Some(items) = Arc::get_mut(page)
                && unsafe { it.should_move(items.as_ptr().cast(), size_of_val(items)) }
            {
                *page = items.iter_mut().map(std::mem::take).collect();
            }
            Ok(())
        })
    }
}

impl<T: Clone + Default + Defragment, const PAGE_BYTES: usize> PagedVec<T, PAGE_BYTES> {
    fn move_items(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.each(0..self.len(), |at, it| self[at].defragment(it))
    }
}

impl<T: Clone + Default + Defragment, const PAGE_BYTES: usize> Defragment
    for PagedVec<T, PAGE_BYTES>
{
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.each([Self::move_pages, Self::move_items], |part, it| {
            part(self, it)
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Its pages have four items.
    type Small = PagedVec<u32, 32>;

    proptest! {
        #[test]
        fn clones_keep_their_items(changes in prop::collection::vec((0..60_usize, any::<u32>(), 0..8_u8), 0..200)) {
            let mut versions = vec![(Small::default(), Vec::new())];
            for (at, item, choice) in changes {
                if choice == 0 {
                    versions.push(versions[versions.len() - 1].clone());
                }
                let (paged, plain) = versions.last_mut().unwrap();
                match plain.get_mut(at) {
                    Some(old) => (paged[at], *old) = (item, item),
                    None => _ = (paged.push(item), plain.push(item)),
                }
            }
            for (paged, plain) in versions {
                assert!(paged.iter().eq(&plain));
                assert!((0..70).all(|at| paged.get(at) == plain.get(at)));
            }
        }
    }

    #[test]
    fn a_change_copies_one_page() {
        let mut old = Small::default();
        old.grow_to(102);
        let mut new = old.clone();
        assert_eq!(old.unshared_part(&new, 102), 2);
        (new[5], new[6]) = (1, 2);
        new.grow_to(200);
        assert_eq!(old.unshared_part(&new, 102), 6);
    }
}
