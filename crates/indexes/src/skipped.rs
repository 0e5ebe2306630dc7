//! Finds out whether `SKIPINITIALSCAN` has any keys to skip. Without any, the index is like every other.

use std::sync::Arc;

use coterie_executor::node::Node;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{CommandError, execute_one};
use coterie_protocol::OwnedRequest;
use coterie_protocol::frame::next_token;
use coterie_search::Definition;

pub fn is_option(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"SKIPINITIALSCAN")
}

/// Returns whether any key has the type and a prefix of the index.
pub async fn has_keys(
    node: &Arc<Node>,
    origin: &Origin,
    definition: &Definition,
) -> Result<bool, CommandError> {
    let (mut session, mut cursor) = (Session::of(origin.internal()), b"0".to_vec());
    let key_type = definition.source().key_type().as_bytes();
    loop {
        let scan = OwnedRequest::new(&[b"SCAN", &cursor[..], b"COUNT", b"1000", b"TYPE", key_type]);
        let reply = execute_one(node, &mut session, &scan).await;
        if let Some(line) = reply.error() {
            return Err(CommandError::quoting("", line, ""));
        }
        let mut rest = &reply.bytes[..];
        let mut strings = std::iter::from_fn(|| next_token(&mut rest)).filter(|it| it.kind == b'$');
        let next = strings.next().map_or(&b"0"[..], |it| it.content);
        if strings.any(|key| definition.covers(key.content)) {
            return Ok(true);
        }
        if next == b"0" {
            return Ok(false);
        }
        cursor = next.to_vec();
        tokio::task::yield_now().await;
    }
}
