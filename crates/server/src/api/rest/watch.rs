//! A watch as server-sent events. Each is a whole page, so a client that resumes with `Last-Event-ID` sees nothing twice.

use std::borrow::Cow;

use bytes::Bytes;
use coterie_protocol::watch::{Event, NOW, Page, Value};

use super::call::Call;
use super::output::{Object, write_objects};
use crate::api::json::Json;
use crate::api::{ApiError, Response, operations, response};

pub async fn get(call: Call<'_>) -> Result<Response, ApiError> {
    let [key, prefix, cursor] =
        ["key", "prefix", "cursor"].map(|name| call.query.get(name).map(Cow::into_owned));
    // A browser reconnects with the URL that it began with.
    let resumed = call.headers.get("last-event-id").map(|it| it.as_bytes());
    let cursor = resumed.or(cursor.as_deref()).unwrap_or(NOW.as_bytes());
    let events = operations::watch(call.caller, key, prefix, cursor, encode).await?;
    Ok(response::event_stream(events))
}

pub fn encode(page: Result<Page, ApiError>) -> Json {
    let mut out = Json::default();
    match page {
        Ok(page) => {
            out.put(format!("id: {}\ndata: ", page.cursor).as_bytes());
            write_objects(&mut out, page.events, write_event);
        }
        // `EventSource` has an event of its own that is named `error`.
        Err(error) => out.put(format!("event: problem\ndata: {}", error.document()).as_bytes()),
    }
    out.put(b"\n\n");
    out
}

/// Writes what `Event` serializes to, but leaves large values for later.
fn write_event(out: &mut Object<'_>, event: Event) {
    out.text("type", event.kind().name());
    for (field, value) in event.into_fields() {
        match value {
            Value::Number(number) => out.number(field.name(), number),
            Value::Bytes(bytes) => out.bytes(field.name(), &bytes.into()),
            Value::Pairs(pairs) => out.array(
                field.name(),
                &Vec::from_iter(pairs.into_iter().map(Bytes::from)),
            ),
        }
    }
}
