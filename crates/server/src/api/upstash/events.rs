//! Streams the messages of `SUBSCRIBE` and `PSUBSCRIBE` as server-sent events.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use coterie_executor::clients::{Charge, Client};
use coterie_executor::execute_one;
use coterie_protocol::OwnedRequest;
use coterie_protocol::frame::next_token;
use coterie_protocol::internal::delivery::Fence;
use coterie_replication::peers::NodeSet;
use hyper::HeaderMap;
use hyper::header::ACCEPT;

use crate::api::json::CHUNK_BYTES;
use crate::api::streams::{Listener, Outlet};
use crate::api::{ApiError, Caller, Response, response};

/// Silence after which a comment is sent, since proxies and Node.js give up on a silent response.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Returns whether a path is one of the protocol's two routes for event streams.
pub fn serves(path: &str) -> bool {
    let route = path.split('/').nth(1).unwrap_or_default();
    route.eq_ignore_ascii_case("subscribe") || route.eq_ignore_ascii_case("psubscribe")
}

/// Returns whether a request names the type of event streams, as Upstash's clients and `EventSource` do.
pub fn are_asked_for(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT).into_iter();
    (values.filter_map(|it| it.to_str().ok()))
        .flat_map(|it| it.split([',', ';']))
        .any(|it| it.trim().eq_ignore_ascii_case("text/event-stream"))
}

/// Subscribes for as long as the client reads the response.
pub async fn subscribe(caller: Caller, request: &OwnedRequest) -> Result<Response, ApiError> {
    caller.check_console(request)?;
    let node = caller.node().clone();
    let mut listener = Listener::register(caller, request.clone())?;
    let reply = Box::pin(execute_one(&node, &mut listener.session, request)).await;
    ApiError::check(&reply.bytes)?;
    if node.others().is_some() {
        // Once it is confirmed, the subscription must hold for publishers on all nodes.
        node.share_subscribers(None);
        Box::pin(node.fence(Fence::Sent, NodeSet::MAX)).await;
    }
    Ok(response::event_stream(listener.spawn(send_events)))
}

/// The protocol has no event for an error, so the stream just ends.
async fn send_events(mut listener: Listener, outlet: Outlet<Bytes>) -> Option<()> {
    let client = listener.client().clone();
    loop {
        let messages = listener.receive(next_messages(&client)).await.ok()?;
        let _charge = Charge::new(&client, messages.len());
        for chunk in Events::new(messages) {
            outlet.send(chunk).await?;
        }
    }
}

/// Returns the next messages in RESP, or none when a heartbeat is due.
async fn next_messages(client: &Client) -> Bytes {
    let arrival = poll_fn(|context| client.outbox.poll_busy(context));
    let mut messages = Vec::new();
    if tokio::time::timeout(HEARTBEAT, arrival).await.is_ok() {
        client.outbox.take(&mut messages, CHUNK_BYTES);
    }
    messages.into()
}

/// Writes each message as `data: message,channel,text`. It does so in chunks, since each line break grows sixfold.
struct Events {
    messages: Bytes,
    /// The number of fields that the present message has after `field`.
    fields: i64,
    /// The rest of the present field.
    field: Bytes,
    chunk: Vec<u8>,
}

impl Events {
    /// Without messages, it yields a comment.
    fn new(messages: Bytes) -> Events {
        Events {
            chunk: Vec::from(if messages.is_empty() { ":\n\n" } else { "" }),
            messages,
            fields: 0,
            field: Bytes::new(),
        }
    }

    /// Goes on to the next field, which may be the first of a message.
    fn begin_field(&mut self) -> Option<()> {
        let mut rest = &self.messages[..];
        let mut separator = ",";
        if self.fields == 0 {
            (self.fields, separator) = (next_token(&mut rest)?.number, "data: ");
        }
        self.field = self.messages.slice_ref(next_token(&mut rest)?.content);
        self.messages = self.messages.slice_ref(rest);
        self.fields -= 1;
        self.chunk.extend_from_slice(separator.as_bytes());
        Some(())
    }

    /// Continues the event after each line break. Upstash's client takes every line that begins with `data: ` for a
    /// message, so the optional space is left out: a publisher must not be able to forge a message of another channel.
    fn write_lines(&mut self) {
        let piece = self.field.split_to(self.field.len().min(CHUNK_BYTES));
        for (at, &byte) in piece.iter().enumerate() {
            match (byte, piece.get(at + 1).or(self.field.first())) {
                (b'\r', Some(b'\n')) => {}
                // Readers drop one space.
                (b'\r' | b'\n', Some(b' ')) => self.chunk.extend_from_slice(b"\ndata: "),
                (b'\r' | b'\n', _) => self.chunk.extend_from_slice(b"\ndata:"),
                _ => self.chunk.push(byte),
            }
        }
        if self.field.is_empty() && self.fields == 0 {
            self.chunk.extend_from_slice(b"\n\n");
        }
    }
}

impl Iterator for Events {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        while self.chunk.len() < CHUNK_BYTES
            && (!self.field.is_empty() || self.begin_field().is_some())
        {
            self.write_lines();
        }
        (!self.chunk.is_empty()).then(|| std::mem::take(&mut self.chunk).into())
    }
}
