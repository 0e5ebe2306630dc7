//! Asks for leases, gives them, and counts them. `crates/consensus/src/lease.rs` has their rules.
//!
//! Only a busy node asks, and its requests keep the peers awake. Any other node lets its leases expire and sends
//! heartbeats, so its next read waits for a new lease. Between distant nodes that would take long, so leaders stay busy.
//!
//! Both go only to nodes that share a partition with this one. The others get a heartbeat now and then, and when
//! its report has changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::clock::{self, now_ns};
use coterie_base::lock::{Mutex, place};
use coterie_cluster::transport::{IDLE_PERIOD, Inbound, Service};
use coterie_consensus::{
    Bitmap, EXTENSION_MAX_NS, Grant, LEASE_NS, Lender, NodeSet, Term, leased_until,
};
use coterie_protocol::{Incarnation, NodeId, PartitionId};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::group::FIRST;
use crate::Replication;
use crate::peers::staleness::TopologyReport;
use crate::peers::{OWN, Peer};
use crate::routes::Routes;
use crate::wire::leases::{Health, LEASE, Renewal};

/// Interval of the heartbeats to nodes that share no partition with this one. They only use its figures of health.
const OTHERS_TOLD_EVERY: Duration = Duration::from_secs(5);
/// How long after its last lease a leader gives up, in nanoseconds.
const UNHEARD_NS: u64 = 200_000_000;
/// Interval at which leases are renewed.
const RENEW_EVERY: Duration = Duration::from_millis(20);
/// Number of these intervals after which a node that leads nothing tells of its health.
const SELDOM_TICKS: u64 = 5;

/// See the module.
pub(crate) struct Leases {
    /// Held while a vote is cast, too.
    pub lender: Mutex<Lender, { place::TURN }>,
    /// Has leases asked for at once. Only one task asks, so that the later of two requests tells what this node led later.
    pub wanted: Notify,
    /// Notified when the settings have changed.
    pub configured: Notify,
    /// Notified when a lease has come.
    renewed: Notify,
    /// Since when leases have been asked for without a break, in nanoseconds.
    asking_since: Mutex<Option<u64>>,
}

impl Leases {
    pub fn new(lender: Lender) -> Self {
        Leases {
            lender: Mutex::new(lender),
            configured: Notify::new(),
            wanted: Notify::new(),
            renewed: Notify::new(),
            asking_since: Mutex::default(),
        }
    }
}

/// The latest lease that a peer has given to this node.
#[derive(Default)]
pub struct Lease(Mutex<Grant>);

impl Lease {
    /// The peer may have begun anew.
    pub fn forget(&self) {
        *self.0.lock() = Grant::default();
    }
}

/// Renews the leases of this node for as long as the process lives.
pub async fn renew(replication: Arc<Replication>) {
    replication.joined().await;
    let (activity, leases) = (
        replication.transport.activity(),
        &replication.linearizable.leases,
    );
    let (mut timer, mut heartbeats) = (activity.ticks(RENEW_EVERY), clock::ticks(IDLE_PERIOD));
    let (mut reported, mut told, mut told_at) = (None, BTreeMap::new(), Instant::now());
    for tick in 0u64.. {
        let (is_wanted, is_heartbeat_due) = tokio::select! {
            biased;
            _ = heartbeats.tick(), if !activity.is_busy() => (false, true),
            () = timer.tick() => (false, false),
            () = leases.wanted.notified() => (true, false),
        };
        let (report, health) = (replication.examine_topology(), replication.examine());
        let has_changed =
            reported.replace((report, health.fitness)) != Some((report, health.fitness));
        if has_changed || told_at.elapsed() >= OTHERS_TOLD_EVERY {
            told.clear();
            told_at = Instant::now();
        }
        replication.greet_other_nodes(&mut told, health, report);
        let leads = replication.linearizable.leaders.led().next().is_some();
        let stays_busy = leads && replication.transport.is_stretched();
        if is_wanted || has_changed || stays_busy {
            activity.note_work();
        }
        if !activity.is_busy() {
            let has_asked = leases.asking_since.lock().take().is_some();
            if has_asked || is_heartbeat_due {
                replication.send_heartbeats(health, report);
            }
            continue;
        }
        if is_wanted {
            // The only replica of a partition gets no answer that would have its lease counted.
            replication.count_leases();
        }
        let is_first = leases.asking_since.lock().is_none();
        let to_wake = replication.followers_of_silent();
        let is_urgent = is_first || is_wanted || has_changed || to_wake != 0;
        if leads || is_urgent || tick.is_multiple_of(SELDOM_TICKS) {
            let since = *leases.asking_since.lock().get_or_insert_with(now_ns);
            replication.ask_for_leases(to_wake, health, report);
            replication.give_up_unheard(since);
        }
    }
}

impl Replication {
    /// Returns by how many nanoseconds this node wants leases extended: one round trip until the answer, and one for jitter.
    pub(crate) fn lease_extension(&self) -> u64 {
        EXTENSION_MAX_NS.min(self.transport.round_trips(2).as_nanos() as u64)
    }

    /// Returns whether this node has a lease for a partition that it leads, or lacks one only because nobody reads.
    pub fn is_lease_available(&self, partition: PartitionId, term: Term) -> bool {
        let (since, now) = (*self.linearizable.leases.asking_since.lock(), now_ns());
        let has_majority = || {
            let sets = self.routes().route(partition).sets();
            sets.have_majority(self.peers.in_reach(sets.all()))
        };
        self.linearizable.leaders.has_lease(partition, term, now)
            || since.is_none_or(|since| now < since + LEASE_NS + self.lease_extension())
                && has_majority()
    }

    /// Encodes a request for leases, or a heartbeat in the same form.
    fn renewal(
        &self,
        asked: u64,
        health: Health,
        report: TopologyReport,
        is_heartbeat: bool,
    ) -> Vec<u8> {
        let partitions = self.linearizable.leaders.led().collect();
        let extension = self.lease_extension();
        let wanted = Grant {
            asked,
            partitions,
            extension,
        };
        let message = Renewal::Asked(wanted, health).encode();
        let is_full = self.peers.own().is_full.load(Relaxed);
        postcard::serialize_with_flavor(&(report, is_heartbeat, extension, is_full), message)
            .expect("a vector takes everything")
    }

    /// Sends a heartbeat to each other node, unless it has been `told` on its present connection.
    fn greet_other_nodes(
        &self,
        told: &mut BTreeMap<usize, u64>,
        health: Health,
        report: TopologyReport,
    ) {
        let neighbors = self.neighbors();
        for peer in self
            .peers
            .all()
            .iter()
            .filter(|it| it.bit() & neighbors == 0)
        {
            if let Some(link) = peer
                .link()
                .filter(|it| it.is_up() && told.get(&peer.index) != Some(&it.connects()))
            {
                let message = self.renewal(now_ns(), health, report, true);
                if link
                    .send_in_background(Service::Consensus, &message[LEASE.len()..])
                    .is_ok()
                {
                    told.insert(peer.index, link.connects());
                }
            }
        }
    }

    /// Tells the neighbors what this node leads. Links lose nothing, so a heartbeat needs no answer.
    fn send_heartbeats(&self, health: Health, report: TopologyReport) {
        let message = self.renewal(now_ns(), health, report, true);
        let (neighbors, peers) = (self.neighbors(), self.peers.all());
        for link in peers
            .iter()
            .filter(|it| it.bit() & neighbors != 0)
            .filter_map(|peer| peer.link())
        {
            // A link that comes up again makes this node busy.
            let _ = link.send_in_background(Service::Consensus, &message[LEASE.len()..]);
        }
    }

    /// Asks the neighbors, and some other nodes in order to wake them.
    fn ask_for_leases(&self, to_wake: NodeSet, health: Health, report: TopologyReport) {
        let asked = now_ns();
        let message = self.renewal(asked, health, report, false);
        let late_after = (LEASE_NS + self.lease_extension()) * 3 / 4;
        let (neighbors, peers) = (self.neighbors(), self.peers.all());
        let asked_of = (neighbors | to_wake) & !OWN;
        for peer in peers.iter().filter(|it| it.bit() & asked_of != 0) {
            let sent = self.transport.send_datagram(peer.id, &message);
            let is_late = asked.saturating_sub(peer.lease.0.lock().asked) > late_after;
            if (sent.is_err() || is_late)
                && let Some(link) = peer.link()
            {
                // The answer comes as a push.
                let _ = link.send_in_background(Service::Consensus, &message[LEASE.len()..]);
            }
        }
    }

    /// Handles a message about leases. If it came on a link, so does the answer.
    pub fn lease_message(&self, from: NodeId, link: Option<&Inbound>, payload: &[u8]) {
        let routes = self.routes();
        let member = routes.topology.members.get(&from);
        let (Some(member), Some(peer)) = (member, self.peers.find(from)) else {
            return;
        };
        match postcard::take_from_bytes(payload) {
            Ok((Renewal::Asked(mut wanted, health), rest)) => {
                // The last release ends the message before the last of these fields.
                let (report, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
                self.note_reports(&peer, health, report);
                let (is_heartbeat, rest) =
                    postcard::take_from_bytes::<bool>(rest).unwrap_or_default();
                let (extension, rest) = postcard::take_from_bytes::<u64>(rest).unwrap_or_default();
                wanted.extension = extension;
                let is_full: bool = postcard::from_bytes(rest).unwrap_or(false);
                if peer.is_full.swap(is_full, Relaxed) != is_full {
                    self.review_tracking();
                }
                if is_heartbeat {
                    let next = Instant::now() + IDLE_PERIOD;
                    self.accept_claims(&peer, member.incarnation, &wanted.partitions, next);
                    return;
                }
                self.transport.activity().keep_awake();
                let Some(grant) = self.lend(&peer, member.incarnation, &wanted) else {
                    return;
                };
                let extension = grant.extension;
                let message =
                    postcard::serialize_with_flavor(&extension, Renewal::Granted(grant).encode())
                        .expect("a vector takes everything");
                // If it is lost, the lease is asked for again.
                match link {
                    Some(link) => drop(link.push(Service::Consensus, &message[LEASE.len()..])),
                    None => drop(self.transport.send_datagram(from, &message)),
                }
            }
            Ok((Renewal::Granted(mut grant), rest)) => {
                grant.extension = postcard::from_bytes(rest).unwrap_or(0);
                let mut latest = peer.lease.0.lock();
                // Answers may overtake each other.
                if grant.asked > latest.asked {
                    *latest = grant;
                    drop(latest);
                    self.count_leases();
                }
            }
            Ok((Renewal::Large(bytes), _)) => self.allow_for(bytes),
            Ok((Renewal::BackPressure(sender), _)) => self.allow_for_back_pressure(sender),
            Err(error) => tracing::debug!(peer = %from, %error, "malformed lease message"),
        }
    }

    /// Notes a peer's health, and the report on its topology.
    fn note_reports(&self, peer: &Peer, health: Health, report: TopologyReport) {
        if peer.set_topology_report(report) {
            // Sloppy quorums may be met without it.
            self.waiters.marks_moved();
        }
        if peer.health().fitness != health.fitness {
            self.linearizable.look();
        }
        peer.set_health(health);
    }

    /// Notes that a peer leads partitions up to a time. Returns false instead if this node wants another leader.
    fn accept_claims(&self, peer: &Peer, leader: Incarnation, led: &Bitmap, time: Instant) -> bool {
        let leaders = &self.linearizable.leaders;
        let led = || self.engine.store().ids().filter(|id| led.contains(*id));
        if !self.lends_to(peer, led()) {
            return false;
        }
        let followed = led().filter(|id| leaders.term(*id).leader() == leader);
        leaders.claim_at(followed, time);
        true
    }

    /// Gives a lease for those of some partitions in which this node follows their leader.
    fn lend(&self, peer: &Peer, leader: Incarnation, wanted: &Grant) -> Option<Grant> {
        if !self.accept_claims(peer, leader, &wanted.partitions, Instant::now()) {
            return None;
        }
        let store = self.engine.store();
        let led = || store.ids().filter(|id| wanted.partitions.contains(*id));
        let mut lender = self.linearizable.leases.lender.lock();
        lender
            .lend(leader, wanted, now_ns())
            .map(|extension| Grant {
                extension,
                asked: wanted.asked,
                partitions: led()
                    .filter(|id| store.voted_term(*id).0.leader() == leader)
                    .collect(),
            })
    }

    /// Returns the leases that peers have given, the last to end first.
    fn grants(&self) -> Vec<(NodeSet, Grant)> {
        let (peers, neighbors) = (self.peers.all(), self.neighbors() & !OWN);
        let grants = peers
            .iter()
            .filter(|peer| peer.bit() & neighbors != 0)
            .map(|peer| (peer.bit(), peer.lease.0.lock().clone()));
        let mut grants: Vec<_> = grants.collect();
        grants.sort_unstable_by_key(|(_, grant)| Reverse(grant.end()));
        grants
    }

    /// Returns the partitions whose leases decide that of a group. The first stands for all if they have the same replicas,
    /// and each grant is for all or none of them.
    fn deciding(routes: &Routes, grants: &[(NodeSet, Grant)]) -> impl Iterator<Item = PartitionId> {
        let all = routes.topology.placements.len();
        let mut counts = grants.iter().map(|(_, it)| it.partitions.count());
        let are_alike = routes.wants_group() && counts.all(|it| it == 0 || it == all);
        let ids = routes.partitions().map(|(id, _)| id);
        ids.take(if are_alike { 1 } else { all })
    }

    /// Finds out until when this node has leases for the partitions that it leads.
    fn count_leases(&self) {
        let (routes, peers, leaders) =
            (self.routes(), self.peers.all(), &self.linearizable.leaders);
        let grants = self.grants();
        let until = |partition| {
            let began = leaders.began_ns(partition);
            let sets = routes.route(partition).sets();
            // A node that lacks the start may lend for an earlier term, and feel free when it hears that that was given up.
            let joined = peers
                .iter()
                .filter(|peer| peer.linearizable.acknowledged() >= leaders.started_at(partition));
            let joined = joined.fold(0, |all, peer| all | peer.bit());
            let binding = grants.iter().filter(|(node, _)| node & joined != 0);
            leased_until((partition, &sets), (OWN, began), binding)
        };
        if let Some(term) = leaders.led_group() {
            let earliest = Self::deciding(&routes, &grants).map(until).min();
            leaders.set_lease(FIRST, term, earliest.unwrap_or(0));
        } else {
            // A group that has lost a partition gets no new lease, since that would cover the lost one.
            let led = leaders.led().map(|id| (id, leaders.term(id)));
            for (partition, term) in led.filter(|(_, term)| !term.is_grouped()) {
                leaders.set_lease(partition, term, until(partition));
            }
        }
        self.linearizable.leases.renewed.notify_waiters();
    }

    /// Waits until it is sure that this node led a partition in a term when it was called. Returns whether it is. A lease that
    /// has run out on its long way back will do: its lenders had voted for nobody else in the partition until after the call.
    pub async fn confirm_lease(
        &self,
        partition: PartitionId,
        term: Term,
        deadline: Instant,
    ) -> bool {
        let (leaders, leases) = (&self.linearizable.leaders, &self.linearizable.leases);
        let (called, mut has_asked) = (now_ns(), false);
        while leaders.is_ready(partition) && leaders.term(partition) == term {
            let renewed = leases.renewed.notified();
            if leaders.has_lease(partition, term, called) {
                return true;
            }
            if Instant::now() >= deadline {
                break;
            }
            if !std::mem::replace(&mut has_asked, true) {
                leases.wanted.notify_one();
            }
            let _ = timeout(RENEW_EVERY, renewed).await;
        }
        false
    }

    /// Gives up partitions for which this node gets no lease: others may hear it, but it does not hear them.
    fn give_up_unheard(&self, asking_since: u64) {
        let (leaders, now) = (&self.linearizable.leaders, now_ns());
        let round_trip = u64::from(self.peers.own().health().round_trip_us) * 1000;
        let grace = self.peers.own().grace().as_nanos() as u64;
        let connected = self.peers.connected(NodeSet::MAX);
        let (routes, grants) = (self.routes(), self.grants());
        let led = match leaders.led_group() {
            Some(_) => Vec::from_iter(Self::deciding(&routes, &grants)),
            None => Vec::from_iter(leaders.led()),
        };
        // Giving up one partition gives up its whole group.
        for partition in led.into_iter().filter(|id| leaders.leads(*id)) {
            let (term, began) = (leaders.term(partition), leaders.began_ns(partition));
            let sets = routes.route(partition).sets();
            let heard = leased_until((partition, &sets), (OWN, began), &grants).max(began);
            let unheard_for = now.saturating_sub(heard.max(asking_since + LEASE_NS));
            if unheard_for <= UNHEARD_NS + round_trip {
                continue;
            }
            // The requests go on until they are answered, or the partition is given up.
            self.transport.activity().note_work();
            // A pause does not explain connections that are closed.
            let tolerance = match sets.have_majority(connected) {
                true => self.transport.tolerance().as_nanos() as u64,
                false => 0,
            };
            let is_unheard = unheard_for > UNHEARD_NS + round_trip + grace + tolerance;
            // To wait for the lock of a long command would keep this node silent, and cost it the other partitions.
            let is_free = |partition| {
                !self.engine.long_commands().holds(partition)
                    && self.engine.store().lock_briefly(partition).is_some()
            };
            if is_unheard && self.group_of(partition).into_iter().all(is_free) {
                self.give_up(partition, term);
            }
        }
    }
}
