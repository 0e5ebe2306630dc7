//! Numbers, which keep the difference between `1` and `1.0`.

use std::cmp::Ordering;

/// A finite number.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Number {
    Integer(i64),
    /// An integer above [`i64::MAX`].
    Unsigned(u64),
    /// A number that was written with a fraction or an exponent, or that fits no integer type.
    Float(f64),
}

impl Number {
    /// Reads a decimal number. Returns `None` if the text is none, or if the number is too large for a float.
    pub(crate) fn from_text(text: &str) -> Option<Number> {
        let integer = text
            .parse()
            .map(Number::Integer)
            .or_else(|_| text.parse().map(Number::Unsigned));
        let float = || {
            text.parse()
                .ok()
                .filter(|it: &f64| it.is_finite())
                .map(Number::Float)
        };
        integer.ok().or_else(float)
    }

    /// Returns the nearest `f64`.
    pub fn to_f64(self) -> f64 {
        match self {
            Number::Integer(number) => number as f64,
            Number::Unsigned(number) => number as f64,
            Number::Float(number) => number,
        }
    }

    /// Compares by value. An integer is rounded only if the other number is a float.
    pub(crate) fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(left), Number::Integer(right)) => Some(left.cmp(&right)),
            (Number::Unsigned(left), Number::Unsigned(right)) => Some(left.cmp(&right)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }

    /// Appends the shortest text that reads back as the same number.
    #[inline]
    pub(crate) fn print(self, out: &mut Vec<u8>) {
        let mut append = |text: &str| out.extend_from_slice(text.as_bytes());
        match self {
            Number::Integer(number) => append(itoa::Buffer::new().format(number)),
            Number::Unsigned(number) => append(itoa::Buffer::new().format(number)),
            Number::Float(number) => append(ryu::Buffer::new().format_finite(number)),
        }
    }
}
