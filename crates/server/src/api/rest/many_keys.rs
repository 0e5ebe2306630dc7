//! `/api/v1/keys`: lists keys, and reads or writes several at once.

use std::num::NonZeroU32;

use bytes::Bytes;
use hyper::body::Incoming;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::call::Call;
use super::input::{self, Bounded, ELEMENTS_MAX};
use super::{keys, output};
use crate::api::operations::{self, NewKey};
use crate::api::{ApiError, Response, body};

/// The number of keys that a page aims at by default.
const COUNT: u32 = 100;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys<T> {
    keys: Bounded<T>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Name {
    key: Option<String>,
    key_base64: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    ttl: Option<NonZeroU32>,
}

pub fn parse_names(json: &[u8]) -> Result<Vec<Bytes>, ApiError> {
    parse_each(json, |it: Name| {
        input::required("key", it.key, it.key_base64)
    })
}

pub fn parse_entries(json: &[u8]) -> Result<Vec<NewKey>, ApiError> {
    parse_each(json, |it: Entry| {
        Ok(NewKey {
            key: input::required("key", it.key, it.key_base64)?,
            value: input::required("value", it.value, it.value_base64)?,
            ttl_ms: it.ttl.map(input::milliseconds),
        })
    })
}

fn parse_each<F: DeserializeOwned, T>(
    json: &[u8],
    convert: fn(F) -> Result<T, ApiError>,
) -> Result<Vec<T>, ApiError> {
    let Keys::<&RawValue> { keys } = input::object(json)?;
    if keys.0.is_empty() {
        return Err(ApiError::invalid(
            "The field 'keys' needs at least one key.",
        ));
    }
    input::each("keys", keys, |json| {
        convert(input::object(json.get().as_bytes())?)
    })
}

pub async fn list(call: Call<'_>) -> Result<Response, ApiError> {
    let count = call
        .positive("count")?
        .map_or(COUNT, NonZeroU32::get)
        .min(ELEMENTS_MAX as u32);
    let (prefix, cursor) = (
        call.query.get("prefix").unwrap_or_default(),
        call.query.get("cursor"),
    );
    let (keys, cursor) =
        operations::list_keys(&call.caller, &prefix, count, cursor.as_deref()).await?;
    let size = keys.iter().map(|it| it.key.len()).sum();
    let render = move || {
        output::reply(size, |reply| {
            reply.objects("keys", &keys, |out, it| {
                out.bytes("key", &it.key);
                out.text("type", &it.kind);
                if let Some(time) = it.expires_at_ms {
                    out.number("expires_at", time);
                }
            });
            if let Some(cursor) = &cursor {
                reply.text("cursor", cursor);
            }
        })
    };
    Ok(body::convert(size, render).await)
}

pub async fn read(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    let (has_expiry, keys) = (call.flag("expiry")?, call.json(body, parse_names).await?);
    let stored = operations::get_keys(&call.caller, &keys, has_expiry).await?;
    let size = stored.iter().flatten().map(|it| it.value.len()).sum();
    let found = Vec::from_iter(keys.into_iter().zip(stored));
    let render = move || {
        output::reply(size, |reply| {
            reply.objects("keys", &found, |out, (key, stored)| {
                out.bytes("key", key);
                match stored {
                    Some(stored) => keys::write_stored(out, stored),
                    None => out.null("value"),
                }
            });
        })
    };
    Ok(body::convert(size, render).await)
}

pub async fn write(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    call.refuse_condition()?;
    let keys = call.json(body, parse_entries).await?;
    operations::put_keys(&call.caller, &keys).await?;
    Ok(output::reply(0, |reply| reply.text("status", "stored")))
}
