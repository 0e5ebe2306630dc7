//! The memory of a long string.

use bytes::Bytes;

pub(super) enum Buffer {
    Growable(Vec<u8>),
    /// Nearly all of the request that brought it.
    Received(Bytes),
}

impl Buffer {
    /// Replaces the bytes if a new buffer would have the same size. Returns whether it would.
    pub fn overwrite(&mut self, new: &[u8]) -> bool {
        match self {
            Buffer::Growable(old) if old.len() == new.len() && old.capacity() == new.len() => {
                old.copy_from_slice(new);
                true
            }
            _ => false,
        }
    }

    pub fn bytes(&self) -> &[u8] {
        match self {
            Buffer::Growable(bytes) => bytes,
            Buffer::Received(bytes) => bytes,
        }
    }

    pub fn capacity(&self) -> usize {
        match self {
            Buffer::Growable(bytes) => bytes.capacity(),
            Buffer::Received(bytes) => bytes.len(),
        }
    }

    pub fn into_vec(self) -> Vec<u8> {
        match self {
            Buffer::Growable(bytes) => bytes,
            Buffer::Received(bytes) => bytes.into(),
        }
    }

    /// Overwrites the string from `offset` on and extends it as needed; a gap is filled with zeros.
    pub fn splice(&mut self, offset: usize, bytes: &[u8]) {
        let mut text = std::mem::replace(self, Buffer::Growable(Vec::new())).into_vec();
        let end = offset + bytes.len();
        text.resize(end.max(text.len()), 0);
        text[offset..end].copy_from_slice(bytes);
        *self = Buffer::Growable(text);
    }
}
