//! A long string that has been appended to, as a list of its pieces.

use super::{List, Splice};
use crate::node::{Elements, Node, Text, flat_text};

pub struct Rope {
    len: usize,
    pieces: List,
}

impl Rope {
    pub fn new(text: &[u8]) -> Rope {
        Rope {
            len: text.len(),
            pieces: List::new([Node::String(Text::flat(text))]),
        }
    }

    /// Returns its length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn allocated_bytes(&self) -> usize {
        self.pieces.allocated_bytes()
    }

    pub fn appended(&self, suffix: &[u8]) -> Rope {
        let piece = (!suffix.is_empty()).then_some(Node::String(Text::flat(suffix)));
        Rope {
            len: self.len + suffix.len(),
            pieces: self
                .pieces
                .spliced(&[Splice::new(self.pieces.len(), 0, piece)]),
        }
    }

    pub fn concatenated(&self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.len);
        for piece in Elements::of(&self.pieces) {
            text.extend_from_slice(flat_text(piece));
        }
        text
    }
}
