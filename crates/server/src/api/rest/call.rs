//! An authenticated request, and the parameters that several endpoints read from it.

use std::borrow::Cow;
use std::num::NonZeroU32;
use std::sync::Arc;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderName};
use hyper::http::request::Parts;

use super::conditions::{self, Preconditions};
use super::route::Route;
use super::{accept, input};
use crate::api::json_body::{self, Parser};
use crate::api::operations::{self, Condition, Etag, Range, Stored};
use crate::api::query::Query;
use crate::api::{ApiError, Caller, Connection, body};

pub struct Call<'r> {
    pub caller: Caller,
    pub route: Route,
    pub headers: &'r HeaderMap,
    pub query: Query<'r>,
}

impl<'r> Call<'r> {
    pub fn authenticate(
        connection: &Arc<Connection>,
        head: &'r Parts,
        route: Route,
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
        body: &mut Incoming,
        parse: Parser<T>,
    ) -> Result<T, ApiError> {
        json_body::read(self.caller.connection(), self.headers, body, parse).await
    }

    /// Reads the value of a `PUT`: a field of a JSON body, or the whole of any other.
    pub async fn value(
        &self,
        body: &mut Incoming,
        field: Parser<Bytes>,
    ) -> Result<Bytes, ApiError> {
        let content_type = self
            .header(CONTENT_TYPE)
            .split([';', ','])
            .next()
            .unwrap_or_default();
        match content_type.trim().eq_ignore_ascii_case(accept::JSON) {
            true => self.json(body, field).await,
            false => body::read(self.caller.connection(), self.headers, body).await,
        }
    }

    pub(crate) fn wants_raw(&self) -> bool {
        self.headers.contains_key(ACCEPT) && accept::prefers_raw(self.header(ACCEPT))
    }

    fn header(&self, name: HeaderName) -> &str {
        self.headers
            .get(name)
            .and_then(|it| it.to_str().ok())
            .unwrap_or_default()
    }

    /// Returns the condition of a write to a key, or to the item that it has under a range key.
    pub async fn condition(
        &self,
        key: &[u8],
        range_key: Option<&[u8]>,
    ) -> Result<Condition, ApiError> {
        let preconditions = Preconditions::of(self.headers);
        match (self.query.parse("if_version")?, preconditions.condition()?) {
            (Some(version), _) if preconditions.is_empty() => Ok(Condition::Version(version)),
            (Some(_), _) => Err(conditions::several()),
            (None, Some(condition)) => Ok(condition),
            (None, None) => preconditions.pin(Box::pin(self.present_etag(key, range_key)).await?),
        }
    }

    async fn present_etag(
        &self,
        key: &[u8],
        range_key: Option<&[u8]>,
    ) -> Result<Option<Etag>, ApiError> {
        let Some(range_key) = range_key else {
            let Some(Stored { value, .. }) = operations::get_key(&self.caller, key).await? else {
                return Ok(None);
            };
            return Ok(Some(
                body::convert(value.len(), move || Etag::of(&value)).await,
            ));
        };
        Ok(operations::get_item(&self.caller, key, range_key)
            .await?
            .map(|it| it.etag))
    }

    /// Refuses a condition on a write that could not honor it.
    pub(crate) fn refuse_condition(&self) -> Result<(), ApiError> {
        match Preconditions::of(self.headers).is_empty() {
            true => Ok(()),
            false => Err(ApiError::invalid(
                "If-Match and If-None-Match apply only to a single key or item.",
            )),
        }
    }

    /// Reads a parameter that is true or false. Its name alone means true.
    pub fn flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.query.get(name).as_deref() {
            None | Some(b"false") => Ok(false),
            Some(b"" | b"true") => Ok(true),
            _ => Err(ApiError::invalid(format!(
                "The parameter '{name}' must be true or false."
            ))),
        }
    }

    pub fn ttl_ms(&self) -> Result<Option<u64>, ApiError> {
        Ok(self.positive("ttl")?.map(input::milliseconds))
    }

    pub fn positive(&self, name: &str) -> Result<Option<NonZeroU32>, ApiError> {
        self.query.parse(name).map_err(|_| {
            ApiError::invalid(format!(
                "The parameter '{name}' must be a positive 32-bit integer."
            ))
        })
    }

    pub fn selection(&self) -> Result<Selection<'_>, ApiError> {
        Ok(Selection {
            partition_key: &self.route.name,
            prefix: self.query.get("prefix"),
            from: self.query.get("from"),
            to: self.query.get("to"),
            reverse: self.flag("reverse")?,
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
