//! Decoding of replies, for clients.

use redis_protocol::resp3::decode::complete::decode as decode_resp3;
pub use redis_protocol::resp3::types::OwnedFrame as Frame;

use redis_protocol::error::RedisProtocolError;

use crate::text::parse_i64;

/// Decodes the reply at the start of `bytes`, and returns it with its length; `None` if it is incomplete.
///
/// The reply may be RESP3, or RESP2 without nulls inside of other replies. Invalid UTF-8 in an error is replaced. Only
/// for replies of a trusted server: nesting and lengths are not limited. [`remote`](crate::remote) is for others.
///
/// # Errors
/// The bytes are not a RESP reply.
pub fn decode(bytes: &[u8]) -> Result<Option<(Frame, usize)>, RedisProtocolError> {
    let frame = match bytes.first() {
        // An error may quote any bytes that a client has sent, but `decode_resp3` takes only UTF-8.
        Some(b'-') => length(bytes).map(|length| {
            let data = String::from_utf8_lossy(&bytes[1..length - 2]).into_owned();
            let attributes = None;
            (Frame::SimpleError { data, attributes }, length)
        }),
        Some(b'$' | b'*') if bytes[1..].starts_with(b"-1\r\n") => Some((Frame::Null, 5)),
        _ => match decode_scalar(bytes) {
            None => return decode_resp3(bytes),
            scalar => scalar,
        },
    };
    Ok(frame)
}

/// Fast path of [`decode`] for a complete string, integer or null; `None` for anything else.
#[inline]
fn decode_scalar(bytes: &[u8]) -> Option<(Frame, usize)> {
    let mut rest = bytes;
    let token = next_token(&mut rest)?;
    let attributes = None;
    let frame = match token.kind {
        b'$' if token.number >= 0 => {
            let data = token.content.to_vec();
            Frame::BlobString { data, attributes }
        }
        b'+' => {
            let data = token.content.to_vec();
            Frame::SimpleString { data, attributes }
        }
        b':' => {
            let data = parse_i64(token.content)?;
            Frame::Number { data, attributes }
        }
        b'_' => Frame::Null,
        _ => return None,
    };
    Some((frame, bytes.len() - rest.len()))
}

/// Returns the length of the reply at the start of `bytes`, of any type and in RESP2 or RESP3; `None` if it is
/// incomplete or malformed.
pub fn length(bytes: &[u8]) -> Option<usize> {
    let mut at = 0;
    // Number of replies still to come. Nested ones are counted instead of recursed into.
    let mut left = 1_usize;
    while left > 0 {
        let (kind, count, end) = head(bytes, at).ok()?;
        at = end;
        left = (left - 1).checked_add(element_count(kind, count))?;
    }
    Some(at)
}

/// Splits an encoded array into its encoded elements; `None` if it is not an array, or incomplete.
pub fn elements(array: &[u8]) -> Option<Vec<&[u8]>> {
    let (b'*', count, mut at) = head(array, 0).ok()? else {
        return None;
    };
    let mut elements = Vec::new();
    for _ in 0..count {
        let rest = &array[at..];
        let length = length(rest)?;
        elements.push(&rest[..length]);
        at += length;
    }
    Some(elements)
}

/// A reply without its elements.
#[derive(Clone, Copy, Debug)]
pub struct Token<'r> {
    /// The type byte.
    pub kind: u8,
    /// The integer, the length or the number of elements; -1 for a null of RESP2.
    pub number: i64,
    /// The bytes of a bulk string, or else the rest of the line.
    pub content: &'r [u8],
}

/// Takes the first token off encoded replies. If it is incomplete or malformed, takes all and returns `None`.
pub fn next_token<'r>(rest: &mut &'r [u8]) -> Option<Token<'r>> {
    let bytes = std::mem::take(rest);
    let (kind, number, end) = head(bytes, 0).ok()?;
    let start = match (kind, usize::try_from(number)) {
        (b'$' | b'!' | b'=', Ok(length)) => end - 2 - length,
        _ => 1,
    };
    *rest = &bytes[end..];
    let content = &bytes[start..end - 2];
    Some(Token {
        kind,
        number,
        content,
    })
}

/// Returns the number of elements that follow a head with this type byte and number.
pub(crate) fn element_count(kind: u8, number: i64) -> usize {
    // RESP2 writes a null as a length of -1.
    let count = usize::try_from(number).unwrap_or(0);
    match kind {
        b'*' | b'~' | b'>' => count,
        b'%' => count.saturating_mul(2),
        _ => 0,
    }
}

/// Reason why the head of a reply can't be read.
pub(crate) enum Unreadable {
    Incomplete,
    Malformed,
}

/// Reads the head of the reply at index `at`: its type byte, the number on its first line (0 if that is not a number),
/// and the index where it ends; for an array, map, set or push, the index of its first element.
pub(crate) fn head(bytes: &[u8], at: usize) -> Result<(u8, i64, usize), Unreadable> {
    use Unreadable::{Incomplete, Malformed};
    let (&kind, text) = bytes[at..].split_first().ok_or(Incomplete)?;
    let has_length = match kind {
        b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' => false,
        b'*' | b'~' | b'>' | b'%' | b'$' | b'!' | b'=' => true,
        _ => return Err(Malformed),
    };
    let end = text.iter().position(|&it| it == b'\n').ok_or(Incomplete)?;
    let number = match parse_i64(text[..end].strip_suffix(b"\r").ok_or(Malformed)?) {
        None if has_length => return Err(Malformed),
        number => number.unwrap_or(0),
    };
    let mut next = at + 1 + end + 1;
    if let (b'$' | b'!' | b'=', Ok(length)) = (kind, usize::try_from(number)) {
        next = next.saturating_add(length).saturating_add(2);
    }
    match next <= bytes.len() {
        true => Ok((kind, number, next)),
        false => Err(Incomplete),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ReplyWriter, RespVersion};

    #[test]
    fn reads_what_is_written() {
        let mut out = Vec::new();
        let mut reply = ReplyWriter::new(&mut out, RespVersion::Resp3);
        reply.array(2);
        reply.bulk(b"a");
        reply.null();
        let (frame, length) = decode(&out).unwrap().unwrap();
        assert_eq!(length, out.len());
        let Frame::Array { data, .. } = frame else {
            panic!("{frame:?}")
        };
        assert!(matches!(&data[0], Frame::BlobString { data, .. } if data == b"a"));
        assert!(matches!(data[1], Frame::Null));
        assert!(decode(&out[..out.len() - 1]).unwrap().is_none());
    }

    #[test]
    fn reads_what_is_no_text_and_nothing() {
        for null in [&b"$-1\r\n+OK"[..], b"*-1\r\n"] {
            assert_eq!(decode(null).unwrap(), Some((Frame::Null, 5)));
        }
        let (frame, length) = decode(b"-ERR '\xff'\r\n+OK\r\n").unwrap().unwrap();
        assert!(matches!(frame, Frame::SimpleError { data, .. } if data == "ERR '\u{fffd}'"));
        assert_eq!(length, 10);
        assert!(decode(b"-ERR").unwrap().is_none());
    }

    #[test]
    fn the_fast_path_agrees_with_the_general_decoder() {
        for reply in ["+OK", ":0", ":-12", "_", "$0\r\n", "$4\r\na\r\nb"] {
            let bytes = format!("{reply}\r\n:1\r\n").into_bytes();
            assert_eq!(decode_scalar(&bytes), decode_resp3(&bytes).unwrap());
            for cut in 0..reply.len() + 2 {
                assert_eq!(decode_scalar(&bytes[..cut]), None, "{reply} {cut}");
            }
        }
        for other in [":x\r\n", "$-2\r\n", "$?\r\n", "*0\r\n"] {
            assert_eq!(decode_scalar(other.as_bytes()), None, "{other}");
        }
    }

    /// Writes one reply of every type, and returns their number.
    fn write_all(reply: &mut ReplyWriter<'_>) -> usize {
        reply.null();
        reply.null_array();
        reply.ok();
        reply.error(b"ERR what is no text: \xff");
        reply.integer(-1);
        reply.bulk(b"");
        reply.bulk(b"a\r\n$5\r\nb");
        reply.double(f64::NEG_INFINITY);
        reply.boolean(true);
        reply.verbatim("txt", b"a\nb");
        reply.big_number("123456789012345678901234567890");
        reply.array(0);
        reply.map(1);
        reply.bulk(b"k");
        reply.array(2);
        reply.null();
        reply.set(1);
        reply.null_array();
        reply.push(1);
        reply.integer(7);
        14
    }

    #[test]
    fn an_array_is_taken_apart_whatever_is_in_it() {
        for version in [RespVersion::Resp2, RespVersion::Resp3] {
            let mut inner = Vec::new();
            let count = write_all(&mut ReplyWriter::new(&mut inner, version));
            let mut array = Vec::new();
            ReplyWriter::new(&mut array, version).array(count);
            array.extend_from_slice(&inner);
            let parts = elements(&array).expect("an array");
            assert_eq!((parts.len(), parts.concat()), (count, inner));
            assert_eq!(parts[6], b"$8\r\na\r\n$5\r\nb\r\n");
            array.extend_from_slice(b"+what follows\r\n");
            let end = array.len() - 15;
            assert_eq!(length(&array), Some(end));
            for cut in 0..end {
                assert_eq!(length(&array[..cut]), None, "{cut}");
                assert_eq!(elements(&array[..cut]), None, "{cut}");
            }
        }
        assert_eq!(elements(b"*-1\r\n"), Some(Vec::new()));
        assert_eq!(elements(b"_\r\n"), None);
        for none in [
            &b"x\r\n"[..],
            b"*x\r\n",
            b"$9223372036854775807\r\n",
            b"*9223372036854775807\r\n",
        ] {
            assert_eq!(length(none), None);
        }
    }
}
