//! `/items`: single items and ranges.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use coterie_protocol::Version;
use hyper::body::Incoming;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::accept::RAW;
use super::call::Call;
use super::output::{self, Object};
use super::{conditions, input};
use crate::api::json::Encoding;
use crate::api::operations::{self, Item, Page, Target};
use crate::api::{ApiError, ErrorKind, Response, body, json_body, response};

/// Approximate size of an item in JSON, without its keys and its message.
const ITEM_BYTES: usize = 200;

/// Each item of a page repeats the partition key. Pages are shortened to keep those copies below this size.
const REPEATED_BYTES_MAX: usize = 4 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Post {
    partition_key: Option<String>,
    partition_key_base64: Option<String>,
    range_key: Option<String>,
    range_key_base64: Option<String>,
    message: Option<String>,
    message_text: Option<String>,
    message_base64: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Put {
    message: Option<String>,
    message_text: Option<String>,
    message_base64: Option<String>,
}

/// Returns the partition key, the range key and the message.
pub fn parse_item(json: &[u8]) -> Result<[Bytes; 3], ApiError> {
    let it: Post = input::object(json)?;
    Ok([
        input::required("partition_key", it.partition_key, it.partition_key_base64)?,
        input::optional("range_key", it.range_key, it.range_key_base64)?.unwrap_or_default(),
        message(it.message, it.message_text, it.message_base64)?,
    ])
}

pub fn parse_message(json: &[u8]) -> Result<Bytes, ApiError> {
    let put: Put = input::object(json)?;
    message(put.message, put.message_text, put.message_base64)
}

/// Returns the message of a request. `message` alone is text. Beside another field it comes from a reply, where it is base64.
pub fn message(
    message: Option<String>,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Bytes, ApiError> {
    match (message, input::optional("message", text, base64)?) {
        (message, None) => input::required("message", message, None),
        (Some(echo), Some(bytes)) if echo != BASE64_STANDARD.encode(&bytes) => {
            Err(ApiError::invalid(
                "The field 'message' differs from 'message_text' or 'message_base64'. Give one, but not both.",
            ))
        }
        (_, Some(bytes)) => Ok(bytes),
    }
}

pub async fn get(call: Call<'_>) -> Result<Response, ApiError> {
    let (partition_key, range_key) = (&call.route.name, &call.route.range_key);
    let Some(item) = operations::get_item(&call.caller, partition_key, range_key).await? else {
        return Err(ApiError::new(
            ErrorKind::NotFound,
            "The item does not exist.",
        ));
    };
    let etag = item.etag;
    let response = match call.wants_raw() {
        true => response::typed(RAW, item.value),
        false => show(partition_key, vec![item], None).await,
    };
    conditions::of_read(call.headers, etag, response)
}

pub async fn post(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    let [partition_key, range_key, message] = call.json(body, parse_item).await?;
    store(&call, &partition_key, &range_key, message).await
}

pub async fn put(call: Call<'_>, body: &mut Incoming) -> Result<Response, ApiError> {
    let message = call.value(body, parse_message).await?;
    store(&call, &call.route.name, &call.route.range_key, message).await
}

async fn store(
    call: &Call<'_>,
    partition_key: &Bytes,
    range_key: &[u8],
    message: Bytes,
) -> Result<Response, ApiError> {
    let target = Target {
        partition_key,
        range_key,
        condition: call.condition(partition_key, Some(range_key)).await?,
    };
    let item = operations::put_item(&call.caller, target, message, call.ttl_ms()?).await?;
    let etag = item.etag;
    let response = show(partition_key, vec![item], None).await;
    Ok(conditions::tagged(response, etag))
}

pub async fn delete(call: Call<'_>) -> Result<Response, ApiError> {
    let (partition_key, range_key) = (&call.route.name, &call.route.range_key);
    let target = Target {
        partition_key,
        range_key,
        condition: call.condition(partition_key, Some(range_key)).await?,
    };
    let existed = operations::delete_item(&call.caller, target).await?;
    let deleted = existed.then_some(());
    Ok(output::success(0, |reply| {
        reply.objects("success", deleted.as_slice(), |out, ()| {
            write_keys(out, partition_key, range_key);
            out.text("status", "Deleted");
        });
    }))
}

pub async fn range(call: Call<'_>) -> Result<Response, ApiError> {
    let (selection, cursor) = (call.selection()?, call.query.get("cursor"));
    let fitting = (REPEATED_BYTES_MAX / (call.route.name.len() + 1)) as u32;
    let limit = selection.limit.map(|limit| limit.min(fitting));
    let Page { items, cursor } =
        operations::range(&call.caller, selection.range(), limit, cursor.as_deref()).await?;
    Ok(show(&call.route.name, items, cursor).await)
}

async fn show(partition_key: &Bytes, items: Vec<Item>, cursor: Option<String>) -> Response {
    let partition_key = partition_key.clone();
    let own: usize = items
        .iter()
        .map(|it| it.range_key.len() + 3 * it.value.len())
        .sum();
    let size = own + items.len() * (ITEM_BYTES + partition_key.len());
    let render = move || {
        output::success(size, |reply| {
            reply.objects("success", &items, |out, item| {
                write_item(out, &partition_key, item)
            });
            if let Some(cursor) = &cursor {
                reply.text("cursor", cursor);
            }
        })
    };
    body::convert(size, render).await
}

fn write_keys(out: &mut Object<'_>, partition_key: &Bytes, range_key: &Bytes) {
    out.bytes("partition_key", partition_key);
    match range_key[..] {
        [] => out.null("range_key"),
        _ => out.bytes("range_key", range_key),
    }
}

fn write_item(out: &mut Object<'_>, partition_key: &Bytes, item: &Item) {
    write_keys(out, partition_key, &item.range_key);
    out.value("message", Encoding::Base64, &item.value);
    if str::from_utf8(&item.value).is_err() {
        out.value("message_base64", Encoding::Base64, &item.value);
    } else {
        out.value("message_text", Encoding::Text, &item.value);
        if json_body::parse::<IgnoredAny>(&item.value).is_ok() {
            out.value("value", Encoding::Verbatim, &item.value);
        }
    }
    out.text("status", "Active");
    out.text("etag", &item.etag.to_string());
    // JavaScript would round a number of this size.
    out.text("version", itoa::Buffer::new().format(item.version));
    out.object("hlc", |hlc| {
        hlc.number("timestamp", Version(item.version).millis());
        hlc.number("counter", Version(item.version).counter().into());
    });
    if let Some(time) = item.expires_at_ms {
        out.number("expires_at", time);
    }
}
