//! Delays a request whose messages could overtake the earlier writes or messages of its connection.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::events::EventClasses;
use coterie_protocol::Request;
use coterie_replication::Routes;

use crate::node::Node;
use crate::session::Session;
use crate::spec::{CommandSpec, Flags, Handler};

/// Returns whether a request without keys must wait for the earlier replies, because it may announce their writes.
pub(super) fn follows_writes(
    node: &Node,
    routes: &Routes,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> bool {
    let outstanding = &session.outstanding;
    if spec.flags.contains(Flags::PUBSUB | Flags::MAY_REPLICATE) {
        // A message without receivers is held back instead, which does not stall the pipeline.
        return outstanding.has_forwarded_writes()
            && node.has_receivers(!spec.key_specs.is_empty(), request.arg(1));
    }
    matches!(spec.handler, Handler::Script(_))
        && !outstanding.is_empty()
        && !routes.has_one_leader()
        && spec.keys.of(request).len() == 0
}

/// Prepares a write that another node executes. Returns whether it must wait for the earlier replies, and with them for the
/// arrival of what the client has published here.
pub(super) fn follows_messages(
    node: &Node,
    routes: &Routes,
    session: &mut Session,
    spec: &CommandSpec,
) -> bool {
    let (wanted, pending) = (
        node.engine.watch().wanted(),
        &mut session.outstanding.messages,
    );
    let may_publish =
        !matches!(spec.handler, Handler::Data(_)) || wanted.wants(!EventClasses::EXPIRED);
    // Such a command is also routed by tasks that complete no earlier replies.
    if spec.flags.contains(Flags::BLOCKING) || session.origin.forwarded {
        return false;
    }
    if may_publish && session.origin.client.has_published.swap(false, Relaxed) {
        pending.are_awaited = true;
        return true;
    }
    if !wanted.is_nothing() && !routes.has_one_leader() {
        pending.note_forward(node);
    }
    false
}
