//! Turns the pages of a watch into the messages of its stream.

use bytes::Bytes;
use coterie_grpc::{self as pb, message};
use coterie_protocol::text::parse_f64;
use coterie_protocol::watch::{Event, Field, NOW, Page};
use futures_util::{StreamExt as _, stream};
use tonic::Status;
use tonic::codegen::BoxStream;

use crate::api::{Caller, operations, streams};

/// Size at which a page continues in another message. Most clients accept 4 MiB.
const MESSAGE_BYTES: usize = 2 << 20;

pub async fn begin(
    mut caller: Caller,
    request: pb::WatchRequest,
) -> Result<BoxStream<pb::WatchResponse>, Status> {
    caller.select(request.db)?;
    let (key, prefix) = (request.key.map(Vec::from), request.prefix.map(Vec::from));
    let cursor = request.cursor.as_deref().unwrap_or(NOW);
    let encode = |page: Result<Page, _>| {
        page.map_or_else(|error| vec![Err(Status::from(error))], split)
            .into_iter()
    };
    let messages = operations::watch(caller, key, prefix, cursor.as_bytes(), encode).await?;
    // tonic stops at the first error. Without one, a watch that was killed would end as a success.
    let end = stream::once(async { Err(streams::closed().into()) });
    Ok(Box::pin(messages.chain(end)))
}

/// Only the last message has the cursor.
fn split(page: Page) -> Vec<Result<pb::WatchResponse, Status>> {
    let (mut messages, mut last, mut bytes) = (Vec::new(), pb::WatchResponse::default(), 0);
    for event in page.events {
        if bytes > 0 && bytes + event.size() > MESSAGE_BYTES {
            messages.push(Ok(std::mem::take(&mut last)));
            bytes = 0;
        }
        bytes += event.size();
        last.events.push(convert(&event));
    }
    last.cursor = page.cursor;
    messages.push(Ok(last));
    messages
}

fn convert(event: &Event) -> pb::Event {
    let bytes = |field| Bytes::copy_from_slice(event.bytes(field));
    let score = |field| parse_f64(event.bytes(field));
    let number = |field| event.number(field).unwrap_or(0);
    message!(pb::Event {
        r#type: event.kind().name().to_owned(),
        key: bytes(Field::Key),
        group: bytes(Field::Group),
        element: bytes(Field::Element),
        offset: number(Field::Offset),
        value: bytes(Field::Value),
        score: score(Field::Score),
        fields: event.pairs().iter().cloned().map(Bytes::from).collect(),
        last_element: bytes(Field::LastElement),
        last_score: score(Field::LastScore),
        expires_at_ms: event.number(Field::ExpiresAt),
        slot: number(Field::Slot) as u32,
        last_slot: number(Field::LastSlot) as u32,
        time_ms: event.number(Field::Time),
        count: number(Field::Count),
    })
}
