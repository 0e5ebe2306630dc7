//! The consistency mode of a database.

/// Half of a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum ConsistencyMode {
    /// Databases whose changes have one order, which is all of them on a single node.
    #[default]
    Linearizable,
    /// Databases whose replicas merge.
    Eventual,
}
