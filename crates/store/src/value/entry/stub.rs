//! Entries that are stubs: their conversion, and access to a loaded value.

use std::sync::Arc;

use coterie_disk::tier::Address;

use super::{Entry, Parts, Tail};
use crate::effect::Kind;
use crate::value::collection::{Form, Small};
use crate::value::stored::Value;
use crate::value::stub::{Stub, Summary};

// The unsafe code relies on these. Only its length tells a summary from a pointer.
const _: () = {
    const fn can_be_shared<T: Send + Sync>() {}
    can_be_shared::<Stub>();
    assert!(Summary::BYTES != size_of::<usize>());
};

impl Entry {
    /// Allocates a stub; the value of the parts is ignored.
    pub(crate) fn with_stub(parts: &Parts<'_>, stub: Stub) -> Self {
        Self::build(parts, Tail::of_stub(stub), None)
    }

    /// The stub, if it is not inline.
    #[inline]
    pub(crate) fn boxed_stub(&self) -> Option<&Stub> {
        // SAFETY: made by `Box::into_raw` in `build`; only `take_tail` gives it away, and clears the flags.
        self.stub_pointer().map(|stub| unsafe { &*stub })
    }

    /// The summary, if it is a stub.
    #[inline(always)]
    pub(crate) fn summary(&self) -> Option<Summary> {
        self.is_stub().then(|| self.summary_of_stub())
    }

    #[cold]
    fn summary_of_stub(&self) -> Summary {
        match self.boxed_stub() {
            Some(stub) => stub.summary,
            None => Summary::from_bytes(self.read(self.fields().value_at()))
                .expect("it was made from a summary"),
        }
    }

    /// Returns a clone of the stub.
    #[inline]
    pub(crate) fn stub(&self) -> Option<Stub> {
        let summary = self.summary()?;
        Some(
            self.boxed_stub()
                .map_or_else(|| Stub::of(summary), Stub::clone),
        )
    }

    pub(crate) fn loaded(&self) -> Option<&Value> {
        self.boxed_stub()?.loaded.as_ref()
    }

    /// The Zstandard frame of a value that is compressed in memory.
    pub fn compressed(&self) -> Option<&[u8]> {
        self.boxed_stub()?.compressed.as_deref()
    }

    /// Whether it is a stub that is not loaded, so that reading its value would panic.
    #[inline]
    pub fn is_cold(&self) -> bool {
        self.is_stub() && self.loaded().is_none()
    }

    /// Whether its value is lost.
    #[inline]
    pub fn is_damaged(&self) -> bool {
        self.is_stub() && self.cold_address().is_none() && self.compressed().is_none()
    }

    /// Address of the value on disk, whether it is loaded or not.
    pub fn cold_address(&self) -> Option<Address> {
        self.summary()?.address
    }

    /// The same, unless it is loaded.
    pub fn missing(&self) -> Option<Address> {
        self.cold_address().filter(|_| self.is_cold())
    }

    /// Length of a string, or the memory that a collection takes while it is resident. Reads no cold value.
    pub fn value_bytes(&self) -> usize {
        match (self.summary(), self.own_form()) {
            (Some(summary), _) => summary.value_bytes as usize,
            (_, Some(Form::Small(small))) => small.bytes(),
            (_, Some(Form::Object(collection))) if !self.has_siblings() => {
                collection.allocated_bytes() + self.cold_page_bytes()
            }
            _ if let Some(value) = self.own_module() => {
                value.allocated_bytes() + self.cold_page_bytes()
            }
            _ => self.value().len(),
        }
    }

    /// The part of [`Entry::value_bytes`] that is on disk.
    pub fn cold_value_bytes(&self) -> usize {
        match self.missing() {
            Some(_) => self.value_bytes(),
            None if self.is_stub() => 0,
            None => self.cold_page_bytes(),
        }
    }

    /// [`Entry::value`] of a stub.
    #[cold]
    pub(super) fn loaded_text(&self) -> &[u8] {
        match self.loaded() {
            Some(Value::Text(text)) => text,
            _ if self.stored_type() != Kind::String => &[],
            _ => panic!("a cold string was read before it was loaded"),
        }
    }

    /// The collection of a stub; `None` for a string.
    #[cold]
    pub(super) fn loaded_form(&self) -> Option<Form<'_>> {
        match self.loaded() {
            Some(Value::Packed(bytes)) => Some(Form::Small(Small::of(bytes))),
            Some(Value::Collection(collection)) => Some(Form::Object(collection)),
            _ if self.kind() == Kind::String => None,
            _ => panic!("a cold collection was read before it was loaded"),
        }
    }

    /// Replaces nothing but the value. Returns an entry with the former one.
    pub(super) fn replace_tail(&mut self, tail: Tail<'_>) -> Entry {
        let metadata = self.take_metadata();
        let new = Entry::build(&self.parts(), tail, metadata);
        std::mem::replace(self, new)
    }

    /// Replaces the value by a stub. Returns an entry with the former one.
    pub(crate) fn set_stub(&mut self, stub: Stub) -> Entry {
        self.replace_tail(Tail::of_stub(stub))
    }

    /// Changes the stub, if it is one.
    pub(crate) fn edit_stub(&mut self, edit: impl FnOnce(&mut Stub)) {
        if let Some(mut stub) = self.stub() {
            edit(&mut stub);
            self.set_stub(stub);
        }
    }

    /// Removes and returns the stub, and leaves an empty string.
    #[inline]
    pub(crate) fn take_stub(&mut self) -> Option<Stub> {
        let stub = self.stub()?;
        self.replace_tail(Tail::Inline(&[]));
        Some(stub)
    }

    /// Replaces the stub by its value.
    pub(crate) fn promote(&mut self, value: Value) {
        // The stub goes first, since it may share the collection.
        let only_polled = self.take_stub().and_then(|stub| stub.only_polled);
        match value {
            Value::Text(text) => self.replace_tail(Tail::of(&text)),
            Value::Packed(bytes) => self.replace_tail(Tail::Packed(&bytes)),
            Value::Module(value) => self.replace_tail(Tail::Module(Box::new(value))),
            Value::Collection(shared) => {
                let mut collection = Arc::try_unwrap(shared).unwrap_or_else(|it| it.duplicate());
                if let Some(versions) = only_polled {
                    collection.set_only_polled(versions);
                }
                self.replace_tail(Tail::Collection(Box::new(collection)))
            }
        };
    }
}
