//! Users and libraries during a rolling upgrade from the last release, which does not agree on them.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{self, Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::{TORTURE, older, turn};

/// A node on a loopback address of its own, so that no connection takes its ports while it is down.
struct Node {
    host: String,
    ports: [String; 2],
    directory: TempDir,
    child: Option<Child>,
}

impl Node {
    fn new(number: u8) -> Node {
        let [.., high, low] = process::id().to_be_bytes();
        let host = format!("127.{high}.{low}.{}", number + 2);
        let free = [(); 2].map(|()| TcpListener::bind((&*host, 0)).unwrap());
        Node {
            ports: free.map(|it| it.local_addr().unwrap().port().to_string()),
            host,
            directory: tempfile::tempdir().unwrap(),
            child: None,
        }
    }

    /// Starts the node, or restarts it, and waits until it answers.
    fn start(&mut self, program: &Path, join: Option<&Node>) {
        self.kill();
        let mut command = Command::new(program);
        command.args(["--bind", &self.host, "--port", &self.ports[0]]);
        command.args(["--cluster-port", &self.ports[1], "--partitions", "4"]);
        command.args(["--log-segment-size", "4mb", "--protected-mode", "no"]);
        command.arg("--dir").arg(self.directory.path());
        if let Some(other) = join {
            command.args(["--join", &format!("{}:{}", other.host, other.ports[0])]);
        }
        self.child = Some(command.stdout(Stdio::null()).spawn().unwrap());
        self.wait_for(&["PING"], "PONG");
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    fn call(&self, words: &[&str]) -> String {
        let mut command = Command::new("redis-cli");
        command.args(["-h", &self.host, "-p", &self.ports[0]]);
        String::from_utf8_lossy(&command.args(words).output().unwrap().stdout).into_owned()
    }

    /// Repeats a command until its reply contains a text.
    fn wait_for(&self, words: &[&str], text: &str) {
        let began = Instant::now();
        loop {
            let reply = self.call(words);
            if reply.contains(text) {
                return;
            }
            assert!(began.elapsed().as_secs() < 60, "{words:?}: {reply}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn load(&self, name: &str) {
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return 77 end)"
        );
        assert_eq!(self.call(&["FUNCTION", "LOAD", &code]).trim(), name);
    }

    fn format(&self) -> String {
        let text = fs::read_to_string(self.directory.path().join("FORMAT")).unwrap();
        text.lines().nth(1).unwrap().to_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

#[test]
fn users_are_agreed_once_the_last_node_is_upgraded() {
    let Some(older) = older() else {
        return;
    };
    let _turn = turn();
    let newer = Path::new(TORTURE).with_file_name("coterie");
    let [mut first, mut second] = [0, 1].map(Node::new);
    first.start(&older, None);
    second.start(&older, Some(&first));
    first.load("before");
    let format = first.format();

    first.start(&newer, None);
    assert_ne!(first.format(), format);
    assert_eq!(first.call(&["ACL", "SETUSER", "between"]).trim(), "OK");
    first.load("between");
    second.wait_for(&["FCALL", "between", "0"], "77");
    // The older node still follows the topology, so there is nothing in the log that it can't read.
    first.call(&["COTERIE.POLICY", "SET", "1", "durability", "always"]);
    second.wait_for(&["COTERIE.POLICY", "GET", "1"], "always");
    assert_eq!(second.call(&["ACL", "USERS"]).trim(), "default");

    second.start(&newer, None);
    second.wait_for(&["ACL", "USERS"], "between");
    second.wait_for(&["ACL", "SETUSER", "after"], "OK");
    first.wait_for(&["ACL", "USERS"], "after");

    // Without its file and without the other node, it has them from the topology alone.
    first.kill();
    second.kill();
    fs::remove_file(first.directory.path().join("functions")).unwrap();
    first.start(&newer, None);
    assert!(first.call(&["ACL", "USERS"]).contains("between"));
    assert!(first.call(&["FUNCTION", "LIST"]).contains("before"));
}
