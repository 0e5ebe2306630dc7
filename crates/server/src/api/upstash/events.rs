//! Streams the messages of `SUBSCRIBE` and `PSUBSCRIBE` as server-sent events.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::OwnedRequest;
use coterie_protocol::frame::next_token;
use coterie_protocol::internal::delivery::Fence;
use futures_util::stream;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::api::connection::{InProgress, SMALL_BYTES};
use crate::api::{ApiError, Caller, ErrorKind, Response, response};
use crate::executor::execute_one;
use crate::executor::session::Session;
use crate::node::clients::Client;
use crate::replication::peers::NodeSet;
use crate::server::admission::Registered;

/// Silence after which a comment is sent, since proxies and Node.js give up on a silent response.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// A client of its own, so that output limits, `CLIENT KILL` and changes of its user apply as to any subscriber.
struct Subscriber {
    session: Session,
    stopping: CancellationToken,
    _held: (Registered, InProgress),
}

/// Returns whether a path is one of the protocol's two routes for event streams.
pub fn serves(path: &str) -> bool {
    let route = path.split('/').nth(1).unwrap_or_default();
    route.eq_ignore_ascii_case("subscribe") || route.eq_ignore_ascii_case("psubscribe")
}

/// Subscribes for as long as the client reads the response.
pub async fn subscribe(caller: &Caller, request: &OwnedRequest) -> Result<Response, ApiError> {
    let (node, connection) = (caller.node(), caller.connection());
    let registered = Registered::new(node.clone(), connection.another_client());
    let registered = registered.ok_or_else(|| {
        ApiError::new(ErrorKind::Unavailable, "ERR max number of clients reached")
    })?;
    let mut subscriber = Subscriber {
        session: registered.session(),
        stopping: connection.stopping.clone(),
        _held: (registered, connection.begin_request()?),
    };
    caller.prepare(&mut subscriber.session);
    let reply = Box::pin(execute_one(node, &mut subscriber.session, request)).await;
    ApiError::check(&reply.bytes)?;
    subscriber.session.publish(node.now_ms());
    if node.others().is_some() {
        // Once it is confirmed, the subscription must hold for publishers on all nodes.
        node.share_subscribers(None);
        Box::pin(node.fence(Fence::Sent, NodeSet::MAX)).await;
    }
    let (sender, mut receiver) = mpsc::channel(1);
    // hyper doesn't poll the body of a client that has stopped reading, which must lose its subscription all the same.
    // The response ends with the task, however that ends.
    tokio::spawn(subscriber.serve(sender));
    let events = stream::poll_fn(move |context| receiver.poll_recv(context));
    Ok(response::event_stream(events))
}

impl Subscriber {
    /// Sends events until the client or the server ends the subscription.
    async fn serve(self, sender: mpsc::Sender<Bytes>) {
        let client = &self.session.origin.client;
        let sending = async { while sender.send(next_events(client).await).await.is_ok() {} };
        tokio::select! {
            biased;
            () = client.killed() => {}
            () = self.stopping.cancelled() => {}
            () = sender.closed() => {}
            () = sending => {}
        }
    }
}

async fn next_events(client: &Client) -> Bytes {
    let arrival = poll_fn(|context| client.outbox.poll_busy(context));
    if tokio::time::timeout(HEARTBEAT, arrival).await.is_err() {
        return Bytes::from_static(b":\n\n");
    }
    let mut messages = Vec::new();
    client.outbox.take(&mut messages, SMALL_BYTES);
    to_events(&messages).into()
}

/// Writes each message as `data: message,channel,text`.
fn to_events(mut messages: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(messages.len());
    while let Some(array) = next_token(&mut messages) {
        let mut separator = "data: ";
        for field in (0..array.number).filter_map(|_| next_token(&mut messages)) {
            out.extend_from_slice(std::mem::replace(&mut separator, ",").as_bytes());
            write_lines(&mut out, field.content);
        }
        out.extend_from_slice(b"\n\n");
    }
    out
}

/// Continues the event after each line break. Upstash's client takes every line that begins with `data: ` for a
/// message, so the optional space is left out: a publisher must not be able to forge a message of another channel.
fn write_lines(out: &mut Vec<u8>, text: &[u8]) {
    let mut bytes = text.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        match (byte, bytes.peek()) {
            (b'\r', Some(b'\n')) => {}
            // Readers drop one space.
            (b'\r' | b'\n', Some(b' ')) => out.extend_from_slice(b"\ndata: "),
            (b'\r' | b'\n', _) => out.extend_from_slice(b"\ndata:"),
            _ => out.push(byte),
        }
    }
}
