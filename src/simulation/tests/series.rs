//! Pipeline batching at a leader keeps the guarantees of single requests.

use super::{SHORTEST_TIMEOUT, few_seeds, simulate, three_nodes};

#[test]
fn neighbours_wait_for_all_that_they_have_changed_or_seen() {
    for seed in few_seeds() {
        let group = || three_nodes(SHORTEST_TIMEOUT).in_single_layout();
        let verdict = simulate(seed, None, move || group().run_series());
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}
