//! Sends keyspace events to subscribers, and invalidations to clients that cache keys.

use std::sync::{Arc, Weak};

use coterie_protocol::DatabaseId;
use coterie_protocol::internal::pubsub::{Interest, PubSubFrame};

use crate::cluster::replication::{Peer, Replication};
use crate::config::OutputBufferLimit;
use crate::engine::{Notice, Wanted, Watcher};
use crate::node::Node;
use crate::node::pubsub::Topic;
use crate::store::Departure;
use crate::store::events::EventClasses;

/// Subscribes a node to its engine's notices.
pub fn attach(node: &Arc<Node>) {
    let watcher = NodeWatcher(Arc::downgrade(node));
    node.engine.watch().attach(Box::new(watcher));
    node.refresh_watch();
}

struct NodeWatcher(Weak<Node>);

impl Watcher for NodeWatcher {
    fn told(&self, client: u64, notices: Vec<Notice>) {
        if let Some(node) = self.0.upgrade() {
            node.tell(client, &notices);
        }
    }
}

impl Node {
    /// Recomputes which notices transactions produce, for clients of this node and of others: none if nobody would
    /// receive them. Tells the other nodes what this node's clients need.
    pub fn refresh_watch(&self) {
        let _watching = self.watching.lock();
        let mut events = EventClasses::empty();
        if self.pubsub.is_listened_to() {
            events = self.config.load().notify_keyspace_events.noted();
        }
        let tracking = self.tracking.clients() > 0;
        let theirs = self.remote.interest();
        if let Some(replication) = self.others() {
            let interest = Interest {
                shard_channels: self.pubsub.count(Topic::Shard) > 0,
                tracking,
                events: events.bits(),
            };
            self.remote.announce(replication, interest);
        }
        let wanted = Wanted::new(
            events | EventClasses::from_bits_truncate(theirs.events),
            tracking || theirs.tracking,
        );
        self.engine.set_wanted(wanted);
    }

    /// Sends out notices of changes that a client made; 0 for no client.
    fn tell(&self, client: u64, notices: &[Notice]) {
        let config = self.config.load();
        let limit = config.client_output_buffer_limit.pubsub;
        let classes = config.notify_keyspace_events;
        drop(config);
        if self.tracking.clients() > 0 {
            let changed = notices.iter().filter_map(|notice| match notice {
                Notice::Changed { key } | Notice::Expired { key, .. } => Some(&**key),
                Notice::Event { .. } | Notice::Cleared | Notice::Published { .. } => None,
            });
            self.tracking
                .invalidate(&self.clients, client, changed, &limit);
            if notices.contains(&Notice::Cleared) {
                self.tell_cleared(&limit);
            }
        }
        if let Some(replication) = self.others() {
            self.forward_changes(replication, notices);
        }
        for notice in notices {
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
                    what,
                    told_here: true,
                } => (events_of(*what), *database, key),
                Notice::Published {
                    shard,
                    channel,
                    message,
                } => {
                    self.publish(*shard, channel, message);
                    continue;
                }
                _ => continue,
            };
            for &(class, name) in events {
                self.tell_everyone(classes, (class, name), (database, key), &limit);
            }
        }
    }

    /// Tells clients that cache keys that every key may have changed. In a cluster, one command clears the partitions
    /// one by one; clients are then told once, after a short delay.
    pub(crate) fn tell_cleared(&self, limit: &OutputBufferLimit) {
        match self.others() {
            Some(_) => self.tracking.note_emptied(),
            None => self.tracking.clear(&self.clients, limit),
        }
    }

    /// Sends an event to subscribers on this node and on others.
    fn tell_everyone(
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
            let class = class.bits();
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

    /// Forwards changed keys to nodes whose clients track keys. A replica of the keys needs that only if its link to the leader is cut:
    /// it tells its own clients of every change that it makes or takes in.
    fn forward_changes(&self, replication: &Replication, notices: &[Notice]) {
        let theirs = self.remote.interest();
        if !theirs.tracking {
            return;
        }
        if notices.contains(&Notice::Cleared) {
            let is_wanted = |interest: &Interest, _: &Peer| interest.tracking;
            self.remote
                .send(replication, is_wanted, &PubSubFrame::Cleared);
        }
        let routes = replication.routes();
        for notice in notices {
            let (Notice::Changed { key } | Notice::Expired { key, .. }) = notice else {
                continue;
            };
            let partition = self.engine.store().partition_of(key);
            let holders = routes.route(partition).all_holders();
            let (_, leads) = self.engine.store().promised(partition);
            let is_wanted = |interest: &Interest, peer: &Peer| {
                interest.tracking && (leads || holders & peer.bit() == 0)
            };
            let frame = PubSubFrame::Changed(vec![key]);
            (self.remote).send_beside_log(replication, is_wanted, holders, &frame);
        }
    }

    /// Publishes an event that another node sent.
    pub(crate) fn tell_event(&self, class: u16, name: &[u8], database: DatabaseId, key: &[u8]) {
        let config = self.config.load();
        let limit = config.client_output_buffer_limit.pubsub;
        let classes = config.notify_keyspace_events;
        drop(config);
        if classes.bits() & class != 0 {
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

/// Returns the events to publish for an expiry.
fn events_of(what: Departure) -> &'static [(EventClasses, &'static str)] {
    match what {
        Departure::Key => &[(EventClasses::EXPIRED, "expired")],
        Departure::Fields => &[(EventClasses::HASH, "hexpired")],
        Departure::LastField => &[
            (EventClasses::HASH, "hexpired"),
            (EventClasses::GENERIC, "del"),
        ],
    }
}
