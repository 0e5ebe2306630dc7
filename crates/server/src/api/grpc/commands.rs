//! Executes any Redis commands, and turns their RESP3 replies into messages.

use bytes::Bytes;
use coterie_grpc::reply::Kind;
use coterie_grpc::{self as pb, message};
use coterie_protocol::OwnedRequest;
use coterie_protocol::frame::next_token;

use crate::api::{ApiError, Caller, ErrorKind};

/// Most levels of a reply. Each takes two messages, and clients decode only 100 nested ones.
const DEPTH_MAX: usize = 32;

/// Returns the reply to each command.
pub async fn execute(
    caller: &Caller,
    commands: Vec<pb::Command>,
    is_atomic: bool,
) -> Result<Vec<pb::Reply>, ApiError> {
    if commands.is_empty() || commands.iter().any(|it| it.words.is_empty()) {
        return Err(ApiError::invalid(
            "Send at least one command, each with its name as the first word.",
        ));
    }
    let count = commands.len();
    let requests = Vec::from_iter(commands.into_iter().map(|it| OwnedRequest::new(&it.words)));
    let resp = Bytes::from(match is_atomic {
        true => caller.transaction(requests).await?.bytes,
        false => caller.pipeline(requests).await?.into_bytes(),
    });
    count_memory(caller, &resp)?;
    let mut rest = &resp[..];
    if is_atomic {
        // The replies are the elements of that of `EXEC`.
        next_token(&mut rest);
    }
    read_replies(&resp, &mut rest, count, DEPTH_MAX)
}

/// Counts the messages against the connection before they are built: each takes many times the bytes of a short reply.
fn count_memory(caller: &Caller, resp: &[u8]) -> Result<(), ApiError> {
    let mut rest = resp;
    let tokens = std::iter::from_fn(|| next_token(&mut rest)).count();
    caller
        .count_response(resp.len() + tokens * size_of::<pb::Reply>())
        .map_err(|_| unsent("their replies exceed client-query-buffer-limit"))
}

/// Takes `count` replies off `rest`, which is the end of `resp`.
fn read_replies(
    resp: &Bytes,
    rest: &mut &[u8],
    count: usize,
    depth: usize,
) -> Result<Vec<pb::Reply>, ApiError> {
    let depth = (depth.checked_sub(1)).ok_or_else(|| unsent("a reply is nested too deeply"))?;
    let mut replies = Vec::with_capacity(count);
    for _ in 0..count {
        let kind = read_kind(resp, rest, depth)?;
        replies.push(message!(pb::Reply { kind: Some(kind) }));
    }
    Ok(replies)
}

fn read_kind(resp: &Bytes, rest: &mut &[u8], depth: usize) -> Result<Kind, ApiError> {
    let malformed = || unsent("a reply has an unexpected form");
    let token = next_token(rest).ok_or_else(malformed)?;
    let text = || String::from_utf8_lossy(token.content);
    let mut elements = |each: usize| -> Result<pb::Replies, ApiError> {
        let count = each * usize::try_from(token.number).map_err(|_| malformed())?;
        let elements = read_replies(resp, rest, count, depth)?;
        Ok(message!(pb::Replies { elements: elements }))
    };
    Ok(match token.kind {
        b'_' => Kind::Null(true),
        b'$' | b'+' | b'(' => Kind::Value(resp.slice_ref(token.content)),
        // A verbatim string begins with its format, such as `txt:`.
        b'=' => Kind::Value(resp.slice_ref(token.content.get(4..).unwrap_or_default())),
        b'-' | b'!' => Kind::Error(text().into_owned()),
        b':' => Kind::Integer(token.number),
        b',' => Kind::Number(text().parse().map_err(|_| malformed())?),
        b'#' => Kind::Boolean(token.content == b"t"),
        b'*' | b'~' => Kind::Array(elements(1)?),
        b'%' => Kind::Map(elements(2)?),
        _ => return Err(malformed()),
    })
}

fn unsent(reason: &str) -> ApiError {
    let message = format!("The commands were executed, but {reason}.");
    ApiError::new(ErrorKind::Internal, message)
}
