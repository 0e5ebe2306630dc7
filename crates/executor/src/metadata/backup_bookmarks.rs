//! The WAL offsets at which the backups to each destination go on, which are an agreed value.

use std::collections::BTreeMap;

use coterie_base::lock::Mutex;
use coterie_cluster::transport::endpoint::encode;
use coterie_disk::wal::LogOffset;
use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};

use super::agreed_value::{AgreedValue, Importance};
use super::last_backup::NEXT_WITHIN_MS;
use crate::cluster::own_id;
use crate::node::Node;

/// Least time for which a destination is waited for. It suffices for a daily schedule, whose interval is unknown at first.
const PATIENCE_MIN_MS: u64 = 26 * 3_600_000;
const DESTINATIONS_MAX: usize = 16;

/// One for each destination, that of the latest backup last. This is a stored format.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Bookmarks(Vec<Bookmark>);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Bookmark {
    /// The time of the destination's last backup, by which its next one names it.
    time_ms: u64,
    /// From then on, the destination counts as abandoned if another one has a later backup.
    overdue_ms: u64,
    offsets: BTreeMap<NodeId, u64>,
}

impl Bookmarks {
    /// Adds the offsets of a backup, in place of those of the previous one at its destination. Its time is 0 if there is none.
    pub fn advance(
        &mut self,
        (previous_ms, time_ms): (u64, u64),
        offsets: BTreeMap<NodeId, u64>,
        now_ms: u64,
    ) {
        let interval_ms = match previous_ms {
            0 => 0,
            _ => time_ms.saturating_sub(previous_ms),
        };
        let patience_ms = (interval_ms.saturating_mul(2)).clamp(PATIENCE_MIN_MS, NEXT_WITHIN_MS);
        // An extra backup says nothing about the schedule.
        let replaced = self.0.extract_if(.., |it| it.time_ms == previous_ms);
        let overdue_ms = replaced.fold(now_ms + patience_ms, |ms, it| ms.max(it.overdue_ms));
        self.0.retain(|it| now_ms < it.overdue_ms);
        self.0.sort_by_key(|it| std::cmp::Reverse(it.overdue_ms));
        self.0.truncate(DESTINATIONS_MAX - 1);
        self.0.push(Bookmark {
            time_ms,
            overdue_ms,
            offsets,
        });
    }

    /// Returns the offset from which a node's WAL is needed. That is all of it for a backup that has not reached the node.
    fn start(&self, id: NodeId, now_ms: u64) -> u64 {
        let awaited = self.0.iter().filter(|it| now_ms < it.overdue_ms);
        let offsets = (awaited.chain(self.0.last())).map(|it| it.offsets.get(&id).copied());
        offsets.min().flatten().unwrap_or(0)
    }
}

fn bookmarks(node: &Node) -> &Mutex<Bookmarks> {
    node.extensions.get()
}

/// Returns the offset from which the next backups need this node's WAL.
pub(crate) fn log_start(node: &Node) -> LogOffset {
    let (id, now_ms) = (own_id(node.engine.log().id()), node.now_ms());
    LogOffset::from_u64(bookmarks(node).lock().start(id, now_ms))
}

pub const BACKUP_BOOKMARKS: AgreedValue<Bookmarks> = AgreedValue {
    name: "backup-bookmarks",
    importance: Importance::Expendable,
    if_damaged: "The WAL is retained until the next backup",
    predates_checksum: false,
    side_file: None,
    encode,
    decode: |bytes| postcard::from_bytes(bytes).ok(),
    current: |node| bookmarks(node).lock().clone(),
    apply: |node, value| *bookmarks(node).lock() = value,
};

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const NODE: NodeId = NodeId([1; 20]);

    /// Records a backup at an hour, which is its offset too.
    fn back_up(bookmarks: &mut Bookmarks, previous: u64, hour: u64) {
        let times = (previous * HOUR, hour * HOUR);
        bookmarks.advance(times, BTreeMap::from([(NODE, hour)]), hour * HOUR);
    }

    #[test]
    fn only_the_latest_destination_is_waited_for_beyond_its_schedule() {
        let mut bookmarks = Bookmarks::default();
        assert_eq!(bookmarks.start(NODE, HOUR), 0);
        back_up(&mut bookmarks, 0, 1);
        back_up(&mut bookmarks, 1, 2);
        back_up(&mut bookmarks, 0, 3);
        assert_eq!(bookmarks.start(NODE, 27 * HOUR), 2);
        assert_eq!(bookmarks.start(NODE, 28 * HOUR), 3);
        assert_eq!(bookmarks.start(NODE, 100 * HOUR), 3);
        assert_eq!(bookmarks.start(NodeId([2; 20]), 100 * HOUR), 0);
    }

    #[test]
    fn a_weekly_destination_outlasts_an_extra_backup_and_many_other_destinations() {
        let mut bookmarks = Bookmarks::default();
        back_up(&mut bookmarks, 1, 169);
        back_up(&mut bookmarks, 169, 170);
        (171..300).for_each(|hour| back_up(&mut bookmarks, 0, hour));
        assert_eq!(bookmarks.0.len(), DESTINATIONS_MAX);
        assert_eq!(bookmarks.start(NODE, 338 * HOUR), 170);
        assert_eq!(bookmarks.start(NODE, 361 * HOUR), 299);
    }
}
