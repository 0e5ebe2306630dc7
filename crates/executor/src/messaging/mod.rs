//! Sends messages to clients: pub/sub, keyspace events, invalidations and `MONITOR`.

pub mod messages;
pub mod monitor;
pub(crate) mod notify;
pub mod pubsub;
pub(crate) mod subkeys;
pub mod tracking;
