//! Test fixtures that start `redis-server` themselves, and get Coterie under that name.

use std::path::PathBuf;

use coterie_harness::{Program, free_port};
use tempfile::TempDir;

use super::packages::{node_script, python_script, run_script};

/// Returns a directory to work in, and the link to the program in it.
fn installed() -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let link = directory.path().join("redis-server");
    std::os::unix::fs::symlink(Program::Subject.path(), &link).unwrap();
    (directory, link)
}

#[test]
fn pytest_redis() {
    let (directory, link) = installed();
    let mut script = python_script("fixtures.py");
    script.arg("--redis-exec").arg(link);
    script.arg(format!("--redis-port={}", free_port()));
    script.arg("--basetemp").arg(directory.path().join("tmp"));
    run_script(script.current_dir(&directory), |_| false);
}

#[test]
fn redis_memory_server() {
    let (directory, link) = installed();
    let mut script = node_script("fixtures.mjs");
    script.arg(free_port().to_string());
    script.env("REDISMS_SYSTEM_BINARY", link);
    script.env("TMPDIR", directory.path());
    run_script(script.current_dir(&directory), |_| false);
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 1);
}
