//! The subscriber counts of all nodes. Each node has a copy, because a script can't wait for other nodes to count.

use std::collections::{BTreeSet, HashMap};

use coterie_protocol::NodeId;
use coterie_protocol::internal::delivery::{Count, DeliveryFrame};
use coterie_protocol::text::glob::{self, Case};
use coterie_replication::peers::NodeSet;

use super::Topic;
use crate::node::Node;

/// The number of one node's subscribers, by topic and name.
#[derive(Default)]
pub(super) struct Counts([HashMap<Box<[u8]>, u64>; 3]);

impl Counts {
    fn of(&self, topic: Topic) -> &HashMap<Box<[u8]>, u64> {
        &self.0[topic as usize]
    }

    fn get(&self, topic: Topic, name: &[u8]) -> u64 {
        self.of(topic).get(name).copied().unwrap_or(0)
    }

    fn set(&mut self, (topic, name, count): Count<'_>) {
        let names = &mut self.0[usize::from(topic)];
        if count > 0 {
            // Sums of such counts can't overflow.
            names.insert(name.into(), count.min(u32::MAX.into()));
        } else if names.remove(name).is_some() && names.is_empty() {
            names.shrink_to_fit();
        }
    }

    fn all(&self) -> impl Iterator<Item = Count<'_>> {
        Topic::ALL.into_iter().flat_map(move |topic| {
            self.of(topic)
                .iter()
                .map(move |(name, count)| (topic as u8, &**name, *count))
        })
    }

    fn is_empty(&self) -> bool {
        self.0.iter().all(HashMap::is_empty)
    }

    /// Returns whether a keyspace event could reach a subscriber.
    pub(crate) fn may_hear_events(&self) -> bool {
        !(self.of(Topic::Channel).is_empty() && self.of(Topic::Pattern).is_empty())
    }

    fn receivers(&self, shard: bool, channel: &[u8]) -> u64 {
        if shard {
            return self.get(Topic::Shard, channel);
        }
        let patterns = self.of(Topic::Pattern).iter();
        let matching =
            patterns.filter(|(pattern, _)| glob::matches(pattern, channel, Case::Sensitive));
        self.get(Topic::Channel, channel) + matching.map(|(_, count)| count).sum::<u64>()
    }
}

/// This node's counts. They are locked while they are sent, so that changes leave in order.
#[derive(Default)]
pub(super) struct OwnCounts {
    counts: Counts,
    /// The nodes that were sent all of them, and every change since.
    informed: NodeSet,
}

impl Node {
    /// Counts a subscriber more or less for each name, and tells the other nodes.
    pub(super) fn count_subscriber<'n>(
        &self,
        names: impl Iterator<Item = (Topic, &'n [u8])>,
        change: i64,
    ) {
        let (mut own, mut counts) = (self.remote.own.lock(), Vec::new());
        for (topic, name) in names {
            let count = (
                topic as u8,
                name,
                own.counts.get(topic, name).saturating_add_signed(change),
            );
            own.counts.set(count);
            counts.push(count);
        }
        if !counts.is_empty() {
            let frame = DeliveryFrame::Subscribers {
                is_complete: false,
                counts,
            };
            own.informed = self.send_delivery(own.informed, &frame);
        }
    }

    /// Sends all counts to the nodes that may lack some, which includes one that has `reconnected`.
    pub fn share_subscribers(&self, reconnected: Option<NodeId>) {
        let reconnected = self
            .replication()
            .zip(reconnected)
            .and_then(|(it, id)| it.peers.find(id));
        let reachable = self.reachable(NodeSet::MAX);
        let mut own = self.remote.own.lock();
        own.informed &= reachable & !reconnected.map_or(0, |peer| peer.bit());
        if own.informed != reachable {
            let frame = DeliveryFrame::Subscribers {
                is_complete: true,
                counts: own.counts.all().collect(),
            };
            let sent = self.send_delivery(reachable & !own.informed, &frame);
            own.informed |= sent;
        }
    }

    /// Stores the counts that another node reports.
    pub(super) fn hear_subscribers(&self, from: NodeId, is_complete: bool, counts: Vec<Count<'_>>) {
        let mut others = self.remote.others.lock();
        let known = &mut others.entry(from).or_default().subscribers;
        let heard_events = known.as_ref().is_some_and(Counts::may_hear_events);
        known.take_if(|_| is_complete);
        let known = known.get_or_insert_default();
        counts.into_iter().for_each(|count| known.set(count));
        let is_changed = known.may_hear_events() != heard_events;
        drop(others);
        if is_changed {
            self.refresh_watch();
        }
    }

    /// Visits the counts of the other nodes that have subscribers and have not failed.
    fn visit_subscribers(&self, mut visit: impl FnMut(NodeSet, &Counts)) {
        let Some(replication) = self.others() else {
            return;
        };
        for (id, other) in &*self.remote.others.lock() {
            if let Some(counts) = other.subscribers.as_ref().filter(|it| !it.is_empty())
                && let Some(peer) = replication
                    .peers
                    .find(*id)
                    .filter(|it| other.is_reachable(it))
            {
                visit(peer.bit(), counts);
            }
        }
    }

    /// Returns the other nodes that have subscribers.
    pub(crate) fn nodes_with_subscribers(&self) -> NodeSet {
        let mut nodes = 0;
        self.visit_subscribers(|node, _| nodes |= node);
        nodes
    }

    /// Returns whether a member may have subscribers that are not counted here.
    pub(crate) fn has_unknown_subscribers(&self) -> bool {
        self.others().is_some_and(|replication| {
            let (peers, others) = (replication.peers.all(), self.remote.others.lock());
            let counted = peers.iter().filter(|peer| {
                peer.is_live()
                    && others
                        .get(&peer.id)
                        .is_some_and(|it| it.subscribers.is_some())
            });
            counted.count() + 1 < replication.routes().topology.members.len()
        })
    }

    /// Returns the number of deliveries that a message would have on other nodes.
    pub(crate) fn remote_receivers(&self, shard: bool, channel: &[u8]) -> usize {
        let mut receivers = 0;
        self.visit_subscribers(|_, counts| receivers += counts.receivers(shard, channel));
        receivers as usize
    }

    /// Returns whether a message would reach a subscriber on any node.
    pub(crate) fn has_receivers(&self, shard: bool, channel: &[u8]) -> bool {
        self.pubsub.receivers(shard, channel) > 0 || self.remote_receivers(shard, channel) > 0
    }

    /// Returns whether replies include the subscribers of other nodes. Clients of Redis Cluster add them up themselves.
    pub fn counts_all_subscribers(&self) -> bool {
        self.others().is_some() && !self.config.load().redirects()
    }

    /// Returns the reply to `PUBLISH`.
    pub fn receivers(&self, shard: bool, channel: &[u8]) -> usize {
        let elsewhere = self
            .counts_all_subscribers()
            .then(|| self.remote_receivers(shard, channel));
        self.pubsub.receivers(shard, channel) + elsewhere.unwrap_or(0)
    }

    /// Returns the number of a channel's subscribers, for `PUBSUB`.
    pub fn subscribers(&self, topic: Topic, name: &[u8]) -> usize {
        let mut count = self.pubsub.listeners(topic, name);
        if self.counts_all_subscribers() {
            self.visit_subscribers(|_, counts| count += counts.get(topic, name) as usize);
        }
        count
    }

    /// Returns the channels or patterns that have subscribers and match a pattern, for `PUBSUB`.
    pub fn subscribed_names(&self, topic: Topic, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let own = match topic {
            Topic::Pattern => self
                .pubsub
                .patterns
                .read()
                .keys()
                .map(|it| it.to_vec())
                .collect(),
            Topic::Channel | Topic::Shard => self.pubsub.names(topic, pattern),
        };
        if !self.counts_all_subscribers() {
            return own;
        }
        // Matched without the lock, which the thread of the links needs.
        let mut theirs = Vec::new();
        self.visit_subscribers(|_, counts| {
            theirs.extend(counts.of(topic).keys().map(|it| it.to_vec()))
        });
        theirs.retain(|name| pattern.is_none_or(|it| glob::matches(it, name, Case::Sensitive)));
        BTreeSet::from_iter(own.into_iter().chain(theirs))
            .into_iter()
            .collect()
    }
}
