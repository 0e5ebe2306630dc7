//! Reports changes to the node: keyspace events, and keys that blocked clients wait for.

pub(crate) mod report;
pub(crate) mod waited_keys;
pub(crate) mod watch;
