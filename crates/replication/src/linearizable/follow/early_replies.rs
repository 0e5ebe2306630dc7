//! The origin's side of early replies: releases those whose changes it has logged as an in-sync replica.

use std::sync::Arc;

use bytes::Bytes;
use coterie_base::test_hooks::inject_bug;
use coterie_cluster::transport::{Inbound, Service};
use coterie_consensus::{Committed, Permit, Term};
use coterie_protocol::PartitionId;

use super::Follower;
use crate::linearizable::early_replies::Received;
use crate::wire::Malformed;

impl Follower {
    pub(super) fn take_early_replies(
        &mut self,
        from: &Arc<Inbound>,
        body: &Bytes,
        may_delay: bool,
    ) -> Result<(), Malformed> {
        let received = Received::decode(body)?;
        if !received.terms.iter().all(|it| self.is_in_sync(*it)) {
            from.push(Service::Consensus, &received.receipt(false));
            return Ok(());
        }
        let (from, transport) = (from.clone(), self.source.replication.transport.clone());
        let release = move || {
            let receipt = received.receipt(true);
            transport.complete_calls(from.node(), received.replies);
            from.push_or_delay(Service::Consensus, &receipt, may_delay);
        };
        inject_bug!(ReleasesBeforeSync, {
            release();
            return Ok(());
        });
        // A reply is released only once the batches before it may be acknowledged, which can take a sync (E4).
        self.source.when_acknowledged(release);
        Ok(())
    }

    /// Returns `true` only if this replica has all that the stream has brought of a term. Only then may it release a reply, and
    /// in a group only if that holds for all partitions (E3).
    fn is_in_sync(&mut self, (partition, term): (PartitionId, Term)) -> bool {
        inject_bug!(ReleasesOutOfSync, return true);
        let (engine, committed) = (&self.source.replication.engine, Committed::All);
        let is_current = |id| {
            (engine.try_replica_of(id)).is_some_and(|it| Permit { term, committed }.is_current(&it))
        };
        let store = engine.store();
        if !term.is_grouped() {
            return partition.0 < store.layout().count() && is_current(partition);
        }
        let now = Some((term, store.transitions()));
        if self.group_in_sync != now {
            self.group_in_sync = now.filter(|_| store.ids().all(is_current));
        }
        self.group_in_sync.is_some()
    }
}
