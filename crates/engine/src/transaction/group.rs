//! Transactions over several partitions of a group, whose record has a section for each partition that they change (G1).

use coterie_consensus::Term;
use coterie_disk::wal::{LogOffset, RecordHeader};
use coterie_protocol::{DatabaseId, Version};
use coterie_store::PartitionGuard;
use coterie_store::effect::{Effect, Effects, MovedFrom, encode_database, encode_skip};

use super::Transaction;
use crate::records::{EFFECTS, sections};

/// Consecutive effects on one key, or one effect on a whole database.
#[derive(Clone, Copy)]
struct Run<'p> {
    database: DatabaseId,
    /// The versions that are skipped before it.
    skipped: u64,
    first: Effect<'p>,
    /// The other effects as they are encoded, each with the markers before it.
    rest: &'p [u8],
    /// The marker after the last effect.
    marker: Option<MovedFrom<'p>>,
    /// The versions that it takes or skips.
    versions: u64,
}

impl Run<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        encode_skip(self.skipped, out);
        self.first.encode(out);
        out.extend_from_slice(self.rest);
        self.marker.iter().for_each(|it| it.encode(out));
    }
}

/// Returns the grouped term in which this node leads a partition.
pub(super) fn group_of(guard: &PartitionGuard<'_>) -> Option<Term> {
    let replica = guard.replica().filter(|replica| replica.leads())?;
    Some(replica.voted_term()).filter(|term| term.is_grouped())
}

impl Transaction<'_> {
    /// Returns the grouped term in which this node leads all locked partitions, if their database is linearizable.
    pub fn group(&self) -> Option<Term> {
        let term = group_of(self.guards.first()?)?;
        let is_common = self
            .guards
            .iter()
            .all(|guard| group_of(guard) == Some(term));
        (is_common && !self.is_eventually_consistent()).then_some(term)
    }

    /// Returns whether other nodes may change the partitions that are not locked, so that it can't lock them as well.
    pub fn is_confined(&self) -> bool {
        self.is_clustered() && self.group().is_none()
    }

    /// Returns whether it has locked several partitions that have leaders.
    #[inline(always)]
    pub fn has_sections(&self) -> bool {
        self.guards.len() > 1
            && self.guards[0].is_linearizable_replica()
            && !self.is_eventually_consistent()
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

    /// Returns the runs of effects by the index of their partition's guard. One on a whole database belongs to each.
    fn runs_by_partition(&self) -> Vec<(usize, Run<'_>)> {
        let (mut all, mut rest_at) = (Vec::<(usize, Run<'_>)>::new(), 0);
        let mut effects = Effects::new(self.record_database, self.payload);
        while let Some(effect) = effects.next() {
            let (database, effect) = effect.expect("the transaction has encoded it");
            let (key, skipped, marker) =
                (effect.key(), effects.take_skipped(), effects.moved_from());
            if let Some((_, run)) = all.last_mut()
                && key.is_some()
                && (run.database, run.first.key()) == (database, key)
            {
                run.rest = &self.payload[rest_at..effects.consumed()];
                run.marker = marker;
                run.versions += skipped + 1;
                continue;
            }
            rest_at = effects.consumed();
            let run = Run {
                database,
                skipped,
                first: effect,
                rest: &[],
                marker,
                versions: skipped + 1,
            };
            match key {
                Some(key) => all.push((self.guard(key), run)),
                None => all.extend((0..self.guards.len()).map(|index| (index, run))),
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
        for runs in self
            .runs_by_partition()
            .chunk_by(|one, next| one.0 == next.0)
        {
            let (index, Run { mut database, .. }) = runs[0];
            let versions: u64 = runs.iter().map(|(_, run)| run.versions).sum();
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
                for (_, run) in runs {
                    if std::mem::replace(&mut database, run.database) != run.database {
                        encode_database(database, out);
                    }
                    run.encode(out);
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
