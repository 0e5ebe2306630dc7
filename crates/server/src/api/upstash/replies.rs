//! Turns RESP2 replies into Upstash's JSON.

use coterie_protocol::frame::{Token, next_token};
use hyper::HeaderMap;
use hyper::header::HeaderName;
use smallvec::SmallVec;

use crate::api::response::{self, write_base64, write_string};
use crate::api::{ApiError, Response};

static ENCODING: HeaderName = HeaderName::from_static("upstash-encoding");
static FORMAT: HeaderName = HeaderName::from_static("upstash-response-format");

/// The form in which a client wants its replies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// JSON, in which invalid UTF-8 is replaced.
    Text,
    /// JSON with strings in base64.
    Base64,
    Resp2,
}

impl Format {
    pub fn of(headers: &HeaderMap) -> Result<Format, ApiError> {
        let value = |name: &HeaderName| headers.get(name).map(|it| it.as_bytes());
        match (value(&FORMAT), value(&ENCODING)) {
            (None | Some(b"json"), None) => Ok(Format::Text),
            (None | Some(b"json"), Some(b"base64")) => Ok(Format::Base64),
            (Some(b"resp2"), None) => Ok(Format::Resp2),
            _ => Err(ApiError::invalid(
                "Upstash-Response-Format must be json or resp2. Upstash-Encoding must be base64, and needs json.",
            )),
        }
    }

    /// Answers with the reply of one command.
    pub fn single(self, reply: Vec<u8>) -> Response {
        self.respond(reply, Format::write_outcome)
    }

    /// Answers with consecutive replies.
    pub fn pipeline(self, replies: Vec<u8>) -> Response {
        self.respond(replies, Format::write_outcomes)
    }

    /// Answers with the elements of the reply of `EXEC`.
    pub fn transaction(self, reply: Vec<u8>) -> Response {
        self.respond(reply, |format, out, rest| {
            next_token(rest);
            format.write_outcomes(out, rest);
        })
    }

    fn respond(self, resp: Vec<u8>, write: fn(Format, &mut Vec<u8>, &mut &[u8])) -> Response {
        if self == Format::Resp2 {
            return response::typed("application/octet-stream", resp);
        }
        let mut out = Vec::with_capacity(resp.len() + 64);
        write(self, &mut out, &mut &resp[..]);
        response::json(out)
    }

    fn write_outcomes(self, out: &mut Vec<u8>, rest: &mut &[u8]) {
        out.push(b'[');
        while !rest.is_empty() {
            self.write_outcome(out, rest);
            out.extend((!rest.is_empty()).then_some(b','));
        }
        out.push(b']');
    }

    fn write_outcome(self, out: &mut Vec<u8>, rest: &mut &[u8]) {
        let (opening, format) = match rest.first() {
            Some(b'-') => (r#"{"error":"#, Format::Text),
            _ => (r#"{"result":"#, self),
        };
        out.extend_from_slice(opening.as_bytes());
        format.write_value(out, rest);
        out.push(b'}');
    }

    /// Converts one reply. It does not recurse, since scripts can nest replies deeply.
    fn write_value(self, out: &mut Vec<u8>, rest: &mut &[u8]) {
        // The number of elements that each open array still lacks.
        let mut open = SmallVec::<[i64; 8]>::new();
        while let Some(token) = next_token(rest) {
            if token.kind == b'*' && token.number > 0 {
                out.push(b'[');
                open.push(token.number);
                continue;
            }
            self.write_leaf(out, &token, open.is_empty());
            while open.last() == Some(&1) {
                open.pop();
                out.push(b']');
            }
            let Some(lacking) = open.last_mut() else {
                return;
            };
            *lacking -= 1;
            out.push(b',');
        }
    }

    fn write_leaf(self, out: &mut Vec<u8>, token: &Token<'_>, is_whole_reply: bool) {
        match token.kind {
            b'$' | b'*' if token.number < 0 => out.extend_from_slice(b"null"),
            b'*' => out.extend_from_slice(b"[]"),
            b':' => out.extend_from_slice(token.content),
            // The JavaScript client decodes even this word inside an array.
            b'+' if is_whole_reply && token.content == b"OK" => out.extend_from_slice(br#""OK""#),
            _ if self == Format::Base64 => write_base64(out, token.content),
            _ => write_string(out, &String::from_utf8_lossy(token.content)),
        }
    }
}
