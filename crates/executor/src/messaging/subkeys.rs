//! Publishes the events of hashes and sets on the channels that name their fields or members.

use coterie_base::events::{EventClasses, Subkeys};
use coterie_protocol::DatabaseId;
use coterie_protocol::internal::delivery::DeliveryFrame;

use crate::cluster::masters::publishes_events;
use crate::node::Node;

impl Node {
    /// Sends an event to subscribers on this node and on others.
    pub(crate) fn send_subkeys(
        &self,
        name: &[u8],
        (database, key): (DatabaseId, &[u8]),
        fields: &Subkeys,
    ) {
        self.publish_subkeys(name, (database, key), fields);
        if self.others().is_none() {
            return;
        }
        let wanted = EventClasses::SUBKEY_WAYS.to_wire();
        let nodes = self.interested(|it| it.events & wanted != 0);
        self.send_delivery(
            nodes,
            &DeliveryFrame::Subkeys {
                database,
                name,
                key,
                subkeys: &fields.0,
            },
        );
    }

    /// Publishes an event on this node.
    pub(crate) fn publish_subkeys(
        &self,
        name: &[u8],
        (database, key): (DatabaseId, &[u8]),
        fields: &Subkeys,
    ) {
        let config = self.config.load();
        let (ways, limit) = (
            config.notify_keyspace_events,
            config.client_output_buffer_limit.pubsub,
        );
        drop(config);
        // Other nodes send no class. As with commands, the first letter tells the type.
        let class = match name {
            [b's', ..] => EventClasses::SET,
            _ => EventClasses::HASH,
        };
        if !ways.contains(class)
            || !self.pubsub.is_listened_to()
            || !publishes_events(self, database, key)
        {
            return;
        }
        let publish = |kind: &str, subject: &[&[u8]], message: &[&[u8]]| {
            let mut channel = format!("__{kind}@{database}__:").into_bytes();
            subject.iter().for_each(|it| channel.extend_from_slice(it));
            self.pubsub.publish(&channel, &message.concat(), &limit);
        };
        if ways.contains(EventClasses::SUBKEYSPACE) {
            publish("subkeyspace", &[key], &[name, b"|", &fields.0]);
        }
        if ways.contains(EventClasses::SUBKEYEVENT) {
            publish(
                "subkeyevent",
                &[name],
                &[&Subkeys::of([key]).0, b"|", &fields.0],
            );
        }
        // A subscriber could not tell where such a key ends.
        if ways.contains(EventClasses::SUBKEYSPACE_ITEM) && !key.contains(&b'\n') {
            fields
                .names()
                .for_each(|field| publish("subkeyspaceitem", &[key, b"\n", field], &[name]));
        }
        if ways.contains(EventClasses::SUBKEYSPACE_EVENT) {
            publish("subkeyspaceevent", &[name, b"|", key], &[&fields.0]);
        }
    }
}
