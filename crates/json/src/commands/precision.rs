//! The option `FPHA` of `JSON.SET`, which rounds arrays of numbers to a floating-point type.

use super::Error;
use crate::DOCUMENT_BYTES_MAX;
use crate::node::Node;
use crate::number::Number;
use crate::packed::{self, Open};

/// A binary floating-point type.
#[derive(Clone, Copy)]
pub struct Precision {
    name: &'static str,
    name_in_errors: &'static str,
    fraction_bits: i32,
    exponent_max: i32,
}

const PRECISIONS: [Precision; 4] = [
    Precision {
        name: "FP16",
        name_in_errors: "F16",
        fraction_bits: 10,
        exponent_max: 15,
    },
    Precision {
        name: "BF16",
        name_in_errors: "BF16",
        fraction_bits: 7,
        exponent_max: 127,
    },
    Precision {
        name: "FP32",
        name_in_errors: "F32",
        fraction_bits: 23,
        exponent_max: 127,
    },
    Precision {
        name: "FP64",
        name_in_errors: "F64",
        fraction_bits: 52,
        exponent_max: 1023,
    },
];

fn exponent(number: f64) -> i32 {
    (number.abs().to_bits() >> 52) as i32 - 1023
}

impl Precision {
    pub fn named(name: &[u8]) -> Result<Precision, Error> {
        let is_named = |it: &Precision| name.eq_ignore_ascii_case(it.name.as_bytes());
        PRECISIONS
            .into_iter()
            .find(is_named)
            .ok_or(Error::UnknownPrecision)
    }

    /// Returns the nearest number of this type.
    fn round(self, number: f64) -> Result<f64, Error> {
        if self.fraction_bits == 52 {
            return Ok(number);
        }
        let last_place = exponent(number).max(1 - self.exponent_max) - self.fraction_bits;
        let unit = f64::from_bits(((last_place + 1023) as u64) << 52);
        let rounded = (number / unit).round_ties_even() * unit;
        (exponent(rounded) <= self.exponent_max)
            .then_some(rounded)
            .ok_or(Error::OutOfRange(self.name_in_errors))
    }

    /// Returns the encoding of a value in which each array of numbers is rounded.
    pub(crate) fn round_arrays(self, value: Node<'_>) -> Result<Vec<u8>, Error> {
        let mut out = Vec::with_capacity(value.encoded_bytes_max());
        self.encode(value, &mut out)?;
        // Small integers grow when they become floats.
        (out.len() <= DOCUMENT_BYTES_MAX)
            .then_some(out)
            .ok_or(Error::TooLarge)
    }

    fn encode(self, value: Node<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        match value {
            Node::Array(array) => {
                let (open, is_rounded) = (
                    Open::new(out),
                    array.iter().all(|it| it.as_number().is_some()),
                );
                for element in array.iter() {
                    match element.as_f64().filter(|_| is_rounded) {
                        Some(number) => {
                            packed::write_number(Number::Float(self.round(number)?), out)
                        }
                        None => self.encode(element, out)?,
                    }
                }
                open.close_array(array.len(), out);
            }
            Node::Object(object) => {
                let open = Open::new(out);
                for (name, value) in object.iter() {
                    packed::write_string(name, out);
                    self.encode(value, out)?;
                }
                open.close_object(object.len(), out);
            }
            scalar => scalar.encode(out),
        }
        Ok(())
    }
}
