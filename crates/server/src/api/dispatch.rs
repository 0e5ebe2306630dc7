//! Hands a request to its protocol, and does what all responses have in common.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use coterie_executor::turns::{after_others, is_alone};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Version};

use super::{
    ApiError, Body, Connection, ErrorKind, Request, Response, body, cors, grpc, rest, upstash,
};

/// Answers a request.
pub async fn answer(connection: Arc<Connection>, request: Request) -> Response {
    let (mut head, mut body) = request.into_parts();
    let is_http1 = head.version < Version::HTTP_2;
    let _charge = connection.charge(if is_http1 { 0 } else { size(&head) });
    let (answered, origin) = match cors::check(&connection.node, &head.headers) {
        Ok(origin) if !is_http1 && grpc::serves(&head) => {
            let request = Request::from_parts(head, body);
            let answered = Box::pin(grpc::answer(&connection, request)).await;
            return complete(&connection, answered, origin);
        }
        Ok(origin) => (route(&connection, &mut head, &mut body).await, origin),
        Err(error) => (Err(error), None),
    };
    let mut response = complete(&connection, answered, origin);
    let headers = response.headers_mut();
    headers.insert(
        header::CACHE_CONTROL,
        const { HeaderValue::from_static("no-store") },
    );
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        const { HeaderValue::from_static("nosniff") },
    );
    if is_http1 {
        let has_refused_body = !body::discard(&mut body);
        if has_refused_body {
            // hyper closes the connection, but would not say so (RFC 9110, section 10.1.1).
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        } else if !is_alone(connection.client().id) {
            // Responses that leave together wake a client with several connections once. In HTTP/2, another task sends them.
            after_others().await;
        }
        connection.awaits_head.store(true, Relaxed);
        connection.has_refused_body.store(has_refused_body, Relaxed);
    } else if head.method == Method::HEAD {
        // hyper does this only for HTTP/1.1.
        *response.body_mut() = Body::Whole(Bytes::new());
    }
    response
}

/// Returns the memory of a head. In HTTP/1, that is part of the connection's only buffer.
fn size(head: &Parts) -> usize {
    let values = head.headers.values().map(HeaderValue::len);
    head.uri.path_and_query().map_or(0, |it| it.as_str().len()) + values.sum::<usize>()
}

async fn route(
    connection: &Arc<Connection>,
    head: &mut Parts,
    body: &mut Incoming,
) -> Result<Response, ApiError> {
    check_headers(&head.headers)?;
    if let Some(response) = cors::preflight(head) {
        return Ok(response);
    }
    if grpc::serves(head) {
        return Err(grpc::unsupported());
    }
    connection.node.await_users().await;
    if rest::serves(head.uri.path()) {
        return rest::answer(connection, head, body).await;
    }
    upstash::answer(connection, head, body).await
}

/// Refuses a request whose meaning would change if one of its headers were ignored.
fn check_headers(headers: &HeaderMap) -> Result<(), ApiError> {
    if headers.contains_key(header::CONTENT_RANGE) {
        let message =
            "Content-Range is not supported, so an upload can't be resumed. Send the whole value.";
        return Err(ApiError::invalid(message));
    }
    // hyper removes only the last coding.
    let mut codings = headers.get_all(header::TRANSFER_ENCODING).into_iter();
    let is_chunked = |it: &HeaderValue| it.as_bytes().eq_ignore_ascii_case(b"chunked");
    if !codings.next().is_none_or(is_chunked) || codings.next().is_some() {
        let message = "The only supported Transfer-Encoding is chunked. To compress a body, use Content-Encoding: gzip.";
        return Err(ApiError::new(ErrorKind::NotImplemented, message));
    }
    // A proxy may have judged the request by the other one.
    for name in [header::HOST, header::AUTHORIZATION] {
        if headers.get_all(&name).iter().nth(1).is_some() {
            return Err(ApiError::invalid(format!(
                "The header '{name}' is given twice."
            )));
        }
    }
    Ok(())
}

/// Returns the response to an outcome, with its memory charged to the connection until it is sent.
fn complete(
    connection: &Arc<Connection>,
    answered: Result<Response, ApiError>,
    origin: Option<HeaderValue>,
) -> Response {
    let mut response = answered.unwrap_or_else(ApiError::into_response);
    if let Some(origin) = origin {
        cors::allow(response.headers_mut(), origin);
    }
    response.map(|body| match body {
        Body::Whole(bytes) => Body::Whole(connection.charged(bytes)),
        Body::Stream { frames, held_bytes } => {
            let held = (connection.clone(), connection.charge(held_bytes));
            let frames = frames.map_frame(move |frame| {
                let (connection, _charge) = &held;
                frame.map_data(|bytes| connection.charged_frame(bytes))
            });
            let frames = tonic::body::Body::new(frames);
            Body::Stream { frames, held_bytes }
        }
    })
}
