//! Tests of `coterie-ctl local`, `cluster` and `node` with real processes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Output, Stdio};
use std::time::{Duration, Instant};

use coterie_harness::api::Api;
use coterie_harness::site::Site;
use coterie_harness::{Cluster, DEADLINE, Program, free_port, wait_until};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};

/// A running `coterie-ctl local`.
struct Local {
    child: Child,
    port: u16,
    api: Api,
    site: Site,
    /// Output until now.
    text: String,
    processes: Vec<Pid>,
}

impl Local {
    /// Starts a local cluster, and waits until it reports that the cluster is ready.
    fn start(directory: &Path, port: u16, nodes: &str) -> Local {
        let count = nodes.parse().unwrap();
        let (api, site) = (Api::at(free_ports(count)), Site::at(free_ports(count)));
        let mut child = Cluster::ctl_command()
            .args(["local", "--nodes", nodes, "--port", &port.to_string()])
            .args(["--api-port", &api.port.to_string()])
            .args(["--http-port", &site.port.to_string()])
            .arg("--directory")
            .arg(directory)
            .arg("--server")
            .arg(Program::Subject.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        let mut text = String::new();
        let mut processes = Vec::new();
        for line in lines.by_ref() {
            let line = line.unwrap();
            if let Some((_, after)) = line.split_once("  process ") {
                let id = after.split(',').next().unwrap().parse().unwrap();
                processes.push(Pid::from_raw(id).unwrap());
            }
            text += &format!("{line}\n");
            if line.starts_with("Ctrl-C") {
                break;
            }
        }
        Local {
            child,
            port,
            api,
            site,
            text,
            processes,
        }
    }

    fn call(&self, command: &str) -> String {
        self.call_node(0, command)
    }

    /// Sends an inline command, and returns its answer of one line.
    fn call_node(&self, node: u16, command: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port + node)).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        write!(stream, "{command}\r\n").unwrap();
        let mut answer = String::new();
        BufReader::new(stream).read_line(&mut answer).unwrap();
        answer
    }

    /// Stops the cluster as Ctrl-C does.
    fn stop(mut self) -> String {
        let id = Pid::from_raw(self.child.id() as i32).unwrap();
        kill_process(id, Signal::INT).unwrap();
        let mut rest = String::new();
        let mut output = self.child.stdout.take().unwrap();
        output.read_to_string(&mut rest).unwrap();
        assert!(self.child.wait().unwrap().success());
        for process in &self.processes {
            assert!(test_kill_process(*process).is_err(), "still running");
        }
        rest
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        // After a failed test: the program then stops its nodes.
        if let Some(id) = Pid::from_raw(self.child.id() as i32)
            && matches!(self.child.try_wait(), Ok(None))
        {
            let _ = kill_process(id, Signal::TERM);
            let _ = self.child.wait();
        }
    }
}

/// Returns the first of `count` consecutive free ports.
fn free_ports(count: u16) -> u16 {
    let mut taken = Vec::new();
    loop {
        // They are handed out in descending order.
        let first = free_port();
        taken.push(first);
        if (first..first + count).all(|port| taken.contains(&port)) {
            return first;
        }
    }
}

fn ctl(port: u16, words: &[&str]) -> Output {
    let mut command = Cluster::ctl_command();
    command.args(words);
    command.args(["--address", &format!("127.0.0.1:{port}")]);
    command.output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

#[test]
fn a_local_cluster_starts_stops_and_goes_on_with_its_data() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_port();
    let local = Local::start(directory.path(), port, "1");
    assert!(
        local.text.starts_with("1 nodes are one cluster:\n"),
        "{}",
        local.text
    );
    assert!(local.text.contains(&format!("redis-cli -p {port}\n")));
    let page = format!("http://127.0.0.1:{}/ ", local.site.port);
    assert!(local.text.contains(&page), "{}", local.text);
    assert!(local.site.text("/").contains("<title>Coterie"));
    let url = format!("redis://127.0.0.1:{port}/1");
    let by_habit = Cluster::ctl_command()
        .args(["-a", &url, "set", "k", "v"])
        .status();
    assert!(by_habit.unwrap().success());
    assert_eq!(local.call("EXISTS k"), ":0\r\n", "it is in database 1");
    assert_eq!(local.processes.len(), 1);
    assert_eq!(local.call("SET k v"), "+OK\r\n");
    assert_eq!(local.api.get("/api/v1/kv/k").ok()["value"], "v");

    let status = ctl(port, &["cluster", "status"]);
    assert!(status.status.success(), "{}", text(&status));
    assert!(
        text(&status).contains("\nstate       ok\n"),
        "{}",
        text(&status)
    );
    assert!(text(&status).contains("\npartitions  256, 0 moving\n"));
    let nodes = text(&ctl(port, &["cluster", "nodes"]));
    let own: Vec<&str> = nodes.lines().nth(1).unwrap().split_whitespace().collect();
    assert_eq!(own[1], format!("127.0.0.1:{port}"));
    assert_eq!(own[3..], ["100", "normal", "up", "256", "256", "leader"]);
    let partitions = text(&ctl(port, &["cluster", "partitions"]));
    let row: Vec<&str> = partitions
        .lines()
        .nth(1)
        .unwrap()
        .split_whitespace()
        .collect();
    assert_eq!(row, ["0-255", "0-16383", own[0]]);

    let unknown = ctl(port, &["node", "drain", "ffff0000"]);
    assert_eq!(unknown.status.code(), Some(1));
    assert!(
        text(&unknown).contains("not the prefix of exactly one member's id"),
        "{}",
        text(&unknown)
    );
    assert_eq!(local.stop(), "stopping\n");
    assert!(directory.path().join(format!("{port}.log")).is_file());

    let again = Local::start(directory.path(), port, "1");
    assert_eq!(again.call("STRLEN k"), ":1\r\n");
    // A node that dies is reported, with the way to start it again.
    kill_process(again.processes[0], Signal::KILL).unwrap();
    let began = Instant::now();
    while test_kill_process(again.processes[0]).is_ok() {
        assert!(began.elapsed() < DEADLINE, "it is waited for");
        std::thread::sleep(Duration::from_millis(5));
    }
    let rest = again.stop();
    assert!(
        rest.contains(&format!("The node at port {port} stopped (signal: 9")),
        "{rest}"
    );
    assert!(
        rest.contains(&format!("coterie --port {port} --dir")),
        "{rest}"
    );
}

#[test]
fn the_first_node_may_be_killed_as_soon_as_the_cluster_is_announced() {
    let directory = tempfile::tempdir().unwrap();
    let local = Local::start(directory.path(), free_ports(3), "3");
    // It has created the cluster, and at first has the only replica of each partition.
    kill_process(local.processes[0], Signal::KILL).unwrap();
    wait_until("it has ended", || {
        test_kill_process(local.processes[0]).is_err()
    });
    wait_until("the others accept writes", || {
        local.call_node(1, "SET k v") == "+OK\r\n"
    });
    wait_until("they answer reads", || {
        local.call_node(2, "STRLEN k") == ":1\r\n"
    });
    local.stop();
}

#[test]
fn what_goes_wrong_is_said() {
    let nobody_at = free_port();
    let nobody = ctl(nobody_at, &["cluster", "status"]);
    assert_eq!(nobody.status.code(), Some(1));
    assert!(
        text(&nobody).contains(&format!("127.0.0.1:{nobody_at}: ")),
        "{}",
        text(&nobody)
    );
    let directory = tempfile::tempdir().unwrap();
    let missing = Cluster::ctl_command()
        .args(["local", "--server", "/nonexistent/coterie", "--directory"])
        .arg(directory.path())
        .output()
        .unwrap();
    assert_eq!(missing.status.code(), Some(1));
    assert!(text(&missing).contains("cargo build --release"));

    // A server that does not start: its log is shown, and nothing is left behind.
    let port = free_port();
    let unable = Cluster::ctl_command()
        .args(["local", "--nodes", "1", "--port", &port.to_string()])
        .args(["--api-port", "0", "--http-port", "0"])
        .arg("--directory")
        .arg(directory.path())
        .args(["--server", "/bin/false"])
        .output()
        .unwrap();
    assert_eq!(unable.status.code(), Some(1));
    assert!(
        text(&unable).contains("stopped (exit status: 1)"),
        "{}",
        text(&unable)
    );
}
