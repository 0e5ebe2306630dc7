//! The memory of a long string.

use std::ops::Range;

use bytes::Bytes;
use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};

use crate::value::snapshot::{Readers, Unread};

pub(super) struct Buffer {
    memory: Memory,
    pub readers: Readers,
}

pub(super) enum Memory {
    Growable(Vec<u8>),
    /// Nearly all of the request that brought it.
    Received(Bytes),
}

impl Buffer {
    pub fn new(memory: Memory) -> Box<Self> {
        let readers = Readers::default();
        Box::new(Buffer { memory, readers })
    }

    /// Replaces the bytes if a new buffer would have the same size, and no reader needs them. Returns whether it did.
    pub fn overwrite(&mut self, new: &[u8]) -> bool {
        match &mut self.memory {
            _ if self.readers.is_any() => false,
            Memory::Growable(old) if old.len() == new.len() && old.capacity() == new.len() => {
                old.copy_from_slice(new);
                true
            }
            _ => false,
        }
    }

    pub fn bytes(&self) -> &[u8] {
        match &self.memory {
            Memory::Growable(bytes) => bytes,
            Memory::Received(bytes) => bytes,
        }
    }

    pub fn capacity(&self) -> usize {
        match &self.memory {
            Memory::Growable(bytes) => bytes.capacity(),
            Memory::Received(bytes) => bytes.len(),
        }
    }

    pub fn into_vec(mut self) -> Vec<u8> {
        self.take()
    }

    fn take(&mut self) -> Vec<u8> {
        match std::mem::replace(&mut self.memory, Memory::Growable(Vec::new())) {
            Memory::Growable(bytes) => bytes,
            Memory::Received(bytes) => bytes.into(),
        }
    }

    /// Overwrites the string from `offset` on and extends it as needed; a gap is filled with zeros.
    pub fn splice(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.edit(offset..end, |text| {
            text.resize(end.max(text.len()), 0);
            text[offset..end].copy_from_slice(bytes);
        });
    }

    pub fn truncate(&mut self, length: usize) {
        self.edit(length..usize::MAX, |text| {
            text.truncate(length);
            text.shrink_to_fit();
        });
    }

    fn edit(&mut self, changed: Range<usize>, change: impl FnOnce(&mut Vec<u8>)) {
        let mut text = self.take();
        self.readers.before_change(|unread, bytes_max| {
            if let Unread::Text(unread) = unread {
                unread.save(&text, changed.clone(), bytes_max);
            }
        });
        change(&mut text);
        self.memory = Memory::Growable(text);
    }
}

impl Defragment for Buffer {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match &mut self.memory {
            Memory::Growable(bytes) => bytes.defragment(defragmenter),
            Memory::Received(_) => Ok(()),
        }
    }
}
