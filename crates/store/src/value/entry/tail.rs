//! Chooses where the value of an entry is kept.

use std::sync::Arc;

use coterie_base::allocator::size_class;

use super::INLINE_VALUE_BYTES_MAX;
use super::buffer::{Buffer, Memory};
use super::raw::{BOXED, MODULE, OBJECT, PACKED, STUB};
use crate::effect::StringEncoding;
use crate::value::collection::Collection;
use crate::value::module::Value;
use crate::value::stub::{Stub, Summary};

/// Values up to this length are always inline: a few bytes are not worth another wait for memory.
const SHORT_VALUE_BYTES_MAX: usize = 128;

/// The part of an entry after the key: the value or a pointer to it.
pub(super) enum Tail<'a> {
    Inline(&'a [u8]),
    Packed(&'a [u8]),
    /// Of 1 to 65,535 bytes.
    Exact(Box<[u8]>),
    Buffer(Box<Buffer>),
    Collection(Box<Collection>),
    /// Boxed, so that the pointer is as short as the others.
    Module(Box<Arc<dyn Value>>),
    /// A stub that is nothing but its summary.
    Summary([u8; Summary::BYTES]),
    Stub(Box<Stub>),
}

impl Tail<'_> {
    /// Copies a long text; a short one stays borrowed, to be stored inline.
    pub fn of(text: &[u8]) -> Tail<'_> {
        if text.len() > INLINE_VALUE_BYTES_MAX {
            Tail::of_long(text.to_vec())
        } else {
            Tail::Inline(text)
        }
    }

    pub(crate) fn of_long(text: Vec<u8>) -> Self {
        match u16::try_from(text.len()) {
            Ok(1..) if text.len() == text.capacity() => Tail::Exact(text.into()),
            _ => Tail::Buffer(Buffer::new(Memory::Growable(text))),
        }
    }

    pub(crate) fn of_stub(stub: Stub) -> Self {
        match stub.fits_inline() {
            true => Tail::Summary(stub.summary.to_bytes()),
            false => Tail::Stub(Box::new(stub)),
        }
    }

    /// Moves a value out of the entry if the bytes before it would push it into a much larger size class.
    #[inline]
    pub(crate) fn placed_after(self, bytes: usize) -> Self {
        let apart = |length| size_class(bytes + size_of::<usize>()) + size_class(length);
        match self {
            Tail::Inline(text)
                if text.len() > SHORT_VALUE_BYTES_MAX
                    && apart(text.len()) < size_class(bytes + text.len()) =>
            {
                Tail::Exact(text.into())
            }
            _ => self,
        }
    }

    pub fn flags(&self, encoding: StringEncoding) -> u8 {
        match self {
            Tail::Inline(_) => encoding as u8,
            Tail::Exact(_) | Tail::Buffer(_) => encoding as u8 | BOXED,
            Tail::Packed(_) => OBJECT | PACKED,
            Tail::Collection(_) => OBJECT,
            Tail::Module(_) => MODULE,
            Tail::Summary(_) | Tail::Stub(_) => STUB,
        }
    }

    /// The length that the entry stores.
    pub fn length(&self) -> u16 {
        match self {
            Tail::Inline(bytes) | Tail::Packed(bytes) => bytes.len() as u16,
            Tail::Exact(bytes) => {
                // The entry frees the bytes by this length, and takes 0 for a buffer.
                assert!((1..=usize::from(u16::MAX)).contains(&bytes.len()));
                bytes.len() as u16
            }
            Tail::Buffer(_) | Tail::Collection(_) | Tail::Module(_) => 0,
            Tail::Summary(bytes) => bytes.len() as u16,
            Tail::Stub(_) => size_of::<usize>() as u16,
        }
    }
}
