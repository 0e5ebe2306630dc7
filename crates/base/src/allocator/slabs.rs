//! Finds the sparse slabs of jemalloc, and directs the copies of their allocations.
//!
//! Without a thread cache, an allocation comes from its arena's oldest slab that has room. So copying everything in sparse slabs
//! fills the old ones and empties the others. Copies stay in their arena, since another would grow before any slab is empty.

use std::ffi::{CStr, c_int};
use std::io;
use std::marker::PhantomData;

use tikv_jemalloc_sys::{mallctlbymib, mallctlnametomib};

use super::defragment::Slabs;

/// A slab is sparse if more than one in this many of its regions are free.
const SPARSE_ABOVE_ONE_IN: usize = 16;

/// A control of jemalloc(3) that takes an `I` and returns an `O`.
struct Control<I, O> {
    mib: [usize; 3],
    length: usize,
    types: PhantomData<(I, O)>,
}

fn checked(code: c_int) -> io::Result<()> {
    match code {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

impl<I, O: Default> Control<I, O> {
    fn named(name: &CStr) -> io::Result<Self> {
        let (mut mib, mut length) = ([0; 3], 3);
        // SAFETY: the name is a C string, and the array has that length.
        checked(unsafe { mallctlnametomib(name.as_ptr(), mib.as_mut_ptr(), &raw mut length) })?;
        Ok(Control {
            mib,
            length,
            types: PhantomData,
        })
    }

    /// # Safety
    /// The types must be those of the control, and an address must be in a live allocation.
    unsafe fn call(&self, mut input: I) -> io::Result<O> {
        let (mut output, mut bytes) = (O::default(), size_of::<O>());
        // SAFETY: both values have the stated sizes, and the caller guarantees the rest.
        checked(unsafe {
            mallctlbymib(
                self.mib.as_ptr(),
                self.length,
                (&raw mut output).cast(),
                &raw mut bytes,
                (&raw mut input).cast(),
                size_of::<I>(),
            )
        })?;
        Ok(output)
    }
}

/// The current thread while it has no thread cache, and changes between arenas.
pub(super) struct UncachedThread {
    /// Returns the free regions, all regions and the bytes of a slab. A large allocation has no free region.
    utilization: Control<*const u8, [usize; 3]>,
    arena_of: Control<*const u8, u32>,
    swap_arena: Control<u32, u32>,
    swap_cache: Control<bool, bool>,
    had_cache: bool,
    /// `None` until the thread has left it.
    own_arena: Option<u32>,
}

impl UncachedThread {
    pub fn enter() -> io::Result<Self> {
        let swap_cache = Control::<bool, bool>::named(c"thread.tcache.enabled")?;
        Ok(UncachedThread {
            utilization: Control::named(c"experimental.utilization.batch_query")?,
            arena_of: Control::named(c"arenas.lookup")?,
            swap_arena: Control::named(c"thread.arena")?,
            // SAFETY: the types are the control's.
            had_cache: unsafe { swap_cache.call(false) }?,
            swap_cache,
            own_arena: None,
        })
    }
}

impl Slabs for UncachedThread {
    unsafe fn prepare_move(&mut self, address: *const u8) -> Option<usize> {
        // SAFETY: the types are the control's, and the caller guarantees the address.
        let [free, regions, bytes] = unsafe { self.utilization.call(address) }.ok()?;
        if free * SPARSE_ABOVE_ONE_IN <= regions {
            return None;
        }
        // SAFETY: likewise.
        let left = unsafe { self.swap_arena.call(self.arena_of.call(address).ok()?) }.ok()?;
        self.own_arena.get_or_insert(left);
        Some(if free + 1 == regions { bytes } else { 0 })
    }
}

impl Drop for UncachedThread {
    fn drop(&mut self) {
        // SAFETY: the types are the controls'. Neither refuses a value that it has returned.
        unsafe {
            if let Some(arena) = self.own_arena {
                let _ = self.swap_arena.call(arena);
            }
            let _ = self.swap_cache.call(self.had_cache);
        }
    }
}
