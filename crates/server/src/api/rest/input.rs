//! Reads JSON bodies. Bytes come as text in a field `name`, or encoded in `name_base64`.

use std::fmt;
use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::api::{ApiError, json_body};

/// Maximum number of operations in a batch, of keys in a request, and of arguments of a function.
pub const ELEMENTS_MAX: usize = 1000;

/// Parses an object. Serde alone would also fill a struct from an array.
pub fn object<'b, T: Deserialize<'b>>(json: &'b [u8]) -> Result<T, ApiError> {
    match json.trim_ascii_start().first() {
        Some(b'{') => json_body::parse(json),
        _ => json_body::parse::<IgnoredAny>(json)
            .and(Err(ApiError::invalid("A JSON object is expected."))),
    }
}

pub fn optional(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, ApiError> {
    let message = match (text, base64.map(|it| BASE64_STANDARD.decode(it))) {
        (text, None) => return Ok(text.map(Bytes::from)),
        (None, Some(Ok(bytes))) => return Ok(Some(bytes.into())),
        (None, Some(Err(error))) => format!("The field '{name}_base64' is not base64: {error}"),
        (Some(_), Some(_)) => format!("Give '{name}' or '{name}_base64', but not both."),
    };
    Err(ApiError::invalid(message))
}

pub fn required(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Bytes, ApiError> {
    optional(name, text, base64)?
        .ok_or_else(|| ApiError::invalid(format!("The field '{name}' is missing.")))
}

/// Parses the elements of the array in a field. An error names its element.
pub fn each<T>(
    name: &str,
    elements: Bounded<&RawValue>,
    parse: impl Fn(&RawValue) -> Result<T, ApiError>,
) -> Result<Vec<T>, ApiError> {
    let parse = |(index, json)| {
        parse(json)
            .map_err(|error| ApiError::invalid(format!("{name}[{index}]: {}", error.message)))
    };
    elements.0.into_iter().enumerate().map(parse).collect()
}

pub fn milliseconds(seconds: NonZeroU32) -> u64 {
    u64::from(seconds.get()) * 1000
}

/// An array that is refused as soon as it gets too long, since tiny elements take many times their size in memory.
#[derive(Default)]
pub struct Bounded<T>(pub Vec<T>);

impl<'b, T: Deserialize<'b>> Deserialize<'b> for Bounded<T> {
    fn deserialize<D: Deserializer<'b>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Bounded(Vec::new()))
    }
}

impl<'b, T: Deserialize<'b>> Visitor<'b> for Bounded<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'b>>(mut self, mut elements: A) -> Result<Self, A::Error> {
        while let Some(element) = elements.next_element()? {
            if self.0.len() == ELEMENTS_MAX {
                return Err(A::Error::custom(format!(
                    "an array has more than {ELEMENTS_MAX} elements"
                )));
            }
            self.0.push(element);
        }
        Ok(self)
    }
}
