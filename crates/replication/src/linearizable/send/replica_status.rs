//! Acknowledgements and statuses of a peer's replicas: how far they have followed the log, and which are out of sync.

use std::sync::Arc;

use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;

use crate::Replication;
use crate::peers::Peer;
use crate::wire::linearizable::{self, ReplicaStatus};

impl Replication {
    /// Handles a peer's acknowledgement: the offset that it has reached, and the statuses of replicas that have changed.
    pub(crate) fn followed(self: &Arc<Self>, peer: &Arc<Peer>, body: &[u8]) {
        if body.is_empty() {
            // It has a part of a batch.
            peer.linearizable.answered();
            return peer.linearizable.notify();
        }
        match linearizable::read_acknowledgement(body) {
            Ok((offset, statuses)) => {
                // Statuses first: the offset must not commit a change at a replica that is out of sync (R5).
                for status in statuses {
                    self.handle_replica_status(peer, status);
                }
                let has_advanced = peer.linearizable.acknowledge(offset);
                peer.linearizable.answered();
                (self.waiters.batching_delay).acknowledged(&self.peers, peer, offset);
                if has_advanced {
                    self.waiters.marks_moved();
                    let (routes, peers) = (self.routes(), self.peers.load());
                    let members = peers.iter().skip(1).filter(|peer| {
                        !peer.linearizable.is_complete()
                            && routes.topology.members.contains_key(&peer.id)
                    });
                    self.engine.set_everywhere(
                        members
                            .map(|peer| peer.linearizable.acknowledged())
                            .min()
                            .unwrap_or(offset),
                    );
                }
                peer.linearizable.notify();
            }
            Err(error) => tracing::warn!(peer = %peer.id, %error, "bad acknowledgement"),
        }
    }

    /// Drops the partitions that this node no longer has to resynchronize for a peer. The peer confirms no resynchronization
    /// whose term has ended, or whose partition has moved away from it.
    pub(crate) fn review_lacking(&self) {
        for peer in self.peers.all().iter().filter(|it| !it.lacks.is_empty()) {
            for partition in self.engine.store().ids() {
                if peer.lacks.has(partition) && self.forget_if_obsolete(peer, partition) {
                    peer.linearizable.notify();
                }
            }
        }
    }

    /// Forgets that a peer lacks a partition, unless its acknowledgements could then commit a change. Returns whether it did.
    pub(super) fn forget_if_obsolete(&self, peer: &Peer, partition: PartitionId) -> bool {
        let (leaders, routes) = (&self.linearizable.leaders, self.routes());
        let (_, leads) = self.engine.store().voted_term(partition);
        let is_led = leads || leaders.is_releasing(partition);
        let route = routes.route(partition);
        // In a term that began with other replicas, a change may still wait for this one.
        let has_left =
            route.all_holders() & peer.bit() == 0 && leaders.began_with(partition, &route.sets());
        if is_led && !has_left {
            return false;
        }
        peer.lacks.remove(partition);
        // `WAIT` counts no peer that lacks anything.
        self.waiters.marks_moved();
        true
    }

    /// Finds the partitions in which a peer is out of sync when its stream begins, from the statuses that it reports and the
    /// offset that it has `followed` the log to. Terms that have begun since come with the log.
    pub(super) fn compare_replicas(
        &self,
        peer: &Peer,
        statuses: &[ReplicaStatus],
        followed: LogOffset,
    ) {
        let routes = self.routes();
        for (partition, route) in routes.partitions() {
            let is_held = route.all_holders() & peer.bit() != 0;
            if !is_held || self.linearizable.leaders.started_at(partition) > followed {
                continue;
            }
            let replica = self.engine.replica_of(partition);
            if !replica.leads() && !self.linearizable.leaders.is_releasing(partition) {
                continue;
            }
            let reported = statuses.iter().find(|it| it.partition == partition);
            let reported = reported.filter(|_| followed < LogOffset::MAX);
            match reported {
                Some(status) if status.voted_term >= replica.voted_term() => {
                    self.handle_replica_status(peer, *status)
                }
                _ => peer.lacks.insert(partition),
            }
        }
    }

    /// Handles the status of a peer's replica. A leader steps down when it learns of a higher term (R6). Otherwise, the replica
    /// counts for commits only while it is in sync (R5), and is resynchronized if it is not (R7).
    pub(crate) fn handle_replica_status(&self, peer: &Peer, status: ReplicaStatus) {
        if status.partition.index() >= self.routes().topology.placements.len() {
            return;
        }
        let replica = self.engine.replica_of(status.partition);
        let leaders = &self.linearizable.leaders;
        if !replica.leads() && !leaders.is_releasing(status.partition)
            || status.voted_term < replica.voted_term()
        {
            return;
        }
        if status.voted_term > replica.voted_term() {
            coterie_base::test_hooks::inject_bug!(IgnoresHigherTerm, return);
            leaders.refuse(status.partition);
            (self.linearizable.elections).note_deposed(status.partition, status.voted_term);
            self.give_up(status.partition, status.voted_term);
        } else if status.in_sync {
            peer.lacks.remove(status.partition);
            self.waiters.marks_moved();
        } else {
            peer.lacks.insert(status.partition);
        }
    }
}
