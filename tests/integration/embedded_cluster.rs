//! Instances of `examples/embedded_cluster.rs`, of which one is killed.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use coterie_harness::{Connection, Protocol, built, command, free_port, wait_until};

struct Instance {
    child: Child,
    output: PathBuf,
    lines_read: usize,
}

impl Instance {
    /// Starts an instance at the first of these ports, which joins those at the others.
    fn start(directory: &Path, ports: &[u16]) -> Instance {
        let output = directory.join(format!("{}.out", ports[0]));
        let child = command(built("examples/embedded_cluster"))
            .arg(directory.join(ports[0].to_string()))
            .args(ports.iter().map(|port| format!("127.0.0.1:{port}")))
            .stdin(Stdio::piped())
            .stdout(File::create(&output).unwrap())
            .spawn()
            .unwrap();
        Instance {
            child,
            output,
            lines_read: 0,
        }
    }

    fn next_line(&mut self) -> String {
        let mut text = String::new();
        wait_until("the instance prints a line", || {
            assert_eq!(self.child.try_wait().unwrap(), None);
            text = fs::read_to_string(&self.output).unwrap();
            text.matches('\n').count() > self.lines_read
        });
        self.lines_read += 1;
        text.lines().nth(self.lines_read - 1).unwrap().to_owned()
    }

    fn count(&mut self) -> String {
        writeln!(self.child.stdin.as_mut().unwrap(), "word").unwrap();
        self.next_line()
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Lets the cluster tolerate the pauses of a busy machine.
fn raise_failure_timeout(port: u16) {
    let connect = || Connection::open(port, Protocol::Resp2);
    wait_until("the instance listens", || connect().is_ok());
    connect()
        .unwrap()
        .expect_ok("CONFIG SET failure-timeout-ms 3000 write-timeout-ms 20000");
}

#[test]
fn the_count_survives_the_loss_of_any_instance() {
    let directory = tempfile::tempdir().unwrap();
    let first = free_port();
    let ports = [
        vec![first],
        vec![free_port(), first],
        vec![free_port(), first],
    ];
    let start = |ports: &Vec<u16>| Instance::start(directory.path(), ports);
    let mut instances = vec![start(&ports[0])];
    raise_failure_timeout(first);
    instances.extend(ports[1..].iter().map(start));
    for instance in &mut instances {
        assert_eq!(instance.next_line(), "ready");
    }
    let mut counts = Vec::new();
    for ports in &ports {
        counts.extend(instances.iter_mut().map(Instance::count));
        drop(instances.remove(0));
        counts.extend(instances.iter_mut().map(Instance::count));
        instances.push(start(ports));
        assert_eq!(instances[2].next_line(), "ready");
    }
    assert_eq!(counts, Vec::from_iter((1..=15).map(|it| it.to_string())));
}
