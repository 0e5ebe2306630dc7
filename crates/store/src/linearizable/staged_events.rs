//! The keyspace events of a distributed transaction, and the encoding of a list of them.
//!
//! The fields of an event follow it as a record without a class, which earlier versions read and never publish.

use coterie_base::events::{EventClasses, Subkeys};
use coterie_protocol::DatabaseId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A keyspace event that is published at the commit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    pub class: EventClasses,
    pub name: String,
    pub database: DatabaseId,
    pub key: Vec<u8>,
    pub fields: Subkeys,
}

/// A class, a name, a database, and a key or a list of fields.
type Record<'a> = (u16, &'a str, DatabaseId, &'a [u8]);
const NO_CLASS: u16 = 0;

pub fn serialize<S: Serializer>(events: &[Event], out: S) -> Result<S::Ok, S::Error> {
    let mut records = Vec::<Record<'_>>::new();
    for event in events {
        records.push((
            event.class.to_wire(),
            &event.name,
            event.database,
            &event.key,
        ));
        if !event.fields.is_empty() {
            records.push((NO_CLASS, "", event.database, &event.fields.0));
        }
    }
    records.serialize(out)
}

pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Event>, D::Error> {
    let mut events = Vec::<Event>::new();
    for (class, name, database, bytes) in Vec::<Record<'de>>::deserialize(input)? {
        match (class, events.last_mut()) {
            (NO_CLASS, Some(event)) => event.fields = Subkeys(bytes.into()),
            _ => events.push(Event {
                class: EventClasses::from_wire(class),
                name: name.into(),
                database,
                key: bytes.into(),
                fields: Subkeys::default(),
            }),
        }
    }
    Ok(events)
}
