//! `/api/v1/kv/{key}`: plain keys.

use bytes::Bytes;
use hyper::body::Incoming;
use serde::Deserialize;

use super::call::{Call, RAW};
use super::{conditions, input, output};
use crate::api::operations::{self, Etag, KeyWrite, Stored};
use crate::api::{ApiError, ErrorKind, Response, body, response};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Put {
    value: Option<String>,
    value_base64: Option<String>,
}

pub fn parse_value(json: &[u8]) -> Result<Bytes, ApiError> {
    let put: Put = input::object(json)?;
    input::required("value", put.value, put.value_base64)
}

pub async fn get(call: Call<'_>) -> Result<Response, ApiError> {
    let Some(stored) = operations::get_key(&call.caller, &call.route.name).await? else {
        return Err(ApiError::new(
            ErrorKind::NotFound,
            "The key does not exist.",
        ));
    };
    let (is_raw, has_siblings) = (call.wants_raw(), stored.context.is_some());
    let key = call.route.name.into_owned();
    let size =
        key.len() + stored.value.len() + stored.siblings.iter().map(Bytes::len).sum::<usize>();
    let render = move || match (Etag::of(&stored.value), is_raw) {
        (etag, true) => (etag, response::typed(RAW, stored.value)),
        (etag, false) => (etag, show(&key, &stored, size)),
    };
    let (etag, response) = body::convert(size, render).await;
    match has_siblings && !is_raw {
        // The ETag covers only the newest value, so a 304 could hide a conflict.
        true => Ok(conditions::tagged(response, etag)),
        false => conditions::of_read(call.headers, etag, response),
    }
}

fn show(key: &[u8], stored: &Stored, size: usize) -> Response {
    output::reply(size, |reply| {
        reply.bytes("key", key);
        reply.bytes("value", &stored.value);
        if let Some(context) = &stored.context {
            reply.objects("siblings", &stored.siblings, |sibling, value| {
                sibling.bytes("value", value)
            });
            reply.text("context", context);
        }
    })
}

pub async fn put(call: Call<'_>, body: Incoming) -> Result<Response, ApiError> {
    let context = call.query.get("context");
    let options = options(&call, context.as_deref())?;
    let value = call.value(body, parse_value).await?;
    let key = call.route.name.into_owned();
    let context = operations::put_key(&call.caller, &key, &value, options).await?;
    let size = key.len() + value.len();
    let render = move || {
        let response = output::reply(size, |reply| {
            reply.bytes("key", &key);
            reply.bytes("value", &value);
            reply.text("status", "stored");
            if let Some(context) = &context {
                reply.text("context", context);
            }
        });
        conditions::tagged(response, Etag::of(&value))
    };
    Ok(body::convert(size, render).await)
}

pub async fn delete(call: Call<'_>) -> Result<Response, ApiError> {
    let (key, context) = (&call.route.name, call.query.get("context"));
    let options = options(&call, context.as_deref())?;
    let existed = operations::delete_key(&call.caller, key, options).await?;
    Ok(output::reply(key.len(), |reply| {
        reply.bytes("key", key);
        reply.text("status", "deleted");
        reply.boolean("existed", existed);
    }))
}

fn options<'c>(call: &Call<'_>, context: Option<&'c [u8]>) -> Result<KeyWrite<'c>, ApiError> {
    Ok(KeyWrite {
        condition: call.condition()?,
        ttl_ms: call.ttl_ms()?,
        context,
    })
}
