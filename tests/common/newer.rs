//! Installs servers that are newer than the oracle, from conda-forge.

use std::fs::File;
use std::path::Path;
use std::process::Command;

/// Returns the path of a program: what `variable` names, or else that of a package, which is installed once.
pub(super) fn installed(variable: &str, program: &str, version: &str) -> String {
    if let Ok(path) = std::env::var(variable) {
        return path;
    }
    let tools = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let prefix = tools.join(format!("{program}-{version}"));
    let done = prefix.join("installed");
    // Tests run side by side.
    let turn = File::create(tools.join("servers.lock")).expect("a file below target/");
    turn.lock().expect("the lock");
    if !done.exists() {
        // Removes what an interrupted installation left behind.
        let _ = std::fs::remove_dir_all(&prefix);
        let hint = format!("install micromamba, or set {variable} to a {program} {version}");
        let output = Command::new("micromamba")
            .args(["create", "--yes", "--quiet", "--channel", "conda-forge"])
            .arg("--prefix")
            .arg(&prefix)
            .arg(format!("{program}={version}"))
            .output()
            .unwrap_or_else(|e| panic!("can't run micromamba: {e}: {hint}"));
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{hint}\n{errors}");
        File::create(done).expect("the mark of a complete installation");
    }
    prefix.join("bin").join(program).display().to_string()
}
