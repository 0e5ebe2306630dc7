//! What a replica of a linearizable partition keeps besides its keys, for failovers and distributed transactions.

pub mod divergence;
pub mod intents;
pub(crate) mod last_writes;
pub mod log_index;
pub(crate) mod operations;
pub(crate) mod past;
pub mod region;
pub mod replies;
pub mod staged_events;
