//! Applies the records of a group's leader that have a section for each partition.

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_base::test_hooks::{self, FastPath};
use coterie_disk::wal::LogOffset;
use coterie_engine::records::sections::{self, Section};
use coterie_engine::{Change, MANY, START, StartBody, TakesLong};
use coterie_protocol::{Epoch, Incarnation};

use super::{Follower, status_of};
use crate::wire::Malformed;
use crate::wire::linearizable::{Item, ReplicaStatus};

impl Follower {
    /// Applies an item for several partitions. Returns the end of its last record in the own log.
    pub(super) async fn take_sections(
        &mut self,
        (from, epoch): (Incarnation, Epoch),
        (batch, item): (&Bytes, Item<'_>),
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        match item {
            Item::Start { end, body, .. } => self.take_starts(epoch, end, body, statuses).await,
            Item::Change {
                end,
                version,
                database,
                effects,
                ..
            } => {
                let record = Change {
                    from,
                    end,
                    everywhere: self.everywhere,
                    version,
                    partition: MANY,
                    database,
                };
                self.take_transaction(epoch, record, (batch, effects), statuses)
                    .await
            }
            _ => Err(Malformed),
        }
    }

    async fn take_starts(
        &mut self,
        epoch: Epoch,
        end: LogOffset,
        body: &[u8],
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let partitions = self.source.replication.engine.store().layout();
        // All waits come first: between two of the starts, this node could not take over.
        for partition in partitions.iter() {
            self.await_backlog(partition).await;
        }
        let decode = |section: Result<Section<'_>, _>| {
            let is_start =
                |it: &Section<'_>| it.kind == START && it.partition.0 < partitions.count();
            let section = section.ok().filter(is_start)?;
            Some((section.partition, StartBody::decode(section.payload)?))
        };
        let starts: Option<Vec<_>> = sections::decode(body, end).map(decode).collect();
        let starts = starts.ok_or(Malformed)?;
        let (replication, term) = (
            &self.source.replication,
            starts.first().ok_or(Malformed)?.1.term,
        );
        for partition in partitions.iter() {
            replication.give_way_to(partition, term);
        }
        let engine = &replication.engine;
        engine.before_group_start(term);
        // A complete replica accepts a start record only if that brings every partition in sync (G6).
        if engine.would_become_partial(&starts) && test_hooks::has_fast_path(FastPath::WholeReplay)
        {
            for (partition, _) in starts {
                let replica = engine.replica_of(partition);
                if replica.voted_term() == term {
                    replication.linearizable.leaders.heard(partition, term);
                }
                statuses.push(status_of(partition, &replica));
            }
            return Ok(Some(engine.log().appended()));
        }
        let mut logged = None;
        for (partition, start) in starts {
            logged = logged.max(self.take_start((epoch, partition), end, &start, statuses)?);
        }
        Ok(logged)
    }

    async fn take_transaction(
        &mut self,
        epoch: Epoch,
        record: Change,
        (batch, payload): (&Bytes, &[u8]),
        statuses: &mut Vec<ReplicaStatus>,
    ) -> Result<Option<LogOffset>, Malformed> {
        let followed = match self
            .source
            .replication
            .engine
            .follow_short_sections(record, payload)
        {
            Ok(followed) => followed,
            Err(TakesLong) => {
                self.source.acknowledge().await;
                let (engine, payload) = (
                    self.source.replication.engine.clone(),
                    batch.slice_ref(payload),
                );
                offload(move || engine.follow_long_sections(record, &payload)).await
            }
        };
        let mut followed = followed.map_err(|_| Malformed)?;
        // These may be in a resynchronization, which a crash would begin again.
        let is_skipped = |it: &Section<'_>| followed.skipped.binary_search(&it.partition).is_ok();
        for section in sections::decode(payload, record.end)
            .flatten()
            .filter(is_skipped)
        {
            let Section {
                end,
                version,
                partition,
                database,
                payload: effects,
                ..
            } = section;
            let item = Item::Change {
                end,
                version,
                partition,
                database,
                effects,
            };
            let logged = Box::pin(self.take((record.from, epoch), (batch, item), statuses)).await?;
            followed.logged = followed.logged.max(logged);
        }
        Ok(followed.logged)
    }

    /// Puts a partition that is out of sync before all other statuses of its group, since a replica counts for no commit while
    /// any of its partitions is (G4). It is the one with the latest vote, which may end the leader's term.
    pub(super) fn add_group_status(&self, statuses: &mut Vec<ReplicaStatus>) {
        if !statuses.iter().any(|it| it.voted_term.is_grouped()) {
            return;
        }
        let replication = &self.source.replication;
        let held = replication
            .engine
            .store()
            .ids()
            .filter(|id| replication.holds(*id));
        let all = held.map(|id| status_of(id, &replication.engine.replica_of(id)));
        if let Some(out_of_sync) = all.filter(|it| !it.in_sync).max_by_key(|it| it.voted_term) {
            statuses.insert(0, out_of_sync);
        }
    }
}
