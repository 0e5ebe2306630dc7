//! Reads the parts of RDB values: lengths, strings and numbers.

use std::borrow::Cow;

use coterie_base::working_memory::{PoolExhausted, Reservation};

use crate::{Dialect, lzf};

/// Maximum size of all elements of a value in the log, in bytes: a record can't be larger.
pub const BYTES_MAX: usize = 1 << 30;
/// Size of an element in a record besides its own bytes.
const ELEMENT_BYTES: usize = 40;
/// Further memory of a decoded element: its vectors, and its place in the search for duplicates.
const ELEMENT_MEMORY_BYTES: usize = 88;

/// Reason why a payload can't be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The footer is missing, or its checksum does not match.
    #[error("DUMP payload version or checksum are wrong")]
    Footer,
    /// The value is malformed.
    #[error("Bad data format")]
    Malformed,
    /// A collection has no elements.
    #[error("Bad data format")]
    Empty,
    /// The value or metadata of the key belongs to a module, which alone can read it.
    #[error(
        "Bad data format: the value or metadata of its key belongs to a module that is not supported"
    )]
    Module,
    /// The type was introduced later, or no server has it.
    #[error("Bad data format: unknown value type {0} ({1:?})")]
    UnknownType(u8, Dialect),
    /// The value would be too large, although its encoding is small.
    #[error("the value is too large for a write-ahead log record")]
    TooLarge,
    /// A compressed bitmap stands for this many bytes, which no string can have.
    #[error(
        "the compressed bitmap would become a string of {0} bytes, but values are limited to 1 GiB"
    )]
    BitmapTooLarge(u64),
}

/// Result of reading.
pub type Read<T> = Result<T, DecodeError>;

/// Reader for the remaining bytes, with a budget for the size of the decoded value.
pub struct Reader<'a> {
    bytes: &'a [u8],
    budget: usize,
    /// The memory of what was decoded, if that is reserved, or the refusal that has ended the reading.
    pub(crate) memory: Option<Result<Reservation, PoolExhausted>>,
}

enum Length {
    Plain(u64),
    /// A string with this encoding follows.
    Encoded(u8),
}

impl<'a> Reader<'a> {
    /// Creates a reader for a value that may take up to `budget` bytes in the log.
    pub fn new(bytes: &'a [u8], budget: usize) -> Self {
        Reader {
            bytes,
            budget,
            memory: None,
        }
    }

    /// Returns the bytes that have not been read.
    pub fn rest(&self) -> &'a [u8] {
        self.bytes
    }

    pub(crate) fn budget(&self) -> usize {
        self.budget
    }

    /// Deducts bytes from the budget. Has to be called before they are allocated.
    pub fn charge(&mut self, bytes: usize) -> Read<()> {
        let left = self.budget.checked_sub(bytes);
        self.budget = left.ok_or(DecodeError::TooLarge)?;
        self.reserve(bytes)
    }

    fn reserve(&mut self, bytes: usize) -> Read<()> {
        if let Some(Ok(memory)) = &mut self.memory
            && let Err(refusal) = memory.try_grow(bytes)
        {
            self.memory = Some(Err(refusal));
            return Err(DecodeError::TooLarge);
        }
        Ok(())
    }

    /// Deducts an element from the budget. `bytes` is its length, including its value.
    pub(crate) fn charge_element(&mut self, bytes: usize) -> Read<()> {
        self.reserve(ELEMENT_MEMORY_BYTES)?;
        self.charge(bytes.saturating_add(ELEMENT_BYTES))
    }

    /// Reads this many bytes.
    pub fn take(&mut self, count: usize) -> Read<&'a [u8]> {
        let (taken, rest) = (self.bytes.split_at_checked(count)).ok_or(DecodeError::Malformed)?;
        self.bytes = rest;
        Ok(taken)
    }

    /// Reads `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        let (taken, rest) = self
            .bytes
            .split_first_chunk()
            .ok_or(DecodeError::Malformed)?;
        self.bytes = rest;
        Ok(*taken)
    }

    /// Reads one byte.
    pub fn byte(&mut self) -> Read<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    fn length_or_encoding(&mut self) -> Read<Length> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(Length::Plain(match first >> 6 {
            0 => low.into(),
            1 => u64::from(low) << 8 | u64::from(self.byte()?),
            2 => match low {
                0 => u32::from_be_bytes(self.array()?).into(),
                1 => u64::from_be_bytes(self.array()?),
                _ => return Err(DecodeError::Malformed),
            },
            _ => return Ok(Length::Encoded(low)),
        }))
    }

    /// Reads a number.
    pub fn number(&mut self) -> Read<u64> {
        match self.length_or_encoding()? {
            Length::Plain(number) => Ok(number),
            Length::Encoded(_) => Err(DecodeError::Malformed),
        }
    }

    /// Reads the number of items that follow, each of at least one byte.
    pub fn count(&mut self) -> Read<usize> {
        let count = self.number()?;
        self.checked(count)
    }

    /// Checks that this many bytes remain.
    fn checked(&self, length: u64) -> Read<usize> {
        let length = usize::try_from(length).ok();
        let length = length.filter(|length| *length <= self.bytes.len());
        length.ok_or(DecodeError::Malformed)
    }

    /// Reads a string in any of its encodings.
    pub fn string(&mut self) -> Read<Cow<'a, [u8]>> {
        let number = match self.length_or_encoding()? {
            Length::Plain(length) => {
                let length = self.checked(length)?;
                return self.take(length).map(Cow::Borrowed);
            }
            Length::Encoded(0) => i8::from_le_bytes(self.array()?).into(),
            Length::Encoded(1) => i16::from_le_bytes(self.array()?).into(),
            Length::Encoded(2) => i32::from_le_bytes(self.array()?),
            Length::Encoded(3) => return self.compressed().map(Cow::Owned),
            Length::Encoded(_) => return Err(DecodeError::Malformed),
        };
        let text = itoa::Buffer::new().format(number).as_bytes().to_vec();
        Ok(Cow::Owned(text))
    }

    fn compressed(&mut self) -> Read<Vec<u8>> {
        let compressed = self.number()?;
        let length = self.number()?;
        let compressed = self.checked(compressed)?;
        let compressed = self.take(compressed)?;
        let length = usize::try_from(length).ok();
        let length_max = compressed.len().saturating_mul(lzf::GROWTH_MAX);
        let length = length.filter(|length| *length <= length_max);
        let length = length.ok_or(DecodeError::Malformed)?;
        self.charge(length)?;
        lzf::expand(compressed, length).ok_or(DecodeError::Malformed)
    }
}
