//! The number of keys that a node stores.

use coterie_store::Partition;
use coterie_store::cold::ColdTotals;

use crate::node::Node;

/// Counts the keys of all databases, with those of replicas; `None` if a partition stays locked. It may block briefly.
pub fn count_keys(node: &Node) -> Option<usize> {
    let mut keys = 0;
    visit_subpartitions(node, |partition| {
        let keyspaces = partition
            .databases()
            .filter_map(|it| partition.keyspace(it));
        keys += keyspaces.map(|keyspace| keyspace.len()).sum::<usize>();
    })?;
    Some(keys)
}

/// The same for those with cold values.
pub fn count_cold(node: &Node) -> Option<ColdTotals> {
    let mut totals = node.engine.store().page_totals();
    if node.engine.store().may_have_stubs() {
        visit_subpartitions(node, |partition| totals.add(partition.cold_totals()))?;
    }
    Some(totals)
}

fn visit_subpartitions(node: &Node, mut visit: impl FnMut(&Partition)) -> Option<()> {
    let store = node.engine.store();
    for id in store.ids() {
        let mut partition = store.lock_briefly(id)?;
        for mode in partition.consistency_modes() {
            partition.show(mode);
            visit(&partition);
        }
    }
    Some(())
}
