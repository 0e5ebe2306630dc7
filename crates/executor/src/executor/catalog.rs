//! Stores and changes the catalog of indexes: in the cluster's agreement, or in a file while the node has always been alone.

use std::fs;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{DatabaseId, OwnedRequest, Request};

use super::admission::region::check_primary;
use super::reply::{Status, error};
use super::session::Session;
use super::spec::{CommandSpec, Parts};
use super::{CommandError, CommandResult, Deferred, consensus, execute_one};
use crate::aside::try_aside;
use crate::config::replace_file;
use crate::node::Node;
use crate::node::indexes::Catalog;
use crate::topology::{Common, Entries, Topic};

/// The name of the file, and of the entry among the cluster's settings.
pub const NAME: &str = "indexes";
/// Largest size of the catalog, which must fit in one amendment.
const BYTES_MAX: usize = 1 << 20;
/// How long a change waits for a new cluster's first amendment.
const BEGUN_WITHIN: Duration = Duration::from_secs(2);

/// Loads the catalog of a standalone server. A cluster's agreement overrides it later.
pub fn open(node: &Node) -> io::Result<()> {
    let path = node.config.load().dir.join(NAME);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let checked = (bytes.split_last_chunk()).filter(|(body, sum)| checksum(body) == **sum);
    let catalog = checked.and_then(|(body, _)| Catalog::decode(body));
    node.put_catalog(catalog.ok_or_else(|| {
        io::Error::other(format!(
            "{} is damaged. Delete it and create the indexes again; the documents are not affected",
            path.display()
        ))
    })?);
    Ok(())
}

fn checksum(bytes: &[u8]) -> [u8; 8] {
    xxhash_rust::xxh3::xxh3_64(bytes).to_le_bytes()
}

/// Applies the agreed catalog if it has changed since `earlier`. Blocks on the disk.
pub fn put_in_force(node: &Node, common: &Common, earlier: &Common) {
    let Some(value) = agreed(common).filter(|it| agreed(earlier) != Some(it)) else {
        return;
    };
    match Catalog::decode(value) {
        Some(catalog) => node.put_catalog(catalog),
        None => tracing::error!("this version can't read the definitions of the indexes"),
    }
    if let Err(error) = fs::remove_file(node.config.load().dir.join(NAME))
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(%error, "could not remove the file '{NAME}', which the cluster overrides");
    }
}

fn agreed(common: &Common) -> Option<&[u8]> {
    common.get(Topic::Setting, NAME.as_bytes())
}

/// Returns the entry for a catalog that this node has had since it was alone.
pub fn unagreed(node: &Node, common: &Common) -> Entries {
    let catalog = node.indexes.catalog();
    match catalog.has_any(None) && agreed(common).is_none() {
        true => entry(catalog.encode()),
        false => Entries::new(),
    }
}

fn entry(value: Vec<u8>) -> Entries {
    Entries::from([((Topic::Setting, NAME.into()), value)])
}

/// Changes the catalog. `edit` is called again whenever another change came first. Afterwards, all nodes that can be
/// reached have the result in force.
pub async fn change(
    node: &Arc<Node>,
    edit: impl Fn(&Node, &mut Catalog) -> CommandResult + Send + Sync + 'static,
) -> CommandResult {
    if !node.agreed.is_begun() && node.others().is_none() {
        // As a task, it keeps its turn until the file is written even if the caller is dropped.
        let changed = tokio::spawn(change_file(node.clone(), Box::new(edit))).await;
        return changed.map_err(CommandError::err)?;
    }
    let begun = tokio::time::timeout(BEGUN_WITHIN, node.agreed.reached(1)).await;
    begun.map_err(|_| consensus::NOT_BEGUN)?;
    let draft = |node: &Node| {
        let changed = edited(node, &edit)?.map(|(_, encoded)| entry(encoded));
        Ok((changed.unwrap_or_default(), ()))
    };
    consensus::agree_for_node(node, draft).await
}

type Edit = dyn Fn(&Node, &mut Catalog) -> CommandResult + Send + Sync;

/// Returns the catalog after an edit, and its encoding; `None` if nothing changes.
fn edited(node: &Node, edit: &Edit) -> Result<Option<(Catalog, Vec<u8>)>, CommandError> {
    let before = node.indexes.catalog();
    let mut catalog = Catalog::clone(&before);
    edit(node, &mut catalog)?;
    let encoded = catalog.encode();
    if encoded.len() > BYTES_MAX {
        return Err(CommandError::err(format_args!(
            "The definitions and aliases of all indexes are limited to {} MiB",
            BYTES_MAX >> 20
        )));
    }
    Ok((catalog != *before).then_some((catalog, encoded)))
}

async fn change_file(node: Arc<Node>, edit: Box<Edit>) -> CommandResult {
    // The semaphore is never closed.
    let _turn = node.agreed.turn.acquire().await;
    if node.others().is_some() || node.agreed.is_begun() {
        return Err(consensus::NOT_BEGUN);
    }
    let own = node.clone();
    let keep = move || {
        if let Some((catalog, mut bytes)) = edited(&own, &*edit)? {
            bytes.extend(checksum(&bytes));
            replace_file(&own.config.load().dir.join(NAME), &bytes).map_err(|error| {
                CommandError::err(format_args!("Can't write the file '{NAME}': {error}"))
            })?;
            own.put_catalog(catalog);
        }
        Ok(())
    };
    try_aside(keep).await.map_err(CommandError::err)?
}

/// Executes a client's flush of databases that have indexes, and then drops those. Returns `None` for any other request.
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
    if is_part || !node.indexes.catalog().has_any(database) {
        return None;
    }
    let (node, request) = (node.clone(), OwnedRequest::from(request));
    let mut inner = Session::of(session.origin.clone());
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
    let drop_all = move |node: &Node, catalog: &mut Catalog| {
        catalog.retain(|other, _| database.is_some_and(|it| it != other));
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
