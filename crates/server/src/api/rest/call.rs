//! An authenticated request, and the parameters that several endpoints read from it.

use std::borrow::Cow;
use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderName};
use hyper::http::request::Parts;

use super::route::Route;
use super::{conditions, input};
use crate::api::operations::{Condition, Range};
use crate::api::query::Query;
use crate::api::{ApiError, Caller, Connection, body};

pub const RAW: &str = "application/octet-stream";

type Parser<T> = fn(&[u8]) -> Result<T, ApiError>;

pub struct Call<'r> {
    pub caller: Caller,
    pub route: Route<'r>,
    pub headers: &'r HeaderMap,
    pub query: Query<'r>,
}

impl<'r> Call<'r> {
    pub fn authenticate(
        connection: &Arc<Connection>,
        head: &'r Parts,
        route: Route<'r>,
    ) -> Result<Self, ApiError> {
        let (headers, query) = (&head.headers, Query::of(&head.uri));
        let mut caller = Caller::authenticate(connection, headers, &head.uri)?;
        caller.configure(&query)?;
        Ok(Call {
            caller,
            route,
            headers,
            query,
        })
    }

    /// Reads a JSON body, whatever its declared type.
    pub async fn json<T: Send + 'static>(
        &self,
        body: Incoming,
        parse: Parser<T>,
    ) -> Result<T, ApiError> {
        let bytes = body::read(self.caller.connection(), self.headers, body).await?;
        body::convert(bytes.len(), move || parse(&bytes)).await
    }

    /// Reads the value of a `PUT`: a field of a JSON body, or the whole of any other.
    pub async fn value(&self, body: Incoming, field: Parser<Bytes>) -> Result<Bytes, ApiError> {
        match self.names_first(CONTENT_TYPE, "application/json") {
            true => self.json(body, field).await,
            false => body::read(self.caller.connection(), self.headers, body).await,
        }
    }

    pub fn wants_raw(&self) -> bool {
        self.names_first(ACCEPT, RAW)
    }

    fn names_first(&self, header: HeaderName, media_type: &str) -> bool {
        let value = self.headers.get(header).map(|it| it.as_bytes());
        let first = value.and_then(|it| it.split(|byte| matches!(byte, b';' | b',')).next());
        first.is_some_and(|it| it.trim_ascii().eq_ignore_ascii_case(media_type.as_bytes()))
    }

    pub fn condition(&self) -> Result<Condition, ApiError> {
        conditions::of_write(self.headers, self.query.parse("if_version")?)
    }

    /// Refuses a condition on a write that could not honor it.
    pub fn refuse_condition(&self) -> Result<(), ApiError> {
        match self.condition()? {
            Condition::Always => Ok(()),
            _ => Err(ApiError::invalid(
                "If-Match and If-None-Match apply only to a single key or item.",
            )),
        }
    }

    pub fn ttl_ms(&self) -> Result<Option<u64>, ApiError> {
        Ok(self.positive("ttl")?.map(input::milliseconds))
    }

    fn positive(&self, name: &str) -> Result<Option<NonZeroU32>, ApiError> {
        self.query.parse(name).map_err(|_| {
            ApiError::invalid(format!(
                "The parameter '{name}' must be a positive 32-bit integer."
            ))
        })
    }

    pub fn selection(&self) -> Result<Selection<'_>, ApiError> {
        let reverse = match self.query.get("reverse").as_deref() {
            None | Some(b"false") => false,
            Some(b"" | b"true") => true,
            _ => {
                return Err(ApiError::invalid(
                    "The parameter 'reverse' must be true or false.",
                ));
            }
        };
        Ok(Selection {
            partition_key: &self.route.name,
            prefix: self.query.get("prefix"),
            from: self.query.get("from"),
            to: self.query.get("to"),
            reverse,
            limit: self.positive("limit")?.map(NonZeroU32::get),
        })
    }
}

/// The decoded parameters that a [`Range`] borrows.
pub struct Selection<'r> {
    partition_key: &'r [u8],
    prefix: Option<Cow<'r, [u8]>>,
    from: Option<Cow<'r, [u8]>>,
    to: Option<Cow<'r, [u8]>>,
    reverse: bool,
    pub limit: Option<u32>,
}

impl Selection<'_> {
    pub fn range(&self) -> Range<'_> {
        Range {
            partition_key: self.partition_key,
            prefix: self.prefix.as_deref(),
            from: self.from.as_deref(),
            to: self.to.as_deref(),
            reverse: self.reverse,
        }
    }
}
