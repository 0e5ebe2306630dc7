//! The value store of `examples/redb_store.rs`.

use coterie_harness::{built, command};

#[test]
fn the_redb_store_conforms_and_holds_the_values_of_a_node() {
    let directory = tempfile::tempdir().unwrap();
    let run = |arguments: &[&str]| {
        let output = command(built("examples/redb_store"))
            .arg(directory.path())
            .args(arguments)
            .output()
            .unwrap();
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout).unwrap()),
            false => Err(String::from_utf8(output.stderr).unwrap()),
        }
    };
    assert_eq!(run(&["check"]).unwrap(), "the store conforms\n");
    for visits in 1..=2 {
        assert_eq!(run(&[]).unwrap(), "I was here.\n".repeat(visits));
    }
    assert!(!directory.path().join("node/values").exists());
    std::fs::remove_file(directory.path().join("values.redb")).unwrap();
    let refusal = run(&[]).unwrap_err();
    assert!(refusal.contains("value file"), "{refusal}");
}
