//! Builds responses.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use http_body_util::StreamBody;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};

use super::Response;
use super::json::Json;

const JSON: &str = "application/json";
/// Unless this is `no`, nginx holds a response back until its buffer is full.
static BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The body of a response.
pub enum Body {
    /// Sent in one write with the head.
    Whole(Bytes),
    Stream {
        frames: tonic::body::Body,
        /// The memory of what the frames are made from.
        held_bytes: usize,
    },
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = tonic::Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, tonic::Status>>> {
        match self.get_mut() {
            Body::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            Body::Whole(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Body::Stream { frames, .. } => Pin::new(frames).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Body::Whole(bytes) => bytes.is_empty(),
            Body::Stream { frames, .. } => frames.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Body::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Body::Stream { frames, .. } => frames.size_hint(),
        }
    }
}

pub fn json(json: Json) -> Response {
    match json.into_whole() {
        Ok(bytes) => typed(JSON, bytes),
        Err(json) => json_chunks(json.held_bytes(), json),
    }
}

/// Answers with a small document.
pub fn json_value(value: &serde_json::Value) -> Response {
    typed(JSON, value.to_string())
}

/// Returns a response whose chunks are made as the client reads them, from this many bytes.
pub fn json_chunks(
    held_bytes: usize,
    chunks: impl Iterator<Item = Bytes> + Send + 'static,
) -> Response {
    // A fast reader must not keep the worker from its other clients.
    let chunks = stream::iter(chunks).then(|chunk| async {
        tokio::task::yield_now().await;
        chunk
    });
    streamed(JSON, held_bytes, chunks)
}

pub fn typed(content_type: &'static str, bytes: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Body::Whole(bytes.into()));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Returns a response of encoded server-sent events.
pub fn event_stream(events: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let mut response = streamed("text/event-stream", 0, events);
    let headers = response.headers_mut();
    headers.insert(&BUFFERING, HeaderValue::from_static("no"));
    response
}

fn streamed(
    content_type: &'static str,
    held_bytes: usize,
    chunks: impl Stream<Item = Bytes> + Send + 'static,
) -> Response {
    let frames = StreamBody::new(chunks.map(|bytes| Ok::<_, Infallible>(Frame::data(bytes))));
    let frames = tonic::body::Body::new(frames);
    typed(content_type, Bytes::new()).map(|_| Body::Stream { frames, held_bytes })
}

pub fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::Whole(Bytes::new()));
    *response.status_mut() = status;
    response
}
