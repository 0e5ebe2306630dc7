//! Any command over HTTP, in the REST protocol of Upstash.

mod commands;
mod events;
mod pipeline;
mod replies;

use std::sync::Arc;

use coterie_executor::reply::error_line;
use coterie_executor::reply::refusals::{is_refusal, runs_script};
use coterie_executor::{Flags, table};
use coterie_protocol::{OwnedRequest, RespVersion};
use hyper::Method;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, IF_MATCH, IF_NONE_MATCH};
use hyper::http::request::Parts;

use super::json_body::{self, parse};
use super::query::Query;
use super::{ApiError, Caller, Connection, ErrorKind, Response, body, credentials};
use commands::{Command, Commands};
use replies::Format;

/// Answers a request for any path that no other protocol has.
pub async fn answer(
    connection: &Arc<Connection>,
    head: &mut Parts,
    body: &mut Incoming,
) -> Result<Response, ApiError> {
    let (mut caller, has_token) = authenticate(connection, head)?;
    caller.set_resp(RespVersion::Resp2);
    let (format, path, headers) = (Format::of(&head.headers)?, head.uri.path(), &head.headers);
    if headers.contains_key(IF_MATCH)
        || headers.contains_key(IF_NONE_MATCH) && !head.method.is_safe()
    {
        let message = "If-Match and If-None-Match don't apply to commands. Use options of the command, such as NX and IFEQ.";
        return Err(ApiError::invalid(message));
    }
    if !matches!(path, "/" | "/pipeline" | "/multi-exec") {
        let bytes = body::read(connection, headers, body).await?;
        return Box::pin(answer_path(caller, head, &bytes, format, has_token)).await;
    }
    if !matches!(head.method, Method::POST | Method::PUT) {
        let message = r#"Post a command as a JSON array, such as ["GET","key"], to /, or an array of them to /pipeline or /multi-exec."#;
        return Err(ApiError::new(ErrorKind::Method("POST, PUT"), message));
    }
    // The `PUT` of a value can arrive here too, if its path was built from keys.
    if head.method == Method::PUT {
        check_path_commands(&caller)?;
    }
    caller.configure(&Query::of(&head.uri))?;
    if path == "/" {
        let Command(request) =
            json_body::read(connection, headers, body, |json| parse(json)).await?;
        return run(&caller, request.map_err(ApiError::invalid)?, format).await;
    }
    let Commands(commands) = json_body::read(connection, headers, body, |json| parse(json)).await?;
    if path == "/pipeline" {
        return Ok(format.pipeline(Box::pin(pipeline::execute(&caller, commands)).await?));
    }
    let requests: Result<Vec<_>, _> = commands.into_iter().map(|it| it.0).collect();
    let reply = caller
        .transaction(requests.map_err(ApiError::invalid)?)
        .await?;
    Ok(format.transaction(reply.bytes))
}

fn check_path_commands(caller: &Caller) -> Result<(), ApiError> {
    if !caller.node().config.load().api_path_commands {
        let message = "Commands in the path need 'api-path-commands yes'. Post the command to / as a JSON array, or \
                       subscribe with the header 'Accept: text/event-stream'.";
        return Err(ApiError::new(ErrorKind::Forbidden, message));
    }
    Ok(())
}

/// Also returns whether the request has a token that no other site's page could have made a browser send.
fn authenticate(
    connection: &Arc<Connection>,
    head: &mut Parts,
) -> Result<(Caller, bool), ApiError> {
    let header = head.headers.get(AUTHORIZATION);
    let has_bearer = header.is_some_and(|it| credentials::bearer(it.as_bytes()).is_some());
    let has_parameter = credentials::adopt_token(head)?;
    let caller = Caller::authenticate(connection, &head.headers, &head.uri)?;
    let has_token = has_bearer || has_parameter && caller.has_password();
    Ok((caller, has_token))
}

/// Answers a command that is written as a path, such as `/set/key/value`.
async fn answer_path(
    caller: Caller,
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
        // A request for a key or an item never asks for events, whatever has become of its path.
        if !events::are_asked_for(&head.headers) {
            check_path_commands(&caller)?;
        }
        return Box::pin(events::subscribe(caller, &request)).await;
    }
    check_path_commands(&caller)?;
    // Over plain HTTP, nothing tells the request for an image on another site's page from that of a program.
    if head.method.is_safe() && !has_token && !is_harmless(command.spec.flags) {
        let message =
            "Any web page can cause a GET request, so this command needs POST or a Bearer token.";
        return Err(ApiError::new(ErrorKind::Forbidden, message));
    }
    commands::append(&mut request, body, Query::of(&head.uri));
    run(&caller, request, format).await
}

/// Returns whether a command surely changes nothing, and runs no script.
fn is_harmless(flags: Flags) -> bool {
    flags.intersects(Flags::READONLY | Flags::FAST)
        && !flags.is_write()
        && !flags.intersects(Flags::ADMIN | Flags::NOSCRIPT)
}

async fn run(caller: &Caller, request: OwnedRequest, format: Format) -> Result<Response, ApiError> {
    if let Some(scan) = pipeline::plain_scan(&request) {
        let scanned = caller.run(scan).await?.bytes;
        return Ok(format.single(Box::pin(pipeline::with_types(caller, &scanned)).await?));
    }
    let is_script = runs_script(request.request());
    let reply = caller.pipeline(vec![request]).await?.into_bytes();
    let Some(line) = error_line(&reply) else {
        return Ok(format.single(reply));
    };
    let error = ApiError::of_line(line);
    Err(match error.kind {
        // As at Upstash.
        ErrorKind::Conflict => ApiError::invalid(error.message),
        // These statuses invite a retry, but a script may have written before it returned such a code.
        ErrorKind::Unavailable | ErrorKind::Unknown | ErrorKind::Full
            if is_script && !is_refusal(line) =>
        {
            ApiError::invalid(error.message)
        }
        _ => error,
    })
}
