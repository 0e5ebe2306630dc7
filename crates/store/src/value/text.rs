//! The bytes of an element or value, which may be stored as a number.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// Length of the longest 64-bit integer as text.
const SPELLED_BYTES_MAX: usize = 20;

/// Bytes that are borrowed from a collection, or spelled out from a number in it. Dereferences to `[u8]`.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a>(Source<'a>);

#[derive(Clone, Copy, Debug)]
enum Source<'a> {
    Stored(&'a [u8]),
    Spelled(u8, [u8; SPELLED_BYTES_MAX]),
}

impl<'a> Text<'a> {
    #[inline]
    pub(crate) fn of_integer(number: i64) -> Self {
        Self::spelled(itoa::Buffer::new().format(number).as_bytes())
    }

    /// Copies at most [`SPELLED_BYTES_MAX`] bytes.
    #[inline]
    pub(crate) fn spelled(text: &[u8]) -> Self {
        let mut bytes = [0; SPELLED_BYTES_MAX];
        bytes[..text.len()].copy_from_slice(text);
        Text(Source::Spelled(text.len() as u8, bytes))
    }
}

impl Deref for Text<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Source::Stored(bytes) => bytes,
            Source::Spelled(length, bytes) => &bytes[..usize::from(*length)],
        }
    }
}

impl Default for Text<'_> {
    fn default() -> Self {
        Text(Source::Stored(&[]))
    }
}

impl<'a> From<&'a [u8]> for Text<'a> {
    #[inline]
    fn from(bytes: &'a [u8]) -> Self {
        Text(Source::Stored(bytes))
    }
}

impl<'a> From<Text<'a>> for Cow<'a, [u8]> {
    fn from(text: Text<'a>) -> Self {
        match text.0 {
            Source::Stored(bytes) => bytes.into(),
            Source::Spelled(..) => text.to_vec().into(),
        }
    }
}

impl PartialEq for Text<'_> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Text<'_> {}

impl Hash for Text<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}
