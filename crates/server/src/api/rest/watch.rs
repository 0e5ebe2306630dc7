//! A watch as server-sent events. Each is a whole page, so a client that resumes with `Last-Event-ID` sees nothing twice.

use std::borrow::Cow;

use coterie_protocol::watch::{NOW, Page};
use futures_util::StreamExt as _;

use super::call::Call;
use crate::api::{ApiError, Response, body, operations, response};

pub async fn get(call: Call<'_>) -> Result<Response, ApiError> {
    let [key, prefix, cursor] =
        ["key", "prefix", "cursor"].map(|name| call.query.get(name).map(Cow::into_owned));
    // A browser reconnects with the URL that it began with.
    let resumed = call.headers.get("last-event-id").map(|it| it.as_bytes());
    let cursor = resumed.or(cursor.as_deref()).unwrap_or(NOW.as_bytes());
    let connection = call.caller.connection().clone();
    let pages = operations::watch(call.caller, key, prefix, cursor).await?;
    let events = pages.then(|page| async move {
        match page {
            Ok(page) => body::convert(page.size(), move || encode(&page)).await,
            // `EventSource` has an event of its own that is named `error`.
            Err(error) => format!("event: problem\ndata: {}\n\n", error.document()).into_bytes(),
        }
    });
    Ok(response::event_stream(
        events.map(move |it| connection.charged(it.into())),
    ))
}

fn encode(page: &Page) -> Vec<u8> {
    let mut out = format!("id: {}\ndata: ", page.cursor).into_bytes();
    serde_json::to_writer(&mut out, &page.events).expect("a vector takes any event");
    out.extend_from_slice(b"\n\n");
    out
}
