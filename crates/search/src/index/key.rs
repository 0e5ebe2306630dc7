//! The bytes of a term or a stem. Most are short and stored inline, so that comparing them follows no pointer.

use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

use coterie_base::allocator::defragment::Defragmenter;

/// With their length and the variant, these fill three words.
const INLINE_BYTES_MAX: usize = 22;

/// The length alone decides the variant, so that equal bytes make equal keys.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Key {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Shared(Arc<[u8]>),
}

impl Key {
    pub fn new(bytes: &[u8]) -> Key {
        if bytes.len() > INLINE_BYTES_MAX {
            return Key::Shared(bytes.into());
        }
        let mut inline = [0; INLINE_BYTES_MAX];
        inline[..bytes.len()].copy_from_slice(bytes);
        Key::Inline(bytes.len() as u8, inline)
    }

    /// Returns the size of its allocation, which includes two reference counts.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Key::Inline(..) => 0,
            Key::Shared(bytes) => 2 * size_of::<usize>() + bytes.len(),
        }
    }

    /// Returns whether it lies in a sparse slab. The caller then replaces all of its clones.
    pub(crate) fn should_move(&self, defragmenter: &mut Defragmenter) -> bool {
        matches!(self, Key::Shared(bytes) if defragmenter.should_move_shared(bytes))
    }
}

impl Deref for Key {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Key::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Key::Shared(bytes) => bytes,
        }
    }
}

impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Key) -> Ordering {
        // Most keys differ in their first bytes, which compare as one number. Padding with zeros keeps their order.
        let head = |key: &Key| match key {
            Key::Inline(_, bytes) => bytes.first_chunk().copied().map(u64::from_be_bytes),
            Key::Shared(bytes) => bytes.first_chunk().copied().map(u64::from_be_bytes),
        };
        (head(self).cmp(&head(other))).then_with(|| (**self).cmp(other))
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

// Only the dictionary knows all clones of a key, so it moves them itself.
coterie_base::defragment_fields!(Key);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Zeros look like padding, and a common beginning leaves the decision to the later bytes.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let end = prop::collection::vec(prop::sample::select(&[0, 1, 255][..]), 0..4);
        (0..INLINE_BYTES_MAX + 2, end).prop_map(|(zeros, end)| [vec![0; zeros], end].concat())
    }

    proptest! {
        #[test]
        fn keys_compare_as_their_bytes_do(all in prop::collection::vec(bytes(), 20)) {
            for (left, right) in all.iter().flat_map(|left| all.iter().map(move |it| (left, it))) {
                assert_eq!(*Key::new(left), **left);
                assert_eq!(Key::new(left).cmp(&Key::new(right)), left.cmp(right));
                assert_eq!(Key::new(left) == Key::new(right), left == right);
            }
        }
    }
}
