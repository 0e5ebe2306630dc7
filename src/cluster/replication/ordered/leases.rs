//! Asks for leases, gives them, and counts them. `order/lease.rs` has their rules.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{Actor, NodeId, PartitionId};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::wire::{LEASE, Renewal};
use crate::clock::{self, now_ns};
use crate::cluster::replication::Replication;
use crate::cluster::replication::peers::{OWN, Peer};
use crate::cluster::transport::{Inbound, Service};
use crate::lock::{Mutex, place};
use crate::order::{Grant, LEASE_NS, Lender, NodeSet, Term, leased_until};

/// How long after its last lease a leader gives up, in nanoseconds.
const UNHEARD_NS: u64 = 200_000_000;
/// Interval at which leases are renewed.
const RENEW_EVERY: Duration = Duration::from_millis(20);
/// Number of these intervals after which a node that leads nothing tells of its health.
const SELDOM_TICKS: u64 = 5;

/// See the module.
pub(super) struct Leases {
    /// Held while a promise is given, too.
    pub lender: Mutex<Lender, { place::TURN }>,
    /// Has leases asked for at once. Only one task asks, so that the later of two requests tells what this node led later.
    pub wanted: Notify,
    /// Told when a lease has come.
    renewed: Notify,
}

impl Default for Leases {
    fn default() -> Self {
        Leases {
            lender: Mutex::new(Lender::new(now_ns())),
            wanted: Notify::new(),
            renewed: Notify::new(),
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
    let mut timer = clock::ticks(RENEW_EVERY);
    for tick in 0u64.. {
        let is_wanted = tokio::select! {
            biased;
            _ = timer.tick() => false,
            () = replication.ordered.leases.wanted.notified() => true,
        };
        let leads = replication.ordered.leaders.led().next().is_some();
        if is_wanted {
            // The only replica of a partition gets no answer that would have its lease counted.
            replication.count_leases();
        }
        if leads || is_wanted || tick.is_multiple_of(SELDOM_TICKS) {
            replication.ask_for_leases();
            replication.give_up_unheard();
        }
    }
}

impl Replication {
    fn ask_for_leases(&self) {
        let asked = now_ns();
        let partitions = self.ordered.leaders.led().collect();
        let report = self.examine_topology();
        let message = Renewal::Asked(Grant { asked, partitions }, self.examine()).encode();
        let message = postcard::to_extend(&report, message).expect("a vector takes everything");
        for peer in self.peers.all().iter().skip(1) {
            let sent = self.transport.send_datagram(peer.id, &message);
            let is_late = asked.saturating_sub(peer.lease.0.lock().asked) > LEASE_NS * 3 / 4;
            if (sent.is_err() || is_late)
                && let Some(link) = peer.link()
            {
                // The answer comes as a push.
                let _ = link.send(Service::Order, &message[LEASE.len()..]);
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
            Ok((Renewal::Asked(wanted, health), report)) => {
                // Earlier versions send none.
                if peer.set_topology_report(postcard::from_bytes(report).unwrap_or_default()) {
                    // Sloppy quorums may be met without it.
                    self.waiters.marks_moved();
                }
                if peer.health().fitness != health.fitness {
                    self.ordered.look();
                }
                peer.set_health(health);
                let Some(grant) = self.lend(&peer, member.actor, &wanted) else {
                    return;
                };
                let message = Renewal::Granted(grant).encode();
                // If it is lost, the lease is asked for again.
                match link {
                    Some(link) => drop(link.push(Service::Order, &message[LEASE.len()..])),
                    None => drop(self.transport.send_datagram(from, &message)),
                }
            }
            Ok((Renewal::Granted(grant), _)) => {
                let mut latest = peer.lease.0.lock();
                // Answers may overtake each other.
                if grant.asked > latest.asked {
                    *latest = grant;
                    drop(latest);
                    self.count_leases();
                }
            }
            Ok((Renewal::Large(bytes), _)) => self.allow_for(bytes),
            Err(error) => tracing::debug!(peer = %from, %error, "malformed lease message"),
        }
    }

    /// Gives a lease for those of some partitions in which this node follows their leader.
    fn lend(&self, peer: &Peer, leader: Actor, wanted: &Grant) -> Option<Grant> {
        let (store, leaders) = (self.engine.store(), &self.ordered.leaders);
        let led = || store.ids().filter(|id| wanted.partitions.contains(*id));
        if !self.lends_to(peer, led()) {
            return None;
        }
        led()
            .filter(|id| leaders.term(*id).leader() == leader)
            .for_each(|id| leaders.claim(id));
        let mut lender = self.ordered.leases.lender.lock();
        lender.lend(leader, wanted, now_ns()).then(|| Grant {
            asked: wanted.asked,
            partitions: led()
                .filter(|id| store.promised(*id).0.leader() == leader)
                .collect(),
        })
    }

    /// Returns the leases that peers have given, the latest first.
    fn grants(&self) -> Vec<(NodeSet, Grant)> {
        let peers = self.peers.all();
        let grants = peers
            .iter()
            .skip(1)
            .map(|peer| (peer.bit(), peer.lease.0.lock().clone()));
        let mut grants: Vec<_> = grants.collect();
        grants.sort_unstable_by_key(|(_, grant)| Reverse(grant.asked));
        grants
    }

    /// Finds out until when this node has leases for the partitions that it leads.
    fn count_leases(&self) {
        let (routes, peers, leaders) = (self.routes(), self.peers.all(), &self.ordered.leaders);
        let grants = self.grants();
        for partition in leaders.led() {
            let (term, began) = (leaders.term(partition), leaders.began_ns(partition));
            let sets = routes.route(partition).sets();
            // A node that lacks the start may lend for an earlier term, and feel free when it hears that that was given up.
            let joined = peers
                .iter()
                .filter(|peer| peer.ordered.acknowledged() >= leaders.started_at(partition));
            let joined = joined.fold(0, |all, peer| all | peer.bit());
            let binding = grants.iter().filter(|(node, _)| node & joined != 0);
            let until = leased_until((partition, &sets), (OWN, began), binding);
            leaders.set_lease(partition, term, until);
        }
        self.ordered.leases.renewed.notify_waiters();
    }

    /// Waits until it is sure that this node led a partition in a term when it was called. Returns whether it is. A lease that
    /// has run out on its long way back will do: its lenders had promised the partition to nobody else until after the call.
    pub async fn confirm_lease(
        &self,
        partition: PartitionId,
        term: Term,
        deadline: Instant,
    ) -> bool {
        let (leaders, leases) = (&self.ordered.leaders, &self.ordered.leases);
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
    fn give_up_unheard(&self) {
        let (leaders, now) = (&self.ordered.leaders, now_ns());
        let round_trip = u64::from(self.peers.own().health().round_trip_us) * 1000;
        let grace = self.peers.own().grace().as_nanos() as u64;
        let connected = self.peers.connected(NodeSet::MAX);
        let (routes, grants) = (self.routes(), self.grants());
        for partition in leaders.led() {
            let (term, began) = (leaders.term(partition), leaders.began_ns(partition));
            let sets = routes.route(partition).sets();
            let heard = leased_until((partition, &sets), (OWN, began), &grants).max(began);
            // A pause does not explain connections that are closed.
            let tolerance = match sets.have_majority(connected) {
                true => self.transport.tolerance().as_nanos() as u64,
                false => 0,
            };
            let is_unheard =
                now.saturating_sub(heard) > UNHEARD_NS + round_trip + grace + tolerance;
            // To wait for the lock of a long command would keep this node silent, and cost it the other partitions.
            let is_free = || {
                !self.engine.long_commands().holds(partition)
                    && self.engine.store().lock_briefly(partition).is_some()
            };
            if is_unheard && is_free() {
                self.give_up(partition, term);
            }
        }
    }
}
