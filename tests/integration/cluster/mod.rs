//! Clusters on loopback: commands through any node, failovers, and administration.

mod blocking;
mod costs;
mod directories;
mod doctor;
mod fields;
mod group;
mod guarantees;
mod intersections;
mod layouts;
mod messages;
mod one_leader;
mod pipelining;
mod policies;
mod recovery;
mod reports;
mod restarts;
pub(crate) mod resync;
mod secrets;
mod siblings;
mod status;
mod streams;
mod stretch;
mod successors;
mod transactions;
pub(crate) mod two_phase;
mod users;
mod walks;
