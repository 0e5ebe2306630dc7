//! Refuses the requests of other sites' pages, except for those that `api-allowed-origins` names (CORS).

use coterie_executor::node::Node;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode, Uri};

use super::{ApiError, ErrorKind, Response, response};

static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

const FOREIGN: &str = "This request comes from another site's page. To allow it, add the page's origin to 'api-allowed-origins'.";

/// Returns the host and port that a request names.
pub fn host<'r>(headers: &'r HeaderMap, uri: &'r Uri) -> &'r [u8] {
    match uri.authority() {
        Some(authority) => authority.as_str().as_bytes(),
        None => headers
            .get(header::HOST)
            .map(HeaderValue::as_bytes)
            .unwrap_or_default(),
    }
}

/// Returns the allowed origin of the page that has sent a request; `None` if there is no such page.
pub fn check(node: &Node, headers: &HeaderMap) -> Result<Option<HeaderValue>, ApiError> {
    let origin = headers.get(header::ORIGIN);
    let is_allowed = match origin {
        Some(origin) => {
            let origin = origin.to_str().unwrap_or_default();
            let matches =
                |it: &String| it == "*" || it.trim_end_matches('/').eq_ignore_ascii_case(origin);
            node.config.load().api_allowed_origins.iter().any(matches)
        }
        // Images and links have no `Origin`.
        None => headers
            .get(&FETCH_SITE)
            .is_none_or(|site| site == "none" || site == "same-origin"),
    };
    match is_allowed {
        true => Ok(origin.cloned()),
        false => Err(ApiError::new(ErrorKind::Forbidden, FOREIGN)),
    }
}

/// Answers the question that a browser asks before a request; `None` if this is no such question.
pub fn preflight(head: &Parts) -> Option<Response> {
    if head.method != Method::OPTIONS {
        return None;
    }
    let method = head.headers.get(header::ACCESS_CONTROL_REQUEST_METHOD)?;
    let mut response = response::empty(StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, method.clone());
    headers.insert(
        header::ACCESS_CONTROL_MAX_AGE,
        HeaderValue::from_static("600"),
    );
    if let Some(names) = head.headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    Some(response)
}

/// Lets the pages of an origin read a response.
pub fn allow(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        header::ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static("*"),
    );
    headers.append(header::VARY, HeaderValue::from_static("origin"));
}
