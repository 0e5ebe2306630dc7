//! Runs `coterie-ctl` on a prefix in the bucket, as a container would: with no state but an empty `$TMPDIR`.

use std::fs;
use std::process::{Command, Output, Stdio};

use coterie_harness::{Options, Program, Server, built, command};
use serde_json::Value;
use tempfile::TempDir;

/// Starts a server with few partitions, since each is an object in each generation.
pub fn server() -> Server {
    Server::start(Options::new(Program::Subject).flag("partitions", "4"))
}

pub fn write(server: &Server, line: &str) {
    let reply = server.connect().run(line);
    assert!(!reply.is_error(""), "{line}: {reply}");
}

pub fn digest(server: &Server) -> String {
    server.connect().run("DEBUG DIGEST").text()
}

pub struct Backup {
    url: String,
    endpoint: u16,
    temporary: TempDir,
}

impl Backup {
    /// `location` is a bucket and a prefix.
    pub fn at(location: &str, endpoint: u16) -> Backup {
        Backup {
            url: format!("s3://{location}"),
            endpoint,
            temporary: tempfile::tempdir().expect("a folder"),
        }
    }

    /// Returns a command line like `restore --until 5`. It always has an endpoint and keys, and nothing of this environment.
    pub fn command(&self, line: &str, server: &Server) -> Command {
        let mut ctl = command(built("coterie-ctl"));
        ctl.args(line.split(' ')).args([&self.url, "--json"]);
        ctl.args(["--address", &format!("127.0.0.1:{}", server.port())]);
        ctl.env_clear().env("TMPDIR", self.temporary.path());
        ctl.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        let endpoint = format!("http://127.0.0.1:{}", self.endpoint);
        ctl.env("AWS_ENDPOINT_URL", endpoint).envs([
            ("AWS_ACCESS_KEY_ID", "writer"),
            ("AWS_SECRET_ACCESS_KEY", "hidden"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_MAX_ATTEMPTS", "3"),
            // An image may have no CA certificates.
            ("SSL_CERT_FILE", "/dev/null"),
        ]);
        ctl.current_dir(self.temporary.path());
        ctl.stdout(Stdio::piped()).stderr(Stdio::piped());
        ctl
    }

    pub fn output(&self, line: &str, server: &Server) -> Output {
        let output = self.command(line, server).output();
        let left = fs::read_dir(self.temporary.path()).expect("a folder");
        assert_eq!(left.count(), 0, "{line} has left files");
        output.expect("coterie-ctl runs")
    }

    /// Runs a command that must succeed. Returns its report.
    #[track_caller]
    pub fn run(&self, line: &str, server: &Server) -> Value {
        let output = self.output(line, server);
        assert!(output.status.success(), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// Verifies the backup. Returns the numbers of its generations.
    #[track_caller]
    pub fn verified(&self, server: &Server) -> Vec<u64> {
        let report = self.run("backup --verify", server);
        let generations = report["generations"].as_array().expect("a list").iter();
        generations
            .filter_map(|it| it["generation"].as_u64())
            .collect()
    }

    /// Restores it into a new server. Returns the digest of that.
    #[track_caller]
    pub fn restored(&self, line: &str) -> String {
        let target = server();
        self.run(line, &target);
        digest(&target)
    }
}

#[track_caller]
pub fn assert_fails(output: &Output, phrases: &[&str]) {
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(
        phrases.iter().all(|it| text.contains(it)),
        "{phrases:?}: {text}"
    );
    assert!(!text.contains("hidden"), "the secret key is shown: {text}");
}
