//! Reports on indexes: `FT.INFO`, `FT._LIST`, and their fields in `INFO`.

use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::node::Node;
use coterie_executor::reply::limit;
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::RespVersion;
use coterie_search::Status;

use crate::Search;
use crate::access::{Permissions, READ};
use crate::live::LiveIndex;
use crate::pace::Pace;
use crate::question::Count;

/// Returns the reply to `FT.INFO`. The count is that of the whole cluster, and all other figures are this node's.
pub fn reply(
    node: &Node,
    index: &LiveIndex,
    count: Count,
    pace: &Pace,
    (resp, limit): (RespVersion, usize),
) -> Result<Vec<u8>, CommandError> {
    let partitions = f64::from(node.engine.store().layout().count());
    let status = Status {
        indexing: count.unscanned > 0,
        percent_indexed: 1.0 - count.unscanned as f64 / partitions,
        queries: index.usage.queries(),
        indexing_time: index.usage.indexing_time(),
        all_cursors: Search::of(node)
            .indexes
            .load()
            .iter()
            .map(|it| it.cursors.len())
            .sum(),
        cursors_max: crate::cursors::CURSORS_MAX,
        cursors: index.cursors.len(),
        documents: Some(count.documents),
    };
    let contents = index.contents_from(node, 0, pace)?;
    Ok(limit::build(resp, limit, |reply| {
        contents.index.write_info(&status, reply);
    }))
}

/// `FT._LIST`: the indexes of the selected database that the user may query.
pub fn list(call: &mut Control<'_, '_>) -> CommandResult {
    let (indexes, permissions) = (Search::of(call.node).indexes.load(), Permissions::of(call));
    let database = call.session.origin.database;
    let shown = indexes.iter().filter(|it| it.database == database);
    let shown = Vec::from_iter(shown.filter(|it| permissions.allow(&it.definition, READ)));
    call.reply.set(shown.len());
    for index in shown {
        call.reply.bulk(index.definition.name());
    }
    Ok(())
}

/// Returns the fields of `INFO` on this node's indexes.
pub fn fields(node: &Node) -> Vec<(&'static str, u64)> {
    let indexes = Search::of(node).indexes.load();
    let sum = |name, of: fn(&LiveIndex) -> u64| (name, indexes.iter().map(|it| of(it)).sum());
    let paused = (indexes.iter()).filter(|it| it.unscanned() > 0 && it.check_memory(node).is_err());
    vec![
        sum("search_number_of_indexes", |_| 1),
        sum("search_indexing", |it| (it.unscanned() > 0).into()),
        ("search_indexing_paused", paused.count() as u64),
        (
            "search_scanned_keys",
            Search::of(node).scanned_keys.load(Relaxed),
        ),
        sum("search_total_num_docs_in_indexes", |it| {
            it.sizes.documents.load(Relaxed) as u64
        }),
        sum("search_used_memory_indexes", |it| {
            it.sizes.bytes.load(Relaxed) as u64
        }),
        sum("search_errors_indexing_failures", |it| {
            it.sizes.failures.load(Relaxed)
        }),
        sum("search_unlinked_vectors", |it| {
            it.sizes.unlinked_vectors.load(Relaxed) as u64
        }),
        sum("search_cursors", |it| it.cursors.len() as u64),
    ]
}
