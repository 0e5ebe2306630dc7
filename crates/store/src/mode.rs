//! The consistency mode of a database.

/// The consistency mode of a database, which also selects its subpartition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum ConsistencyMode {
    /// A leader orders all changes. On a standalone node, every database has this mode.
    #[default]
    Linearizable,
    /// Any replica accepts changes, and merges those of the others.
    Eventual,
}
