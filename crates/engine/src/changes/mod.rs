//! This node's history for the change feed: the part of the log that is retained, and readers of it.

pub mod chunks;
mod expiries;
mod reader;
mod reorder;
pub(crate) mod retention;
mod standalone;
#[cfg(test)]
mod tests;
mod track;

use coterie_consensus::Position;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId, Version};
pub use reader::ChangeReader;
pub(crate) use retention::Retention;
pub use retention::ends_history;
use smallvec::SmallVec;

/// The wanted changes of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeRange {
    pub partition: PartitionId,
    pub after: Position,
    /// A committed position, up to which any present or former replica can read (C3). In a grouped term, it may be that of
    /// another partition. Without one, this node must lead, and read only the committed part of its log.
    pub until: Option<Position>,
}

/// A step in the history of one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeSection {
    pub partition: PartitionId,
    pub previous: Position,
    pub position: Position,
    /// Only its milliseconds are the same on all replicas. It is zero for a step without a time.
    pub version: Version,
    /// Database of the first effect.
    pub database: DatabaseId,
    pub effects: Vec<u8>,
    /// Whether databases change their consistency mode.
    pub is_switch: bool,
}

/// One transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeRecord {
    /// Its end in this node's log.
    pub end: LogOffset,
    /// In ascending order of their partitions.
    pub sections: SmallVec<ChangeSection, 1>,
}

/// The reason why a partition's history can't be read on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Missing {
    /// This node has it only from this position on.
    Before(Position),
    /// This replica has not come that far.
    Ahead,
    /// The position is not in the history, or the changes after it are gone.
    Lost,
}

/// The changes in a part of the log.
#[derive(Default, Debug)]
pub struct ChangeSlice {
    pub records: Vec<ChangeRecord>,
    /// The partitions that the reader has given up after those records.
    pub missing: Vec<(PartitionId, Missing)>,
    pub has_more: bool,
}
