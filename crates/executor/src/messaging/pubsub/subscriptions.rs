//! Subscriptions of one connection.

use std::collections::HashSet;
use std::sync::Arc;

use coterie_protocol::ReplyWriter;

use super::Topic;
use crate::clients::{Charge, Client};
use crate::node::Node;

/// Subscriptions of one connection, which end when this is dropped.
pub struct Subscriptions {
    node: Arc<Node>,
    client: Arc<Client>,
    names: [HashSet<Box<[u8]>>; 3],
    memory: Charge,
}

/// Returns about the memory of a subscription in the tables of its connection, its node and the cluster.
fn allocated_bytes(name: &[u8]) -> usize {
    3 * name.len() + 256
}

impl Subscriptions {
    /// Creates an empty set of subscriptions.
    pub fn new(node: Arc<Node>, client: Arc<Client>) -> Self {
        Subscriptions {
            node,
            memory: Charge::for_state(&client, 0),
            client,
            names: Default::default(),
        }
    }

    /// Returns the number of subscriptions of a kind.
    pub fn count(&self, topic: Topic) -> usize {
        self.names[topic as usize].len()
    }

    /// Returns whether there are no subscriptions.
    pub fn is_empty(&self) -> bool {
        self.names.iter().all(HashSet::is_empty)
    }

    /// Subscribes and confirms it to the client, even if it was subscribed already. The confirmation is a message of
    /// its own, or part of the reply to `EXEC`.
    pub fn subscribe(&mut self, topic: Topic, name: &[u8], reply: Option<&mut Vec<u8>>) {
        let is_new = self.names[topic as usize].insert(name.into());
        // Confirmed before the first message can arrive.
        self.confirm(topic, topic.subscribed(), Some(name), reply);
        if is_new {
            self.memory.set(self.memory.bytes() + allocated_bytes(name));
            self.node.pubsub.add(topic, name, &self.client);
            self.share([(topic, name)].into_iter(), 1);
            // The watch depends only on whether there are subscriptions of a kind.
            if self.count(topic) == 1 {
                self.node.refresh_watch();
            }
        }
    }

    /// Unsubscribes and confirms it to the client, even if it was not subscribed.
    pub fn unsubscribe(&mut self, topic: Topic, name: &[u8], reply: Option<&mut Vec<u8>>) {
        if self.names[topic as usize].remove(name) {
            self.memory.set(self.memory.bytes() - allocated_bytes(name));
            self.node.pubsub.remove(topic, name, self.client.id);
            self.share([(topic, name)].into_iter(), -1);
            if self.count(topic) == 0 {
                self.node.refresh_watch();
            }
        }
        self.confirm(topic, topic.unsubscribed(), Some(name), reply);
    }

    /// Ends all subscriptions of a kind, and confirms that to the client.
    pub fn unsubscribe_all(&mut self, topic: Topic, mut reply: Option<&mut Vec<u8>>) {
        let names: Vec<_> = self.names[topic as usize].iter().cloned().collect();
        if names.is_empty() {
            self.confirm(topic, topic.unsubscribed(), None, reply.as_deref_mut());
        }
        for name in names {
            self.unsubscribe(topic, &name, reply.as_deref_mut());
        }
    }

    /// Has other nodes count the client in or out, unless it gets only the messages of a sentinel.
    fn share<'n>(&self, names: impl Iterator<Item = (Topic, &'n [u8])>, change: i64) {
        if !self.client.port_kind.is_sentinel {
            self.node.count_subscriber(names, change);
        }
    }

    /// Sent as a message, because it must arrive even with `CLIENT REPLY OFF`.
    fn confirm(
        &self,
        topic: Topic,
        what: &[u8],
        name: Option<&[u8]>,
        within: Option<&mut Vec<u8>>,
    ) {
        let count = match topic {
            Topic::Shard => self.count(Topic::Shard),
            Topic::Channel | Topic::Pattern => {
                self.count(Topic::Channel) + self.count(Topic::Pattern)
            }
        };
        let mut bytes = Vec::new();
        let mut reply = ReplyWriter::new(&mut bytes, self.client.outbox.version());
        reply.push(3);
        reply.bulk(what);
        match name {
            Some(name) => reply.bulk(name),
            None => reply.null(),
        }
        reply.integer(count as i64);
        match within {
            Some(reply) => reply.extend_from_slice(&bytes),
            None => self.client.outbox.answer(bytes.into()),
        }
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        for topic in Topic::ALL {
            self.share(
                self.names[topic as usize]
                    .iter()
                    .map(|name| (topic, &**name)),
                -1,
            );
            for name in &self.names[topic as usize] {
                self.node.pubsub.remove(topic, name, self.client.id);
            }
        }
        self.node.refresh_watch();
    }
}
