//! Judges which nodes are fit to lead (R13). Only progress depends on that, never correctness.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::offload::try_offload;
use coterie_cluster::topology::{Member, MemberState};
use coterie_cluster::transport::sending_time;
use coterie_consensus::NodeSet;
use coterie_disk::wal::NoRoom;
use coterie_protocol::{NodeId, PartitionId};
use tokio::time::Instant;

use crate::Replication;
use crate::peers::{OWN, Peer};
use crate::wire::leases::{Fitness, Health};

/// The shortest round trip of this time counts, since pings wait behind large frames.
const WINDOW: Duration = Duration::from_secs(1);
/// Minimum number of samples in a window. An idle node pings seldom, and a few slow pings must not depose it.
const WINDOW_SAMPLES: u32 = 10;
/// A log with less room than this takes no writes.
pub const ROOM_BYTES: usize = 64 << 10;
/// How long the log may take to make room, besides the time for large values.
const ROOM_WITHIN: Duration = Duration::from_millis(250);

/// Observations of this node about itself.
#[derive(Default)]
pub(crate) struct Symptoms {
    /// When the present window began, its shortest round trip so far, and its number of samples.
    window: Mutex<Option<(Instant, u32, u32)>>,
    /// Since when the log has been making room.
    cramped_since: Mutex<Option<Instant>>,
    /// Whether the log could not grow at the last examination.
    lacks_space: AtomicBool,
    /// Whether the node is about to stop.
    pub is_stopping: AtomicBool,
    /// Number of leaders whose changes wait for memory.
    pub paused_streams: AtomicU64,
    /// See [`Health::bytes_per_partition`].
    pub bytes_per_partition: AtomicU64,
    /// See [`Replication::limit_of_peers`].
    pub limit_of_peers: Mutex<Option<u64>>,
    /// The size of the data below which this node leaves eviction to the leaders of fuller partitions.
    pub spared_below: AtomicU64,
}

impl Symptoms {
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    pub(crate) fn lacks_space(&self) -> bool {
        self.lacks_space.load(Ordering::Relaxed)
    }
}

impl Replication {
    /// Finds out how this node is.
    pub(crate) fn examine(&self) -> Health {
        let (own, symptoms) = (self.peers.own(), &self.linearizable.symptoms);
        let (mut health, round_trip) = (own.health(), self.round_trip_to_majority());
        if let Some(time) = round_trip {
            let mut window = symptoms.window.lock();
            let (since, shortest, samples) = window.get_or_insert((Instant::now(), time, 0));
            *shortest = time.min(*shortest);
            *samples += 1;
            if since.elapsed() >= WINDOW && *samples >= WINDOW_SAMPLES {
                health.round_trip_us = *shortest;
                *window = None;
            }
        }
        health.bytes_per_partition = symptoms.bytes_per_partition.load(Ordering::Relaxed);
        // Old segments may give way in a moment. A takeover would leave the outcome of this node's own writes unknown.
        let lacks_space = !self.engine.log().can_grow();
        symptoms.lacks_space.store(lacks_space, Ordering::Relaxed);
        let is_leaving = round_trip.is_none() || symptoms.is_stopping() || lacks_space;
        let is_slow = self.engine.log().is_slow();
        let is_full = self.lacks_room()
            || self.engine.log().has_failed_to_grow()
            || symptoms.paused_streams.load(Ordering::Relaxed) > 0;
        health.fitness = if is_full || own.is_stale() || is_slow && self.has_synced() {
            Fitness::Unable
        } else if is_leaving {
            Fitness::Leaving
        } else if is_slow || self.engine.has_any_backlog() {
            Fitness::Slow
        } else {
            Fitness::Fit
        };
        let is_full = lacks_space || self.engine.log().has_room_failure();
        own.is_full.store(is_full, Ordering::Relaxed);
        self.review_tracking();
        if own.health().fitness != health.fitness {
            self.linearizable.look();
        }
        own.set_health(health);
        health
    }

    /// Returns whether a commit may take so long that reads of other keys must not wait for it.
    pub(crate) fn may_commit_late(&self) -> bool {
        let is_full =
            |peer: &Arc<Peer>| peer.is_full.load(Ordering::Relaxed) && peer.is_connected();
        self.transport.is_stretched() || self.peers.all().iter().any(is_full)
    }

    /// Has leaders track their written keys while that holds. A replica reports a full disk a segment before it stops logging.
    pub(crate) fn review_tracking(&self) {
        let (was_on, is_on) = (self.engine.tracks_written_keys(), self.may_commit_late());
        if was_on != is_on {
            self.engine.track_written_keys(is_on);
        }
        if is_on && !was_on {
            let engine = self.engine.clone();
            drop(try_offload(move || engine.recall_written_keys()));
        }
    }

    /// Returns whether the log has no room, and won't have any in a moment.
    fn lacks_room(&self) -> bool {
        // That append has found room, and asking again might wait for its end.
        if self.engine.log().is_appending_large() {
            return false;
        }
        let room = self.engine.log().room(ROOM_BYTES);
        let for_values = sending_time(self.peers.under_way()).max(self.peers.own().overtime());
        let limit = ROOM_WITHIN + for_values + self.transport.tolerance();
        let mut since = self.linearizable.symptoms.cramped_since.lock();
        if room == Err(NoRoom::Preparing) {
            return since.get_or_insert_with(Instant::now).elapsed() > limit;
        }
        *since = None;
        room.is_err()
    }

    /// Returns whether the other replicas of a partition can go on without this node.
    pub fn is_dispensable(&self, partition: PartitionId) -> bool {
        self.can_do_without(partition, &self.peers.own())
    }

    /// Returns how long it takes to reach a majority of its neighbors, in microseconds; `None` unless it hears a majority of
    /// all members steadily. Other links ping too rarely for a measurement.
    fn round_trip_to_majority(&self) -> Option<u32> {
        let peers = self.peers.all();
        let heard = peers
            .iter()
            .filter(|peer| (peer.is_live() || peer.is_excused()) && !peer.is_fickle());
        let time = |peer: &Arc<Peer>| {
            peer.link()
                .map_or(0, |link| link.status().round_trip.as_micros() as u32)
        };
        // A member that healing has drained may stay down for good.
        let routes = self.routes();
        let is_active = |(id, it): &(&NodeId, &Member)| {
            it.state == MemberState::Normal || routes.topology.holds(**id) > 0
        };
        let members = routes.topology.members.iter().filter(is_active);
        heard.clone().nth(members.count() / 2)?;
        let near = routes.neighbors | OWN;
        let mut times = Vec::from_iter(heard.filter(|it| it.bit() & near != 0).map(time));
        times.sort_unstable();
        let median = times.get(near.count_ones() as usize / 2);
        median.or(times.last()).copied()
    }

    /// Returns whether this node takes a peer for the leader of a partition, or would: it is heard, and it is reliable or
    /// the others can't do without it.
    pub(crate) fn supports(&self, partition: PartitionId, peer: &Peer) -> bool {
        // Others that have found no leader for a while need it after all: one of their replicas may have lost part of its log.
        let grace = || peer.grace() + self.transport.round_trips(6);
        let is_claimed = || (self.linearizable.leaders).is_claimed(partition, grace());
        let is_needed = || !self.can_do_without(partition, peer) || !is_claimed();
        peer.index == 0 || peer.may_lead() && (peer.is_reliable() || is_needed())
    }

    /// Returns whether neither a commit nor the end of a move needs this node.
    pub(crate) fn may_fall_behind(&self) -> bool {
        let (routes, others) = (self.routes(), self.reliable_besides(&self.peers.own()));
        let sets = routes.partitions().map(|(_, route)| route.sets());
        sets.filter(|it| it.all() & OWN != 0)
            .all(|it| it.majorities().count() == 1 && it.have_majority(others))
    }

    /// Returns the other nodes on which a new term can count. A leaving one may be unable to log its start.
    fn reliable_besides(&self, peer: &Peer) -> NodeSet {
        let peers = self.peers.all();
        let others = peers
            .iter()
            .filter(|it| it.index != peer.index && it.may_lead() && it.is_reliable())
            .filter(|it| it.health().fitness != Fitness::Leaving);
        others.fold(0, |all, other| all | other.bit())
    }

    fn can_do_without(&self, partition: PartitionId, peer: &Peer) -> bool {
        let others = self.reliable_besides(peer);
        let counts = || {
            let own = self.engine.replica_of(partition).standing();
            own.snapshot_transfer.is_none() && !own.may_have_lost_log
        };
        self.routes().route(partition).sets().have_majority(others) && counts()
    }

    /// Returns whether this node gives leases to the leader of some partitions. Datagrams get through a lossy path on which
    /// connections stand still, and changes with them.
    pub(crate) fn lends_to(&self, peer: &Peer, led: impl Iterator<Item = PartitionId>) -> bool {
        let routes = self.routes();
        let mut shared = led.filter(|partition| routes.route(*partition).sets().all() & OWN != 0);
        // All or none: what a lease is for can't become less before it ends.
        peer.may_lead()
            && (peer.is_reliable() || shared.any(|partition| self.supports(partition, peer)))
    }
}
