//! Hands a request to its protocol, and does what all responses have in common.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hyper::body::Body as _;
use hyper::header::{CACHE_CONTROL, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Version};

use super::{ApiError, Body, Connection, Request, Response, cors, grpc, rest, upstash};
use crate::server::turns::{after_others, is_alone};

/// Answers a request.
pub async fn answer(connection: Arc<Connection>, request: Request) -> Response {
    let is_http1 = request.version() < Version::HTTP_2;
    let is_head = request.method() == Method::HEAD;
    let has_body = !request.body().is_end_stream();
    let (answered, origin) = match cors::check(&connection.node, &request) {
        Ok(origin) => (route(&connection, request).await, origin),
        Err(error) => (Err(error), None),
    };
    let has_refused_body = has_body && answered.is_err();
    let mut response = answered.unwrap_or_else(ApiError::into_response);
    if is_head && !is_http1 {
        // hyper does this only for HTTP/1.1.
        *response.body_mut() = Body::Whole(bytes::Bytes::new());
    }
    if let Some(origin) = origin {
        cors::allow(response.headers_mut(), origin);
    }
    if let Body::Whole(bytes) = response.body_mut() {
        *bytes = connection.charged(std::mem::take(bytes));
        let headers = response.headers_mut();
        headers.insert(
            CACHE_CONTROL,
            const { HeaderValue::from_static("no-store") },
        );
        headers.insert(
            X_CONTENT_TYPE_OPTIONS,
            const { HeaderValue::from_static("nosniff") },
        );
    }
    if is_http1 {
        // Responses that leave together wake a client with several connections once. In HTTP/2, another task sends them.
        if !has_refused_body && !is_alone(connection.client().id) {
            after_others().await;
        }
        connection.awaits_head.store(true, Relaxed);
        connection.has_refused_body.store(has_refused_body, Relaxed);
    }
    response
}

async fn route(connection: &Arc<Connection>, request: Request) -> Result<Response, ApiError> {
    if let Some(response) = cors::preflight(&request) {
        return Ok(response);
    }
    if grpc::serves(&request) {
        return Box::pin(grpc::answer(connection, request)).await;
    }
    if rest::serves(request.uri().path()) {
        return rest::answer(connection, request).await;
    }
    upstash::answer(connection, request).await
}
