//! A long string: its original text, and a list of the pieces that were appended.

use std::borrow::Cow;
use std::sync::Arc;

use super::{ARC_BYTES, List, PACKED_BYTES_MAX, Splice};
use crate::node::{Elements, Node, Text, flat_text};
use crate::packed::HEADER_BYTES_MAX;

pub struct Rope {
    len: usize,
    original: Arc<[u8]>,
    /// Strings that are small enough to be packed. One may end inside a character.
    pieces: List,
}

impl Rope {
    pub fn new(text: &[u8]) -> Rope {
        Rope {
            len: text.len(),
            original: text.into(),
            pieces: List::new([]),
        }
    }

    /// Returns its length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn original(&self) -> &[u8] {
        &self.original
    }

    pub fn allocated_bytes(&self) -> usize {
        ARC_BYTES + self.original.len() + self.pieces.allocated_bytes()
    }

    pub fn appended(&self, suffix: &[u8]) -> Rope {
        let pieces = suffix
            .chunks(PACKED_BYTES_MAX - HEADER_BYTES_MAX)
            .map(|it| Node::String(Text::flat(it)));
        Rope {
            len: self.len + suffix.len(),
            original: self.original.clone(),
            pieces: self
                .pieces
                .spliced(&[Splice::new(self.pieces.len(), 0, pieces)]),
        }
    }

    pub fn to_bytes(&self) -> Cow<'_, [u8]> {
        if self.len == self.original.len() {
            return Cow::Borrowed(&self.original);
        }
        let mut text = Vec::with_capacity(self.len);
        text.extend_from_slice(&self.original);
        for piece in Elements::of(&self.pieces) {
            text.extend_from_slice(flat_text(piece));
        }
        Cow::Owned(text)
    }
}

coterie_types::defragment_fields!(Rope: original, pieces);
