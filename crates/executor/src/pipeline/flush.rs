//! Executes a client's flush that also changes the cluster's metadata: it drops indexes and dictionaries, and `FLUSHALL`
//! undoes an unfinished restore.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::{DatabaseId, OwnedRequest, Request};

use crate::admission::region::check_primary;
use crate::metadata::indexes::SearchMetadata;
use crate::metadata::restore::RESTORING;
use crate::node::Node;
use crate::reply::{Status, error};
use crate::session::Session;
use crate::spec::{CommandSpec, Parts};
use crate::{CommandResult, Deferred, catalog, consensus, execute_one};

/// Executes such a flush. Returns `None` for any other request.
#[cold]
pub(crate) fn with_metadata(
    node: &Arc<Node>,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Option<Deferred> {
    let Parts::Cleared { everything } = spec.parts else {
        return None;
    };
    let database = (!everything).then_some(session.origin.database);
    let is_part = session.origin.forwarded || session.request.keeps_indexes;
    let ends_restore = everything && node.is_restoring.load(Relaxed);
    if is_part || !(ends_restore || node.indexes.metadata().has_any(database)) {
        return None;
    }
    let (node, request) = (node.clone(), OwnedRequest::from(request));
    let mut inner = Session::for_part(session.origin.clone());
    inner.request.operation = session.request.operation.clone();
    inner.request.keeps_indexes = true;
    Some(Box::pin(async move {
        let reply = execute_one(&node, &mut inner, &request).await.bytes;
        if Status::of(&reply) != Status::Applied {
            return reply;
        }
        // Only `NOQUORUM` admits that a write may have taken effect. Any other code would say that nothing was done (I3).
        let failure = |what, cause| {
            let line = format!("NOQUORUM The keys were deleted, but {what}: {cause}");
            error(inner.origin.resp, line.as_bytes())
        };
        if let Err(cause) = drop_indexes(&node, database).await {
            return failure("their indexes may remain", cause);
        }
        if ends_restore && let Err(cause) = consensus::set(&node, &RESTORING, false).await {
            return failure("the restore may not have ended", cause);
        }
        reply
    }))
}

async fn drop_indexes(node: &Arc<Node>, database: Option<DatabaseId>) -> CommandResult {
    let drop_all = move |node: &Node, metadata: &mut SearchMetadata| {
        let stays = |other| database.is_some_and(|it| it != other);
        metadata.catalog_mut().retain(|other, _| stays(other));
        (metadata.lexicon_mut().dictionaries).retain(|name, _| stays(name.0));
        check_primary(node)
    };
    catalog::change(node, drop_all).await
}
