//! The consistency mode of a database.

/// Half of a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Half {
    /// Databases whose changes have one order, which is all of them on a single node.
    #[default]
    Ordered,
    /// Databases whose replicas merge.
    Merging,
}
