//! Runs `coterie-ctl` on a backup in a temporary folder.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use coterie_harness::{Cluster, Options, Program, Server};
use serde_json::Value;
use tempfile::TempDir;

/// Starts a single server with few partitions, since each takes a sync in each generation.
pub fn server() -> Server {
    Server::start(options())
}

pub fn small_server() -> Server {
    Server::start(options().flag("partitions", "2"))
}

pub fn options() -> Options {
    Options::new(Program::Subject).flag("partitions", "16")
}

pub struct Backup(TempDir);

impl Backup {
    pub fn new() -> Backup {
        Backup(tempfile::tempdir().expect("a folder"))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the items in the file of a partition.
    pub fn items(&self, name: &str) -> Vec<u8> {
        let file = std::fs::File::open(self.path(name)).expect("a file");
        zstd::decode_all(file).expect("Zstandard")
    }

    /// Returns a command line like `restore --until 5`, for this backup and the node at a port.
    pub fn command(&self, line: &str, port: u16) -> Command {
        let mut command = Cluster::ctl_command();
        command.args(line.split(' ')).arg(self.0.path());
        command.args(["--address", &format!("127.0.0.1:{port}")]);
        command.stdin(Stdio::null());
        command
    }

    pub fn output(&self, line: &str, port: u16) -> Output {
        self.command(line, port).output().expect("coterie-ctl runs")
    }

    /// Runs a command that must succeed. Returns its report.
    #[track_caller]
    pub fn run(&self, line: &str, port: u16) -> Value {
        self.report(line, port, 0)
    }

    /// Runs a command that must finish with this exit code. Returns its report.
    #[track_caller]
    pub fn report(&self, line: &str, port: u16, code: i32) -> Value {
        let output = self.output(&format!("{line} --json"), port);
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Runs a command that must succeed. Returns its standard error.
    #[track_caller]
    pub fn remarks(&self, line: &str, port: u16) -> String {
        let output = self.output(line, port);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Runs a command that must fail, and say these words.
    #[track_caller]
    pub fn refuses(&self, line: &str, port: u16, words: &str) {
        assert_fails(&self.output(line, port), words);
    }

    /// Runs a command that must finish with exit code 3, and say these words.
    #[track_caller]
    pub fn warns(&self, line: &str, port: u16, words: &str) {
        let output = self.output(line, port);
        let has_words = [&output.stdout, &output.stderr]
            .iter()
            .any(|it| String::from_utf8_lossy(it).contains(words));
        assert!(
            output.status.code() == Some(3) && has_words,
            "no {words:?}: {output:?}"
        );
    }

    /// Restores it into a new single server.
    #[track_caller]
    pub fn restored(&self, line: &str) -> Server {
        let server = server();
        self.run(line, server.port());
        server
    }
}

/// Returns all that was printed.
#[track_caller]
pub fn assert_fails(output: &Output, words: &str) -> String {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(
        output.status.code() == Some(1) && text.contains(words),
        "no {words:?}: {output:?}"
    );
    text
}

pub fn number(report: &Value, name: &str) -> u64 {
    report[name]
        .as_u64()
        .unwrap_or_else(|| panic!("no {name} in {report}"))
}
