//! Owned values. Small ones are packed, and large ones are immutable trees that share what an edit leaves alone.

mod list;
mod map;
mod rope;

use std::sync::Arc;

use coterie_types::defragment::{Defragment, Defragmenter, Progress};

use crate::node::{Array, Layout, Node, Object, Text};
use crate::packed;
pub use list::{Leaf, List, Splice};
pub use map::{Map, MemberChanges};
pub use rope::Rope;

/// The size up to which a value is packed, and so the most that an edit copies of one. Unit tests get trees early.
const PACKED_BYTES_MAX: usize = if cfg!(test) { 48 } else { 4096 };

/// The two counters of an `Arc`.
pub const ARC_BYTES: usize = 2 * size_of::<usize>();

/// A value that is cloned in constant time.
#[derive(Clone)]
pub enum Owned {
    Packed(Arc<[u8]>),
    String(Arc<Rope>),
    Array(Arc<List>),
    Object(Arc<Map>),
}

impl Owned {
    /// Copies what is packed, and shares what is a tree.
    pub fn new(node: Node<'_>) -> Owned {
        let is_small = node.encoded_bytes_max() <= PACKED_BYTES_MAX;
        match node {
            Node::String(Text(Layout::Tree(rope))) => Owned::String(rope.clone()),
            Node::Array(Array(Layout::Tree(list))) => Owned::Array(list.clone()),
            Node::Object(Object(Layout::Tree(map))) => Owned::Object(map.clone()),
            Node::Array(Array(Layout::Packed(bytes)))
            | Node::Object(Object(Layout::Packed(bytes)))
                if is_small =>
            {
                Owned::Packed(bytes.into())
            }
            Node::String(Text(Layout::Packed(text))) if !is_small => {
                Owned::String(Arc::new(Rope::new(text)))
            }
            Node::Array(array) => Owned::Array(Arc::new(List::new(array.iter()))),
            Node::Object(object) => Owned::Object(Arc::new(Map::new(|| object.iter()))),
            _ => Owned::pack(node.encoded_bytes_max(), |out| node.encode(out)),
        }
    }

    fn pack(bytes: usize, write: impl FnOnce(&mut Vec<u8>)) -> Owned {
        let mut out = Vec::with_capacity(bytes + 2 * packed::HEADER_BYTES_MAX);
        write(&mut out);
        Owned::Packed(out.into())
    }

    #[inline]
    pub fn node(&self) -> Node<'_> {
        match self {
            Owned::Packed(encoding) => packed::read(encoding),
            Owned::String(rope) => Node::String(Text(Layout::Tree(rope))),
            Owned::Array(list) => Node::Array(Array(Layout::Tree(list))),
            Owned::Object(map) => Node::Object(Object(Layout::Tree(map))),
        }
    }

    pub fn allocated_bytes(&self) -> usize {
        ARC_BYTES + self.node().memory_bytes()
    }

    /// Packs a tree that has shrunk well below the size at which it was made.
    fn compacted(self) -> Owned {
        match self.node().encoded_bytes_max() {
            bytes if bytes > PACKED_BYTES_MAX / 2 => self,
            bytes => Owned::pack(bytes, |out| self.node().encode(out)),
        }
    }
}

impl Node<'_> {
    /// Returns the memory that it takes in its document, in constant time.
    pub(crate) fn memory_bytes(self) -> usize {
        match self {
            Node::String(Text(Layout::Tree(rope))) => size_of::<Rope>() + rope.allocated_bytes(),
            Node::Array(Array(Layout::Tree(list))) => size_of::<List>() + list.allocated_bytes(),
            Node::Object(Object(Layout::Tree(map))) => size_of::<Map>() + map.allocated_bytes(),
            _ => self.encoded_bytes_max(),
        }
    }
}

impl Text<'_> {
    /// Returns the string with more text at its end.
    pub(crate) fn appended(self, suffix: &[u8]) -> Owned {
        let length = self.len() + suffix.len();
        match self.0 {
            Layout::Packed(text) if length <= PACKED_BYTES_MAX => Owned::pack(length, |out| {
                packed::write_string_header(length, out);
                out.extend_from_slice(text);
                out.extend_from_slice(suffix);
            }),
            Layout::Packed(text) => Owned::String(Arc::new(Rope::new(text).appended(suffix))),
            Layout::Tree(rope) => Owned::String(Arc::new(rope.appended(suffix))),
        }
    }
}

impl Array<'_> {
    /// Returns the array after some splices, which must be in bounds, ascending and disjoint.
    pub(crate) fn spliced(self, splices: &[Splice<'_>]) -> Owned {
        if let Layout::Tree(list) = self.0 {
            return Owned::Array(Arc::new(list.spliced(splices))).compacted();
        }
        let elements = list::splice(self.iter(), 0..self.len(), splices, true);
        match elements.iter().map(|it| it.encoded_bytes_max()).sum() {
            bytes @ ..=PACKED_BYTES_MAX => {
                Owned::pack(bytes, |out| packed::write_array(elements, out))
            }
            _ => Owned::Array(Arc::new(List::new(elements))),
        }
    }
}

impl Object<'_> {
    /// Returns the object after some changes.
    pub(crate) fn changed(self, changes: &MemberChanges<'_>) -> Owned {
        if let Layout::Tree(map) = self.0 {
            return Owned::Object(Arc::new(map.changed(changes))).compacted();
        }
        let mut members = Vec::with_capacity(self.len() + changes.added.len());
        let mut changed = changes.changed.iter().peekable();
        for (position, (name, old)) in self.iter().enumerate() {
            let value = changed
                .next_if(|it| it.0 == position)
                .map_or(Some(old), |it| it.1);
            members.extend(value.map(|value| (name, value)));
        }
        members.extend(changes.added.iter().copied());
        let bytes = |(name, value): &(&[u8], Node<'_>)| {
            packed::string_bytes(name.len()) + value.encoded_bytes_max()
        };
        match members.iter().map(bytes).sum() {
            bytes @ ..=PACKED_BYTES_MAX => {
                Owned::pack(bytes, |out| packed::write_object(members, out))
            }
            _ => Owned::Object(Arc::new(Map::new(|| members.iter().copied()))),
        }
    }
}

impl Defragment for Owned {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match self {
            Owned::Packed(encoding) => encoding.defragment(defragmenter),
            Owned::String(rope) => rope.defragment(defragmenter),
            Owned::Array(list) => list.defragment(defragmenter),
            Owned::Object(map) => map.defragment(defragmenter),
        }
    }
}
