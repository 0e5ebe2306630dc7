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

/// Executes commands atomically, and returns the array of their replies. The first error among them is returned as an error.
pub async fn transaction(caller: &Caller, commands: Vec<OwnedRequest>) -> Result<Value, ApiError> {
    let replies = caller.transaction(commands).await?.bytes;
    let elements = frame::elements(&replies).unwrap_or_default();
    elements.into_iter().try_for_each(ApiError::check)?;
    Ok(Value(replies.into()))
}

/// Executes commands one after the other, and returns the outcome of each.
pub async fn pipeline(
    caller: &Caller,
    commands: Vec<OwnedRequest>,
) -> Result<Vec<Result<Value, ApiError>>, ApiError> {
    let replies = caller.pipeline(commands).await?;
    let outcome =
        |bytes: &[u8]| ApiError::check(bytes).map(|()| Value(Bytes::copy_from_slice(bytes)));
    Ok(replies.iter().map(|it| outcome(it.bytes)).collect())
}

/// A reply in RESP3, or one of its elements.
pub struct Value(Bytes);

impl Value {
    /// Returns `None` for a null.
    pub fn optional(self) -> Option<Value> {
        (!self.0.starts_with(b"_")).then_some(self)
    }

    /// Returns the content of a string, or the digits of a number.
    pub fn bytes(self) -> Result<Bytes, ApiError> {
        let token = frame::next_token(&mut &self.0[..])
            .filter(|it| matches!(it.kind, b'$' | b'+' | b':' | b','));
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

    /// Reads a reply of `PEXPIRETIME`.
    pub fn time(self) -> Result<Option<u64>, ApiError> {
        Ok(self.parse::<i64>()?.try_into().ok())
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

    /// Returns the names and values of a map.
    pub fn pairs(&self) -> Result<Vec<(Bytes, Value)>, ApiError> {
        let mut rest = &self.0[..];
        let head = frame::next_token(&mut rest).filter(|it| it.kind == b'%');
        let mut next = || {
            let length = frame::length(rest).ok_or_else(unexpected)?;
            let element = rest.split_off(..length).ok_or_else(unexpected)?;
            Ok::<_, ApiError>(Value(self.0.slice_ref(element)))
        };
        let pair = |_| Ok((next()?.bytes()?, next()?));
        (0..head.ok_or_else(unexpected)?.number).map(pair).collect()
    }

    /// Returns the value that a map has under a name.
    pub fn field(&self, name: &str) -> Result<Value, ApiError> {
        let found = self.pairs()?.into_iter().find(|it| it.0 == name);
        found.map(|it| it.1).ok_or_else(unexpected)
    }

    /// Returns the first elements of an array. A newer node may send more.
    pub(crate) fn tuple<const N: usize>(self) -> Result<[Value; N], ApiError> {
        let mut elements = self.array()?;
        elements.truncate(N);
        elements.try_into().map_err(|_| unexpected())
    }
}

fn unexpected() -> ApiError {
    let message = "The command was executed, but its reply has an unexpected form.";
    ApiError::new(ErrorKind::Internal, message)
}
