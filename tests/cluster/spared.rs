//! Judges that a fault costs clients of healthy nodes no error, on a machine that may hold up any node.
//!
//! A node that stands still for 160 ms loses its partitions, and its clients' writes that are under way get `NOQUORUM`.
//! That is a second fault, which a busy machine adds now and then. A flaw of the server shows in every attempt, or else in
//! the simulation, which has no such chance.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::common::{Cluster, Connection, Reply, pauses};

const ATTEMPTS: usize = 3;
/// Starts the text for an outcome that is no error of the server, and that a pause can cause as well.
pub const HELD_UP: &str = "held up";

/// Repeats a fault until healthy nodes get through it without an error. `attempt` returns their errors, and panics on
/// wrong data: that is never tried again.
pub fn expect_spared(name: &str, mut attempt: impl FnMut() -> Vec<String>) {
    for _ in 0..ATTEMPTS {
        let errors = attempt();
        if errors.is_empty() {
            return;
        }
        println!("{name}: {errors:#?}");
        let codes = ["NOQUORUM", "NOREPLICAS", "CLUSTERDOWN", HELD_UP];
        let is_of_pause = |error: &String| codes.iter().any(|code| error.contains(code));
        assert!(
            errors.iter().all(is_of_pause),
            "{name}: no pause explains that"
        );
    }
    panic!("{name}: errors at healthy nodes, {ATTEMPTS} times in a row");
}

/// Runs a test anew if it fails at a request that was answered with an error of a pause. Any other failure is final.
pub fn despite_pauses(test: impl Fn()) {
    expect_spared("a test", || match catch_unwind(AssertUnwindSafe(&test)) {
        Ok(()) => Vec::new(),
        Err(panic) => vec![pauses::take_error().unwrap_or_else(|| resume_unwind(panic))],
    });
}

/// Checks that `WAIT` finds exactly one replica. A leader that answers late counts as having none, and is asked again.
pub fn wait_for_one_replica(cluster: &Cluster, client: &mut Connection) {
    cluster.eventually(|| match client.run("WAIT 2 200") {
        Reply::Integer(1) => Ok(()),
        Reply::Integer(0) => Err("no replica has confirmed in time".to_owned()),
        other => panic!("{other}"),
    });
}

#[test]
#[should_panic = "wrong data"]
fn a_failure_without_such_an_error_is_final() {
    let is_first = std::cell::Cell::new(true);
    despite_pauses(|| assert!(!is_first.replace(false), "wrong data"));
}

#[test]
#[should_panic = "3 times in a row"]
fn an_error_in_every_attempt_fails() {
    expect_spared("fault", || vec!["-NOQUORUM".to_owned()]);
}
