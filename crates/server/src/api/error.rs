//! The reason why a request has failed, with its HTTP status and its problem document (RFC 9457).

use coterie_executor::CommandError;
use coterie_executor::reply::{error_line, limit};
use hyper::StatusCode;
use hyper::header::{ALLOW, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};

use super::{Response, response};

const PROBLEM: &str = "application/problem+json";
/// Longest message. A script can make its error as large as any reply.
const MESSAGE_BYTES_MAX: usize = 64 * 1024;

/// The classes of errors that clients treat differently.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    Invalid,
    Unauthenticated,
    Forbidden,
    NotFound,
    /// The route has only these methods.
    Method(&'static str),
    /// The request has arrived too slowly.
    Timeout,
    /// The key holds another type.
    Conflict,
    Precondition,
    TooLarge,
    MediaType,
    Unprocessable,
    /// The connection has as many requests that wait as it may have.
    TooMany,
    NotImplemented,
    Internal,
    /// A value on disk is lost.
    Damaged,
    /// Nothing was done, and a retry may succeed.
    Unavailable,
    /// A write may have taken effect (I3).
    Unknown,
    /// Memory or the disk is full.
    Full,
}

impl ErrorKind {
    /// Classifies an error reply by its code.
    fn of_line(line: &[u8]) -> ErrorKind {
        let cause = line.strip_prefix(b"EXECABORT Transaction discarded because of: ");
        match cause
            .unwrap_or(line)
            .split(|&byte| byte == b' ')
            .next()
            .unwrap_or_default()
        {
            b"NOAUTH" | b"WRONGPASS" => ErrorKind::Unauthenticated,
            b"NOPERM" | b"DENIED" => ErrorKind::Forbidden,
            b"NOFUNCTION" => ErrorKind::NotFound,
            b"WRONGTYPE" | b"TOOMANYSIBLINGS" => ErrorKind::Conflict,
            b"CONDITION" => ErrorKind::Precondition,
            b"COMPUTE" => ErrorKind::Unprocessable,
            b"CLUSTERDOWN" | b"NOREPLICAS" | b"TRYAGAIN" | b"BUSY" | b"LOADING" | b"READONLY" => {
                ErrorKind::Unavailable
            }
            b"DAMAGED" => ErrorKind::Damaged,
            b"IOERR" => ErrorKind::Internal,
            b"NOQUORUM" => ErrorKind::Unknown,
            b"OOM" | b"MISCONF" => ErrorKind::Full,
            // The request is right, and the server's limit too low for it.
            _ if error_line(limit::TOO_LARGE) == Some(line) => ErrorKind::Internal,
            _ => ErrorKind::Invalid,
        }
    }

    fn status(self) -> StatusCode {
        match self {
            ErrorKind::Invalid => StatusCode::BAD_REQUEST,
            ErrorKind::Unauthenticated => StatusCode::UNAUTHORIZED,
            ErrorKind::Forbidden => StatusCode::FORBIDDEN,
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::Method(_) => StatusCode::METHOD_NOT_ALLOWED,
            ErrorKind::Timeout => StatusCode::REQUEST_TIMEOUT,
            ErrorKind::Conflict => StatusCode::CONFLICT,
            ErrorKind::Precondition => StatusCode::PRECONDITION_FAILED,
            ErrorKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ErrorKind::MediaType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            ErrorKind::Unprocessable => StatusCode::UNPROCESSABLE_ENTITY,
            ErrorKind::TooMany => StatusCode::TOO_MANY_REQUESTS,
            ErrorKind::NotImplemented => StatusCode::NOT_IMPLEMENTED,
            ErrorKind::Internal | ErrorKind::Damaged => StatusCode::INTERNAL_SERVER_ERROR,
            ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ErrorKind::Unknown => StatusCode::GATEWAY_TIMEOUT,
            ErrorKind::Full => StatusCode::INSUFFICIENT_STORAGE,
        }
    }
}

/// The failure of a request. No message repeats credentials.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    pub kind: ErrorKind,
    pub message: String,
}

impl ApiError {
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let message = message.into();
        ApiError { kind, message }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        ApiError::new(ErrorKind::Invalid, message)
    }

    pub(crate) fn too_slow() -> Self {
        ApiError::new(
            ErrorKind::Timeout,
            "The request did not arrive within api-request-timeout-ms.",
        )
    }

    pub(crate) fn too_many_clients() -> Self {
        ApiError::new(ErrorKind::Unavailable, "ERR max number of clients reached")
    }

    /// Takes the code and the message of an error reply.
    pub(crate) fn of_line(line: &[u8]) -> Self {
        let line = &line[..line.len().min(MESSAGE_BYTES_MAX)];
        ApiError::new(ErrorKind::of_line(line), String::from_utf8_lossy(line))
    }

    /// Fails if an encoded reply is an error.
    pub fn check(reply: &[u8]) -> Result<(), ApiError> {
        error_line(reply).map_or(Ok(()), |line| Err(ApiError::of_line(line)))
    }

    pub fn into_response(self) -> Response {
        let mut response = response::typed(PROBLEM, self.document());
        *response.status_mut() = self.kind.status();
        let (name, value) = match self.kind {
            ErrorKind::Unauthenticated => (WWW_AUTHENTICATE, r#"Basic realm="Coterie", Bearer"#),
            ErrorKind::Method(allowed) => (ALLOW, allowed),
            ErrorKind::Unavailable => (RETRY_AFTER, "1"),
            _ => return response,
        };
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
        response
    }

    /// Returns a whole HTTP/1.1 response, for a connection that is closed before hyper has a request.
    pub(crate) fn to_http1(&self) -> Vec<u8> {
        let (status, document) = (self.kind.status(), self.document());
        let length = document.len();
        format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-type: {PROBLEM}\r\ncontent-length: {length}\r\n\r\n{document}").into_bytes()
    }

    /// Upstash's clients read `error`, and others `detail`.
    pub fn document(&self) -> String {
        let status = self.kind.status();
        let document = serde_json::json!({
            "type": "about:blank",
            "title": status.canonical_reason(),
            "status": status.as_u16(),
            "detail": self.message,
            "error": self.message,
        });
        document.to_string()
    }
}

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> Self {
        ApiError::of_line(&error.to_line())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_told_apart_from_a_refusal() {
        let status = |reply: &[u8]| ApiError::check(reply).unwrap_err().kind.status().as_u16();
        assert_eq!(status(b"-NOQUORUM x\r\n"), 504);
        assert_eq!(status(limit::TOO_LARGE), 500);
        assert_eq!(status(b"-CLUSTERDOWN x\r\n"), 503);
        assert_eq!(status(b"-LOADING x\r\n"), 503);
        assert_eq!(status(b"-BUSYKEY x\r\n"), 400);
        assert_eq!(
            status(b"-EXECABORT Transaction discarded because of: OOM x\r\n"),
            507
        );
    }
}
