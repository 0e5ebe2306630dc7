//! The little-endian fields of an encoded index.

/// Encoded data is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the vector index is damaged: {0}")]
pub struct DecodeError(pub(crate) &'static str);

pub(crate) fn ensure(holds: bool, otherwise: &'static str) -> Result<(), DecodeError> {
    if holds {
        Ok(())
    } else {
        Err(DecodeError(otherwise))
    }
}

pub(crate) struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    pub fn u8(&mut self, number: u8) {
        self.bytes(&[number]);
    }

    pub fn u32(&mut self, number: u32) {
        self.bytes(&number.to_le_bytes());
    }

    pub fn u64(&mut self, number: u64) {
        self.bytes(&number.to_le_bytes());
    }

    pub fn list(&mut self, numbers: &[u32]) {
        self.u32(numbers.len() as u32);
        numbers.iter().for_each(|&number| self.u32(number));
    }
}

pub(crate) struct Reader<'a>(pub &'a [u8]);

const TRUNCATED: DecodeError = DecodeError("it ends early");

impl<'a> Reader<'a> {
    pub fn bytes(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        self.0.split_off(..length).ok_or(TRUNCATED)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.bytes(N)?.try_into().map_err(|_| TRUNCATED)
    }

    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array().map(u8::from_le_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.array().map(u32::from_le_bytes)
    }

    pub fn u64(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_le_bytes)
    }

    pub fn list(&mut self) -> Result<Box<[u32]>, DecodeError> {
        let length = self.u32()? as usize;
        let numbers = self.bytes(length.saturating_mul(4))?.as_chunks().0;
        Ok(numbers.iter().copied().map(u32::from_le_bytes).collect())
    }

    /// Reads a position in `choices`.
    pub fn choice<T: Copy>(&mut self, choices: &[T]) -> Result<T, DecodeError> {
        let choice = choices.get(usize::from(self.u8()?));
        choice.copied().ok_or(DecodeError("a tag is unknown"))
    }
}
