//! Transactions over keys of several partitions, and their check for strict serializability.
//!
//! Nothing here has I/O or a clock, so that `coterie-torture` and the server's simulation can share it.
//!
//! | module | its one job |
//! | --- | --- |
//! | `bank` | a set of keys, and the history of the transactions on them |
//! | `workload` | the commands of a transaction |
//! | `attempt` | sends them as `MULTI`, a script or one command, and interprets the replies |
//! | `check` | finds anomalies in a history |
//! | `graph` | finds cycles of dependencies |

mod attempt;
mod bank;
mod check;
mod graph;
#[cfg(test)]
mod tests;
mod workload;

pub use attempt::Attempt;
pub use bank::Bank;
pub(crate) use bank::Status;
pub use check::Anomaly;
