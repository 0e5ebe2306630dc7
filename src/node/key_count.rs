//! The number of keys that a node stores.

use super::Node;

/// Counts the keys of all databases, with those of replicas; `None` if a partition stays locked. It may block briefly.
pub fn count_keys(node: &Node) -> Option<usize> {
    let (store, mut keys) = (node.engine.store(), 0);
    for id in store.ids() {
        let mut partition = store.lock_briefly(id)?;
        for half in partition.halves() {
            partition.show(half);
            let keyspaces = partition
                .databases()
                .filter_map(|it| partition.keyspace(it));
            keys += keyspaces.map(|keyspace| keyspace.len()).sum::<usize>();
        }
    }
    Some(keys)
}
