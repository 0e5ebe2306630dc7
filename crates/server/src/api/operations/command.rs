//! Builds commands, and takes their replies apart without copying values.

use std::str::FromStr;

use bytes::Bytes;
use coterie_protocol::{OwnedRequest, frame};

use super::Etag;
use crate::api::{ApiError, Caller, ErrorKind};

/// Appends an option, if it has a value.
pub fn push_option(command: &mut OwnedRequest, name: &str, value: Option<&[u8]>) {
    if let Some(value) = value {
        command.push(name.as_bytes());
        command.push(value);
    }
}

/// Appends a numeric option, if it has a value.
pub fn push_number(command: &mut OwnedRequest, name: &str, value: Option<u64>) {
    let mut digits = itoa::Buffer::new();
    push_option(command, name, value.map(|it| digits.format(it).as_bytes()));
}

pub async fn run(caller: &Caller, command: OwnedRequest) -> Result<Value, ApiError> {
    Ok(Value(caller.run(command).await?.bytes.into()))
}

/// A reply in RESP3, or one of its elements.
pub struct Value(Bytes);

impl Value {
    /// Returns `None` for a null.
    pub fn optional(self) -> Option<Value> {
        (!self.0.starts_with(b"_")).then_some(self)
    }

    /// Returns the content of a bulk string, or the digits of an integer.
    pub fn bytes(self) -> Result<Bytes, ApiError> {
        let token = frame::next_token(&mut &self.0[..]).filter(|it| matches!(it.kind, b'$' | b':'));
        Ok(self.0.slice_ref(token.ok_or_else(unexpected)?.content))
    }

    pub fn parse<T: FromStr>(self) -> Result<T, ApiError> {
        let bytes = self.bytes()?;
        String::from_utf8_lossy(&bytes)
            .parse()
            .map_err(|_| unexpected())
    }

    /// Returns whether a count is above zero.
    pub fn any(self) -> Result<bool, ApiError> {
        Ok(self.parse::<u64>()? > 0)
    }

    pub fn etag(self) -> Result<Etag, ApiError> {
        Etag::parse(&self.bytes()?).ok_or_else(unexpected)
    }

    pub fn array(self) -> Result<Vec<Value>, ApiError> {
        let elements = frame::elements(&self.0).ok_or_else(unexpected)?;
        Ok(Vec::from_iter(
            elements.iter().map(|it| Value(self.0.slice_ref(it))),
        ))
    }

    /// Returns the first elements of an array. A newer node may send more.
    pub fn tuple<const N: usize>(self) -> Result<[Value; N], ApiError> {
        let mut elements = self.array()?;
        elements.truncate(N);
        elements.try_into().map_err(|_| unexpected())
    }
}

fn unexpected() -> ApiError {
    let message = "The command was executed, but its reply has an unexpected form.";
    ApiError::new(ErrorKind::Internal, message)
}
