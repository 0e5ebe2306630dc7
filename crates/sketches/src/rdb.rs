//! Reads the fields of a value as RedisBloom has saved them.

use coterie_types::{Malformed, RdbField};

use crate::sketch::require;

/// The unread fields.
pub struct Fields<'a>(pub &'a [RdbField<'a>]);

impl<'a> Fields<'a> {
    /// Reads a number, which must fit its type.
    pub fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Malformed> {
        match self.0.split_off_first() {
            Some(RdbField::Unsigned(number)) => narrow(*number),
            _ => Err(Malformed),
        }
    }

    pub fn double(&mut self) -> Result<f64, Malformed> {
        match self.0.split_off_first() {
            Some(RdbField::Double(number)) => Ok(*number),
            _ => Err(Malformed),
        }
    }

    pub fn text(&mut self) -> Result<&'a [u8], Malformed> {
        match self.0.split_off_first() {
            Some(RdbField::Text(text)) => Ok(text),
            _ => Err(Malformed),
        }
    }

    pub(crate) fn text_of_length(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let text = self.text()?;
        require(text.len() == length).map(|()| text)
    }
}

pub fn narrow<T: TryFrom<u64>>(number: u64) -> Result<T, Malformed> {
    number.try_into().map_err(|_| Malformed)
}
