//! Estimates the size of a collection's elements without reading them.

use super::{Form, HashView, ListView, SetView, SortedSetView, StreamView};

/// A view of a collection.
pub trait Weighed: Copy {
    /// Average memory of an element, in bytes. O(1).
    fn element_bytes(self) -> usize;
}

impl Weighed for Form<'_> {
    fn element_bytes(self) -> usize {
        let bytes = match self {
            Form::Small(small) => small.bytes(),
            Form::Object(collection) => {
                collection.content_bytes() + collection.blocks().map_or(0, |it| it.cold_bytes())
            }
        };
        bytes / self.len().max(1)
    }
}

impl Weighed for StreamView<'_> {
    fn element_bytes(self) -> usize {
        Form::Object(self.0).element_bytes()
    }
}

macro_rules! by_form {
    ($($view:ident),*) => {$(
        impl Weighed for $view<'_> {
            fn element_bytes(self) -> usize {
                self.0.element_bytes()
            }
        }
    )*};
}
by_form!(HashView, ListView, SetView, SortedSetView);
