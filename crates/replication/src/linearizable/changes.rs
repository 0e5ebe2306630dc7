//! Tells the audit log of changes of leader, and of their reasons.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use coterie_base::audit::{AuditLog, Event, Kind};
use coterie_base::lock::Mutex;
use coterie_consensus::{NodeSet, Term};
use coterie_protocol::{NodeId, PartitionId};

use crate::Replication;
use crate::peers::{OWN, Peer};
use crate::wire::leases::Fitness;

/// The previous leader of a partition, if it is still a member, and why this node has replaced it.
pub(crate) type Succession = (Option<NodeId>, &'static str);

#[derive(Default)]
pub(crate) struct LeaderChanges {
    audit: OnceLock<Arc<AuditLog>>,
    /// The numbers of partitions that this node has begun to serve, until they are reported together.
    unreported: Mutex<BTreeMap<Succession, usize>>,
}

impl Replication {
    /// Has changes of leader recorded in this log.
    pub fn audit_in(&self, audit: Arc<AuditLog>) {
        self.linearizable.changes.audit.get_or_init(|| audit);
    }

    /// Returns why this node is about to lead a partition whose data ends in a term; `None` if it only renews its own term.
    pub(crate) fn succession(
        &self,
        partition: PartitionId,
        (last, released): (Term, Term),
    ) -> Option<Succession> {
        let known = self.linearizable.leaders.term(partition);
        let previous = known.max(last).max(released);
        if previous == Term::ZERO {
            return Some((None, "there was no leader yet"));
        }
        let Some(peer) = self.peer_of(previous.leader()) else {
            return Some((
                None,
                "the previous leader has restarted or left the cluster",
            ));
        };
        if peer.index == 0 {
            return (known == Term::ZERO).then_some((None, "this node has restarted"));
        }
        let reason = match peer.health().fitness {
            _ if released > Term::ZERO => "the previous leader handed over",
            _ if !peer.link().is_some_and(|link| link.is_up()) => {
                "the connection to the previous leader was lost"
            }
            _ if !peer.may_lead() => "the previous leader stopped answering",
            Fitness::Unable => {
                "the previous leader's disk is full or too slow, or its topology is stale"
            }
            _ if peer.is_fickle() => "the previous leader stalled repeatedly",
            _ => "the previous leader has given up, restarted or lost its majority",
        };
        Some((Some(peer.id), reason))
    }

    /// Notes that this node serves another partition.
    pub(crate) fn note_succession(&self, succession: Succession) {
        let mut unreported = self.linearizable.changes.unreported.lock();
        *unreported.entry(succession).or_default() += 1;
    }

    pub(crate) fn report_successions(&self) {
        let all = std::mem::take(&mut *self.linearizable.changes.unreported.lock());
        for ((previous, reason), count) in all {
            let mut message = format!("this node is now the leader of {}", self.share(count));
            if let Some(previous) = previous {
                message += &format!(", after {}", self.name_of(previous));
            }
            self.report(Event::new(Kind::Leader, message).because(reason));
        }
    }

    /// Reports that this node has asked another one to lead some of its partitions.
    pub(crate) fn report_handover(&self, to: NodeSet, partitions: &[(PartitionId, Term)]) {
        let peers = self.peers.all();
        let Some(next) = peers.iter().find(|peer| peer.bit() == to) else {
            return;
        };
        let mut counts = BTreeMap::<_, usize>::new();
        for (partition, _) in partitions {
            *counts
                .entry(self.handover_reason(*partition, next))
                .or_default() += 1;
        }
        for (reason, count) in counts {
            let (share, next) = (self.share(count), self.name_of(next.id));
            let message = format!("this node hands the leadership of {share} over to {next}");
            self.report(Event::new(Kind::Leader, message).because(reason));
        }
    }

    fn handover_reason(&self, partition: PartitionId, next: &Peer) -> &'static str {
        let (routes, own) = (self.routes(), self.peers.own());
        let route = routes.route(partition);
        match own.health().fitness {
            _ if self.linearizable.symptoms.is_stopping() => "this node is shutting down",
            _ if route.sets().all() & OWN == 0 => "this node is no longer a replica",
            Fitness::Unable if own.is_stale() => "this node's topology is stale",
            Fitness::Unable => "this node's disk is full or too slow",
            Fitness::Leaving if self.linearizable.symptoms.lacks_space() => {
                "this node's disk is almost full"
            }
            Fitness::Leaving => "this node does not reach a majority steadily",
            Fitness::Slow => "this node's disk is slow, or it is applying a large change",
            _ if !route.is_in_leader_zone(OWN) && route.is_in_leader_zone(next.bit()) => {
                "the other node is in the leader-zone"
            }
            Fitness::Fit => "the other node is the preferred replica, or closer to the rest",
        }
    }

    fn share(&self, count: usize) -> String {
        let all = self.routes().topology.placements.len();
        format!("{count} of {all} partitions")
    }

    fn name_of(&self, id: NodeId) -> String {
        let routes = self.routes();
        let member = routes.topology.members.get(&id);
        member.map_or_else(|| id.to_string(), |it| it.address.to_string())
    }

    fn report(&self, event: Event) {
        if let Some(audit) = self.linearizable.changes.audit.get() {
            audit.record(event);
        }
    }
}
