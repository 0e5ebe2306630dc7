//! Partitions that get other replicas, or another leader while this one is there.
//!
//! New replicas learn first: they follow the leader and receive a snapshot, but have no say. When they are in sync, both sets
//! decide, and in the end the new one alone. Each time the leader begins a new term (R12), so that nobody decides with a set
//! that others know to be over.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_consensus::{NodeSet, Term};
use coterie_engine::Engine;
use coterie_protocol::{Epoch, PartitionId};
use tokio::time::Instant;

use super::group::FIRST;
use crate::peers::{OWN, Peer};
use crate::routes::Route;
use crate::wire::elections::{Ask, Vacancy};
use crate::wire::leases::Fitness;
use crate::{Quorum, Replication, Routes};

/// How often it is looked whether a replica is in sync.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// The next leader must not wait for more bytes than this: clients wait meanwhile.
const NEAR_BYTES: usize = 4 << 20;
/// How long the next leader may take to have everything.
const FOLLOWED_WITHIN: Duration = Duration::from_millis(200);

/// How long another node may take to lead partitions that it was given.
const TAKEN_WITHIN: Duration = Duration::from_millis(300);
/// Round trips until this node hears of that, if the other one first has to finish another election.
const TAKEOVER_ROUND_TRIPS: u32 = 6;

/// How long a handover waits for the syncs before it.
const SYNCED_WITHIN: Duration = Duration::from_millis(40);

impl Replication {
    pub(crate) fn taken_within(&self) -> Duration {
        TAKEN_WITHIN + self.transport.round_trips(TAKEOVER_ROUND_TRIPS)
    }

    /// Waits until this node's replica of a partition has everything that its leader has.
    pub async fn in_sync(&self, partition: PartitionId) {
        while !self.engine.replica_of(partition).is_in_sync() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns whether this node has a replica of a partition, or is to have one.
    pub fn holds(&self, partition: PartitionId) -> bool {
        self.in_force.load().routes.route(partition).all_holders() & OWN != 0
    }

    /// Gives partitions up that have moved without this node, before the new routes are in force. Another node has led them
    /// since, and former replicas would acknowledge changes that they are no longer sent.
    pub(crate) fn give_up_moved(&self, before: &Routes, routes: &Routes) {
        let leaders = &self.linearizable.leaders;
        for partition in leaders.led() {
            let sets = routes.route(partition).sets();
            if !sets.adjoins(&before.route(partition).sets())
                || !leaders.began_near(partition, &sets)
            {
                leaders.refuse(partition);
                self.give_up(partition, Term::ZERO);
            }
        }
    }

    /// Has the replicas that are new since earlier routes resynchronized.
    pub(crate) fn teach(&self, before: &Routes) {
        let routes = self.routes();
        for (partition, route) in routes.partitions() {
            let new = route.all_holders() & !before.route(partition).all_holders();
            if new & !OWN == 0 || !self.engine.store().voted_term(partition).1 {
                continue;
            }
            for peer in self
                .peers
                .all()
                .iter()
                .filter(|peer| peer.bit() & new & !OWN != 0)
            {
                peer.lacks.resend(partition);
                peer.notify();
            }
        }
    }

    /// Waits until the replicas of an epoch have committed a start: wherever this node leads, and wherever it has a replica and
    /// two sets decide. Only then may the next epoch do without one of them (R12).
    pub async fn settled_in_sets(&self, epoch: Epoch) {
        let leaders = &self.linearizable.leaders;
        let is_open = |(partition, route): (PartitionId, &Route)| {
            let sets = route.sets();
            let is_mine = self.engine.store().voted_term(partition).1
                && !(leaders.is_ready(partition) && self.suits_topology(partition));
            let is_joint = sets.majorities().count() > 1 && sets.all() & OWN != 0;
            is_mine || is_joint && !leaders.have_agreed(partition, epoch)
        };
        while self.routes().partitions().any(is_open) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Gives partitions up whose replicas have changed, or that another replica is to lead.
    pub(crate) async fn hand_over(self: &Arc<Self>) {
        self.announce_leadership_in_new_epoch();
        let is_unable = self.peers.own().health().fitness == Fitness::Unable;
        let lacks_space = self.linearizable.symptoms.lacks_space();
        let routes = self.routes();
        let before = self
            .linearizable
            .elections
            .log_before(self.engine.log().appended(), self.transport.round_trips(2));
        let mut given: BTreeMap<NodeSet, Vec<PartitionId>> = BTreeMap::new();
        for (partition, route) in routes.partitions() {
            if !self.decides_for(partition) {
                continue;
            }
            let is_grouped = self.linearizable.leaders.term(partition).is_grouped();
            // A new term would wait for this node's disk.
            let is_needed = (is_unable || lacks_space) && !self.is_dispensable(partition);
            // Nobody would serve it until the end of a long command.
            let long = self.engine.long_commands();
            let is_held = !is_unable && (long.holds(partition) || is_grouped && long.is_any());
            let stays = is_needed || is_held || self.linearizable.leaders.was_given(partition);
            let is_near = |peer: &Peer| {
                peer.index == 0
                    || !stays
                        && peer.is_steady()
                        && peer.health().fitness == Fitness::Fit
                        && !self.is_out_of_sync(peer, partition)
                        && peer.linearizable.acknowledged() >= before
                        && peer.linearizable.under_way() < self.transport.window(NEAR_BYTES)
            };
            let is_member = route.sets().all() & OWN != 0;
            // A node that is no replica any more must not lead on, however well it hears the others.
            let is_there = |peer: &Peer| {
                peer.index != 0
                    && !self.is_out_of_sync(peer, partition)
                    && peer.linearizable.acknowledged() >= before
            };
            // Clients follow a sole leader, so it keeps its role while it is as fit and as well placed as any other.
            let keeps = (is_grouped || routes.topology.placements.len() == 1)
                && self.peers.own().health().fitness == Fitness::Fit;
            let best = route.first_fit(is_near);
            let keeps = keeps
                && (route.is_in_leader_zone(OWN)
                    || !best.is_some_and(|it| route.is_in_leader_zone(it.bit())));
            let own = route.all_fit(is_near).find(|peer| keeps && peer.index == 0);
            let first = own.or(best);
            let first = first.or_else(|| route.first_fit(is_there).filter(|_| !is_member));
            let Some(first) = first.map(|peer| peer.bit()).or(is_member.then_some(OWN)) else {
                continue;
            };
            let is_new = !self.suits_topology(partition);
            coterie_base::test_hooks::inject_bug!(
                KeepsLeading,
                if !is_new {
                    continue;
                }
            );
            if first != OWN || is_new {
                given.entry(first).or_default().push(partition);
            }
        }
        if given.is_empty() && self.can_form_group() {
            given.insert(OWN, self.engine.store().ids().collect());
        }
        self.release_all(given).await;
    }

    /// Returns whether this node leads a partition, and picks its next leader. The first one stands for its group.
    fn decides_for(&self, partition: PartitionId) -> bool {
        let leaders = &self.linearizable.leaders;
        leaders.is_ready(partition) && (partition == FIRST || !leaders.term(partition).is_grouped())
    }

    /// Gives partitions to their next leaders. Clients wait for the syncs of the votes, so the logs are synced before:
    /// that leaves little to write.
    async fn release_all(self: &Arc<Self>, given: BTreeMap<NodeSet, Vec<PartitionId>>) {
        for (to, mut partitions) in given {
            if to != OWN {
                let limit = SYNCED_WITHIN + self.transport.round_trips(1);
                let _ = tokio::time::timeout(limit, self.sync_with(to)).await;
            }
            partitions.retain(|partition| self.linearizable.leaders.is_ready(*partition));
            // The others are not served while one of them waits for a long command.
            let is_held = |id: &PartitionId| self.engine.long_commands().holds(*id);
            let (held, free): (Vec<_>, Vec<_>) = partitions.into_iter().partition(is_held);
            self.release(to, free).await;
            for partition in held {
                if self.linearizable.leaders.is_ready(partition) {
                    self.release(to, vec![partition]).await;
                }
            }
        }
    }

    /// Has this node and another one sync their logs.
    pub(crate) async fn sync_with(&self, node: NodeSet) {
        let nothing = Ask::Vote {
            epoch: self.routes().epoch,
            candidacies: Vec::new(),
        };
        let (peers, log) = (self.peers.all(), self.engine.log());
        let peer = peers.iter().find(|peer| peer.bit() == node);
        if let Some(synced) = peer.and_then(|it| it.ask(&nothing)) {
            log.wait_until_synced(log.appended()).await;
            let _ = synced.await;
        }
    }

    /// Has another node lead partitions, or this one in a new term. This one goes on if the other does not have everything
    /// soon.
    async fn release(self: &Arc<Self>, to: NodeSet, partitions: Vec<PartitionId>) {
        let leaders = &self.linearizable.leaders;
        let mut given = Vec::new();
        let partitions = Vec::from_iter(partitions.into_iter().flat_map(|id| self.group_of(id)));
        partitions.iter().for_each(|id| leaders.release(*id));
        for partition in partitions {
            let step_down = move |engine: &Engine| engine.step_down(partition);
            match self.with_lock_of(partition, step_down).await {
                Some(term) => given.push((partition, term)),
                None => _ = leaders.released(partition),
            }
        }
        let end = self.engine.log().appended();
        let deadline = Instant::now() + FOLLOWED_WITHIN + self.transport.round_trips(2);
        let (mut next, mut kept) = (Vec::new(), Vec::new());
        for group in given.chunk_by(|one, next| one.1.is_grouped() && one.1 == next.1) {
            let (partition, term) = group[0];
            let mut barrier = self.commit_of(partition, end);
            barrier.add_linearizable(Quorum::strict(to, 1), end, partition);
            // Once another leads, what is acknowledged here need not have been applied.
            let is_there = self.waiters.wait(&barrier, deadline).await.is_ok()
                && group
                    .iter()
                    .all(|(id, _)| self.engine.store().voted_term(*id).0 == term);
            let mut is_settled = is_there;
            for &(partition, _) in group {
                if is_there && to != OWN {
                    leaders.give(partition, to);
                }
                is_settled &= leaders.released(partition);
            }
            if !is_settled {
                tracing::debug!(%partition, %term, is_there, "leadership transfer did not complete; this node remains the leader");
                kept.extend_from_slice(group);
                continue;
            }
            group
                .iter()
                .for_each(|(id, _)| leaders.settle(*id, term, end));
            if term.is_grouped() && !self.routes().wants_group() {
                self.dissolve(term);
            }
            next.extend_from_slice(group);
        }
        self.waiters.marks_moved();
        if to == OWN {
            kept.append(&mut next);
        }
        let vacancy = |&(partition, released): &(PartitionId, Term)| Vacancy {
            partition,
            released,
        };
        if !kept.is_empty() {
            self.linearizable.elections.advise(kept.iter().map(vacancy));
        }
        if !next.is_empty() {
            let partitions = next.iter().map(vacancy).collect();
            self.send_to(to, &Ask::Lead { partitions });
            self.report_handover(to, &next);
        }
    }

    /// Has others lead all partitions of this node, before it stops. Waits until they do, but not for long.
    pub async fn hand_over_all(self: &Arc<Self>) {
        // Others must not give them back.
        self.linearizable
            .symptoms
            .is_stopping
            .store(true, Ordering::Release);
        self.linearizable.leases.wanted.notify_one();
        let routes = self.routes();
        let mut given: BTreeMap<NodeSet, Vec<PartitionId>> = BTreeMap::new();
        for (partition, route) in routes.partitions() {
            let is_other = |peer: &Peer| peer.index != 0 && !self.is_out_of_sync(peer, partition);
            if self.decides_for(partition)
                && let Some(next) = route.first_fit(is_other)
            {
                given.entry(next.bit()).or_default().push(partition);
            }
        }
        let all: Vec<PartitionId> = given.values().flatten().copied().collect();
        self.release_all(given).await;
        let deadline =
            Instant::now() + FOLLOWED_WITHIN + self.transport.round_trips(TAKEOVER_ROUND_TRIPS);
        let is_led = |partition: &PartitionId| {
            let leader = self.linearizable.leaders.term(*partition).leader();
            Some(leader) != self.incarnation()
        };
        while !all.iter().all(is_led) && Instant::now() < deadline {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
