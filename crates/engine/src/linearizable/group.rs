//! Changes the replicas of a group's partitions together. `crates/consensus/src/group.rs` has the rules.

use coterie_base::test_hooks::has_threads;
use coterie_consensus::{Position, ReplicaState, Standing, Term, group};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Incarnation, PartitionId, Version};
use coterie_store::effect::{Effects, MalformedEffect};
use coterie_store::{Partition, PartitionGuard};

use crate::linearizable::backlog::EFFECTS_MAX;
use crate::linearizable::followed::{Change, Checked, take};
use crate::linearizable::moved::Moved;
use crate::linearizable::{next_header, start_of};
use crate::records::payloads::encode_replica;
use crate::records::sections::{self, Section};
use crate::records::{EFFECTS, REPLICA_STATE, START};
use crate::transaction::precopy::LONG_CHANGE_BYTES;
use crate::{Engine, StartBody, TakesLong};

/// Size of the earlier changes from which a start record takes no more. Followers apply it in one go, and grant no lease
/// meanwhile; a partial resynchronization brings the rest.
const START_CHANGES_BYTES: usize = 1 << 20;

/// A partition whose election this node has won.
pub struct Takeover {
    pub partition: PartitionId,
    /// The position that this node reported with its own vote.
    pub after: Position,
    /// Where the replicas end that lack some of its changes, in order.
    pub behind: Vec<LogOffset>,
}

/// What a follower has made of a record with sections.
pub struct Followed {
    /// The end of its record in the own log; `None` if no partition took its section.
    pub logged: Option<LogOffset>,
    /// The partitions that did not, in ascending order: they are not in sync, or have it already.
    pub skipped: Vec<PartitionId>,
}

/// The section of one partition, once it is checked.
pub(crate) struct Part<'a> {
    pub change: Change,
    pub effects: &'a [u8],
    pub checked: Checked,
}

impl Part<'_> {
    /// Returns whether one of its effects would hold up a thread.
    pub(crate) fn takes_long(&self, partition: &Partition) -> bool {
        let effects = || Effects::new(self.change.database, self.effects).flatten();
        self.checked.may_take_long
            && effects().any(|(database, it)| partition.takes_long(database, &it))
    }

    /// Appends it as a section of a follower's record, with the version that it has here.
    pub fn encode(&self, version: Version, payload: &mut Vec<u8>) {
        sections::encode(self.change.header(version), payload, |out| {
            self.change.encode_origin(version, out);
            out.extend_from_slice(self.effects);
        });
    }
}

impl Engine {
    fn lock_all(&self) -> Vec<PartitionGuard<'_>> {
        self.store.ids().map(|id| self.store.lock(id)).collect()
    }

    /// Like [`Engine::lead`] for all partitions, in one record.
    pub fn lead_group(&self, term: Term, from: &[Takeover]) -> Option<LogOffset> {
        let (mut guards, mut payload) = (self.lock_all(), Vec::new());
        assert!(term.is_grouped() && from.len() == guards.len());
        let mut carried = 0;
        for (guard, Takeover { after, behind, .. }) in guards.iter_mut().zip(from) {
            let behind: &[LogOffset] = if carried < START_CHANGES_BYTES {
                behind
            } else {
                &[]
            };
            let start = start_of(&self.store, guard, term, *after, behind)?;
            carried += start
                .past
                .iter()
                .map(|it| size_of_val(it) + it.effects.len())
                .sum::<usize>();
            sections::encode(next_header(guard, START), &mut payload, |out| {
                start.encode(out)
            });
        }
        let end = self.log_sections(guards[0].version(), &payload);
        for guard in &mut guards {
            guard.change_replica(|replica| replica.lead(Position::new(term, end)));
            guard.index_position(end);
            self.note_standing(guard);
        }
        Some(end)
    }

    /// Before a partition votes in a term: has all of its group stop following the earlier leader, in one record. Otherwise
    /// the others would apply their parts of later transactions (G2).
    pub(crate) fn leave_group(&self, partition: PartitionId, next: Term) {
        let (term, _) = self.store.voted_term(partition);
        let follows = |replica: &ReplicaState| group::follows(replica, term);
        if !term.is_grouped() || next <= term || !follows(&self.replica_of(partition)) {
            return;
        }
        let (mut guards, mut payload) = (self.lock_all(), Vec::new());
        for guard in guards
            .iter_mut()
            .filter(|it| it.replica().is_some_and(follows))
        {
            sections::encode(next_header(guard, REPLICA_STATE), &mut payload, |out| {
                guard.change_replica(|replica| {
                    replica.miss();
                    encode_replica(replica, out);
                });
            });
        }
        self.log_sections(guards[0].version(), &payload);
    }

    pub(crate) fn standings(&self) -> Vec<Standing> {
        Vec::from_iter(self.store.ids().map(|id| self.replica_of(id).standing()))
    }

    /// Returns how this node would vote for the group.
    pub fn group_standing(&self) -> Standing {
        group::standing(&self.standings())
    }

    /// Notes how the partitions stand, before they accept the start of a grouped term. Some may stay behind then.
    pub fn before_group_start(&self, term: Term) {
        // Other threads may be applying changes of earlier leaders. A vote stops that, and so does the later one if it fails.
        for id in self
            .store
            .ids()
            .filter(|id| self.store.voted_term(*id).0 < term)
        {
            let _ = self.vote_for(id, term);
        }
        self.note_prior_votes(term);
        // After a crash between two of its sections, the start comes again.
        if self
            .store
            .ids()
            .any(|id| group::awaits_start(&self.replica_of(id), term))
        {
            self.mark_behind(term);
        }
    }

    /// Returns whether the starts of a grouped term would bring only some partitions of a complete replica in sync (G6).
    pub fn would_become_partial(&self, starts: &[(PartitionId, StartBody)]) -> bool {
        coterie_base::test_hooks::inject_bug!(JoinsInPart, return false);
        let standings = self.standings();
        let position = |id: &PartitionId| standings[id.index()].position;
        // Partitions that were never in a term would need a full resynchronization.
        let is_earlier = |(id, start): &(PartitionId, StartBody)| {
            Term::ZERO < position(id).term && position(id).term < start.term
        };
        group::standing(&standings).is_complete()
            && starts.iter().all(is_earlier)
            && !starts.iter().all(|(id, it)| it.continues(position(id)))
    }

    /// Before a partition gets in sync in a grouped term: marks all that fell out of sync within it, by a gap or a vote. Their
    /// positions would not tell that they stay behind (G3).
    pub(crate) fn mark_behind(&self, term: Term) {
        let is_behind = |replica: &ReplicaState| group::is_behind(replica, term);
        let mut complete = None;
        for id in self
            .store
            .ids()
            .filter(|id| is_behind(&self.replica_of(*id)))
        {
            let position = *complete.get_or_insert_with(|| self.group_standing().position);
            let mut guard = self.store.lock(id);
            if guard.replica().is_some_and(is_behind) {
                guard.change_replica(|replica| replica.fall_behind(position));
                self.log_replica(&mut guard);
            }
        }
    }

    /// Returns whether some partitions of the group are ahead of others, so that transactions may be here in part.
    pub fn is_partial(&self) -> bool {
        self.group_standing()
            .snapshot_transfer
            .is_some_and(Term::is_grouped)
    }

    /// Like [`Engine::abandon_snapshot_transfer`] for a group that is here in part.
    pub fn abandon_partial(&self, own: Incarnation) {
        if self.is_partial() {
            for mut guard in self.lock_all() {
                guard.change_replica(|replica| replica.abandon_snapshot_transfer(own));
                self.log_replica(&mut guard);
            }
        }
    }

    /// Applies a leader's record with sections, unless that would hold up the thread.
    pub fn follow_short_sections(
        &self,
        record: Change,
        payload: &[u8],
    ) -> Result<Result<Followed, MalformedEffect>, TakesLong> {
        if payload.len() > LONG_CHANGE_BYTES && has_threads() {
            return Err(TakesLong);
        }
        let parts = match self.check_sections(record, payload) {
            Ok(parts) => parts,
            Err(malformed) => return Ok(Err(malformed)),
        };
        if parts
            .iter()
            .any(|it| self.long_commands.holds(it.change.partition))
        {
            return Err(TakesLong);
        }
        let mut guards = self.lock_parts(&parts);
        let effects: u64 = parts.iter().map(|part| part.checked.steps).sum();
        let pinned: Option<Vec<_>> = (parts.iter().zip(&guards))
            .filter(|_| self.store.may_have_stubs() && effects <= EFFECTS_MAX)
            .map(|(part, guard)| self.pin_for(guard, part.change.database, part.effects))
            .collect();
        if has_threads()
            && (effects > EFFECTS_MAX
                || pinned.is_none()
                || parts
                    .iter()
                    .zip(&guards)
                    .any(|(it, guard)| it.takes_long(guard)))
        {
            return Err(TakesLong);
        }
        let followed = self.apply_sections(record, &parts, &mut guards);
        self.unlock_parts(&parts, guards);
        Ok(Ok(followed))
    }

    /// The same however long it takes. The leader's later changes must wait until it returns.
    pub fn follow_long_sections(
        &self,
        record: Change,
        payload: &[u8],
    ) -> Result<Followed, MalformedEffect> {
        let parts = self.check_sections(record, payload)?;
        let mut guards = self.lock_parts(&parts);
        let held = Vec::from_iter(guards.iter().map(|guard| self.hold_for_long(guard)));
        let _loaded = Vec::from_iter(
            (parts.iter().zip(&guards))
                .map(|(part, guard)| self.load_for(guard, part.change.database, part.effects)),
        );
        let followed = self.apply_sections(record, &parts, &mut guards);
        drop(held);
        self.unlock_parts(&parts, guards);
        Ok(followed)
    }

    pub(crate) fn check_sections<'a>(
        &self,
        record: Change,
        payload: &'a [u8],
    ) -> Result<Vec<Part<'a>>, MalformedEffect> {
        let check = |section: Section<'a>| {
            let Section {
                version,
                partition,
                database,
                payload: effects,
                ..
            } = section;
            if section.kind != EFFECTS || partition.0 >= self.store.layout().count() {
                return Err(MalformedEffect { at: 0 });
            }
            Ok(Part {
                change: Change {
                    version,
                    partition,
                    database,
                    ..record
                },
                effects,
                checked: self.check_effects(partition, database, effects)?,
            })
        };
        sections::decode(payload, record.end)
            .map(|section| check(section?))
            .collect()
    }

    fn lock_parts(&self, parts: &[Part<'_>]) -> Vec<PartitionGuard<'_>> {
        Vec::from_iter(parts.iter().map(|it| self.store.lock(it.change.partition)))
    }

    fn unlock_parts(&self, parts: &[Part<'_>], guards: Vec<PartitionGuard<'_>>) {
        guards.into_iter().for_each(|guard| self.free(guard));
        self.notify_remote_changes(parts.iter().map(|it| (it.change.database, it.effects)));
    }

    /// Applies sections under all of their locks, and logs them as one record (G1).
    fn apply_sections(
        &self,
        record: Change,
        parts: &[Part<'_>],
        guards: &mut [PartitionGuard<'_>],
    ) -> Followed {
        let bytes = parts
            .iter()
            .map(|it| 2 * sections::HEADER_BYTES + it.effects.len());
        let (mut payload, mut skipped) = (Vec::with_capacity(bytes.sum()), Vec::new());
        let mut moved = Moved::take_all(&self.store, parts, guards);
        for (part, guard) in parts.iter().zip(guards) {
            let (change, effects) = (&part.change, part.effects);
            let Some(before) = take(guard, change) else {
                skipped.push(change.partition);
                continue;
            };
            let version = self.apply_taken(guard, before, change, effects, &mut moved);
            part.encode(version, &mut payload);
            coterie_base::test_hooks::inject_bug!(
                LogsSectionsApart,
                self.log_sections(version, &std::mem::take(&mut payload))
            );
            self.waited_keys.changed(change.database, effects);
        }
        let logged =
            (skipped.len() < parts.len()).then(|| self.log_sections(record.version, &payload));
        Followed { logged, skipped }
    }
}
