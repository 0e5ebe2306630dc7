//! Finds out whether `SKIPINITIALSCAN` has any keys to skip. Without any, the index is like every other.

use std::sync::Arc;

use coterie_protocol::OwnedRequest;
use coterie_protocol::frame::next_token;
use coterie_search::Definition;

use crate::executor::execute_one;
use crate::executor::session::{Origin, Session};
use crate::node::Node;

/// Number of `SCAN`s of a thousand keys after which `FT.CREATE` waits no longer.
const SCANS_MAX: usize = 1000;

/// Returns `false` only if no key has the type and a prefix of the index.
pub async fn may_have_keys(node: &Arc<Node>, origin: &Origin, definition: &Definition) -> bool {
    let (mut session, mut cursor) = (Session::of(origin.internal()), b"0".to_vec());
    let key_type = definition.source().key_type().as_bytes();
    for _ in 0..SCANS_MAX {
        let scan = OwnedRequest::new(&[b"SCAN", &cursor[..], b"COUNT", b"1000", b"TYPE", key_type]);
        let reply = execute_one(node, &mut session, &scan).await;
        let mut rest = &reply.bytes[..];
        let mut strings = std::iter::from_fn(|| next_token(&mut rest)).filter(|it| it.kind == b'$');
        // An error has no cursor.
        let Some(next) = strings.next() else { break };
        if strings.any(|key| definition.covers(key.content)) {
            break;
        }
        if next.content == b"0" {
            return false;
        }
        cursor = next.content.to_vec();
    }
    true
}
