//! Libraries as entries of the cluster's agreement. A value is the latest change of a library, as in the node's file.

use coterie_cluster::topology::{Common, Entries, Topic};
use coterie_executor::node::Node;
use coterie_lua::functions::{Change, Changed};

use super::library::ACCEPTED_WITHIN;
use super::spread::merge_changes;

/// Returns the entries for changes.
pub fn entries(changes: impl IntoIterator<Item = Change>) -> Entries {
    let entry = |change: Change| {
        let value = postcard::to_vec(&change).ok()?;
        Some(((Topic::Library, change.name), value))
    };
    changes.into_iter().filter_map(entry).collect()
}

/// Applies the libraries that have changed since `earlier`. Blocks on the disk.
pub fn put_in_force(node: &Node, common: &Common, earlier: &Common) {
    let changes = common
        .since(earlier, Topic::Library)
        .map(|(_, value)| value);
    if merge_changes(node, changes, ACCEPTED_WITHIN)
        && let Err(error) = node.functions.keep()
    {
        // Nothing is lost: the next start takes them from the topology.
        tracing::warn!(%error, "could not save the cluster's function libraries");
    }
}

/// Returns the changes that this node knows, and that are later than the agreed one of their library.
pub fn unagreed(node: &Node, common: &Common) -> Vec<Change> {
    let mut changes = node.functions.changes();
    changes.retain(|change| {
        let agreed = common.get(Topic::Library, &change.name);
        // Only the first field is decoded: this runs on the thread that answers other nodes, and code may be long.
        let agreed = agreed.and_then(|value| postcard::take_from_bytes::<Changed>(value).ok());
        agreed.is_none_or(|(agreed, _)| agreed < change.changed)
    });
    changes
}
