//! Finds the programs under test, and starts and limits their processes.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

/// Returns the root of the repository.
pub fn repository() -> &'static Path {
    let harness = Path::new(env!("CARGO_MANIFEST_DIR"));
    harness.ancestors().nth(2).expect("it is in tests/")
}

/// Returns the directory of the build that the running test belongs to, such as `target/debug`.
pub(crate) fn build_directory() -> PathBuf {
    let test = std::env::current_exe().expect("the path of the test");
    let directory = test.ancestors().nth(5);
    (directory.expect("it is in build/PACKAGE/HASH/out/")).to_owned()
}

/// Returns the path of a program of this workspace.
pub fn built(name: &str) -> PathBuf {
    let program = build_directory().join(name);
    assert!(
        program.exists(),
        "{name} is not built: run the tests with tests/run"
    );
    program
}

/// Returns a command whose process ignores `SIGXFSZ`, so that a limit on the size of its files acts like a full disk.
///
/// Tests end their processes themselves. Where there is `setpriv`, the kernel also does that when a test is killed. Both go
/// through other programs, since `pre_exec` would have to fork this large process.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    const DIE_WITH_THREAD: [&str; 4] = ["setpriv", "--pdeathsig", "KILL", "--"];
    static HAS_SETPRIV: LazyLock<bool> = LazyLock::new(|| {
        let tried = Command::new("env")
            .args(DIE_WITH_THREAD)
            .arg("true")
            .output();
        tried.is_ok_and(|output| output.status.success())
    });
    allow_many_descriptors();
    let mut command = Command::new("sh");
    command.args(["-c", r#"trap "" XFSZ; exec "$@""#, "sh"]);
    if *HAS_SETPRIV {
        command.args(DIE_WITH_THREAD);
    }
    command.arg(program).stdin(Stdio::null());
    command
}

/// Sets a soft limit of a process; `None` for no limit. Returns the one before.
pub(crate) fn limit(child: &Child, resource: Resource, current: Option<u64>) -> Option<u64> {
    let (pid, maximum) = (Pid::from_child(child), getrlimit(resource).maximum);
    let before = prlimit(Some(pid), resource, Rlimit { current, maximum });
    before.expect("the process is ours").current
}

/// This process holds the client ends of all connections of all its tests, more than the usual soft limit of 1024.
fn allow_many_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.maximum;
    setrlimit(Resource::Nofile, Rlimit { current, ..limit }).expect("the soft limit can be raised");
}
