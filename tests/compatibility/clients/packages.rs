//! Installs the packages that the scripts in `python/` and `node/` need, and runs the scripts.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use coterie_harness::Server;
use coterie_harness::install::{install_once, run};

fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compatibility/clients")
}

/// Runs a script that prints `done` at its end. `answer` gets its other lines, and returns `true` once it has done what
/// a line asks for, which the script waits for. Lines that `answer` doesn't know are printed.
pub fn run_script(command: &mut Command, mut answer: impl FnMut(&str) -> bool) {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|e| panic!("can't run {command:?}: {e}"));
    let mut stdin = child.stdin.take().expect("a pipe");
    let mut stderr = child.stderr.take().expect("a pipe");
    let errors = std::thread::spawn(move || {
        let mut text = String::new();
        let _ = stderr.read_to_string(&mut text);
        text
    });
    let mut done = false;
    for line in BufReader::new(child.stdout.take().expect("a pipe")).lines() {
        let line = line.expect("text");
        if line == "done" {
            done = true;
        } else if answer(&line) {
            stdin.write_all(b"\n").expect("the script waits");
        } else {
            println!("{line}");
        }
    }
    let status = child.wait().expect("the script's end");
    let errors = errors.join().expect("the reader of errors");
    assert!(status.success() && done, "{command:?}: {status}\n{errors}");
}

/// Runs a script that prints `restart` when it wants the server to be killed and started again.
pub fn run_application(server: &mut Server, command: &mut Command) {
    run_script(command, |line| {
        let is_restart = line == "restart";
        if is_restart {
            server.kill();
            server.restart();
        }
        is_restart
    });
}

/// Returns the command that runs a script in `python/`.
pub fn python_script(name: &str) -> Command {
    script_in(&python(), name)
}

/// The same with the libraries for search and their model. They have an environment of their own, because they bring
/// hiredis, which would replace redis-py's parser in the other tests.
pub fn search_script(name: &str) -> Command {
    let python = environment("python-search", "requirements-search.txt", |python| {
        run(
            &mut script_in(python, "minilm.py"),
            "the model must be available from Hugging Face",
        );
    });
    script_in(&python, name)
}

fn script_in(python: &Path, name: &str) -> Command {
    let mut command = Command::new(python);
    command.arg("-B").arg(scripts().join("python").join(name));
    command
}

/// Returns the command that runs a script in `node/`.
pub fn node_script(name: &str) -> Command {
    let mut command = Command::new("node");
    command.arg(node_packages().join(name));
    command
}

/// Returns the command that runs a script in `ruby/`.
pub fn ruby_script(name: &str) -> Command {
    let mut command = Command::new("ruby");
    command.arg(scripts().join("ruby").join(name));
    command
}

/// Returns the path of a Python interpreter that has the packages.
pub fn python() -> PathBuf {
    environment("python", "requirements.txt", |_| {})
}

/// Returns the interpreter of a virtual environment. `complete` gets it once, after the packages are installed.
fn environment(name: &str, requirements: &str, complete: impl FnOnce(&Path)) -> PathBuf {
    let requirements = scripts().join("python").join(requirements);
    let pins = fs::read_to_string(&requirements).expect("the requirements");
    let directory = install_once(name, &pins, |directory| {
        let mut create = Command::new("python3");
        run(
            create.args(["-m", "venv"]).arg(directory),
            "python3 with venv is needed",
        );
        let mut pip = Command::new(directory.join("bin/pip"));
        pip.args(["install", "--quiet", "--disable-pip-version-check", "-r"]);
        run(
            pip.arg(&requirements),
            "the packages must be installable by pip",
        );
        complete(&directory.join("bin/python"));
    });
    directory.join("bin/python")
}

/// Returns a directory with the packages and the scripts.
pub fn node_packages() -> PathBuf {
    static PACKAGES: OnceLock<PathBuf> = OnceLock::new();
    let install = || {
        let scripts = scripts().join("node");
        let lock = scripts.join("package-lock.json");
        let pins = fs::read_to_string(lock).expect("package-lock.json");
        let directory = install_once("node", &pins, |directory| {
            for file in ["package.json", "package-lock.json"] {
                fs::copy(scripts.join(file), directory.join(file)).expect("a copy below target/");
            }
            // Optional packages are native code for single platforms, which install scripts would build where it is
            // missing.
            let install = ["install", "--omit=optional", "--ignore-scripts"];
            let quietly = ["--no-audit", "--no-fund", "--loglevel=error"];
            run(
                Command::new("npm")
                    .args(install)
                    .args(quietly)
                    .current_dir(directory),
                "npm is needed, and the packages must be installable",
            );
        });
        // Node looks for packages beside the script.
        for file in fs::read_dir(scripts).expect("the scripts") {
            let script = file.expect("a file").path();
            if script
                .extension()
                .is_some_and(|extension| extension == "mjs")
            {
                let name = script.file_name().expect("a name");
                fs::copy(&script, directory.join(name)).expect("a copy below target/");
            }
        }
        directory
    };
    PACKAGES.get_or_init(install).clone()
}
