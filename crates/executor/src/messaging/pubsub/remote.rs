//! Pub/sub between nodes: the subscriptions of other nodes' clients, and the messages sent to them.
//!
//! Messages on channels go to every node, since a client that has just subscribed on one node must not miss what is
//! published on another. For shard channels, events and tracked keys, each node announces whether its clients use any,
//! whenever that changes and when a connection comes up. Sending never blocks: a message is lost if it does not fit
//! into the buffer of a link, or if the node can't be reached in any way (`detours.rs`). So publishers wait beforehand
//! while a link is half full.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use coterie_base::events::Subkeys;
use coterie_base::lock::{Mutex, place};
use coterie_protocol::NodeId;
use coterie_protocol::internal::delivery::DeliveryFrame;
use coterie_protocol::internal::envelope::{Envelope, Leg};
use coterie_protocol::internal::pubsub::{Interest, PubSubFrame};
use coterie_replication::peers::NodeSet;
use coterie_replication::{Peer, Replication};

use super::detours::{Arrivals, Detours, Receivers, pass_on};
use super::directory::{Counts, OwnCounts};
use super::fences::{Fences, Progress};
use crate::node::Node;

/// How long a node behind a cut link counts as reachable after a frame from it. It is probed each second.
const RELAYED_FOR: Duration = Duration::from_millis(2500);
/// Pause before the queue of messages looks at a full link again.
const FULL_LINK_PAUSE: Duration = Duration::from_millis(2);

/// Subscription state of one other node.
#[derive(Default)]
pub(super) struct Other {
    /// What its clients are subscribed to; `None` until it has announced that.
    theirs: Option<Interest>,
    /// The last announcement sent to it.
    told: Option<Interest>,
    arrivals: Arrivals,
    /// When its last frame came, if that was through a third node.
    relayed_at: Option<Instant>,
    /// `None` until it has sent them.
    pub subscribers: Option<Counts>,
    /// By kind.
    pub fences: [Progress; 3],
}

impl Other {
    /// Returns whether the node is running, and frames get there and back.
    pub(crate) fn is_reachable(&self, peer: &Peer) -> bool {
        peer.may_lead() || self.is_relayed()
    }

    /// Returns whether its frames come through a third node.
    pub fn is_relayed(&self) -> bool {
        self.relayed_at.is_some_and(|at| at.elapsed() < RELAYED_FOR)
    }

    /// Returns its interest. Events that were just `enabled` for the cluster don't wait for its announcement.
    fn interest(&self, enabled: &AtomicU16) -> Option<Interest> {
        let mut interest = self.theirs?;
        if self
            .subscribers
            .as_ref()
            .is_some_and(Counts::may_hear_events)
        {
            interest.events |= enabled.load(Ordering::Relaxed);
        }
        Some(interest)
    }
}

/// Subscription state of all other nodes.
#[derive(Default)]
pub struct Remote {
    pub(super) others: Mutex<HashMap<NodeId, Other>, { place::TABLE }>,
    pub(super) own: Mutex<OwnCounts, { place::TABLE }>,
    pub(super) fences: Fences,
    /// The classes of `notify-keyspace-events`.
    enabled_events: AtomicU16,
    /// Held while a frame is sent, so that frames leave in the order of their numbers.
    detours: Mutex<Detours, { place::ENTRY }>,
    /// Whether a node has yet to receive the latest announcement.
    is_behind: AtomicBool,
}

impl Remote {
    /// Returns the combined interest of all other nodes.
    pub(crate) fn interest(&self) -> Interest {
        let nothing = Interest {
            shard_channels: false,
            tracking: false,
            events: 0,
        };
        let others = self.others.lock();
        let known = others
            .values()
            .filter_map(|other| other.interest(&self.enabled_events));
        known.fold(nothing, |all, one| Interest {
            shard_channels: all.shard_channels || one.shard_channels,
            tracking: all.tracking || one.tracking,
            events: all.events | one.events,
        })
    }

    pub(crate) fn set_enabled_events(&self, classes: u16) {
        self.enabled_events.store(classes, Ordering::Relaxed);
    }

    /// Records the interest that a node has announced.
    fn heard(&self, node: NodeId, interest: Interest) {
        self.others.lock().entry(node).or_default().theirs = Some(interest);
    }

    /// Notes a new connection to a node, which may have missed earlier announcements.
    pub fn reconnected(&self, node: NodeId) {
        self.others.lock().entry(node).or_default().told = None;
        self.is_behind.store(true, Ordering::Release);
    }

    /// Returns whether [`Remote::announce`] has something to send.
    pub fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Acquire)
    }

    /// Announces the interest of this node's clients to the nodes that do not know it yet.
    pub fn announce(&self, replication: &Replication, interest: Interest) {
        let body = PubSubFrame::Interest(interest).encode();
        let routes = replication.routes();
        let members = &routes.topology.members;
        let mut others = self.others.lock();
        others.retain(|id, _| members.contains_key(id));
        let mut is_behind = false;
        for peer in replication.peers.all().iter().skip(1) {
            if !members.contains_key(&peer.id) {
                continue;
            }
            let other = others.entry(peer.id).or_default();
            if other.told != Some(interest) {
                let (mut detours, all) = (self.detours.lock(), peer.bit());
                let (to, followers) = (std::slice::from_ref(peer), 0);
                // Behind a cut link, a node may restart unnoticed: it is told again and again.
                let sent = detours.send(to, Receivers { all, followers }, body.clone()) == 0
                    && detours.is_direct(peer);
                other.told = sent.then_some(interest);
                is_behind |= !sent;
            }
        }
        self.is_behind.store(is_behind, Ordering::Release);
    }

    /// Sends a frame to all nodes whose clients need it.
    pub fn send(
        &self,
        replication: &Replication,
        is_wanted: impl Fn(&Interest, &Peer) -> bool,
        frame: &PubSubFrame<'_>,
    ) {
        self.send_beside_log(replication, is_wanted, 0, frame);
    }

    /// The same for a frame that `followers` need only while the link to them is cut: the log tells them as much.
    pub(crate) fn send_beside_log(
        &self,
        replication: &Replication,
        is_wanted: impl Fn(&Interest, &Peer) -> bool,
        followers: NodeSet,
        frame: &PubSubFrame<'_>,
    ) {
        let peers = replication.peers.all();
        let all = self.wanting(&peers, is_wanted);
        if all != 0 {
            let (receivers, bytes) = (Receivers { all, followers }, frame.encode());
            let mut detours = self.detours.lock();
            let unsent = detours.send(&peers, receivers, bytes);
            // A lost invalidation would leave a cache stale for ever. `Cleared` makes up for it, also for a lost `Cleared`.
            if matches!(frame, PubSubFrame::Changed(_) | PubSubFrame::Cleared) {
                detours.note_missed(unsent);
            }
        }
    }

    /// Returns the other nodes whose clients need a frame.
    fn wanting(
        &self,
        peers: &[Arc<Peer>],
        is_wanted: impl Fn(&Interest, &Peer) -> bool,
    ) -> NodeSet {
        let others = self.others.lock();
        let interest = |peer: &Peer| {
            let other = others
                .get(&peer.id)
                .and_then(|other| other.interest(&self.enabled_events));
            other.unwrap_or(Interest::UNKNOWN)
        };
        let wanting = (peers.iter().skip(1)).filter(|peer| is_wanted(&interest(peer), peer));
        wanting.fold(0, |all, peer| all | peer.bit())
    }

    /// Numbers frames above those of earlier runs of this node, which ended before this time.
    pub fn begin_life(&self, life_ms: u64) {
        self.detours.lock().begin_life(life_ms);
        self.fences
            .number
            .fetch_max(life_ms << 20, Ordering::SeqCst);
    }

    /// Chooses the routes to other nodes. To be called now and then, and when a link has changed.
    pub fn steer(&self, replication: &Replication) {
        let missed = self.detours.lock().steer(replication);
        if missed != 0 {
            let is_wanted =
                |interest: &Interest, peer: &Peer| interest.tracking && missed & peer.bit() != 0;
            self.send(replication, is_wanted, &PubSubFrame::Cleared);
        }
    }

    fn admit(&self, origin: NodeId, envelope: &Envelope<'_>) -> bool {
        let mut others = self.others.lock();
        let other = others.entry(origin).or_default();
        other.relayed_at = (envelope.leg != Leg::Direct).then(Instant::now);
        other.arrivals.admit(envelope)
    }
}

/// Returns whether the link to a node is full, or half full for a sender that gives way to others, and can be expected to
/// drain. A node that is silent for a moment still counts, as it does when routes are chosen.
fn is_backed_up(peer: &Peer, gives_way: bool) -> bool {
    let is_too_full = peer.link().is_some_and(|link| {
        let mut context = Context::from_waker(Waker::noop());
        let is_half_full = pin!(link.writable()).poll(&mut context).is_pending();
        is_half_full && (gives_way || !link.has_room())
    });
    is_too_full && (peer.is_live() || !peer.is_out_of_reach())
}

impl Node {
    /// Returns the replication if the cluster has other nodes.
    pub fn others(&self) -> Option<&Arc<Replication>> {
        self.replication().filter(|r| r.is_clustered())
    }

    /// Returns the other nodes whose interest passes a test.
    pub(crate) fn interested(&self, test: impl Fn(&Interest) -> bool) -> NodeSet {
        self.others().map_or(0, |it| {
            self.remote
                .wanting(&it.peers.all(), |interest, _| test(interest))
        })
    }

    /// Sends a frame to some other nodes. Returns the nodes for which it was queued.
    pub(crate) fn send_delivery(&self, all: NodeSet, frame: &DeliveryFrame<'_>) -> NodeSet {
        let Some(replication) = self.others().filter(|_| all != 0) else {
            return 0;
        };
        let (receivers, bytes) = (Receivers { all, followers: 0 }, frame.encode());
        all & !self
            .remote
            .detours
            .lock()
            .send(&replication.peers.all(), receivers, bytes)
    }

    /// Lets the links send, and waits while one is nearly full. Other traffic delays the caller only for a while.
    pub(crate) async fn room_in_links(&self) {
        tokio::task::yield_now().await;
        let mut waits = 0..50;
        while self.is_congested(false, &[], waits.next().is_some()) {
            tokio::time::sleep(FULL_LINK_PAUSE).await;
        }
    }

    /// Like [`Node::publish`], but ahead of the messages that wait for commits.
    pub(crate) fn publish_now(&self, shard: bool, channel: &[u8], message: &[u8]) -> usize {
        let limit = self.config.load().client_output_buffer_limit.pubsub;
        let receivers = if shard {
            self.pubsub.publish_to_shard(channel, message, &limit)
        } else {
            self.pubsub.publish(channel, message, &limit)
        };
        if let Some(replication) = self.others() {
            let frame = PubSubFrame::Message {
                shard,
                channel,
                message,
            };
            let is_wanted = self.audience(replication, shard, channel);
            self.remote.send(replication, is_wanted, &frame);
        }
        receivers
    }

    /// Returns the test for the nodes that a message on a channel goes to.
    fn audience(
        &self,
        replication: &Replication,
        shard: bool,
        channel: &[u8],
    ) -> impl Fn(&Interest, &Peer) -> bool + use<> {
        let routes = replication.routes();
        let partition = self.engine.store().partition_of(channel);
        let holders = routes.route(partition).all_holders();
        move |interest: &Interest, peer: &Peer| {
            !shard || interest.shard_channels || holders & peer.bit() != 0
        }
    }

    /// Returns whether a message on a channel would go to a node whose link is backed up.
    pub(crate) fn is_congested(&self, shard: bool, channel: &[u8], gives_way: bool) -> bool {
        let Some(replication) = self.others() else {
            return false;
        };
        let peers = replication.peers.all();
        let backed_up = peers
            .iter()
            .skip(1)
            .filter(|peer| is_backed_up(peer, gives_way));
        let backed_up: NodeSet = backed_up.fold(0, |all, peer| all | peer.bit());
        if backed_up == 0 {
            return false;
        }
        let is_wanted = self.audience(replication, shard, channel);
        self.remote.wanting(&peers, is_wanted) & backed_up != 0
    }

    /// Handles a frame from another node, in an envelope or not.
    pub fn hear(self: &Arc<Self>, from: NodeId, body: &[u8]) {
        let Ok(envelope) = Envelope::decode(body) else {
            return self.take_frame(from, body);
        };
        let origin = match envelope.leg {
            Leg::Direct => from,
            Leg::From(origin) => origin,
            Leg::To(to) => {
                if let Some(replication) = self.others() {
                    pass_on(replication, (from, to), envelope);
                }
                return;
            }
        };
        // The direct route leaves these out for replicas, so later frames may have come before. Twice does no harm.
        let is_invalidation = || {
            envelope.leg != Leg::Direct
                && matches!(
                    PubSubFrame::decode(envelope.frame),
                    Ok(PubSubFrame::Changed(_))
                )
        };
        if self.remote.admit(origin, &envelope) || is_invalidation() {
            self.take_frame(origin, envelope.frame);
        }
    }

    fn take_frame(self: &Arc<Self>, from: NodeId, body: &[u8]) {
        match DeliveryFrame::decode(body) {
            Ok(DeliveryFrame::Subscribers {
                is_complete,
                counts,
            }) => self.hear_subscribers(from, is_complete, counts),
            Ok(DeliveryFrame::Fence(kind, number)) => self.hear_fence(from, kind, number),
            Ok(DeliveryFrame::Acknowledged(kind, number)) => {
                self.hear_acknowledgement(from, kind, number)
            }
            Ok(DeliveryFrame::Expired {
                is_repeated,
                database,
                deadline,
                key,
            }) => self.publish_expired(Some(from), (database, key), deadline, is_repeated),
            Ok(DeliveryFrame::Subkeys {
                database,
                name,
                key,
                subkeys,
            }) => self.publish_subkeys(name, (database, key), &Subkeys(subkeys.into())),
            Ok(DeliveryFrame::Watermarks(all)) => self.hear_watermarks(Some(from), &all),
            Ok(DeliveryFrame::ChangedBy(client, keys)) => {
                let limit = self.config.load().client_output_buffer_limit.pubsub;
                self.tracking
                    .invalidate(&self.clients, client, keys.into_iter(), &limit);
            }
            Ok(DeliveryFrame::ReadBy(client, keys)) => {
                if let Some(client) = self.clients.get(client) {
                    self.track_script_reads(&client, keys.into_iter());
                }
            }
            _ => self.take_message(from, body),
        }
    }

    fn take_message(&self, from: NodeId, body: &[u8]) {
        let limit = self.config.load().client_output_buffer_limit.pubsub;
        match PubSubFrame::decode(body) {
            Ok(PubSubFrame::Interest(interest)) => {
                self.remote.heard(from, interest);
                self.refresh_watch();
            }
            Ok(PubSubFrame::Message {
                shard: false,
                channel,
                message,
            }) => {
                self.pubsub.publish(channel, message, &limit);
            }
            Ok(PubSubFrame::Message {
                shard: true,
                channel,
                message,
            }) => {
                self.pubsub.publish_to_shard(channel, message, &limit);
            }
            Ok(PubSubFrame::Event {
                class,
                database,
                name,
                key,
            }) => self.publish_remote_event(class, name, database, key),
            Ok(PubSubFrame::Changed(keys)) => {
                let keys = keys.into_iter();
                self.tracking.invalidate(&self.clients, 0, keys, &limit);
            }
            Ok(PubSubFrame::Cleared) => self.invalidate_all(&limit),
            Err(error) => tracing::warn!(peer = %from, %error, "malformed pub/sub frame"),
        }
    }
}
