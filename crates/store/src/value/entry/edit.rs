//! Changes to an entry's value, expiry and stamp, and removal of the buffer or collection that it points to.

use coterie_protocol::Stamp;

use super::buffer::{Buffer, Memory};
use super::raw::{Boxed, EXPIRES, FLAGS_AT, INCARNATION, STUB};
use super::{Entry, INLINE_VALUE_BYTES_MAX, Parts, Tail};
use crate::effect::StringEncoding;
use crate::value::snapshot::Readers;

impl Entry {
    /// Sets the stamp of the last change.
    pub(crate) fn set_stamp(&mut self, stamp: Stamp) {
        self.set_version(stamp.version);
        if self.incarnation() == stamp.incarnation {
            return;
        }
        if self.flags() & INCARNATION != 0 {
            let incarnation_at = self.fields().incarnation_at;
            self.write(incarnation_at, &stamp.incarnation.0.to_ne_bytes());
            return;
        }
        let (encoding, incarnation) = (self.encoding(), stamp.incarnation);
        let (tail, metadata) = (self.take_tail(), self.take_metadata());
        let new = Entry::build(
            &Parts {
                encoding,
                incarnation,
                ..self.parts()
            },
            tail.unwrap_or(self.inline_tail()),
            metadata,
        );
        *self = new;
    }

    /// Replaces value and expiry of an entry without metadata; in place if the sizes of all fields stay the
    /// same.
    pub fn replace(&mut self, value: &[u8], encoding: StringEncoding, expire_at: Option<u64>) {
        if self.overwrite(value, encoding, expire_at) {
            return;
        }
        *self = Entry::new(&Parts {
            value,
            encoding,
            expire_at,
            ..self.parts()
        });
    }

    /// Like [`Entry::replace`], but only if that is possible in place. Returns whether it is.
    #[inline(always)]
    pub(crate) fn overwrite(
        &mut self,
        value: &[u8],
        encoding: StringEncoding,
        expire_at: Option<u64>,
    ) -> bool {
        let (flags, fields) = (self.flags(), self.fields());
        if self.is_object() || (flags & EXPIRES != 0) != expire_at.is_some() {
            return false;
        }
        match self.boxed() {
            Some(Boxed::Buffer(buffer)) => {
                // SAFETY: see `Boxed`; `&mut self` makes this the only reference.
                if !unsafe { &mut *buffer }.overwrite(value) {
                    return false;
                }
            }
            _ if self.inline_length(&fields) != value.len() => return false,
            // SAFETY: likewise.
            Some(Boxed::Exact(bytes)) => unsafe { &mut *bytes }.copy_from_slice(value),
            None => self.write(fields.value_at(), value),
        }
        if let Some(at) = expire_at {
            self.write(fields.expiry_at, &at.to_ne_bytes());
        }
        self.set_encoding(encoding);
        true
    }

    /// Like [`Entry::replace`], for an element without a stamp.
    pub(crate) fn replace_element(&mut self, value: &[u8], expire_at: Option<u64>) {
        if self.value().len() == value.len() && self.expire_at().is_some() == expire_at.is_some() {
            self.replace(value, StringEncoding::Raw, expire_at);
        } else {
            *self = Entry::element(self.key(), value, expire_at);
        }
    }

    /// Replaces a string without copying the new one.
    pub(crate) fn adopt(&mut self, value: bytes::Bytes) {
        self.rebuild(
            StringEncoding::Raw,
            self.expire_at(),
            Some(Tail::Buffer(Buffer::new(Memory::Received(value)))),
        );
    }

    /// Sets or removes the expiry, without copying a value that is in a buffer.
    pub(crate) fn set_expire_at(&mut self, expire_at: Option<u64>) {
        if let (Some(_), Some(at)) = (self.expire_at(), expire_at) {
            let expiry_at = self.fields().expiry_at;
            self.write(expiry_at, &at.to_ne_bytes());
        } else if self.expire_at() != expire_at {
            let encoding = self.encoding();
            let tail = self.take_tail();
            self.rebuild(encoding, expire_at, tail);
        }
    }

    /// Overwrites the string from `offset` on and extends it as needed; a gap is filled with zeros.
    pub fn splice(&mut self, offset: usize, bytes: &[u8]) {
        if self.is_object() {
            return;
        }
        // An end that wraps around would pass the checks before the raw writes.
        let end = offset.strict_add(bytes.len());
        let length = self.value().len();
        match self.boxed() {
            // SAFETY: see `Boxed`; `&mut self` makes this the only reference.
            Some(Boxed::Buffer(buffer)) => unsafe { &mut *buffer }.splice(offset, bytes),
            Some(Boxed::Exact(text)) if end <= length => {
                // SAFETY: likewise.
                let text = unsafe { &mut *text };
                text[offset..end].copy_from_slice(bytes);
            }
            None if end <= length => self.write(self.fields().value_at() + offset, bytes),
            _ if end <= INLINE_VALUE_BYTES_MAX => {
                let mut value = [0; INLINE_VALUE_BYTES_MAX];
                value[..length].copy_from_slice(self.value());
                value[offset..end].copy_from_slice(bytes);
                self.replace(&value[..end], StringEncoding::Raw, self.expire_at());
            }
            _ => {
                let mut text = self.take_text();
                text.reserve_exact(end - length);
                let mut buffer = Buffer::new(Memory::Growable(text));
                buffer.splice(offset, bytes);
                self.rebuild(
                    StringEncoding::Raw,
                    self.expire_at(),
                    Some(Tail::Buffer(buffer)),
                );
            }
        }
        self.set_encoding(StringEncoding::Raw);
    }

    /// Shortens a long string, which stays too long to be inline.
    pub(super) fn truncate(&mut self, length: usize) {
        if let Some(Boxed::Buffer(buffer)) = self.boxed().filter(|_| self.is_being_read()) {
            // SAFETY: see `Boxed`; `&mut self` makes this the only reference.
            return unsafe { &mut *buffer }.truncate(length);
        }
        let mut text = self.take_text();
        text.truncate(length);
        text.shrink_to_fit();
        self.rebuild(
            StringEncoding::Raw,
            self.expire_at(),
            Some(Tail::of_long(text)),
        );
    }

    /// The readers of a string that is in a buffer.
    #[inline]
    pub(crate) fn text_readers(&self) -> Option<&Readers> {
        match self.boxed()? {
            // SAFETY: see `Boxed`.
            Boxed::Buffer(buffer) => Some(&unsafe { &*buffer }.readers),
            Boxed::Exact(_) => None,
        }
    }

    /// Moves a value that is not inline to a new entry. This one must then be dropped.
    pub(crate) fn take_value(&mut self) -> Option<Entry> {
        let tail = self.take_tail()?;
        Some(Entry::build(&self.parts(), tail, None))
    }

    /// Returns the entry under another name, without a copy of what it points to.
    pub(crate) fn renamed(mut self, key: &[u8]) -> Entry {
        debug_assert!(self.metadata().is_none());
        let (encoding, tail) = (self.encoding(), self.take_tail());
        let parts = Parts {
            key,
            encoding,
            ..self.parts()
        };
        Entry::build(&parts, tail.unwrap_or(self.inline_tail()), None)
    }

    /// Reallocates the entry with this tail, or with its present inline value if there is none.
    pub(super) fn rebuild(
        &mut self,
        encoding: StringEncoding,
        expire_at: Option<u64>,
        tail: Option<Tail<'static>>,
    ) {
        debug_assert!(self.metadata().is_none());
        let tail = tail.unwrap_or(self.inline_tail());
        let parts = Parts {
            value: &[],
            encoding,
            expire_at,
            ..self.parts()
        };
        let new = Entry::build(&parts, tail, None);
        *self = new;
    }

    /// Removes and returns what the entry points to, and leaves a dummy inline value; `None` if the value is
    /// inline.
    pub(super) fn take_tail(&mut self) -> Option<Tail<'static>> {
        // SAFETY: each was made by Box::into_raw in `build`, and is not reachable from the entry once the flags say so.
        let tail = unsafe {
            match self.boxed() {
                Some(Boxed::Exact(bytes)) => Tail::Exact(Box::from_raw(bytes)),
                Some(Boxed::Buffer(buffer)) => Tail::Buffer(Box::from_raw(buffer)),
                None if self.is_boxed_collection() => {
                    Tail::Collection(Box::from_raw(self.collection_pointer()))
                }
                None if let Some(value) = self.module_pointer() => {
                    Tail::Module(Box::from_raw(value))
                }
                None => Tail::Stub(Box::from_raw(self.stub_pointer()?)),
            }
        };
        // The bytes of the pointer become an inline value, so that the computed size still matches the
        // allocation.
        let value_length_at = self.fields().value_length_at;
        let flags = self.flags() & !STUB | StringEncoding::Raw as u8;
        self.write(FLAGS_AT, &[flags]);
        self.write(value_length_at, &(size_of::<usize>() as u16).to_ne_bytes());
        Some(tail)
    }
}
