//! Server processes with any arguments and files.

use std::fs;
use std::io::Write as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{Connection, DEADLINE, Identity, Program, Protocol, command, free_port, wait_until};

/// A process of the server; dropping it kills it.
pub struct Process {
    pub port: u16,
    child: Child,
    /// Working directory, which also has the process' output in `out`.
    pub directory: TempDir,
}

/// Builds the command that runs the program in a directory with these files. `words` are its arguments, separated by
/// spaces; `''` is an empty one. In arguments and files, `{port}` is replaced by the port.
pub fn program(directory: &TempDir, port: u16, words: &str, files: &[(&str, &str)]) -> Command {
    let fill = |text: &str| text.replace("{port}", &port.to_string());
    for (name, text) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("it can be made");
        fs::write(path, fill(text)).expect("a file");
    }
    let mut command = command(Program::Subject.path());
    let words = fill(words);
    let words = words.split_whitespace().map(|word| word.trim_matches('\''));
    command.args(words).current_dir(directory.path());
    command
}

impl Process {
    /// Starts the [`program`] and waits until it answers.
    pub fn start(words: &str, files: &[(&str, &str)], input: &str) -> Process {
        let mut process = Process::spawn(words, files, input);
        let started = Instant::now();
        while process.connect().is_none() {
            let ended = process.child.try_wait().expect("the process is ours");
            let is_late = started.elapsed() > DEADLINE;
            assert!(
                ended.is_none() && !is_late,
                "{words}: {ended:?}\n{}",
                process.log()
            );
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        process
    }

    /// Starts the [`program`].
    pub fn spawn(words: &str, files: &[(&str, &str)], input: &str) -> Process {
        let directory = tempfile::tempdir().expect("a directory");
        let port = free_port();
        let out = fs::File::create(directory.path().join("out")).expect("a file");
        let mut child = program(&directory, port, words, files)
            .stdin(Stdio::piped())
            .stdout(out.try_clone().expect("the file"))
            .stderr(out)
            .spawn()
            .expect("the program");
        let mut stdin = child.stdin.take().expect("a pipe");
        // The program may not read its input.
        let _ = stdin.write_all(input.replace("{port}", &port.to_string()).as_bytes());
        Process {
            port,
            child,
            directory,
        }
    }

    /// Opens a connection; `None` if the server doesn't answer.
    pub fn connect(&self) -> Option<Connection> {
        let mut connection = Connection::open(self.port, Protocol::Resp2).ok()?;
        connection.try_call(&["PING"]).ok()?;
        Some(connection)
    }

    /// Returns what the process has written to its output.
    pub fn log(&self) -> String {
        self.read("out")
    }

    /// Returns the text of a file in the working directory; empty if there is none.
    pub fn read(&self, name: &str) -> String {
        let bytes = fs::read(self.directory.path().join(name)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(pid.expect("a process id"), signal).expect("the process is ours");
    }

    /// Waits until the process ends.
    pub fn wait(&mut self) -> ExitStatus {
        let mut status = None;
        wait_until("the process ends", || {
            status = self.child.try_wait().expect("the process is ours");
            status.is_some()
        });
        status.expect("it has ended")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the whole output of a start that fails.
pub fn failure(words: &str, files: &[(&str, &str)]) -> String {
    let mut process = Process::spawn(words, files, "");
    assert!(!process.wait().success(), "{}", process.log());
    process.log()
}

/// Starts a server without a plain port, and waits until it serves.
pub fn without_plain_port(identity: &Identity, more: &str) -> Process {
    let files = identity
        .flags()
        .map(|(name, path)| format!("--{name} {path}"));
    let words = format!(
        "--port 0 --tls-port {{port}} {} --partitions 4 --log-segment-size 4mb {more}",
        files.join(" ")
    );
    let process = Process::spawn(&words, &[], "");
    wait_until("it serves", || {
        process.log().contains("connections with TLS")
    });
    process
}
