//! Judges that a fault costs clients of healthy nodes no error, on a machine that may hold up any node.
//!
//! A node that stands still for 160 ms loses its partitions, and its clients' writes that are under way get `NOQUORUM`.
//! That is a second fault, which a busy machine adds now and then. A flaw of the server shows in every attempt, or else in
//! the simulation, which has no such chance.

const ATTEMPTS: usize = 3;

/// Repeats a fault until healthy nodes get through it without an error. `attempt` returns their errors, and panics on
/// wrong data: that is never tried again.
pub fn expect_spared(name: &str, mut attempt: impl FnMut() -> Vec<String>) {
    for _ in 0..ATTEMPTS {
        let errors = attempt();
        if errors.is_empty() {
            return;
        }
        println!("{name}: {errors:#?}");
        let codes = ["NOQUORUM", "NOREPLICAS", "CLUSTERDOWN"];
        let is_of_pause = |error: &String| codes.iter().any(|code| error.contains(code));
        assert!(
            errors.iter().all(is_of_pause),
            "{name}: no pause explains that"
        );
    }
    panic!("{name}: errors at healthy nodes, {ATTEMPTS} times in a row");
}

#[test]
#[should_panic = "3 times in a row"]
fn an_error_in_every_attempt_fails() {
    expect_spared("fault", || vec!["-NOQUORUM".to_owned()]);
}
