//! `/api/v1/kv`: single keys.

use bytes::Bytes;
use hyper::body::Incoming;
use serde::Deserialize;

use super::accept::RAW;
use super::call::Call;
use super::output::{self, Object};
use super::{conditions, input};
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
    let (caller, key, is_raw) = (&call.caller, call.route.name.clone(), call.wants_raw());
    let stored = match call.flag("expiry")? {
        true if is_raw => {
            return Err(ApiError::invalid(
                "The parameter 'expiry' needs a reply in JSON.",
            ));
        }
        true => Box::pin(operations::get_key_with_expiry(caller, &key)).await?,
        false => operations::get_key(caller, &key).await?,
    };
    let Some(stored) = stored else {
        return Err(ApiError::new(
            ErrorKind::NotFound,
            "The key does not exist.",
        ));
    };
    let has_more = stored.context.is_some() || call.flag("expiry")?;
    let size =
        key.len() + stored.value.len() + stored.siblings.iter().map(Bytes::len).sum::<usize>();
    let render = move || match (Etag::of(&stored.value), is_raw) {
        (etag, true) => (etag, response::typed(RAW, stored.value)),
        (etag, false) => (etag, show(&key, &stored, size)),
    };
    let (etag, response) = body::convert(size, render).await;
    match has_more && !is_raw {
        // The ETag covers only the newest value, so a 304 could hide a conflict or a new expiry.
        true => Ok(conditions::tagged(response, etag)),
        false => conditions::of_read(call.headers, etag, response),
    }
}

fn show(key: &Bytes, stored: &Stored, size: usize) -> Response {
    output::reply(size, |reply| {
        reply.bytes("key", key);
        write_stored(reply, stored);
    })
}

pub fn write_stored(reply: &mut Object<'_>, stored: &Stored) {
    reply.bytes("value", &stored.value);
    if let Some(time) = stored.expires_at_ms {
        reply.number("expires_at", time);
    }
    if let Some(context) = &stored.context {
        reply.objects("siblings", &stored.siblings, |sibling, value| {
            sibling.bytes("value", value)
        });
        reply.text("context", context);
    }
}

pub async fn put(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    let context = call.query.get("context");
    let options = options(&call, context.as_deref()).await?;
    let value = call.value(body, parse_value).await?;
    let key = call.route.name;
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
    let options = options(&call, context.as_deref()).await?;
    let existed = operations::delete_key(&call.caller, key, options).await?;
    Ok(output::reply(key.len(), |reply| {
        reply.bytes("key", key);
        reply.text("status", "deleted");
        reply.boolean("existed", existed);
    }))
}

async fn options<'c>(call: &Call<'_>, context: Option<&'c [u8]>) -> Result<KeyWrite<'c>, ApiError> {
    Ok(KeyWrite {
        condition: call.condition(&call.route.name, None).await?,
        ttl_ms: call.ttl_ms()?,
        context,
    })
}
