//! Joins another node's term, and applies the earlier changes that come with its start record.
//!
//! A replica that lacks them logs them in one record with its new state: after a crash, it has both or neither.

use coterie_consensus::{Joined, Outdated, Position, Start};
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;
use coterie_store::effect::{MalformedEffect, Timing};
use coterie_store::{PREFETCH_KEYS, PastChange};

use crate::Engine;
use crate::records::JOINED;
use crate::records::payloads::{StartBody, encode_changes, encode_replica};

/// Why a replica did not join a term.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotJoined {
    /// The replica has voted in a later term.
    #[error("already voted in a later term: {}", .0.voted_term)]
    Outdated(Outdated),
    /// The changes before it can't be read.
    #[error(transparent)]
    Malformed(#[from] MalformedEffect),
}

impl Engine {
    /// Accepts the start of another node's term, which ends there in its log.
    ///
    /// # Errors
    /// The replica has voted in a later term, or the changes before this one can't be read.
    pub fn join_term(
        &self,
        partition: PartitionId,
        start: &StartBody,
        end: LogOffset,
    ) -> Result<Joined, NotJoined> {
        for change in &start.past {
            self.check_effects(partition, change.database, &change.effects)?;
        }
        for changes in start.past.chunks(PREFETCH_KEYS) {
            self.prefetch_all(changes.iter().map(|it| (it.database, &it.effects[..])));
        }
        self.leave_group(partition, start.term);
        let mut guard = self.store.lock(partition);
        self.log_pending_time(&mut guard);
        let own = guard.replica().map(|it| it.position()).unwrap_or_default();
        let pinned: Option<Vec<_>> = start
            .changes_after(own)
            .map(|it| self.pin_for(&guard, it.database, &it.effects))
            .collect();
        // This thread must not wait for the disk. The replica then stays behind, for a partial resynchronization.
        let history = pinned.as_ref().map_or_else(Vec::new, |_| start.history());
        let joined = guard.change_replica(|replica| {
            replica.follow(Start {
                position: Position::new(start.term, end),
                history: &history,
            })
        });
        let joined = joined.map_err(NotJoined::Outdated)?;
        let lacking = match joined {
            Joined::Known => return Ok(joined),
            Joined::OutOfSync => &[],
            Joined::InSync(index) => start.past.get(index - 1..).unwrap_or_default(),
        };
        if lacking.is_empty() {
            self.log_replica(&mut guard);
            return Ok(joined);
        }
        let mut taken = lacking.to_vec();
        coterie_base::test_hooks::inject_bug!(StartWithoutChanges, taken.clear());
        for change in &mut taken {
            let leader = change.version;
            change.version =
                self.apply_effects(&mut guard, (leader, change.database), &change.effects);
            // The record has only the versions of this replica.
            if Timing::of(&change.effects).time_ms.is_none() {
                let mut effects = Vec::new();
                Timing::of_change(change.version, leader.millis()).encode(&mut effects);
                change.effects.splice(..0, effects);
            }
        }
        let mut payload = Vec::new();
        if let Some(replica) = guard.replica() {
            encode_replica(replica, &mut payload);
        }
        encode_changes(&taken, &mut payload);
        let logged = self.log_linearizable(&mut guard, JOINED, &payload);
        guard.index_position(logged);
        for change in lacking {
            self.waited_keys.changed(change.database, &change.effects);
        }
        self.free(guard);
        for change in lacking {
            self.notify_remote_changes([(change.database, &change.effects[..])]);
        }
        Ok(joined)
    }
}

impl StartBody {
    /// Returns those of its changes that a replica at a position lacks.
    pub fn changes_after(&self, own: Position) -> impl Iterator<Item = &PastChange> {
        self.past
            .iter()
            .filter(move |it| own.term == self.after.term && it.end > own.end)
    }

    /// Returns whether it brings a complete replica at a position in sync.
    pub fn continues(&self, own: Position) -> bool {
        self.history().contains(&own)
    }

    /// Returns the positions from which a replica can join the term in sync.
    fn history(&self) -> Vec<Position> {
        let first = match self.past.is_empty() {
            true => self.after,
            false => Position::new(self.after.term, self.from),
        };
        let ends = self.past.iter().map(|change| change.end);
        let later = ends.map(|end| Position::new(self.after.term, end));
        std::iter::once(first).chain(later).collect()
    }
}
