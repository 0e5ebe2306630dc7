//! Conditional requests (RFC 9110, section 13). ETags may come without their quotes, as JSON replies have them.

use hyper::StatusCode;
use hyper::header::{ETAG, HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};

use crate::api::operations::{Condition, Etag};
use crate::api::{ApiError, ErrorKind, Response, response};

fn parse(text: &[u8]) -> Option<Etag> {
    match text {
        [b'"', digits @ .., b'"'] => Etag::parse(digits),
        digits => Etag::parse(digits),
    }
}

fn several() -> ApiError {
    ApiError::invalid("A write can have only one condition.")
}

/// Returns the condition of a write, of which there may be one.
pub fn combine(
    if_match: Option<&[u8]>,
    if_none_match: Option<&[u8]>,
    if_version: Option<u64>,
) -> Result<Condition, ApiError> {
    let etag = |name: &str, text: &[u8]| {
        parse(text).ok_or_else(|| {
            ApiError::invalid(format!(
                "{name} must be * or one ETag of 16 hexadecimal digits."
            ))
        })
    };
    Ok(match (if_match, if_none_match, if_version) {
        (None, None, None) => Condition::Always,
        (Some(b"*"), None, None) => Condition::Present,
        (Some(text), None, None) => Condition::Matches(etag("If-Match", text)?),
        (None, Some(b"*"), None) => Condition::Absent,
        (None, Some(text), None) => Condition::Differs(etag("If-None-Match", text)?),
        (None, None, Some(version)) => Condition::Version(version),
        _ => return Err(several()),
    })
}

pub fn of_write(headers: &HeaderMap, if_version: Option<u64>) -> Result<Condition, ApiError> {
    let only = |name: HeaderName| {
        let mut values = headers.get_all(name).into_iter();
        match (values.next(), values.next()) {
            (value, None) => Ok(value.map(HeaderValue::as_bytes)),
            _ => Err(several()),
        }
    };
    combine(only(IF_MATCH)?, only(IF_NONE_MATCH)?, if_version)
}

/// Returns the response to a read of a value with this ETag: the full one, 304 or 412.
pub fn of_read(headers: &HeaderMap, etag: Etag, full: Response) -> Result<Response, ApiError> {
    let lists = |name: HeaderName, weak_prefix: &[u8]| {
        let lines = headers.get_all(name).into_iter();
        lines
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b','))
            .map(<[u8]>::trim_ascii)
            .any(|it| it == b"*" || parse(it.strip_prefix(weak_prefix).unwrap_or(it)) == Some(etag))
    };
    if headers.contains_key(IF_MATCH) && !lists(IF_MATCH, b"") {
        let message = format!("CONDITION The value has the ETag {etag}.");
        return Err(ApiError::new(ErrorKind::Precondition, message));
    }
    Ok(match lists(IF_NONE_MATCH, b"W/") {
        true => tagged(response::empty(StatusCode::NOT_MODIFIED), etag),
        false => tagged(full, etag),
    })
}

/// Adds the `ETag` header.
pub fn tagged(mut response: Response, etag: Etag) -> Response {
    let mut quoted = [b'"'; 18];
    quoted[1..17].copy_from_slice(&etag.digits());
    let value = HeaderValue::from_bytes(&quoted).expect("digits and quotes are valid in a header");
    response.headers_mut().insert(ETAG, value);
    response
}
