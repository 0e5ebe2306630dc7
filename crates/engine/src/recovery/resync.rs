//! Recovers partial resynchronizations, and the index that later ones need.

use coterie_disk::wal::{LogOffset, Record};
use coterie_store::AccessClock;
use coterie_store::linearizable::divergence::is_replayed;

use super::followed::Versions;
use super::{Loader, Loading};
use crate::linearizable::history::index_interval_bytes;
use crate::records::payloads::LoggedChange;
use crate::records::sections::Section;
use crate::records::{JOINED, Problem, REPLICA_STATE, START};

impl Loader<'_> {
    /// Adds anchors before a record is replayed, if the log has grown enough since the `last` ones.
    pub(crate) fn index_before(&mut self, record: &Record<'_>, last: &mut LogOffset) {
        let interval = index_interval_bytes(self.store.layout().count());
        if record.offset.to_u64() - last.to_u64() >= interval {
            *last = record.offset;
            for loading in self.partitions.iter_mut().flatten() {
                loading.index_position(record.offset);
            }
        }
    }

    /// Adds an anchor after a record with which a history or a term may begin.
    pub(crate) fn index_after(&mut self, record: &Record<'_>) {
        if matches!(record.kind, REPLICA_STATE | START | JOINED)
            && let Some(loading) = self.loading(record.partition)
        {
            loading.index_position(record.end());
        }
    }
}

impl Loading<'_> {
    fn index_position(&mut self, offset: LogOffset) {
        if self.is_linearizable_replica() {
            // The position in the checkpoint may include records that are still to come.
            self.partition.index_position_after(self.start, offset);
            self.partition.index_eventual(offset);
        }
    }

    /// Replays a `REWOUND` or `REPLAYED` record.
    pub(crate) fn replay_history(
        &mut self,
        record: &Section<'_>,
        logged: &LoggedChange<'_>,
        access: &AccessClock,
    ) -> Result<(), Problem> {
        let versions = Versions {
            own: record.version,
            leader: logged.version,
        };
        self.replay_followed(versions, logged.payload(), is_replayed, access)
    }
}
