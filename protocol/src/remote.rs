//! RESP as a client of another server, through `redis-protocol`.
//!
//! That crate recurses into nested replies and reserves memory for announced elements. It therefore gets a reply only
//! when all of it has arrived and is within the limits.

pub use redis_protocol::resp2::types::{OwnedFrame as Reply, Resp2Frame};
use redis_protocol::resp2::{self, types::BorrowedFrame};

use crate::frame::{self, Frame, Unreadable};

/// The first bytes of a client that asks a node at `maxclients` for a reserved connection.
pub const RESERVE_REQUEST: &[u8] = b"*3\r\n$6\r\nCLIENT\r\n$7\r\nSETNAME\r\n$11\r\ncoterie-ctl\r\n";

/// Deepest nesting of a reply.
const DEPTH_MAX: usize = 32;

/// Error for a reply that is not RESP, or exceeds a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the reply is not RESP, is nested too deeply, or has too many elements")]
pub struct InvalidReply;

/// Appends a command to `out`.
pub fn encode(words: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    let words = words.iter().map(AsRef::as_ref);
    let words: Vec<_> = words.map(BorrowedFrame::BulkString).collect();
    let (command, start) = (BorrowedFrame::Array(&words), out.len());
    out.resize(start + command.encode_len(false), 0);
    resp2::encode::encode_borrowed(&mut out[start..], &command, false)
        .expect("the buffer has the length of the command");
}

/// Decodes the RESP2 reply at the start of `bytes`, and returns it with its length; `None` if it is incomplete.
///
/// # Errors
/// The reply is malformed, is nested too deeply, or has more than `elements_max` elements in all.
pub fn decode_resp2(
    bytes: &[u8],
    elements_max: usize,
) -> Result<Option<(Reply, usize)>, InvalidReply> {
    let Some(reply) = complete(bytes, elements_max)? else {
        return Ok(None);
    };
    let decoded = match reply {
        // An error may quote any bytes, but the crate takes only UTF-8.
        [b'-', ..] => resp2::decode::decode(String::from_utf8_lossy(reply).as_bytes()),
        _ => resp2::decode::decode(reply),
    };
    let (decoded, _) = decoded.ok().flatten().ok_or(InvalidReply)?;
    Ok(Some((decoded, reply.len())))
}

/// Like [`frame::decode`], for a server that is not trusted.
///
/// # Errors
/// The reply is malformed, or is nested too deeply.
pub fn decode_resp3(bytes: &[u8]) -> Result<Option<(Frame, usize)>, InvalidReply> {
    let decode = |reply| frame::decode(reply).ok().flatten().ok_or(InvalidReply);
    complete(bytes, usize::MAX)?.map(decode).transpose()
}

/// Returns the value of a field in a map, which RESP2 writes as an array of names and values.
pub fn field<'r>(map: &'r Reply, name: &str) -> Option<&'r Reply> {
    let Reply::Array(items) = map else {
        return None;
    };
    let mut pairs = items.as_chunks::<2>().0.iter();
    pairs.find_map(|[key, value]| (key.as_str() == Some(name)).then_some(value))
}

/// Returns the reply at the start of `bytes` once all of it is there.
fn complete(bytes: &[u8], mut elements_max: usize) -> Result<Option<&[u8]>, InvalidReply> {
    // Number of elements still to come on each level.
    let (mut levels, mut at) = (vec![1_usize], 0);
    while let Some(left) = levels.last_mut() {
        if *left == 0 {
            levels.pop();
            continue;
        }
        *left -= 1;
        let (kind, count, end) = match frame::head(bytes, at) {
            Ok(head) => head,
            Err(Unreadable::Incomplete) => return Ok(None),
            Err(Unreadable::Malformed) => return Err(InvalidReply),
        };
        let elements = frame::element_count(kind, count);
        if elements > elements_max || levels.len() > DEPTH_MAX {
            return Err(InvalidReply);
        }
        elements_max -= elements;
        levels.push(elements);
        at = end;
    }
    Ok(Some(&bytes[..at]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_appended() {
        for length in [0, 9, 10, 999, 1000, 1_000_000] {
            let (word, mut out) = ("x".repeat(length), b"before".to_vec());
            encode(&["GET", &word], &mut out);
            let expected = format!("before*2\r\n$3\r\nGET\r\n${length}\r\n{word}\r\n");
            assert_eq!(out, expected.as_bytes());
        }
    }

    #[test]
    fn a_reply_is_read_to_its_end() {
        let map = b"*4\r\n+a\r\n$-1\r\n+b\r\n:7\r\n";
        for whole in [&b"$2\r\nab\r\n"[..], b"-ERR \xff\r\n", b"$-1\r\n", map] {
            let (_, length) = decode_resp2(&whole.repeat(2), 4).unwrap().unwrap();
            assert_eq!(length, whole.len());
            for cut in 0..length {
                assert_eq!(decode_resp2(&whole[..cut], 4), Ok(None));
            }
        }
        let (reply, _) = decode_resp2(map, 4).unwrap().unwrap();
        assert_eq!(field(&reply, "b"), Some(&Reply::Integer(7)));
        assert_eq!(decode_resp2(map, 3), Err(InvalidReply));
    }

    #[test]
    fn bad_replies_are_refused() {
        let deep = "*1\r\n".repeat(100_000) + ":1\r\n";
        for bad in [&deep, "\x15\x03", "*x\r\n", "$-2\r\n", ":x\r\n", "+a\n"] {
            assert_eq!(decode_resp2(bad.as_bytes(), usize::MAX), Err(InvalidReply));
            assert_eq!(decode_resp3(bad.as_bytes()), Err(InvalidReply));
        }
    }
}
