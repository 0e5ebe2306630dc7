//! A cluster of production nodes over a simulated network, clock and disk, replayed by seed. See
//! `src/simulation/README.md`.
//!
//! | module | its one job |
//! | --- | --- |
//! | `network` | connections and datagrams in memory |
//! | `process` | puts a node together, on a runtime of its own |
//! | `machine`, `files` | what outlasts a process: files and clocks |
//! | `delegate`, `consensus` | changes of the topology: a node's part, and a stand-in for Raft |
//! | `faults` | what goes wrong, and when |
//! | `clients` | requests, and the history of their replies |
//! | `judge` | whether a history is linearizable |
//! | `majority`, `group` | whether a majority has what a leader relies on, and a group's leader counts only complete replicas |
//! | `world` | one run, millisecond by millisecond |
//! | `tests` | many runs, with injected bugs and without |

mod clients;
mod consensus;
mod delegate;
mod faults;
mod files;
mod group;
mod judge;
mod machine;
mod majority;
mod network;
mod process;
mod tests;
mod world;

use coterie_base::test_hooks::random_range;

/// Simulated milliseconds.
type Ms = u64;

fn one_in(times: u32) -> bool {
    random_range(0..times) == 0
}

fn one_of<T: Copy>(all: &[T]) -> T {
    all[random_range(0..all.len())]
}
