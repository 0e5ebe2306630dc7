//! Access to entries that have a module value.

use std::sync::Arc;

use super::{Entry, Tail};
use crate::value::module::{Tag, Value, ValueType};
use crate::value::stored;

impl Entry {
    /// Returns the module value, if it is one.
    ///
    /// # Panics
    /// If that is on disk or compressed, and has not been loaded.
    #[inline]
    pub fn module(&self) -> Option<&Arc<dyn Value>> {
        self.own_module().or_else(|| {
            self.module_tag()?;
            match self.loaded() {
                Some(stored::Value::Module(value)) => Some(value),
                _ => panic!("a cold module value was read before it was loaded"),
            }
        })
    }

    /// Returns the type of a module value. Reads no cold value.
    #[inline]
    pub fn module_tag(&self) -> Option<Tag> {
        match self.own_module() {
            Some(value) => Some(value.data_type().tag()),
            None => match self.summary()?.value_type {
                ValueType::Module(tag) => Some(tag),
                ValueType::Core(_) => None,
            },
        }
    }

    /// The module value that the entry points to; `None` for a stub.
    #[inline]
    pub(crate) fn own_module(&self) -> Option<&Arc<dyn Value>> {
        // SAFETY: made by `Box::into_raw` in `build`; only `take_tail` gives it away, and clears the flags.
        self.module_pointer().map(|value| unsafe { &*value })
    }

    /// Mutable access to it. The caller must update the memory account.
    pub(crate) fn module_mut(&mut self) -> Option<&mut Arc<dyn Value>> {
        // SAFETY: as in `own_module`; `&mut self` makes this the only reference.
        self.module_pointer().map(|value| unsafe { &mut *value })
    }

    /// Replaces nothing but the value.
    pub(crate) fn set_module(&mut self, value: Arc<dyn Value>) {
        self.replace_tail(Tail::Module(Box::new(value)));
    }

    /// Removes and returns that value, and leaves an empty string.
    pub(crate) fn take_module(&mut self) -> Option<Arc<dyn Value>> {
        let value = self.own_module()?.clone();
        self.replace_tail(Tail::Inline(&[]));
        Some(value)
    }
}
