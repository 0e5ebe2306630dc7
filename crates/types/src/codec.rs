//! The numbers and strings of which values and edits are made: LEB128 varints, little-endian floats, and bytes behind their length.

use crate::{Malformed, Value};

/// Appends to an encoding.
pub trait Writer {
    fn put_number(&mut self, number: u64);
    fn put_double(&mut self, number: f64);
    fn put_bytes(&mut self, bytes: &[u8]);
}

impl Writer for Vec<u8> {
    #[inline]
    fn put_number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.push(number as u8);
    }

    #[inline]
    fn put_double(&mut self, number: f64) {
        self.extend_from_slice(&number.to_le_bytes());
    }

    #[inline]
    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_number(bytes.len() as u64);
        self.extend_from_slice(bytes);
    }
}

/// The unread rest of an encoding.
#[derive(Clone, Copy)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub fn byte(&mut self) -> Result<u8, Malformed> {
        self.0.split_off_first().copied().ok_or(Malformed)
    }

    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        self.0.split_off(..length).ok_or(Malformed)
    }

    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        self.take(N)?.try_into().map_err(|_| Malformed)
    }

    /// Reads a number, which must fit its type.
    #[inline]
    pub fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Malformed> {
        let number = match *self.0 {
            [byte @ ..0x80, ref rest @ ..] => {
                self.0 = rest;
                byte.into()
            }
            _ => self.long_number()?,
        };
        number.try_into().map_err(|_| Malformed)
    }

    fn long_number(&mut self) -> Result<u64, Malformed> {
        // With a length that is known, the loop is unrolled without bounds checks.
        let (number, length) = match self.0.first_chunk::<10>() {
            Some(longest) => leading_number(longest)?,
            None => leading_number(self.0)?,
        };
        self.0 = &self.0[length..];
        Ok(number)
    }

    #[inline]
    pub fn double(&mut self) -> Result<f64, Malformed> {
        self.array().map(f64::from_le_bytes)
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.number()?;
        self.take(length)
    }

    /// Completes a value by the slices that follow its head in [`Value::encode`].
    pub fn complete<T: Value>(mut self, mut head: T) -> Result<T, Malformed> {
        while !self.is_empty() {
            head.apply(self.bytes()?)?;
        }
        Ok(head)
    }
}

/// Returns the varint at the start of at most ten bytes, and its length.
#[inline(always)]
fn leading_number(bytes: &[u8]) -> Result<(u64, usize), Malformed> {
    let mut number = 0;
    for (index, &byte) in bytes.iter().enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * index);
        // The tenth byte has room for one bit.
        if byte < 0x80 && (index < 9 || byte <= 1) {
            return Ok((number, index + 1));
        }
    }
    Err(Malformed)
}
