//! gRPC: hands a call to its service, within the caller's deadline.

mod commands;
mod deadline;
mod health;
mod indexes;
mod message;
mod reflection;
mod requests;
mod service;
mod status;
mod watch;

use std::sync::Arc;

use coterie_grpc::coterie_server::{self, CoterieServer};
use http_body_util::{BodyExt as _, Full};
use hyper::HeaderMap;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::codegen::Service as _;
use tonic_health::pb::health_server::{self, HealthServer};

use super::{ApiError, Caller, Connection, ErrorKind, Request, Response};

/// Largest message for health checks and reflection, which need no password.
const PUBLIC_MESSAGE_MAX: usize = 4096;

pub fn serves(head: &Parts) -> bool {
    content_type(&head.headers).starts_with(b"application/grpc")
}

fn content_type(headers: &HeaderMap) -> &[u8] {
    headers.get(CONTENT_TYPE).map_or(&[], HeaderValue::as_bytes)
}

/// Returns the refusal of a client that would not understand a gRPC status.
pub fn unsupported() -> ApiError {
    let message = "gRPC needs HTTP/2 and Protocol Buffers. gRPC-Web is not supported.";
    ApiError::new(ErrorKind::MediaType, message)
}

/// Answers a call over HTTP/2. Fails only if it is [`unsupported`].
pub async fn answer(connection: &Arc<Connection>, request: Request) -> Result<Response, ApiError> {
    let is_protobuf = matches!(
        content_type(request.headers()),
        b"application/grpc" | b"application/grpc+proto"
    );
    if !is_protobuf {
        return Err(unsupported());
    }
    let answered = match deadline::of(request.headers()) {
        Ok(None) => route(connection, request).await,
        Ok(Some(time)) => (tokio::time::timeout(time, route(connection, request)).await)
            .unwrap_or_else(|_| Err(deadline::exceeded())),
        Err(status) => Err(status),
    };
    let mut response = answered.unwrap_or_else(Status::into_http);
    message::announce_encodings(response.headers_mut());
    Ok(response.map(|frames| super::Body::Stream {
        frames,
        held_bytes: 0,
    }))
}

async fn route(
    connection: &Arc<Connection>,
    request: Request,
) -> Result<hyper::Response<Body>, Status> {
    let call = match request.uri().path().split('/').nth(1).unwrap_or_default() {
        coterie_server::SERVICE_NAME => return data(connection, request).await,
        health_server::SERVICE_NAME => HealthServer::new(health::Service(connection.clone()))
            .accept_compressed(Gzip)
            .max_decoding_message_size(PUBLIC_MESSAGE_MAX)
            .call(message::time_limited(connection, request)),
        reflection::V1 => reflection::SERVE_V1(message::time_limited(connection, request)),
        reflection::V1_ALPHA => {
            reflection::SERVE_V1_ALPHA(message::time_limited(connection, request))
        }
        _ => {
            return Err(Status::unimplemented(
                "No such service. Reflection lists the services.",
            ));
        }
    };
    let Ok(response) = call.await;
    Ok(response)
}

async fn data(
    connection: &Arc<Connection>,
    request: Request,
) -> Result<hyper::Response<Body>, Status> {
    let (mut head, mut body) = request.into_parts();
    connection.node.await_users().await;
    let caller = Caller::authenticate(connection, &head.headers, &head.uri)?;
    let message = message::read(connection, &mut head.headers, &mut body).await?;
    if head.uri.path().ends_with("/Execute") {
        message::check_words(&message)?;
    }
    // tonic works on a copy.
    let _charge = connection.charge(message.len());
    let mut server = CoterieServer::new(service::Service(caller.clone()))
        .max_decoding_message_size(message.len());
    let Ok(response) = server
        .call(hyper::Request::from_parts(head, Full::new(message)))
        .await;
    // The caller counts the reply until it is encoded, which waits for the client to have room.
    let mut caller = Some(caller);
    Ok(response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            drop(caller.take());
            frame
        }))
    }))
}
