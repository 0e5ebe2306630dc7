//! Receives the messages of a call, within the limits of the port.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use http_body_util::{BodyStream, StreamBody};
use hyper::HeaderMap;
use hyper::body::Incoming;
use hyper::header::{HeaderName, HeaderValue};
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};
use tonic::body::Body;

use crate::api::{ApiError, Connection, ErrorKind, Request, body};

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
static ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
/// A message follows a flag for compression and its length.
const PREFIX: usize = 5;
/// Most fields of a request, counting each element of a repeated one. The largest batch fits.
const FIELDS_MAX: usize = 1024;
/// Most words in all commands of a request.
const WORDS_MAX: usize = 1_000_000;
/// The number of the field `ExecuteRequest.commands`.
const COMMANDS: u32 = 1;

pub fn announce_encodings(headers: &mut HeaderMap) {
    headers.insert(
        &ACCEPT_ENCODING,
        const { HeaderValue::from_static("identity,gzip") },
    );
}

/// Returns the only message of a call with its prefix, complete and decompressed.
///
/// tonic would allocate the announced length, wait without a limit, and decompress on the worker.
pub async fn read(
    connection: &Arc<Connection>,
    headers: &mut HeaderMap,
    body: &mut Incoming,
) -> Result<Bytes, ApiError> {
    let is_gzip = match headers
        .remove(&ENCODING)
        .as_ref()
        .map(HeaderValue::as_bytes)
    {
        None | Some(b"identity") => false,
        Some(b"gzip") => true,
        Some(_) => {
            return Err(ApiError::new(
                ErrorKind::MediaType,
                "The only supported grpc-encoding is gzip.",
            ));
        }
    };
    let mut bytes = body::read(connection, headers, body).await?;
    let flag = match bytes.split_first_chunk::<PREFIX>() {
        Some((&[flag, length @ ..], message))
            if u32::from_be_bytes(length) as usize == message.len() =>
        {
            flag
        }
        _ => {
            return Err(ApiError::invalid(
                "A call must have exactly one message, of the length that it announces.",
            ));
        }
    };
    match flag {
        0 => {}
        1 if is_gzip => bytes = Box::pin(decompress(connection, bytes.slice(PREFIX..))).await?,
        _ => {
            return Err(ApiError::invalid(
                "A compressed message needs the flag 1 and grpc-encoding: gzip.",
            ));
        }
    }
    check_fields(&bytes[PREFIX..])?;
    Ok(bytes)
}

async fn decompress(connection: &Arc<Connection>, compressed: Bytes) -> Result<Bytes, ApiError> {
    let limit = connection
        .node
        .config
        .load()
        .api_max_body_size
        .min(u32::MAX.into());
    let message = body::decompress(connection, compressed, limit).await?;
    let length = (message.len() as u32).to_be_bytes();
    Ok([&[0][..], &length[..], &message[..]].concat().into())
}

/// An empty element of a repeated field takes two bytes, but over a hundred once it is decoded.
fn check_fields(mut message: &[u8]) -> Result<(), ApiError> {
    for _ in 0..=FIELDS_MAX {
        if message.is_empty() {
            return Ok(());
        }
        take_field(&mut message)?;
    }
    Err(ApiError::invalid(
        "The message has too many fields. Send at most 1000 writes, commands or arguments.",
    ))
}

/// The same for the words of an `ExecuteRequest`, as [`read`] has returned it.
pub fn check_words(prefixed: &[u8]) -> Result<(), ApiError> {
    let (mut message, mut words) = (&prefixed[PREFIX..], 0);
    while !message.is_empty() {
        let (COMMANDS, mut command) = take_field(&mut message)? else {
            continue;
        };
        decode_varint(&mut command).map_err(malformed)?;
        while !command.is_empty() {
            take_field(&mut command)?;
            words += 1;
            if words > WORDS_MAX {
                let message = format!("The commands have more than {WORDS_MAX} words.");
                return Err(ApiError::invalid(message));
            }
        }
    }
    Ok(())
}

/// Takes the first field off a message. Returns its number, and its value with the length if it has one.
fn take_field<'m>(message: &mut &'m [u8]) -> Result<(u32, &'m [u8]), ApiError> {
    let (tag, wire_type) = decode_key(message).map_err(malformed)?;
    let value = *message;
    skip_field(wire_type, tag, message, DecodeContext::default()).map_err(malformed)?;
    Ok((tag, &value[..value.len() - message.len()]))
}

fn malformed(error: prost::DecodeError) -> ApiError {
    ApiError::invalid(format!("The message is malformed: {error}."))
}

/// Ends the messages of a call after `api-request-timeout-ms`, or when the node stops.
pub fn time_limited(connection: &Connection, request: Request) -> hyper::Request<Body> {
    let end = tokio::time::timeout(
        connection.request_timeout(),
        connection.stopping.clone().cancelled_owned(),
    );
    request.map(|body| Body::new(StreamBody::new(BodyStream::new(body).take_until(end))))
}
