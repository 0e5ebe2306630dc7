//! The protocols that the generator speaks.
//!
//! HTTP and gRPC go through the same loop as RESP, since a server's cost per request depends on how busy its clients keep
//! it. A client library would be slower than the server.

use crate::{
    error::{Error, Result},
    resp::{self, Reply},
};

/// The protocol of a connection, with its state. Over HTTP and gRPC, a successful reply is a string: its body.
#[derive(Clone, Copy)]
pub enum Wire {
    Resp,
    /// HTTP/1.1, whose replies state their length.
    Http,
    /// Calls of one method, one at a time, with messages that fit into a frame.
    Grpc {
        path: &'static str,
        calls: u32,
    },
}

/// A reply and its length in bytes; `None` while it is incomplete.
type Scanned<'a> = Option<(Reply<'a>, usize)>;

impl Wire {
    /// Adds the protocol's framing to the request that a workload has written from `start` on.
    pub fn frame(&mut self, out: &mut Vec<u8>, start: usize) {
        if let Wire::Grpc { path, calls } = self {
            let message = out.split_off(start);
            write_call(out, path, *calls, &message);
            *calls += 1;
        }
    }

    /// Returns the reply at the start of `bytes`. Appends to `out` what the protocol must acknowledge.
    pub fn scan<'a>(&self, bytes: &'a [u8], out: &mut Vec<u8>) -> Result<Scanned<'a>> {
        match self {
            Wire::Resp => resp::scan(bytes),
            Wire::Http => scan_http(bytes),
            Wire::Grpc { .. } => scan_grpc(bytes, out),
        }
    }
}

/// Returns an HTTP request, such as `GET /path`, with a JSON body unless that is empty.
pub fn http_request(line: &str, body: &str) -> Vec<u8> {
    let content = match body.len() {
        0 => String::new(),
        length => format!("Content-Type: application/json\r\nContent-Length: {length}\r\n"),
    };
    format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nUser-Agent: coterie-bench\r\n{content}\r\n{body}"
    )
    .into_bytes()
}

fn scan_http(bytes: &[u8]) -> Result<Scanned<'_>> {
    let mut headers = [httparse::EMPTY_HEADER; 16];
    let mut head = httparse::Response::new(&mut headers);
    let parsed = head
        .parse(bytes)
        .map_err(|e| Error::WrongReply(e.to_string()))?;
    let httparse::Status::Complete(start) = parsed else {
        return Ok(None);
    };
    let length: usize = (head.headers.iter())
        .find(|it| it.name.eq_ignore_ascii_case("content-length"))
        .and_then(|it| str::from_utf8(it.value).ok()?.parse().ok())
        .ok_or_else(|| Error::WrongReply("no Content-Length".into()))?;
    let end = start + length;
    Ok(bytes.get(start..end).map(|body| match head.code {
        Some(200..300) => (Reply::Bulk(body), end),
        _ => (Reply::Error(body), end),
    }))
}

// Types and flags of HTTP/2 frames (RFC 9113).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn write_frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    out.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
    out.extend([kind, flags]);
    out.extend(stream.to_be_bytes());
    out.extend_from_slice(payload);
}

fn write_call(out: &mut Vec<u8>, path: &str, earlier_calls: u32, message: &[u8]) {
    if earlier_calls == 0 {
        out.extend_from_slice(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        write_frame(out, SETTINGS, 0, 0, &[]);
        // The largest window, which lasts for over ten million replies on each connection.
        write_frame(out, WINDOW_UPDATE, 0, 0, &(i32::MAX - 65_535).to_be_bytes());
    }
    let stream = 2 * earlier_calls + 1;
    write_frame(
        out,
        HEADERS,
        END_HEADERS,
        stream,
        &header_block(path, earlier_calls == 0),
    );
    let prefixed = [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat();
    write_frame(out, DATA, END_STREAM, stream, &prefixed);
}

/// Encodes the headers (RFC 7541). As in other clients, the first call adds them to the table, and later ones refer to it.
fn header_block(path: &str, is_first: bool) -> Vec<u8> {
    const ADD: u8 = 0x40;
    const NEWEST_ENTRY: u8 = 0x80 + 62;
    let headers = [
        [":method", "POST"],
        [":scheme", "http"],
        [":path", path],
        [":authority", "localhost"],
        ["content-type", "application/grpc"],
        ["user-agent", "coterie-bench"],
        ["te", "trailers"],
    ];
    if !is_first {
        return (NEWEST_ENTRY..NEWEST_ENTRY + headers.len() as u8)
            .rev()
            .collect();
    }
    let mut block = Vec::new();
    for header in headers {
        block.push(ADD);
        for text in header {
            block.push(text.len() as u8);
            block.extend(text.bytes());
        }
    }
    block
}

/// The status need not be decoded, because only a successful call has a message.
fn scan_grpc<'a>(bytes: &'a [u8], out: &mut Vec<u8>) -> Result<Scanned<'a>> {
    let mut reply = Reply::Error(b"a gRPC status instead of a message");
    // Frames are scanned again until the reply is complete, but must be acknowledged once.
    let mut acknowledgements = Vec::new();
    let mut rest = bytes;
    while let Some((&[a, b, c, kind, flags, ..], after)) = rest.split_first_chunk::<9>()
        && let Some((payload, after)) =
            after.split_at_checked(u32::from_be_bytes([0, a, b, c]) as usize)
    {
        rest = after;
        match kind {
            DATA => reply = Reply::Bulk(payload),
            HEADERS if flags & END_STREAM != 0 => {
                out.append(&mut acknowledgements);
                return Ok(Some((reply, bytes.len() - rest.len())));
            }
            SETTINGS if flags & ACK == 0 => {
                write_frame(&mut acknowledgements, SETTINGS, ACK, 0, &[])
            }
            PING => write_frame(&mut acknowledgements, PING, ACK, 0, payload),
            RST_STREAM | GOAWAY => return Err(Error::Closed),
            _ => {}
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_scans(wire: Wire, bytes: &[u8], is_success: bool) -> Vec<u8> {
        let mut out = Vec::new();
        for end in 0..bytes.len() {
            assert_eq!(wire.scan(&bytes[..end], &mut out).unwrap(), None);
        }
        let (reply, length) = wire.scan(bytes, &mut out).unwrap().unwrap();
        assert_eq!(
            (reply == Reply::Bulk(b"body"), length),
            (is_success, bytes.len())
        );
        out
    }

    #[test]
    fn only_complete_and_successful_replies_count() {
        for (status, is_success) in [(200, true), (503, false)] {
            let http = format!("HTTP/1.1 {status} Text\r\ncontent-length: 4\r\n\r\nbody");
            assert_scans(Wire::Http, http.as_bytes(), is_success);

            let mut frames = Vec::new();
            write_frame(&mut frames, SETTINGS, 0, 0, &[]);
            if is_success {
                write_frame(&mut frames, HEADERS, END_HEADERS, 1, &[0x88]);
                write_frame(&mut frames, DATA, 0, 1, b"body");
            }
            write_frame(&mut frames, HEADERS, END_HEADERS | END_STREAM, 1, &[]);
            let sent = assert_scans(
                Wire::Grpc {
                    path: "/",
                    calls: 1,
                },
                &frames,
                is_success,
            );
            assert_eq!(sent, [0, 0, 0, SETTINGS, ACK, 0, 0, 0, 0]);
        }
    }
}
