//! Transactions over several partitions of a group, whose record has a section for each partition that they change (G1).

use coterie_protocol::{DatabaseId, Version};

use super::Transaction;
use crate::engine::records::EFFECTS;
use crate::engine::sections;
use crate::order::Term;
use crate::store::PartitionGuard;
use crate::store::effect::{Effect, Effects, MovedFrom, encode_database, encode_skip};
use crate::wal::{LogOffset, RecordHeader};

/// The versions that are skipped before an effect, and the marker after it.
type Markers<'p> = (u64, Option<MovedFrom<'p>>);

/// Returns the grouped term in which this node leads a partition.
pub(super) fn group_of(guard: &PartitionGuard<'_>) -> Option<Term> {
    let copy = guard.copy().filter(|copy| copy.leads())?;
    Some(copy.promised()).filter(|term| term.is_grouped())
}

impl Transaction<'_> {
    /// Returns the grouped term in which this node leads all locked partitions, if their database is linearizable.
    pub fn group(&self) -> Option<Term> {
        let term = group_of(self.guards.first()?)?;
        let is_common = self
            .guards
            .iter()
            .all(|guard| group_of(guard) == Some(term));
        (is_common && !self.is_replicated()).then_some(term)
    }

    /// Returns whether other nodes may change the partitions that are not locked, so that it can't lock them as well.
    pub fn is_confined(&self) -> bool {
        self.is_limited() && self.group().is_none()
    }

    /// Returns whether it has locked several partitions that have leaders.
    #[inline(always)]
    pub fn has_sections(&self) -> bool {
        self.guards.len() > 1 && self.guards[0].is_ordered() && !self.is_replicated()
    }

    /// Returns the version of the effect that was just recorded, in one of the partitions. Each section numbers its own
    /// effects, as its followers do: versions tell what has expired.
    #[inline]
    pub(super) fn version_in(&self, index: usize, recorded: Version) -> Version {
        match self.has_sections() {
            true => self.guards[index].next_version(self.moment.now_ms),
            false => recorded,
        }
    }

    /// Returns the effects with their markers, by the index of their partition's guard. One on a whole database belongs to each.
    fn effects_by_partition(&self) -> Vec<(usize, DatabaseId, Effect<'_>, Markers<'_>)> {
        let mut all = Vec::new();
        let mut effects = Effects::new(self.record_database, self.payload);
        while let Some(effect) = effects.next() {
            let (database, effect) = effect.expect("the transaction has encoded it");
            match effect.key() {
                Some(key) => all.push((
                    self.guard(key),
                    database,
                    effect,
                    (effects.take_skipped(), effects.moved_from()),
                )),
                None => all.extend(
                    (0..self.guards.len()).map(|index| (index, database, effect, (0, None))),
                ),
            }
        }
        all.sort_by_key(|(index, ..)| *index);
        all
    }

    /// Appends the record. It is an ordinary one if only one partition was changed.
    #[inline(never)]
    pub(super) fn append_sections(&mut self) -> LogOffset {
        let mut payload =
            Vec::with_capacity(self.payload.len() + self.guards.len() * sections::HEADER_BYTES);
        let mut written = Vec::new();
        for effects in self
            .effects_by_partition()
            .chunk_by(|one, next| one.0 == next.0)
        {
            let (index, mut database, ..) = effects[0];
            let versions: u64 = effects.iter().map(|(.., (skipped, _))| skipped + 1).sum();
            let guard = &self.guards[index];
            let header = RecordHeader {
                version: Version::from_bits(guard.version().to_bits() + 1 - versions),
                partition: guard.id(),
                database,
                kind: EFFECTS,
            };
            let start = payload.len() + sections::HEADER_BYTES;
            sections::encode(header, &mut payload, |out| {
                self.engine
                    .timing(header.version, self.moment.now_ms)
                    .encode(out);
                for (_, next, effect, (skipped, marker)) in effects {
                    if std::mem::replace(&mut database, *next) != *next {
                        encode_database(database, out);
                    }
                    encode_skip(*skipped, out);
                    effect.encode(out);
                    marker.iter().for_each(|it| it.encode(out));
                }
            });
            written.push((index, header, start..payload.len()));
        }
        for (index, header, _) in &written {
            if self.guards[*index].has_unlogged() {
                self.log_expiries(*index, header.version);
            }
        }
        let end = match &written[..] {
            [(_, header, effects)] => self.engine.log.append(*header, &payload[effects.clone()]),
            _ => self.engine.log_sections(self.version, &payload),
        };
        for (index, header, effects) in written {
            self.guards[index].reach_time(self.moment.now_ms);
            self.engine.wrote(
                &mut self.guards[index],
                header,
                end,
                Some(&payload[effects]),
            );
        }
        end
    }
}
