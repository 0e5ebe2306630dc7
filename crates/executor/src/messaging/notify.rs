//! Sends keyspace events to subscribers, and invalidations to clients that cache keys.

use std::sync::Arc;

use coterie_base::events::EventClasses;
use coterie_base::lock::{Mutex, place};
use coterie_config::OutputBufferLimit;
use coterie_engine::{Notice, Report, Role, Wanted};
use coterie_protocol::internal::delivery::DeliveryFrame;
use coterie_protocol::internal::pubsub::{Interest, PubSubFrame};
use coterie_protocol::{DatabaseId, NodeId};
use coterie_replication::peers::NodeSet;
use coterie_replication::{Peer, Replication};
use coterie_store::Departure;

use crate::cluster::masters::publishes_events;
use crate::messaging::pubsub::Topic;
use crate::messaging::tracking::Writer;
use crate::node::Node;

/// Maximum number of invalidated keys that another node handles at once.
const KEYS_PER_FRAME: usize = 1024;

/// Serializes updates of the notification filter.
#[derive(Default)]
struct Refreshing(Mutex<(), { place::TURN }>);

/// Subscribes a node to its engine's notices.
pub fn attach(node: &Arc<Node>) {
    let weak = Arc::downgrade(node);
    node.engine.watch().report_to(move |report| {
        if let Some(node) = weak.upgrade() {
            node.report(report);
        }
    });
    node.refresh_watch();
}

impl Node {
    /// Recomputes which notices transactions produce, for clients of this node and of others: none if nobody would
    /// receive them. Tells the other nodes what this node's clients need.
    pub fn refresh_watch(&self) {
        let _watching = self.extensions.get::<Refreshing>().0.lock();
        let enabled = self.config.load().notify_keyspace_events.noted();
        self.remote.set_enabled_events(enabled.to_wire());
        let events = if self.pubsub.is_listened_to() {
            enabled
        } else {
            EventClasses::empty()
        };
        let (has_expiries, now_ms) = (events.contains(EventClasses::EXPIRED), self.now_ms());
        self.messages
            .published_expiries
            .lock()
            .set_wanted(has_expiries, now_ms);
        let tracking = self.tracking.clients() > 0;
        let theirs = self.remote.interest();
        if let Some(replication) = self.others() {
            let interest = Interest {
                shard_channels: self.pubsub.count(Topic::Shard) > 0,
                tracking,
                events: events.to_wire(),
            };
            self.remote.announce(replication, interest);
        }
        let wanted = Wanted::new(
            events | EventClasses::from_wire(theirs.events),
            tracking || theirs.tracking,
        );
        self.engine.set_wanted(wanted);
    }

    /// Invalidates the keys of a change that this replica has applied, if clients may have read them from it. Other
    /// clients are told by the leader, after the commit.
    pub(crate) fn deliver_replayed(&self, report: &Report) {
        if self.engine.store().has_eventual_databases() {
            self.deliver(report);
        } else if self.tracking.has_follower_reads() {
            self.invalidate(report);
        }
    }

    /// Tells this node's tracking clients of changed keys.
    fn invalidate(&self, report: &Report) {
        if self.tracking.clients() > 0 {
            let limit = self.config.load().client_output_buffer_limit.pubsub;
            self.tracking
                .invalidate(&self.clients, report.client, changed_keys(report), &limit);
            if report.notices.contains(&Notice::Cleared) {
                self.invalidate_all(&limit);
            }
        }
    }

    /// Sends out the notices of a committed change.
    pub(crate) fn deliver(&self, report: &Report) {
        let config = self.config.load();
        let limit = config.client_output_buffer_limit.pubsub;
        let classes = config.notify_keyspace_events;
        drop(config);
        if !report.is_repeated {
            self.invalidate(report);
            if let Some(replication) = self.others() {
                self.forward_reads(replication, report);
                self.forward_changes(replication, report);
            }
        }
        for (notice, deadline, fields) in report.with_details() {
            let (events, database, key) = match notice {
                Notice::Event {
                    class,
                    name,
                    database,
                    key,
                } => (&[(*class, *name)][..], *database, key),
                Notice::Expired {
                    database,
                    key,
                    what: Departure::Key,
                    told_here: true,
                } if self.others().is_some() => {
                    self.send_expired((*database, key), deadline, report.is_repeated);
                    continue;
                }
                Notice::Expired {
                    database,
                    key,
                    what,
                    told_here: true,
                } => (what.events(), *database, key),
                Notice::Published {
                    shard,
                    channel,
                    message,
                } => {
                    self.publish_now(*shard, channel, message);
                    continue;
                }
                _ => continue,
            };
            for &(class, name) in events {
                self.publish_everywhere(classes, (class, name), (database, key), &limit);
                if let Some(fields) =
                    fields.filter(|_| class.intersects(EventClasses::WITH_SUBKEYS))
                {
                    self.send_subkeys(name.as_bytes(), (database, key), fields);
                }
            }
        }
    }

    /// Tells clients that cache keys that every key may have changed. In a cluster, one command clears the partitions
    /// one by one; clients are then told once, after a short delay.
    pub(crate) fn invalidate_all(&self, limit: &OutputBufferLimit) {
        match self.others() {
            Some(_) => self.tracking.note_emptied(),
            None => self.tracking.clear(&self.clients, limit),
        }
    }

    /// Ends that delay.
    pub fn send_delayed_invalidation(&self) {
        let limit = self.config.load().client_output_buffer_limit.pubsub;
        self.tracking.clear_if_emptied(&self.clients, &limit);
    }

    /// Returns the other nodes that get `expired` events.
    pub(crate) fn nodes_wanting_expiries(&self) -> NodeSet {
        self.interested(|interest| interest.events & EventClasses::EXPIRED.to_wire() != 0)
    }

    /// Sends an `expired` event to subscribers in a cluster.
    fn send_expired(&self, (database, key): (DatabaseId, &[u8]), deadline: u64, is_repeated: bool) {
        self.publish_expired(None, (database, key), deadline, is_repeated);
        self.note_sent_expiry((database, key), deadline);
        self.send_delivery(
            self.nodes_wanting_expiries(),
            &DeliveryFrame::Expired {
                is_repeated,
                database,
                deadline,
                key,
            },
        );
    }

    /// Publishes an `expired` event on this node, unless it has done so before.
    pub(crate) fn publish_expired(
        &self,
        sender: Option<NodeId>,
        (database, key): (DatabaseId, &[u8]),
        deadline: u64,
        is_repeated: bool,
    ) {
        let source = self.source_of((database, key));
        let is_new = self.messages.published_expiries.lock().admit(
            (source, sender),
            (database, key),
            deadline,
            is_repeated,
        );
        if is_new {
            self.publish_remote_event(EventClasses::EXPIRED.to_wire(), b"expired", database, key);
        }
    }

    /// Sends an event to subscribers on this node and on others.
    fn publish_everywhere(
        &self,
        classes: EventClasses,
        (class, name): (EventClasses, &'static str),
        (database, key): (DatabaseId, &[u8]),
        limit: &OutputBufferLimit,
    ) {
        if classes.contains(class) {
            self.publish_event(classes, name.as_bytes(), database, key, limit);
        }
        if let Some(replication) = self.others() {
            let class = class.to_wire();
            let frame = PubSubFrame::Event {
                class,
                database,
                name: name.as_bytes(),
                key,
            };
            let is_wanted = |interest: &Interest, _: &Peer| interest.events & class != 0;
            self.remote.send(replication, is_wanted, &frame);
        }
    }

    /// Tells the node of a tracking client which keys its script has read.
    fn forward_reads(&self, replication: &Replication, report: &Report) {
        let reader = Writer::from_id(report.client);
        let keys = report.notices.iter().filter_map(|notice| match notice {
            Notice::Read { key } => Some(&**key),
            _ => None,
        });
        let is_connected = || {
            let link = replication
                .peers
                .load()
                .get(reader.node)
                .and_then(|it| it.link());
            link.is_some_and(|it| it.is_up())
        };
        for keys in Vec::from_iter(keys).chunks(KEYS_PER_FRAME) {
            let frame = DeliveryFrame::ReadBy(reader.client, keys.to_vec());
            if !is_connected() || self.send_delivery(1 << reader.node, &frame) == 0 {
                // The client would never hear of these keys.
                let is_its = |_: &Interest, peer: &Peer| peer.index == reader.node;
                return self.remote.send(replication, is_its, &PubSubFrame::Cleared);
            }
        }
    }

    /// Forwards changed keys to nodes whose clients track keys.
    fn forward_changes(&self, replication: &Replication, report: &Report) {
        let theirs = self.remote.interest();
        if !theirs.tracking {
            return;
        }
        if report.notices.contains(&Notice::Cleared) {
            let is_wanted = |interest: &Interest, _: &Peer| interest.tracking;
            self.remote
                .send(replication, is_wanted, &PubSubFrame::Cleared);
        }
        let is_led = report
            .basis
            .is_some_and(|it| matches!(it.role, Role::Leader(..)));
        if is_led {
            let mut keys: Vec<_> = changed_keys(report).collect();
            keys.dedup();
            let writer = Writer::from_id(report.client);
            for keys in keys.chunks(KEYS_PER_FRAME) {
                let told = match writer.node {
                    0 => 0,
                    index => self.send_delivery(
                        1 << index,
                        &DeliveryFrame::ChangedBy(writer.client, keys.to_vec()),
                    ),
                };
                let is_wanted =
                    |interest: &Interest, peer: &Peer| interest.tracking && told & peer.bit() == 0;
                self.remote
                    .send(replication, is_wanted, &PubSubFrame::Changed(keys.to_vec()));
            }
            return;
        }
        // These replicas tell their own clients of each change that they apply, unless their link is cut.
        let routes = replication.routes();
        for key in changed_keys(report) {
            let partition = self.engine.store().partition_of(key);
            let holders = routes.route(partition).all_holders();
            let (_, leads) = self.engine.store().voted_term(partition);
            let is_wanted = |interest: &Interest, peer: &Peer| {
                interest.tracking && (leads || holders & peer.bit() == 0)
            };
            let frame = PubSubFrame::Changed(vec![key]);
            (self.remote).send_beside_log(replication, is_wanted, holders, &frame);
        }
    }

    /// Publishes an event that another node sent.
    pub(crate) fn publish_remote_event(
        &self,
        class: u16,
        name: &[u8],
        database: DatabaseId,
        key: &[u8],
    ) {
        let config = self.config.load();
        let limit = config.client_output_buffer_limit.pubsub;
        let classes = config.notify_keyspace_events;
        drop(config);
        if classes.to_wire() & class != 0 {
            self.publish_event(classes, name, database, key, &limit);
        }
    }

    /// Publishes an event on the enabled channels: that of the key, that of the event, or both.
    fn publish_event(
        &self,
        ways: EventClasses,
        name: &[u8],
        database: DatabaseId,
        key: &[u8],
        limit: &OutputBufferLimit,
    ) {
        if !publishes_events(self, database, key) {
            return;
        }
        let mut channel = Vec::with_capacity(24 + key.len().max(name.len()));
        if ways.contains(EventClasses::KEYSPACE) {
            channel.extend_from_slice(format!("__keyspace@{database}__:").as_bytes());
            channel.extend_from_slice(key);
            self.pubsub.publish(&channel, name, limit);
        }
        if ways.contains(EventClasses::KEYEVENT) {
            channel.clear();
            channel.extend_from_slice(format!("__keyevent@{database}__:").as_bytes());
            channel.extend_from_slice(name);
            self.pubsub.publish(&channel, key, limit);
        }
    }
}

fn changed_keys(report: &Report) -> impl Iterator<Item = &[u8]> {
    report.notices.iter().filter_map(|notice| match notice {
        Notice::Changed { key } | Notice::Expired { key, .. } => Some(&**key),
        Notice::Event { .. }
        | Notice::Fields(_)
        | Notice::Read { .. }
        | Notice::Cleared
        | Notice::Published { .. } => None,
    })
}
