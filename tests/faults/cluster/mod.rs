//! Clusters under load, whose nodes die, freeze, come back, and lose each other.

mod announced;
mod cache;
mod damage;
mod exact;
mod faults;
mod growth;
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
mod partitions;
mod recovery;
mod registers;
mod siblings;
mod sketches;
mod stale_topology;
mod stalled_thread;
mod superseded;
mod two_sites;
mod workload;
