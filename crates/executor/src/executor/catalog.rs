//! Changes the catalog of indexes and their lexicon, which are one agreed value.

use std::sync::Arc;

use coterie_protocol::{DatabaseId, OwnedRequest, Request};

use super::admission::region::check_primary;
use super::reply::{Status, error};
use super::session::Session;
use super::spec::{CommandSpec, Parts};
use super::{CommandError, CommandResult, Deferred, consensus, execute_one};
use crate::node::Node;
use crate::node::agreed_value::{AgreedValue, Importance};
use crate::node::indexes::SearchMetadata;

/// Largest size of both, which must fit in one amendment.
const BYTES_MAX: usize = 1 << 20;

pub const CATALOG: AgreedValue<SearchMetadata> = AgreedValue {
    name: "indexes",
    importance: Importance::Needed,
    if_damaged: "Delete it and create the indexes again, with any synonyms and dictionaries; the documents are not affected",
    predates_checksum: false,
    side_file: None,
    encode: SearchMetadata::encode,
    decode: SearchMetadata::decode,
    current: |node| node.indexes.metadata(),
    apply: Node::put_search_metadata,
};

/// Changes them as [`consensus::change`] does, unless they would grow too large. Synonyms end with their index.
pub async fn change(
    node: &Arc<Node>,
    edit: impl Fn(&Node, &mut SearchMetadata) -> CommandResult,
) -> CommandResult {
    let edit = |metadata: &mut SearchMetadata| {
        edit(node, metadata)?;
        metadata.drop_unused_synonyms();
        match metadata.encode().len() <= BYTES_MAX {
            true => Ok(()),
            false => Err(CommandError::err(format_args!(
                "The definitions, aliases and synonyms of all indexes and the dictionaries are limited to {} MiB",
                BYTES_MAX >> 20
            ))),
        }
    };
    consensus::change(node, &CATALOG, edit).await?;
    Ok(())
}

/// Executes a client's flush of databases that have indexes or dictionaries, and then drops those. Returns `None` for any other request.
#[cold]
pub(super) fn flush(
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
    if is_part || !node.indexes.metadata().has_any(database) {
        return None;
    }
    let (node, request) = (node.clone(), OwnedRequest::from(request));
    let mut inner = Session::for_part(session.origin.clone());
    inner.request.operation = session.request.operation.clone();
    inner.request.keeps_indexes = true;
    Some(Box::pin(flush_and_drop(node, inner, request, database)))
}

async fn flush_and_drop(
    node: Arc<Node>,
    mut session: Session,
    request: OwnedRequest,
    database: Option<DatabaseId>,
) -> Vec<u8> {
    let reply = execute_one(&node, &mut session, &request).await.bytes;
    if Status::of(&reply) != Status::Applied {
        return reply;
    }
    let drop_all = move |node: &Node, metadata: &mut SearchMetadata| {
        let stays = |other| database.is_some_and(|it| it != other);
        metadata.catalog_mut().retain(|other, _| stays(other));
        (metadata.lexicon_mut().dictionaries).retain(|name, _| stays(name.0));
        check_primary(node)
    };
    match change(&node, drop_all).await {
        Ok(()) => reply,
        // Any other code would say that nothing was done (I3).
        Err(cause) => {
            let line =
                format!("NOQUORUM The keys were deleted, but their indexes may remain: {cause}");
            error(session.origin.resp, line.as_bytes())
        }
    }
}
