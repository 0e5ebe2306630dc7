//! Memory layout of an entry: the offsets of its fields, and raw access to them.

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error, realloc};
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::Arc;

use coterie_base::allocator::size_class;

use super::Entry;
use super::buffer::Buffer;
use crate::effect::StringEncoding;
use crate::value::collection::Collection;
use crate::value::metadata::Metadata;
use crate::value::module::Value;
use crate::value::stub::Stub;

pub(super) const ENCODING_MASK: u8 = 0b11;
/// Value of the encoding bits for collections; all other values are encodings of strings.
pub(super) const OBJECT: u8 = 0b11;
pub(super) const EXPIRES: u8 = 1 << 2;
pub(super) const WIDE: u8 = 1 << 3;
pub(super) const BOXED: u8 = 1 << 4;
pub(super) const INCARNATION: u8 = 1 << 5;
pub(super) const METADATA: u8 = 1 << 6;
/// With the encoding `OBJECT`: the collection is packed inline.
pub(super) const PACKED: u8 = 1 << 7;
/// All of these mark a stub. It counts as an object, so that the paths of strings need no test of their own.
pub(super) const STUB: u8 = OBJECT | PACKED | BOXED;

/// The flags of a stub without `PACKED` mark a module value.
pub(super) const MODULE: u8 = OBJECT | BOXED;
/// With the encoding of a string: the entry has the short header of an element without a stamp.
pub(super) const BARE: u8 = PACKED;
/// With the flag `BARE`: the value is not empty, and has a length.
pub(super) const VALUED: u8 = WIDE;

/// A bare entry has this byte in place of the length of a name that is no shorter. The length follows in two bytes.
pub(super) const LONG_NAME: u8 = u8::MAX;

pub(super) const FLAGS_AT: usize = 0;
pub(super) const ACCESS_AT: usize = 1;
pub(super) const VERSION_AT: usize = 4;
pub(super) const KEY_LENGTH_AT: usize = 12;

/// A string in an allocation of its own, from `Box::into_raw`. It is live until `take_tail` gives it away.
pub(super) enum Boxed {
    /// The entry has its length, which is not 0.
    Exact(*mut [u8]),
    Buffer(*mut Buffer),
}

/// Offsets of the fields of an entry, which depend on its flags and the length of its key.
pub(super) struct Fields {
    pub value_length_at: usize,
    pub expiry_at: usize,
    pub incarnation_at: usize,
    pub metadata_at: usize,
    pub key_at: usize,
    pub key_length: usize,
}

impl Fields {
    pub fn new(flags: u8, key_length: usize) -> Self {
        let value_length_at = KEY_LENGTH_AT + if flags & WIDE != 0 { 4 } else { 1 };
        let expiry_at = value_length_at + 2;
        let incarnation_at = expiry_at + if flags & EXPIRES != 0 { 8 } else { 0 };
        let metadata_at = incarnation_at + if flags & INCARNATION != 0 { 2 } else { 0 };
        let key_at = metadata_at + if flags & METADATA != 0 { 8 } else { 0 };
        Fields {
            value_length_at,
            expiry_at,
            incarnation_at,
            metadata_at,
            key_at,
            key_length,
        }
    }

    /// The fields of a bare entry.
    #[inline]
    pub fn bare(flags: u8, key_length: usize) -> Self {
        let value_length_at = if key_length < LONG_NAME.into() { 2 } else { 4 };
        let expiry_at = value_length_at + usize::from(flags & VALUED != 0);
        let key_at = expiry_at + if flags & EXPIRES != 0 { 8 } else { 0 };
        Fields {
            value_length_at,
            expiry_at,
            incarnation_at: key_at,
            metadata_at: key_at,
            key_at,
            key_length,
        }
    }

    pub fn value_at(&self) -> usize {
        self.key_at + self.key_length
    }
}

impl Entry {
    pub(super) fn metadata_pointer(&self) -> *mut Metadata {
        debug_assert!(self.flags() & METADATA != 0);
        usize::from_ne_bytes(self.read(self.fields().metadata_at)) as *mut Metadata
    }

    /// Whether the value is a collection, a module value or a stub.
    pub(super) fn is_object(&self) -> bool {
        self.flags() & ENCODING_MASK == OBJECT
    }

    /// Whether the value is a collection that is packed inline.
    pub(crate) fn is_packed(&self) -> bool {
        self.flags() & STUB == OBJECT | PACKED
    }

    /// Whether a stub stands in for the value, which may be loaded.
    #[inline(always)]
    pub fn is_stub(&self) -> bool {
        self.flags() & STUB == STUB
    }

    /// Returns where a stub is that is not inline.
    #[inline]
    pub(super) fn stub_pointer(&self) -> Option<*mut Stub> {
        let fields = self.is_stub().then(|| self.fields())?;
        let is_pointer = self.inline_length(&fields) == size_of::<usize>();
        is_pointer.then(|| usize::from_ne_bytes(self.read(fields.value_at())) as *mut Stub)
    }

    /// Returns where a module value is.
    #[inline]
    pub(super) fn module_pointer(&self) -> Option<*mut Arc<dyn Value>> {
        let fields = (self.flags() & STUB == MODULE).then(|| self.fields())?;
        Some(usize::from_ne_bytes(self.read(fields.value_at())) as *mut Arc<dyn Value>)
    }

    /// Whether the entry has no room for a version and access bits.
    #[inline]
    pub(super) fn is_bare(&self) -> bool {
        self.flags() & (ENCODING_MASK | BARE) == StringEncoding::Raw as u8 | BARE
    }

    /// Whether the value is a collection that the entry points to.
    pub(super) fn is_boxed_collection(&self) -> bool {
        self.flags() & STUB == OBJECT
    }

    pub(super) fn flags(&self) -> u8 {
        self.read::<1>(FLAGS_AT)[0]
    }

    pub(super) fn set_encoding(&mut self, encoding: StringEncoding) {
        if encoding != StringEncoding::Raw {
            self.widen();
        }
        let flags = self.flags() & !ENCODING_MASK | encoding as u8;
        self.write(FLAGS_AT, &[flags]);
    }

    #[inline]
    pub(super) fn fields(&self) -> Fields {
        let flags = self.flags();
        if self.is_bare() {
            let key_length = match self.read(1) {
                [LONG_NAME] => u16::from_ne_bytes(self.read(2)),
                [short] => short.into(),
            };
            return Fields::bare(flags, key_length.into());
        }
        let key_length = if flags & WIDE != 0 {
            u32::from_ne_bytes(self.read(KEY_LENGTH_AT)) as usize
        } else {
            usize::from(self.read::<1>(KEY_LENGTH_AT)[0])
        };
        Fields::new(flags, key_length)
    }

    #[inline]
    pub(super) fn inline_length(&self, fields: &Fields) -> usize {
        if self.is_bare() {
            return match self.flags() & VALUED {
                0 => 0,
                _ => self.read::<1>(fields.value_length_at)[0].into(),
            };
        }
        usize::from(u16::from_ne_bytes(self.read(fields.value_length_at)))
    }

    /// Returns where a string is that is not inline.
    #[inline]
    pub(super) fn boxed(&self) -> Option<Boxed> {
        if self.flags() & (BOXED | PACKED) != BOXED || self.is_object() {
            return None;
        }
        let fields = self.fields();
        let address = usize::from_ne_bytes(self.read(fields.value_at()));
        Some(match self.inline_length(&fields) {
            0 => Boxed::Buffer(address as *mut Buffer),
            length => Boxed::Exact(std::ptr::slice_from_raw_parts_mut(
                address as *mut u8,
                length,
            )),
        })
    }

    pub(super) fn collection_pointer(&self) -> *mut Collection {
        debug_assert!(self.is_boxed_collection());
        usize::from_ne_bytes(self.read(self.fields().value_at())) as *mut Collection
    }

    /// Size of the allocation, in bytes.
    pub(super) fn size(&self) -> usize {
        let fields = self.fields();
        let tail = if self.flags() & (BOXED | PACKED) == BOXED || self.is_boxed_collection() {
            size_of::<usize>()
        } else {
            self.inline_length(&fields)
        };
        allocation_bytes(self.flags(), fields.value_at() + tail)
    }

    /// The same for an entry with a packed collection.
    #[inline(always)]
    pub(crate) fn packed_allocation(&self) -> usize {
        debug_assert!(self.is_packed());
        let fields = self.fields();
        size_class(fields.value_at() + self.inline_length(&fields))
    }

    /// The bytes of a packed collection.
    #[inline]
    pub(crate) fn packed_mut(&mut self) -> &mut [u8] {
        assert!(self.is_packed());
        let fields = self.fields();
        // SAFETY: as in `slice`; `&mut self` makes this the only reference.
        unsafe {
            std::slice::from_raw_parts_mut(
                self.0.as_ptr().add(fields.value_at()),
                self.inline_length(&fields),
            )
        }
    }

    /// Replaces some bytes of a packed collection with others, which may be of another length.
    #[inline]
    pub(crate) fn splice_packed(&mut self, place: Range<usize>, new: &[u8]) {
        if place.len() == new.len() {
            return self.packed_mut()[place].copy_from_slice(new);
        }
        let fields = self.fields();
        let (at, before) = (fields.value_at(), self.inline_length(&fields));
        assert!(self.is_packed() && place.start <= place.end && place.end <= before);
        let after = before - place.len() + new.len();
        assert!(after <= u16::MAX.into());
        let (old_size, new_size) = (size_class(at + before), size_class(at + after));
        // SAFETY: the allocation has `old_size` bytes. It has the larger size while bytes move, which stay within the
        // longer of both values, as asserted. Afterwards it has the size that follows from the new length.
        unsafe {
            if new_size > old_size {
                self.reallocate(old_size, new_size);
            }
            let value = self.0.as_ptr().add(at);
            value
                .add(place.end)
                .copy_to(value.add(place.start + new.len()), before - place.end);
            if new_size < old_size {
                self.reallocate(old_size, new_size);
            }
        }
        self.write(at + place.start, new);
        self.write(fields.value_length_at, &(after as u16).to_ne_bytes());
    }

    /// # Safety
    /// The allocation must have the old size, and the new one must not be 0.
    unsafe fn reallocate(&mut self, old_size: usize, new_size: usize) {
        // SAFETY: guaranteed by the caller.
        let pointer = unsafe { realloc(self.0.as_ptr(), layout(old_size), new_size) };
        self.0 = NonNull::new(pointer).unwrap_or_else(|| handle_alloc_error(layout(new_size)));
    }

    pub(super) fn read<const N: usize>(&self, at: usize) -> [u8; N] {
        // SAFETY: every caller reads a field of the layout that the flags describe, which `build` allocated.
        unsafe { self.0.as_ptr().add(at).cast::<[u8; N]>().read() }
    }

    pub(super) fn write(&self, at: usize, bytes: &[u8]) {
        // SAFETY: as in `read`; called only while building an entry, or from `&mut self` methods.
        unsafe {
            self.0
                .as_ptr()
                .add(at)
                .copy_from_nonoverlapping(bytes.as_ptr(), bytes.len())
        }
    }

    pub(super) fn slice(&self, at: usize, length: usize) -> &[u8] {
        // SAFETY: as in `read`; the bytes were written in `build` and live as long as the entry.
        unsafe { std::slice::from_raw_parts(self.0.as_ptr().add(at), length) }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let size = self.size();
        self.leave_to_readers();
        drop(self.take_tail());
        drop(self.take_metadata());
        // SAFETY: allocated with this layout, since `size` is computed from the fields that sized it.
        unsafe { dealloc(self.0.as_ptr(), layout(size)) }
    }
}

/// Size of the allocation for an entry of this length. A packed collection has its whole size class, to grow in place.
#[inline]
pub(super) fn allocation_bytes(flags: u8, length: usize) -> usize {
    if flags & STUB == OBJECT | PACKED {
        size_class(length)
    } else {
        length
    }
}

pub(super) fn layout(size: usize) -> Layout {
    // SAFETY: 1 is a power of two, and sizes are bounded by a key of 4 GiB and 64 KiB of value.
    unsafe { Layout::from_size_align_unchecked(size, 1) }
}

pub(super) fn allocate(size: usize) -> NonNull<u8> {
    debug_assert!(size > 0);
    // SAFETY: the size is never 0: there is a header.
    let pointer = unsafe { alloc(layout(size)) };
    NonNull::new(pointer).unwrap_or_else(|| handle_alloc_error(layout(size)))
}
