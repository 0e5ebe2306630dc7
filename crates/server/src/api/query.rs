//! Decodes the segments of a path and the parameters of a query, which may hold any bytes.

use std::borrow::Cow;
use std::fmt::Display;
use std::str::FromStr;

use hyper::Uri;
use percent_encoding::percent_decode_str;

use super::ApiError;

/// A name, and its value if there is an `=`.
type Pair<'u> = (Cow<'u, [u8]>, Option<Cow<'u, [u8]>>);

/// Decodes one segment of a path.
pub fn segment(text: &str) -> Cow<'_, [u8]> {
    percent_decode_str(text).into()
}

/// The parameters of a request.
#[derive(Clone, Copy)]
pub struct Query<'u>(&'u str);

impl<'u> Query<'u> {
    pub fn of(uri: &'u Uri) -> Self {
        Query(uri.query().unwrap_or_default())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn pairs(&self) -> impl Iterator<Item = Pair<'u>> + use<'u> {
        let pairs = self.0.split('&').filter(|pair| !pair.is_empty());
        pairs.map(|pair| match pair.split_once('=') {
            Some((name, value)) => (decode(name), Some(decode(value))),
            None => (decode(pair), None),
        })
    }

    /// Returns the first value of a parameter, which is empty without an `=`.
    pub fn get(&self, name: &str) -> Option<Cow<'u, [u8]>> {
        let (_, value) = self.pairs().find(|(it, _)| **it == *name.as_bytes())?;
        Some(value.unwrap_or_default())
    }

    pub fn parse<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let parsed = self
            .get(name)
            .map(|it| String::from_utf8_lossy(&it).parse::<T>());
        parsed.transpose().map_err(|error| {
            ApiError::invalid(format!("The parameter '{name}' is not valid: {error}."))
        })
    }
}

fn decode(text: &str) -> Cow<'_, [u8]> {
    match text.contains('+') {
        true => Cow::Owned(segment(&text.replace('+', " ")).into_owned()),
        false => segment(text),
    }
}
