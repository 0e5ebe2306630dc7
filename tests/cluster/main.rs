//! Clusters of real processes: what is guaranteed while nodes die, freeze, come back, and lose each other.

#[path = "../common/mod.rs"]
mod common;

mod blocking;
mod costs;
mod damage;
mod doctor;
mod exact;
mod faults;
mod fields;
mod guarantees;
mod histories;
mod intruders;
mod joins;
mod large_values;
mod listeners;
mod long_commands;
mod model;
mod moved;
mod network;
mod once;
mod policies;
mod registers;
mod replies;
mod reports;
mod restarts;
mod secrets;
mod sketches;
mod spared;
mod status;
mod streams;
mod superseded;
mod transactions;
mod users;
mod walks;
mod workload;
