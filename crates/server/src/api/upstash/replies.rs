//! Turns RESP2 replies into Upstash's JSON.

use bytes::Bytes;
use coterie_protocol::frame::{Token, next_token};
use hyper::HeaderMap;
use hyper::header::HeaderName;
use smallvec::SmallVec;

use crate::api::json::{CHUNK_BYTES, Encoding, Json};
use crate::api::{ApiError, Response, response};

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
        self.respond(reply.into(), [b"", b""])
    }

    /// Answers with consecutive replies.
    pub fn pipeline(self, replies: Vec<u8>) -> Response {
        self.respond(replies.into(), [b"[", b"]"])
    }

    /// Answers with the elements of the reply of `EXEC`. As at Upstash, that is always JSON.
    pub fn transaction(self, reply: Vec<u8>) -> Response {
        let reply = Bytes::from(reply);
        let mut elements = &reply[..];
        next_token(&mut elements);
        let format = if self == Format::Resp2 {
            Format::Text
        } else {
            self
        };
        format.respond(reply.slice_ref(elements), [b"[", b"]"])
    }

    fn respond(self, resp: Bytes, [opening, closing]: [&'static [u8]; 2]) -> Response {
        let encoding = match self {
            Format::Resp2 => return response::typed("application/octet-stream", resp),
            Format::Text => Encoding::Text,
            Format::Base64 => Encoding::Base64,
        };
        let (held_bytes, mut first) = (resp.len(), Json::with_capacity(resp.len() + 64));
        let mut outcomes = Outcomes {
            resp,
            read: 0,
            encoding,
            open: SmallVec::new(),
            closing,
        };
        first.put(opening);
        outcomes.fill(&mut first);
        match outcomes.is_done() {
            true => response::json(first),
            false => response::json_chunks(held_bytes, first.chain(outcomes.flatten())),
        }
    }
}

/// Converts replies a part at a time. It does not recurse, since scripts can nest replies deeply.
struct Outcomes {
    resp: Bytes,
    /// The number of bytes that are converted.
    read: usize,
    encoding: Encoding,
    /// The number of elements that each open array still lacks.
    open: SmallVec<i64, 8>,
    closing: &'static [u8],
}

impl Outcomes {
    fn is_done(&self) -> bool {
        self.read == self.resp.len()
    }

    fn fill(&mut self, out: &mut Json) {
        while !self.is_done() && out.held_bytes() < CHUNK_BYTES {
            self.convert_token(out);
        }
        if self.is_done() {
            out.put(self.closing);
        }
    }

    fn convert_token(&mut self, out: &mut Json) {
        let mut rest = &self.resp[self.read..];
        let token = next_token(&mut rest);
        self.read = self.resp.len() - rest.len();
        let Some(token) = token else {
            return;
        };
        match (self.open.is_empty(), token.kind) {
            (true, b'-') => out.put(br#"{"error":"#),
            (true, _) => out.put(br#"{"result":"#),
            (false, _) => {}
        }
        if token.kind == b'*' && token.number > 0 {
            out.put(b"[");
            return self.open.push(token.number);
        }
        self.write_leaf(out, &token);
        while self.open.last() == Some(&1) {
            self.open.pop();
            out.put(b"]");
        }
        match self.open.last_mut() {
            Some(lacking) => *lacking -= 1,
            None => out.put(b"}"),
        }
        if !self.is_done() {
            out.put(b",");
        }
    }

    fn write_leaf(&self, out: &mut Json, token: &Token<'_>) {
        let is_whole_reply = self.open.is_empty();
        match token.kind {
            b'$' | b'*' if token.number < 0 => out.put(b"null"),
            b'*' => out.put(b"[]"),
            b':' => out.put(token.content),
            // The JavaScript client decodes even this word inside an array.
            b'+' if is_whole_reply && token.content == b"OK" => out.put(br#""OK""#),
            b'-' if is_whole_reply => {
                out.value(Encoding::Text, &self.resp.slice_ref(token.content))
            }
            _ => out.value(self.encoding, &self.resp.slice_ref(token.content)),
        }
    }
}

impl Iterator for Outcomes {
    type Item = Json;

    fn next(&mut self) -> Option<Json> {
        (!self.is_done()).then(|| {
            let mut part = Json::with_capacity(CHUNK_BYTES);
            self.fill(&mut part);
            part
        })
    }
}
