//! Executes a pipeline, in which each command succeeds or fails by itself: clients put unrelated calls into one.

use coterie_executor::reply::error_line;
use coterie_protocol::frame::{elements, next_token};
use coterie_protocol::{OwnedRequest, ReplyWriter, RespVersion};

use super::commands::Command;
use crate::api::{ApiError, Caller};

/// Where the reply to a command comes from.
enum Step {
    Execute,
    Refuse(&'static str),
    /// From `SCAN`, with the types added.
    ScanWithTypes,
}

/// Returns the consecutive replies to commands.
pub async fn execute(caller: &Caller, commands: Vec<Command>) -> Result<Vec<u8>, ApiError> {
    let (mut steps, mut requests) = (Vec::new(), Vec::new());
    for Command(command) in commands {
        let (step, request) = match command.as_ref().map(plain_scan) {
            Err(line) => (Step::Refuse(line), None),
            Ok(None) => (Step::Execute, command.ok()),
            Ok(scan) => (Step::ScanWithTypes, scan),
        };
        steps.push(step);
        requests.extend(request);
    }
    let replies = caller.pipeline(requests).await?;
    if steps.iter().all(|it| matches!(it, Step::Execute)) {
        return Ok(replies.into_bytes());
    }
    let (mut out, mut replies) = (Vec::new(), replies.iter().map(|it| it.bytes));
    for step in steps {
        match step {
            Step::Execute => out.extend_from_slice(replies.next().unwrap_or_default()),
            Step::Refuse(line) => ReplyWriter::new(&mut out, RespVersion::Resp2).error(line),
            Step::ScanWithTypes => match with_types(caller, replies.next().unwrap_or_default())
                .await
            {
                Ok(reply) => out.extend(reply),
                // The other commands have been executed, so the request must not fail.
                Err(error) => ReplyWriter::new(&mut out, RespVersion::Resp2).error(error.message),
            },
        }
    }
    Ok(out)
}

/// Returns a `SCAN` without Upstash's option `WITHTYPE`; `None` for any other request.
pub fn plain_scan(request: &OwnedRequest) -> Option<OwnedRequest> {
    let request = request.request();
    if !request.name().eq_ignore_ascii_case(b"SCAN") {
        return None;
    }
    // All other options have a value.
    let is_option = |at: &usize| request.arg(*at).eq_ignore_ascii_case(b"WITHTYPE");
    let at = (2..request.len()).step_by(2).find(is_option)?;
    let mut words = Vec::from_iter(request.iter());
    words.remove(at);
    Some(OwnedRequest::new(&words))
}

/// Returns the reply of `SCAN` with the present type after each key.
pub async fn with_types(caller: &Caller, scanned: &[u8]) -> Result<Vec<u8>, ApiError> {
    let parts = elements(scanned).unwrap_or_default();
    let [cursor, keys] = parts[..] else {
        return Ok(scanned.to_vec());
    };
    let keys = elements(keys).unwrap_or_default();
    let names = keys.iter().filter_map(|key| next_token(&mut &key[..]));
    let requests = names.map(|name| OwnedRequest::new(&[b"TYPE".as_slice(), name.content]));
    let types = caller.pipeline(Vec::from_iter(requests)).await?;
    let mut out = [b"*2\r\n", cursor].concat();
    ReplyWriter::new(&mut out, RespVersion::Resp2).array(2 * keys.len());
    for (key, kind) in keys.iter().zip(types.iter()) {
        if let Some(line) = error_line(kind.bytes) {
            return Err(ApiError::of_line(line));
        }
        out.extend_from_slice(key);
        out.extend_from_slice(kind.bytes);
    }
    Ok(out)
}
