//! The state of replication from Redis, to Redis and between regions, as far as requests depend on it.

pub mod inbound;
pub mod outbound;
pub mod region;
pub mod region_link;
