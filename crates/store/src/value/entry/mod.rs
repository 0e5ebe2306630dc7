//! One key with its value in one allocation, behind an 8-byte pointer.
//!
//! # Layout
//! | bytes | field |
//! | --- | --- |
//! | 0 | flags |
//! | 1..4 | access: 24 bits of LRU or LFU state |
//! | 4..12 | version of the last change |
//! | 12.. | key length: 1 byte, or 4 when the flag `WIDE` is set |
//! | +2 | length of the value; 0 for a growable buffer or a collection that is not packed |
//! | +8 | expiry, Unix milliseconds, only with the flag `EXPIRES` |
//! | +2 | incarnation of the last change, only with the flag `INCARNATION` |
//! | +8 | pointer to the metadata of an eventually consistent key, only with the flag `METADATA` |
//! | … | the key |
//! | … | the value inline, or a pointer: to its bytes or a growable buffer (flag `BOXED`), or to a collection (encoding `OBJECT`) |
//!
//! An element of a collection needs a version only in an eventually consistent database. If its value is short, its entry is
//! *bare*: flags, 1 or 3 bytes for the length of the name, one for that of the value unless it is empty, expiry, name, value.
//!
//! A small collection is not a separate object: with the flag `PACKED` it is stored inline like a string.
//!
//! With the flags `MODULE`, the pointer leads to a module value.
//!
//! With the flags `STUB`, the value is cold. In its place are 16 bytes that locate it, or a pointer to more (`value/stub.rs`).
//!
//! A 16-byte key with a 32-byte value takes 63 bytes: one 64-byte size class. A separate pointer for key
//! and value, or fixed fields for what most keys don't have, would cost a third more memory (measured:
//! 94 against 131 bytes a key), which is why this module is one of the few with `unsafe`. Everything
//! unsafe is private to it; the property test at its end drives it through random edits.

mod buffer;
mod defragment;
mod edit;
mod elements;
mod module;
mod outline;
pub(crate) mod prefetch;
mod raw;
mod saved;
mod stub;
mod tail;
#[cfg(test)]
mod tests;

use self::buffer::Buffer;
pub use self::elements::element_effect;
use std::ptr::NonNull;

use coterie_protocol::{Incarnation, Stamp, Version};

use self::raw::{
    ACCESS_AT, BARE, BOXED, Boxed, ENCODING_MASK, EXPIRES, FLAGS_AT, Fields, INCARNATION,
    KEY_LENGTH_AT, LONG_NAME, METADATA, VALUED, VERSION_AT, WIDE, allocate, allocation_bytes,
};
pub(crate) use self::saved::SavedText;
use coterie_base::allocator::size_class;

use self::tail::Tail;
use crate::containers::prefetch::{ENTRY_LINES, prefetch_line};
use crate::effect::StringEncoding;
use crate::value::collection::{Collection, Small};
use crate::value::metadata::Metadata;

/// Maximum length of an inline value in bytes; longer ones have an allocation of their own.
const INLINE_VALUE_BYTES_MAX: usize = 1024;

/// Larger values are freed by the reclaimer instead of under the partition's lock. The limits are the length of
/// a string in bytes and the number of elements of a collection.
const FREE_BYTES_MAX: usize = 64 * 1024;
const FREE_ELEMENTS_MAX: usize = 64;

/// A key with its value, expiry and metadata.
pub struct Entry(NonNull<u8>);

// SAFETY: an entry owns its allocation and everything it points to. A stub shares its value, but is `Send` and `Sync`.
unsafe impl Send for Entry {}
// SAFETY: `&Entry` only reads.
unsafe impl Sync for Entry {}

/// Fields of a new entry.
pub struct Parts<'a> {
    /// The key; shorter than 4 GiB, as every request is.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a [u8],
    /// Encoding of a string, as `OBJECT ENCODING` reports it.
    pub encoding: StringEncoding,
    /// Time of expiry, Unix milliseconds; `None` for never.
    pub expire_at: Option<u64>,
    /// Version of the change that creates the entry.
    pub version: Version,
    /// Incarnation of that change; 0 in a linearizable database.
    pub incarnation: Incarnation,
    /// 24 bits of LRU or LFU state.
    pub access: u32,
}

/// Compares keys. Those of the usual lengths need no call.
#[inline(always)]
pub(crate) fn is_same_key(one: &[u8], other: &[u8]) -> bool {
    fn ends_agree<const N: usize>(one: &[u8], other: &[u8]) -> bool {
        one.first_chunk::<N>() == other.first_chunk() && one.last_chunk::<N>() == other.last_chunk()
    }
    one.len() == other.len()
        && match one.len() {
            4..8 => ends_agree::<4>(one, other),
            8..16 => ends_agree::<8>(one, other),
            16..=32 => ends_agree::<16>(one, other),
            _ => one == other,
        }
}

impl Entry {
    /// Allocates an entry with a string.
    pub fn new(parts: &Parts<'_>) -> Self {
        Self::build(parts, Tail::of(parts.value), None)
    }

    /// Allocates the entry of an element without a stamp.
    pub(crate) fn element(key: &[u8], value: &[u8], expire_at: Option<u64>) -> Self {
        let encoding = StringEncoding::Raw;
        let (Ok(key_length), Ok(length)) = (u16::try_from(key.len()), u8::try_from(value.len()))
        else {
            return Self::new(&Parts {
                key,
                value,
                encoding,
                expire_at,
                version: Version::ZERO,
                incarnation: Incarnation::default(),
                access: 0,
            });
        };
        let valued = if length > 0 { VALUED } else { 0 };
        let flags = encoding as u8 | BARE | valued | expire_at.map_or(0, |_| EXPIRES);
        let fields = Fields::bare(flags, key.len());
        let entry = Entry(allocate(fields.value_at() + value.len()));
        match key_length.to_ne_bytes() {
            _ if key_length < LONG_NAME.into() => entry.write(FLAGS_AT, &[flags, key_length as u8]),
            [first, second] => entry.write(FLAGS_AT, &[flags, LONG_NAME, first, second]),
        }
        if let Some(at) = expire_at {
            entry.write(fields.expiry_at, &at.to_ne_bytes());
        }
        entry.write(fields.key_at, key);
        if length > 0 {
            entry.write(fields.value_length_at, &[length]);
            entry.write(fields.value_at(), value);
        }
        entry
    }

    /// Gives a bare entry the whole header.
    #[inline]
    fn widen(&mut self) {
        if self.is_bare() {
            std::hint::cold_path();
            self.rebuild(StringEncoding::Raw, self.expire_at(), None);
        }
    }

    /// Allocates an entry with `text` as its value, which replaces that of the parts, and with metadata.
    pub(crate) fn with_text(
        parts: &Parts<'_>,
        text: Vec<u8>,
        metadata: Option<Box<Metadata>>,
    ) -> Self {
        if text.len() > INLINE_VALUE_BYTES_MAX {
            Self::build(parts, Tail::of_long(text), metadata)
        } else {
            Self::build(parts, Tail::Inline(&text), metadata)
        }
    }

    /// Allocates an entry with a collection; the value of the parts is ignored.
    pub(crate) fn with_collection(
        parts: &Parts<'_>,
        collection: Box<Collection>,
        metadata: Option<Box<Metadata>>,
    ) -> Self {
        Self::build(parts, Tail::Collection(collection), metadata)
    }

    fn build(parts: &Parts<'_>, tail: Tail<'_>, metadata: Option<Box<Metadata>>) -> Self {
        debug_assert!(u32::try_from(parts.key.len()).is_ok());
        let mut flags = 0;
        if parts.expire_at.is_some() {
            flags |= EXPIRES;
        }
        if parts.key.len() > usize::from(u8::MAX) {
            flags |= WIDE;
        }
        if parts.incarnation != Incarnation::default() {
            flags |= INCARNATION;
        }
        if metadata.is_some() {
            flags |= METADATA;
        }
        let fields = Fields::new(flags, parts.key.len());
        let tail = tail.placed_after(fields.value_at());
        let (flags, length) = (flags | tail.flags(parts.encoding), tail.length());
        let summary;
        let (inline, pointer) = match tail {
            Tail::Summary(bytes) => {
                summary = bytes;
                (&summary[..], None)
            }
            Tail::Stub(stub) => (&[][..], Some(Box::into_raw(stub) as usize)),
            Tail::Inline(value) | Tail::Packed(value) => (value, None),
            Tail::Exact(bytes) => (&[][..], Some(Box::into_raw(bytes).cast::<u8>() as usize)),
            Tail::Buffer(buffer) => (&[][..], Some(Box::into_raw(buffer) as usize)),
            Tail::Collection(collection) => (&[][..], Some(Box::into_raw(collection) as usize)),
            Tail::Module(value) => (&[][..], Some(Box::into_raw(value) as usize)),
        };
        let tail_bytes = pointer.map_or(inline.len(), |_| size_of::<usize>());
        let entry = Entry(allocate(allocation_bytes(
            flags,
            fields.value_at() + tail_bytes,
        )));
        entry.write(VERSION_AT, &parts.version.to_bits().to_ne_bytes());
        entry.write(FLAGS_AT, &[flags]);
        if flags & WIDE != 0 {
            entry.write(KEY_LENGTH_AT, &(parts.key.len() as u32).to_ne_bytes());
        } else {
            entry.write(KEY_LENGTH_AT, &[parts.key.len() as u8]);
        }
        entry.write(fields.value_length_at, &length.to_ne_bytes());
        if let Some(at) = parts.expire_at {
            entry.write(fields.expiry_at, &at.to_ne_bytes());
        }
        if flags & INCARNATION != 0 {
            entry.write(fields.incarnation_at, &parts.incarnation.0.to_ne_bytes());
        }
        if let Some(metadata) = metadata {
            let pointer = Box::into_raw(metadata) as usize;
            entry.write(fields.metadata_at, &pointer.to_ne_bytes());
        }
        entry.write(fields.key_at, parts.key);
        match pointer {
            Some(pointer) => entry.write(fields.value_at(), &pointer.to_ne_bytes()),
            None => entry.write(fields.value_at(), inline),
        }
        entry.write(ACCESS_AT, &parts.access.to_le_bytes()[..3]);
        entry
    }

    /// Prefetches the entry into the processor's caches. With pipelined commands on random keys, waiting for
    /// this memory was a quarter of the cost.
    #[inline]
    pub fn prefetch(&self) {
        for offset in ENTRY_LINES {
            prefetch_line(self.start().wrapping_add(offset));
        }
    }

    #[inline]
    pub(crate) fn start(&self) -> *const u8 {
        self.0.as_ptr()
    }

    /// Returns a deep copy.
    pub fn duplicate(&self) -> Self {
        if self.is_bare() {
            return Self::element(self.key(), self.value(), self.expire_at());
        }
        let metadata = self
            .metadata()
            .map(|metadata| Box::new(metadata.duplicate()));
        let tail = match self.own_collection() {
            Some(collection) => Tail::Collection(Box::new(collection.duplicate())),
            None if let Some(value) = self.own_module() => Tail::Module(Box::new(value.clone())),
            None if self.is_object() => self.inline_tail(),
            None => Tail::of(self.value()),
        };
        Self::build(&self.parts(), tail, metadata)
    }

    /// The collection that the entry points to; `None` for strings, packed collections and stubs.
    pub(crate) fn own_collection(&self) -> Option<&Collection> {
        // SAFETY: the flags say that a live collection's pointer stands here; only `take_tail` gives it away.
        self.is_boxed_collection()
            .then(|| unsafe { &*self.collection_pointer() })
    }

    /// Mutable access to that collection. The caller must update the memory account.
    pub(crate) fn collection_mut(&mut self) -> Option<&mut Collection> {
        // SAFETY: as in `collection`; `&mut self` makes this the only reference.
        self.is_boxed_collection()
            .then(|| unsafe { &mut *self.collection_pointer() })
    }

    /// The packed collection, if it is in the entry itself.
    pub(crate) fn own_small(&self) -> Option<Small<'_>> {
        self.is_packed().then(|| Small::of(self.inline()))
    }

    /// The bytes after the key, whether they are a string or a packed collection.
    #[inline]
    pub(crate) fn inline(&self) -> &[u8] {
        assert!(self.flags() & BOXED == 0);
        let fields = self.fields();
        self.slice(fields.value_at(), self.inline_length(&fields))
    }

    /// The inline value or the stub as a [`Tail`].
    fn inline_tail(&self) -> Tail<'_> {
        if self.is_packed() {
            Tail::Packed(self.inline())
        } else if let Some(stub) = self.stub() {
            Tail::of_stub(stub)
        } else {
            Tail::Inline(self.value())
        }
    }

    /// The fields of the entry, for a copy. The elements of a collection are not included.
    pub fn parts(&self) -> Parts<'_> {
        Parts {
            key: self.key(),
            value: if self.is_object() { &[] } else { self.value() },
            encoding: self.encoding(),
            expire_at: self.expire_at(),
            version: self.version(),
            incarnation: self.incarnation(),
            access: self.access(),
        }
    }

    /// Name of the key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        let fields = self.fields();
        self.slice(fields.key_at, fields.key_length)
    }

    /// Whether it has this key.
    #[inline(always)]
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        is_same_key(self.key(), key)
    }

    /// The value of a string, or the newest of its siblings; empty for a collection or a module value.
    ///
    /// # Panics
    /// If the string is on disk or compressed, and has not been loaded.
    #[inline]
    pub fn value(&self) -> &[u8] {
        if self.is_object() {
            std::hint::cold_path();
            if self.is_stub() {
                return self.loaded_text();
            }
            return self.newest_sibling().unwrap_or_default();
        }
        match self.boxed() {
            None => self.inline(),
            // SAFETY: see `Boxed`.
            Some(Boxed::Exact(bytes)) => unsafe { &*bytes },
            // SAFETY: likewise.
            Some(Boxed::Buffer(buffer)) => unsafe { &*buffer }.bytes(),
        }
    }

    /// Version of the last change.
    pub fn version(&self) -> Version {
        if self.is_bare() {
            return Version::ZERO;
        }
        Version::from_bits(u64::from_ne_bytes(self.read(VERSION_AT)))
    }

    /// Sets the version of the last change.
    #[inline]
    pub fn set_version(&mut self, version: Version) {
        self.widen();
        self.write(VERSION_AT, &version.to_bits().to_ne_bytes());
    }

    /// Incarnation of the last change; 0 in a linearizable database.
    pub fn incarnation(&self) -> Incarnation {
        let flags = self.flags();
        if flags & INCARNATION == 0 {
            return Incarnation::default();
        }
        Incarnation(u16::from_ne_bytes(
            self.read(Fields::new(flags, 0).incarnation_at),
        ))
    }

    /// Stamp of the last change that took effect.
    pub fn stamp(&self) -> Stamp {
        Stamp::new(self.version(), self.incarnation())
    }

    /// Replication metadata beyond the stamp; `None` for most keys.
    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        let pointer = (self.flags() & METADATA != 0).then(|| self.metadata_pointer())?;
        // SAFETY: live metadata, or null after `take_metadata` gave it away.
        unsafe { pointer.as_ref() }
    }

    /// Removes and returns the metadata. The entry must then be dropped or rebuilt.
    pub(crate) fn take_metadata(&mut self) -> Option<Box<Metadata>> {
        let pointer = (self.flags() & METADATA != 0).then(|| self.metadata_pointer())?;
        if pointer.is_null() {
            return None;
        }
        let metadata_at = self.fields().metadata_at;
        self.write(metadata_at, &0usize.to_ne_bytes());
        // SAFETY: made by Box::into_raw in `build`, and not reachable from the entry any more.
        Some(unsafe { Box::from_raw(pointer) })
    }

    /// Consumes the entry and returns its string, without copying it if it is in a buffer.
    pub(crate) fn into_text(mut self) -> Vec<u8> {
        self.take_text()
    }

    /// The same for an entry that is then rebuilt.
    fn take_text(&mut self) -> Vec<u8> {
        match self.take_tail() {
            Some(Tail::Exact(bytes)) => bytes.into(),
            Some(Tail::Buffer(buffer)) => buffer.into_vec(),
            Some(_) => Vec::new(),
            None => self.value().to_vec(),
        }
    }

    /// Consumes the entry and returns the collection that it points to.
    pub(crate) fn into_collection(mut self) -> Option<Box<Collection>> {
        match self.take_tail() {
            Some(Tail::Collection(collection)) => Some(collection),
            _ => None,
        }
    }

    /// 24 bits of LRU or LFU state.
    pub fn access(&self) -> u32 {
        if self.is_bare() {
            return 0;
        }
        let [a, b, c] = self.read::<3>(ACCESS_AT);
        u32::from_le_bytes([a, b, c, 0])
    }

    /// Sets the LRU or LFU state; only 24 bits are kept.
    pub fn set_access(&mut self, access: u32) {
        self.widen();
        let [a, b, c, _] = access.to_le_bytes();
        self.write(ACCESS_AT, &[a, b, c]);
    }

    /// Encoding of a string, as `OBJECT ENCODING` reports it.
    pub fn encoding(&self) -> StringEncoding {
        StringEncoding::from_u8(self.flags() & ENCODING_MASK)
            .unwrap_or_else(|| self.summary().map_or(StringEncoding::Raw, |it| it.encoding))
    }

    /// When the key expires, Unix milliseconds; `None` for never.
    pub fn expire_at(&self) -> Option<u64> {
        let flags = self.flags();
        if flags & EXPIRES == 0 {
            return None;
        }
        Some(u64::from_ne_bytes(self.read(self.fields().expiry_at)))
    }

    /// Whether the key has expired. As in Redis, it still exists in the millisecond of its expiry.
    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expire_at().is_some_and(|at| at < now_ms)
    }

    /// Memory of the entry and everything it owns, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        let mut bytes = size_class(self.size());
        bytes += match self.boxed() {
            None => 0,
            Some(Boxed::Exact(text)) => size_class(text.len()),
            Some(Boxed::Buffer(buffer)) => {
                // SAFETY: see `Boxed`.
                size_class(size_of::<Buffer>()) + size_class(unsafe { &*buffer }.capacity())
            }
        };
        if self.is_object() {
            bytes += match self.own_collection() {
                Some(collection) => collection.allocated_bytes(),
                None if let Some(value) = self.own_module() => {
                    size_of_val(value) + value.allocated_bytes()
                }
                None => self.boxed_stub().map_or(0, |stub| stub.allocated_bytes()),
            };
        }
        if let Some(metadata) = self.metadata() {
            bytes += metadata.allocated_bytes();
        }
        bytes
    }

    /// Whether freeing the entry takes so long that it should not be done under the partition's lock.
    pub(crate) fn is_costly_to_free(&self) -> bool {
        match self.own_collection() {
            Some(collection) => collection.allocations() > FREE_ELEMENTS_MAX,
            None if self.is_stub() || self.own_module().is_some() => {
                self.allocated_bytes() > FREE_BYTES_MAX
            }
            None => self.value().len() > FREE_BYTES_MAX,
        }
    }
}
