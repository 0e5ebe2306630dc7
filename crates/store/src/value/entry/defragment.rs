//! Moves an entry, and all that it points to, out of sparse slabs.

use std::alloc::dealloc;
use std::mem::ManuallyDrop;

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};

use super::Entry;
use super::raw::{Boxed, allocate, layout};

impl Defragment for Entry {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.entry(|it| {
            self.defragment_allocation(it);
            if self.metadata().is_none() {
                return self.defragment_value(it);
            }
            let mut parts = [Entry::defragment_value, Entry::defragment_metadata];
            it.each(&mut parts, |part, it| part(self, it))
        })
    }
}

impl Entry {
    fn defragment_allocation(&mut self, defragmenter: &mut Defragmenter) {
        let size = self.size();
        // SAFETY: the entry owns an allocation of this size, which nothing else points into.
        unsafe {
            if defragmenter.should_move(self.start(), size) {
                let old = std::mem::replace(&mut self.0, allocate(size));
                self.0.copy_from_nonoverlapping(old, size);
                dealloc(old.as_ptr(), layout(size));
            }
        }
    }

    fn defragment_value(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let at = self.fields().value_at();
        // SAFETY: the flags say which box stands in place of the value, as in `take_tail`.
        unsafe {
            match self.boxed() {
                Some(Boxed::Exact(bytes)) => {
                    self.with_box(at, bytes, |it| it.defragment(defragmenter))
                }
                Some(Boxed::Buffer(buffer)) => {
                    self.with_box(at, buffer, |it| it.defragment(defragmenter))
                }
                None if self.is_boxed_collection() => {
                    self.with_box(at, self.collection_pointer(), |it| {
                        it.defragment(defragmenter)
                    })
                }
                None if let Some(value) = self.module_pointer() => self.with_box(at, value, |it| {
                    defragmenter.move_box(it);
                    coterie_types::defragment_value(it, defragmenter)
                }),
                None if let Some(stub) = self.stub_pointer() => {
                    self.with_box(at, stub, |it| it.defragment(defragmenter))
                }
                None => Ok(()),
            }
        }
    }

    /// The entry must have metadata.
    fn defragment_metadata(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let (at, metadata) = (self.fields().metadata_at, self.metadata_pointer());
        // SAFETY: that is the box of the metadata, and its place.
        unsafe { self.with_box(at, metadata, |it| it.defragment(defragmenter)) }
    }

    /// Lends a box of the entry, and stores its new address.
    ///
    /// # Safety
    /// The pointer must be that of a live box, whose address the entry has at `at`. `visit` must keep its size, and not unwind.
    unsafe fn with_box<T: ?Sized>(
        &mut self,
        at: usize,
        pointer: *mut T,
        visit: impl FnOnce(&mut Box<T>) -> Progress,
    ) -> Progress {
        // SAFETY: guaranteed by the caller.
        let mut boxed = ManuallyDrop::new(unsafe { Box::from_raw(pointer) });
        let progress = visit(&mut boxed);
        let address = Box::into_raw(ManuallyDrop::into_inner(boxed)).cast::<u8>() as usize;
        self.write(at, &address.to_ne_bytes());
        progress
    }
}
