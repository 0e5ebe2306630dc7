//! Defragmentation of the standard pointers and containers.

use std::sync::Arc;
use std::{mem, ptr};

use smallvec::SmallVec;

use super::{Defragment, Defragmenter, Progress};

crate::defragment_fields!(());
crate::defragment_fields!(u8);
crate::defragment_fields!(u32);
crate::defragment_fields!(u64);
crate::defragment_fields!(usize);
crate::defragment_fields!(f64);
crate::defragment_fields!([A: Defragment, B: Defragment] (A, B): 0, 1);

impl<T: Defragment> Defragment for &mut T {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        T::defragment(self, defragmenter)
    }
}

impl<T: Defragment> Defragment for [T] {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        // Items that need no drop own no allocation.
        match mem::needs_drop::<T>() {
            true => defragmenter.each(self, T::defragment),
            false => Ok(()),
        }
    }
}

impl<T: Defragment, const N: usize> Defragment for [T; N] {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.as_mut_slice().defragment(defragmenter)
    }
}

impl<T: Defragment> Defragment for Option<T> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.as_mut()
            .map_or(Ok(()), |it| it.defragment(defragmenter))
    }
}

impl<T: Defragment> Defragment for Vec<T> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        // SAFETY: a vector with room for any bytes has an allocation.
        if unsafe {
            defragmenter.should_move(self.as_ptr().cast(), self.capacity() * size_of::<T>())
        } {
            let mut moved = Vec::with_capacity(self.capacity());
            moved.append(self);
            *self = moved;
        }
        self.as_mut_slice().defragment(defragmenter)
    }
}

impl<T: Defragment, const INLINE: usize> Defragment for SmallVec<T, INLINE> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        if !self.spilled() {
            return self.as_mut_slice().defragment(defragmenter);
        }
        let mut items = mem::take(self).into_vec();
        let progress = items.defragment(defragmenter);
        *self = SmallVec::from_vec(items);
        progress
    }
}

impl<T: Defragment> Defragment for Box<[T]> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let mut items = mem::take(self).into_vec();
        let progress = items.defragment(defragmenter);
        *self = items.into_boxed_slice();
        progress
    }
}

impl<T: Defragment> Defragment for Box<T> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        defragmenter.move_box(self);
        T::defragment(self, defragmenter)
    }
}

impl<T: Defragment> Defragment for Arc<T> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        if defragmenter.should_move_arc(self) {
            let mut moved = Arc::<T>::new_uninit();
            let place = Arc::get_mut(&mut moved).expect("a new `Arc` is not shared");
            // SAFETY: as for a box. The new `Arc` is initialized before it is used.
            unsafe {
                let arc = match Arc::<T>::try_unwrap(ptr::read(self)) {
                    Ok(value) => {
                        place.write(value);
                        moved.assume_init()
                    }
                    Err(shared) => shared,
                };
                ptr::write(self, arc);
            }
        }
        Arc::get_mut(self).map_or(Ok(()), |it| it.defragment(defragmenter))
    }
}

impl<T: Defragment + Clone> Defragment for Arc<[T]> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        if defragmenter.should_move_arc(self) {
            *self = Arc::from(&self[..]);
        }
        Arc::get_mut(self).map_or(Ok(()), |it| it.defragment(defragmenter))
    }
}

impl Defragmenter {
    /// Moves a box if it should, but nothing that its value owns.
    pub fn move_box<T>(&mut self, boxed: &mut Box<T>) {
        if self.should_move_box::<T>(boxed) {
            let moved = Box::<T>::new_uninit();
            // SAFETY: the box that is read is overwritten without a drop, and nothing in between can panic.
            unsafe {
                let old: Box<T> = ptr::read(boxed);
                ptr::write(boxed, Box::write(moved, *old));
            }
        }
    }
}
