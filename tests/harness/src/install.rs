//! Installs the tools of the compatibility tier below `target/tmp`, each once.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::programs::build_directory;

/// Runs a command to its end. Panics with its output if it fails, and with `hint` if the program doesn't exist.
pub fn run(command: &mut Command, hint: &str) -> Output {
    let output = command
        .output()
        .unwrap_or_else(|e| panic!("can't run {command:?}: {e}: {hint}"));
    assert!(
        output.status.success(),
        "{command:?}: {}: {hint}\n{}\n{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    output
}

fn tools() -> PathBuf {
    build_directory().with_file_name("tmp")
}

/// Holds a lock until the file is dropped. Tests run side by side, also in several processes.
fn lock(name: &str) -> File {
    let file = File::create(tools().join(format!("{name}.lock"))).expect("a file below target/");
    file.lock().expect("the lock");
    file
}

/// Returns the directory of a tool. Has it installed there, unless that was done with the same `pins`.
pub fn install_once(name: &str, pins: &str, install: impl FnOnce(&Path)) -> PathBuf {
    let _installing = lock(name);
    let directory = tools().join(name);
    let done = directory.join("installed");
    if !fs::read_to_string(&done).is_ok_and(|found| found == pins) {
        // Removes what an interrupted or older installation left behind.
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir(&directory).expect("a directory below target/");
        install(&directory);
        fs::write(done, pins).expect("the mark of a complete installation");
    }
    directory
}

/// Returns the path of a program: what `variable` names, or else that of a package from conda-forge.
pub fn from_conda(variable: &str, program: &str, version: &str) -> String {
    std::env::var(variable).unwrap_or_else(|_| {
        let directory = install_once(program, version, |directory| {
            // One run may replace the cached index of packages while another reads it.
            let _alone = lock("micromamba");
            let mut create = Command::new("micromamba");
            create.args(["create", "--yes", "--quiet", "--channel", "conda-forge"]);
            create.arg("--prefix").arg(directory.join("environment"));
            let hint = format!("install micromamba, or set {variable} to a {program} {version}");
            run(create.arg(format!("{program}={version}")), &hint);
        });
        format!("{}/environment/bin/{program}", directory.display())
    })
}
