//! TLS with real processes: clients, certificates that are replaced or unfit, and links between nodes.

mod addresses;
mod certificates;
mod client;
mod connections;
mod ctl;
mod http;
mod names;
mod nodes;
mod turning_on;

use coterie_harness::{Server, wait_until};

/// Waits until the server has logged these words.
fn wait_for_log(server: &Server, words: &str) {
    wait_until(words, || server.log_tail().contains(words));
}
