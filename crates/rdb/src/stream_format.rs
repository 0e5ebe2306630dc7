//! The versions of Redis' encoding of streams, and which of them a stream needs.

use coterie_store::{Entry, Group, Idempotence, StreamView};
use serde::{Deserialize, Serialize};

use crate::kinds;
use crate::stream::NOBODY;

/// Each format holds what those before it do, and what it is named after.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum StreamFormat {
    /// Entries and consumer groups.
    #[default]
    Groups,
    /// The next one with 0 for a consumer that was never active, as in the checksums that backups store.
    Checksummed,
    /// When each consumer last received entries.
    ActiveTimes,
    /// The settings, counters and receipts of idempotent adds.
    Receipts,
    /// The entries that `XNACK` has released.
    Releases,
}

impl StreamFormat {
    /// Returns the newest one that a version of Redis reads.
    pub fn of_redis(version: (u8, u8)) -> Self {
        let newest_first = [Self::Releases, Self::Receipts, Self::ActiveTimes];
        let found = newest_first
            .into_iter()
            .find(|it| it.oldest_redis() <= version);
        found.unwrap_or_default()
    }

    /// Returns the first version of Redis that reads it.
    pub fn oldest_redis(self) -> (u8, u8) {
        match self {
            Self::Groups => (7, 0),
            Self::Checksummed | Self::ActiveTimes => (7, 2),
            Self::Receipts => (8, 6),
            Self::Releases => (8, 8),
        }
    }

    /// Returns the oldest one that holds all of a value. As Redis 7.0, a node tells no active times, and `keeps_active_times` is off.
    pub(crate) fn needed_by(entry: &Entry, keeps_active_times: bool) -> Self {
        let Some(stream) = entry.stream() else {
            return Self::Groups;
        };
        let any_group = |test: fn(&Group) -> bool| stream.groups().any(|(_, group)| test(group));
        if any_group(has_releases) {
            Self::Releases
        } else if has_receipts(stream) {
            Self::Receipts
        } else if keeps_active_times && any_group(has_active_times) {
            Self::ActiveTimes
        } else {
            Self::Groups
        }
    }

    /// Returns the one for another Coterie node, which knows released entries by their owner.
    pub(crate) fn exact(entry: &Entry) -> Self {
        match entry.stream().is_some_and(has_receipts) {
            true => Self::Receipts,
            false => Self::ActiveTimes,
        }
    }

    /// Returns its RDB type.
    pub(crate) fn kind(self) -> u8 {
        match self {
            Self::Groups => kinds::STREAM_LISTPACKS_2,
            Self::Checksummed | Self::ActiveTimes => kinds::STREAM_LISTPACKS_3,
            Self::Receipts => kinds::STREAM_LISTPACKS_4,
            Self::Releases => kinds::STREAM_LISTPACKS_5,
        }
    }

    /// Returns the first RDB version that has this type.
    pub(crate) fn rdb_version(self) -> u16 {
        match self {
            Self::Groups => 10,
            Self::Checksummed | Self::ActiveTimes => 11,
            Self::Receipts => 13,
            Self::Releases => 14,
        }
    }
}

fn has_receipts(stream: StreamView<'_>) -> bool {
    stream.idempotence().unwrap_or_default() != Idempotence::default()
        || !stream.producers().all().is_empty()
}

/// A reader takes a missing active time from the time at which the consumer was last seen.
fn has_active_times(group: &Group) -> bool {
    let mut states = group.consumers().map(|(_, it)| it.state());
    states.any(|it| it.active_ms != it.seen_ms)
}

/// Other formats would also show the owner of released entries, which stays when they are gone.
fn has_releases(group: &Group) -> bool {
    group.consumer(NOBODY).is_some_and(|owner| {
        let mut pending = (owner.pending().iter()).filter_map(|id| group.pending().get(id));
        owner.state().seen_ms == 0 || pending.any(|it| it.state().is_released())
    })
}
