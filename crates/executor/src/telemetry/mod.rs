//! What a node measures, for `INFO`, the slow log, the latency monitor and the metrics.

pub mod error_codes;
pub mod fullness;
pub mod key_count;
pub mod latency;
pub mod load;
pub mod memory;
pub mod rates;
pub mod request_latency;
pub mod resources;
pub mod slowlog;
pub mod statistics;
