//! Lets scripts run on a node that does not have them in its cache.

use coterie_lua::{Digest, digest_of};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{OwnedRequest, Request};

use crate::CommandError;
use crate::node::Node;

/// Reply to a request for an unknown script.
pub const NO_SCRIPT: CommandError =
    CommandError::line("NOSCRIPT No matching script. Please use EVAL.");

/// Returns whether a request names a script by a digest that this node does not know.
pub fn is_unknown(node: &Node, request: Request<'_>) -> bool {
    let name = request.name();
    (name.eq_ignore_ascii_case(b"evalsha") || name.eq_ignore_ascii_case(b"evalsha_ro"))
        && request
            .get(1)
            .and_then(Digest::parse)
            .is_some_and(|it| node.scripts.get(it).is_none())
}

/// Stores a script that another node is asked to execute, as if it were executed here, because the client may use its
/// digest next.
pub fn remember(node: &Node, request: Request<'_>) {
    let name = request.name();
    let has_text = name.eq_ignore_ascii_case(b"eval") || name.eq_ignore_ascii_case(b"eval_ro");
    let has_keys = || {
        let count = request.get(2).and_then(parse_i64);
        count.is_some_and(|count| (0..=request.len() as i64 - 3).contains(&count))
    };
    if let Some(text) = request.get(1).filter(|_| has_text && has_keys()) {
        node.scripts.add(digest_of(text), text, false);
    }
}

/// Returns the request with the script's text in place of its digest, which another node may not know. `None` if the
/// request names no digest or an unknown one.
pub fn spelled_out(node: &Node, request: Request<'_>) -> Option<OwnedRequest> {
    let name = request.name();
    let with_text: &[u8] = if name.eq_ignore_ascii_case(b"evalsha") {
        b"EVAL"
    } else if name.eq_ignore_ascii_case(b"evalsha_ro") {
        b"EVAL_RO"
    } else {
        return None;
    };
    let text = node.scripts.get(Digest::parse(request.get(1)?)?)?;
    let mut words: Vec<&[u8]> = vec![with_text, &text[..]];
    words.extend(request.iter().skip(2));
    Some(OwnedRequest::new(&words))
}
