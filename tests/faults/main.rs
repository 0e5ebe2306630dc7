//! The fault tier: broken networks, disks and processes, under load.
//!
//! It needs root. `tests/run faults` installs its tools and runs it.

mod cluster;
mod descriptors;
mod disk;
mod io_uring;
mod sockets;
mod stalls;
mod torture;
mod upgrades;
