//! Any command over HTTP, in the REST protocol of Upstash.

mod commands;
mod events;
mod replies;

use std::sync::Arc;

use coterie_protocol::{OwnedRequest, RespVersion};
use hyper::Method;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::http::request::Parts;

use super::query::Query;
use super::{ApiError, Caller, Connection, ErrorKind, Request, Response, body, credentials};
use crate::executor::{Flags, table};
use commands::{Command, Commands};
use replies::Format;

/// The parameter that stands for a Bearer header.
const TOKEN: &str = "_token";

/// Answers a request for any path that no other protocol has.
pub async fn answer(connection: &Arc<Connection>, request: Request) -> Result<Response, ApiError> {
    let (mut head, body) = request.into_parts();
    let (mut caller, has_token) = authenticate(connection, &mut head)?;
    caller.set_resp(RespVersion::Resp2);
    let format = Format::of(&head.headers)?;
    let bytes = body::read(connection, &head.headers, body).await?;
    let path = head.uri.path();
    if !matches!(path, "/" | "/pipeline" | "/multi-exec") {
        return Box::pin(answer_path(&caller, &head, &bytes, format, has_token)).await;
    }
    if !matches!(head.method, Method::POST | Method::PUT) {
        let message = r#"Post a command as a JSON array, such as ["GET","key"], to /, or an array of them to /pipeline or /multi-exec."#;
        return Err(ApiError::new(ErrorKind::Method("POST, PUT"), message));
    }
    caller.configure(&Query::of(&head.uri))?;
    if path == "/" {
        let Command(request) =
            body::convert(bytes.len(), move || body::json::<Command>(&bytes)).await?;
        return run(&caller, request, format).await;
    }
    let Commands(requests) =
        body::convert(bytes.len(), move || body::json::<Commands>(&bytes)).await?;
    if path == "/pipeline" {
        let replies = caller.pipeline(requests).await?.into_bytes();
        return Ok(body::convert(replies.len(), move || format.pipeline(replies)).await);
    }
    let reply = caller.transaction(requests).await?.bytes;
    Ok(body::convert(reply.len(), move || format.transaction(reply)).await)
}

/// Also returns whether the request has a token that no other site's page could have made a browser send.
fn authenticate(
    connection: &Arc<Connection>,
    head: &mut Parts,
) -> Result<(Caller, bool), ApiError> {
    let header = head.headers.get(AUTHORIZATION);
    let has_bearer = header.is_some_and(|it| credentials::bearer(it.as_bytes()).is_some());
    let token = Query::of(&head.uri).get(TOKEN);
    if let Some(token) = &token {
        let header = HeaderValue::from_bytes(&[b"Bearer ".as_slice(), token].concat());
        let header = header
            .map_err(|_| ApiError::invalid("The parameter '_token' has control characters."))?;
        head.headers.insert(AUTHORIZATION, header);
    }
    let caller = Caller::authenticate(connection, &head.headers, &head.uri)?;
    let has_token = has_bearer || token.is_some() && caller.has_password();
    Ok((caller, has_token))
}

/// Answers a command that is written as a path, such as `/set/key/value`.
async fn answer_path(
    caller: &Caller,
    head: &Parts,
    body: &[u8],
    format: Format,
    has_token: bool,
) -> Result<Response, ApiError> {
    let mut request = commands::of_path(head.uri.path());
    let Some(command) = table::by_name(request.request().name()) else {
        let message = format!(
            "There is no route and no command at {:.100}.",
            head.uri.path()
        );
        return Err(ApiError::new(ErrorKind::NotFound, message));
    };
    if !matches!(
        head.method,
        Method::GET | Method::HEAD | Method::POST | Method::PUT
    ) {
        let message = "Send a command with GET, HEAD, POST or PUT.";
        return Err(ApiError::new(
            ErrorKind::Method("GET, HEAD, POST, PUT"),
            message,
        ));
    }
    if events::serves(head.uri.path()) {
        return Box::pin(events::subscribe(caller, &request)).await;
    }
    // Over plain HTTP, nothing tells the request for an image on another site's page from that of a program.
    if head.method.is_safe() && !has_token && !is_harmless(command.spec.flags) {
        let message =
            "Any web page can cause a GET request, so this command needs POST or a Bearer token.";
        return Err(ApiError::new(ErrorKind::Forbidden, message));
    }
    commands::append(&mut request, body, Query::of(&head.uri));
    run(caller, request, format).await
}

/// Returns whether a command surely changes nothing, and runs no script.
fn is_harmless(flags: Flags) -> bool {
    flags.intersects(Flags::READONLY | Flags::FAST)
        && !flags.is_write()
        && !flags.intersects(Flags::ADMIN | Flags::NOSCRIPT)
}

async fn run(caller: &Caller, request: OwnedRequest, format: Format) -> Result<Response, ApiError> {
    let reply = caller
        .run(request)
        .await
        .map_err(|error| match error.kind {
            // As at Upstash.
            ErrorKind::Conflict => ApiError::invalid(error.message),
            _ => error,
        })?;
    Ok(body::convert(reply.bytes.len(), move || format.single(reply.bytes)).await)
}
