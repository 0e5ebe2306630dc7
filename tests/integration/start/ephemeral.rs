//! A server for tests keeps nothing and leaves nothing, and no other server becomes one.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use coterie_harness::pages::files;
use coterie_harness::{Connection, Program, Protocol, command, free_port, wait_until};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

const UNSAVED: [&str; 4] = ["--save", "", "--appendonly", "no"];

/// A working directory, a directory for temporary files, and links to the program.
struct Machine(TempDir);

/// A running server; dropping it kills its process group.
struct Server {
    child: Child,
    client: Connection,
}

impl Machine {
    fn new() -> Machine {
        let machine = Machine(tempfile::tempdir().unwrap());
        for name in ["work", "tmp"] {
            fs::create_dir(machine.path(name)).unwrap();
        }
        for name in ["coterie", "redis-server"] {
            std::os::unix::fs::symlink(Program::Subject.path(), machine.path(name)).unwrap();
        }
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn is_empty(&self, name: &str) -> bool {
        fs::read_dir(self.path(name)).unwrap().next().is_none()
    }

    fn command(&self, program: &str) -> Command {
        let mut command = command(self.path(program));
        command.current_dir(self.path("work"));
        command.env("TMPDIR", self.path("tmp"));
        command
    }

    fn start(&self, program: &str, words: &[&str]) -> Server {
        let port = free_port();
        let mut command = self.command(program);
        command.args(words).args(["--port", &port.to_string()]);
        command.args(["--threads", "1", "--partitions", "4"]);
        command.stdout(Stdio::null()).process_group(0);
        let (mut child, mut client) = (command.spawn().unwrap(), None);
        wait_until("the server answers", || {
            assert_eq!(child.try_wait().unwrap(), None, "{words:?}");
            client = Connection::open(port, Protocol::Resp2).ok();
            client.is_some()
        });
        let client = client.unwrap();
        Server { child, client }
    }
}

impl Server {
    fn count_run(&mut self) -> i64 {
        self.client.run("INCR runs").integer().unwrap()
    }

    fn setting(&mut self, name: &str) -> String {
        self.client.call(&["CONFIG", "GET", name]).items()[1].text()
    }

    fn stop(mut self) {
        // The connection closes without a reply.
        let _ = self.client.try_run("SHUTDOWN");
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.child.try_wait().unwrap().is_none() {
            let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            let _ = self.child.wait();
        }
    }
}

fn bytes_below(directory: &Path) -> u64 {
    let sizes = files(directory).into_iter().flat_map(fs::metadata);
    sizes.map(|it| it.len()).sum()
}

#[test]
fn an_ephemeral_server_starts_empty_and_leaves_nothing() {
    let machine = Machine::new();
    for (program, words) in [
        ("coterie", &["--ephemeral", "yes"][..]),
        ("redis-server", &UNSAVED[..]),
    ] {
        let mut server = machine.start(program, words);
        assert_eq!(server.count_run(), 1);
        assert!((1..10 << 20).contains(&bytes_below(&machine.path("tmp"))));
        let refusal = server.client.run("COTERIE.NODE RESTART FORCE").text();
        assert!(refusal.contains("ephemeral"), "{refusal}");
        server.stop();
        assert!(machine.is_empty("tmp") && machine.is_empty("work"));

        assert_eq!(machine.start(program, words).count_run(), 1);
        wait_until("the killed server's files are gone", || {
            machine.is_empty("tmp")
        });
        assert!(machine.is_empty("work"));
    }
}

#[test]
fn its_disk_use_stays_bounded() {
    let machine = Machine::new();
    let words = ["--ephemeral", "yes", "--checkpoint-log-size", "4mb"];
    let mut server = machine.start("coterie", &words);
    let value = "x".repeat(256 << 10);
    for _ in 0..256 {
        assert!(server.client.call(&["SET", "key", &value]).is_ok());
    }
    wait_until("most of the 64 MB are removed", || {
        bytes_below(&machine.path("tmp")) < 32 << 20
    });
}

#[test]
fn the_settings_of_redis_lose_no_data_that_is_meant_to_last() {
    let with = |more: &[&'static str]| [&UNSAVED[..], more].concat();
    for (program, words) in [
        ("coterie", with(&[])),
        ("redis-server", vec!["--appendonly", "no"]),
        ("redis-server", vec!["--save", ""]),
        ("redis-server", with(&["--save", "60", "1"])),
        ("redis-server", with(&["--ephemeral", "no"])),
        ("redis-server", with(&["--durability", "always"])),
        ("redis-server", with(&["--cluster-enabled", "yes"])),
    ] {
        let machine = Machine::new();
        let words = [&words[..], &["--log-segment-size", "1mb"]].concat();
        let mut server = machine.start(program, &words);
        assert_eq!(server.setting("ephemeral"), "no", "{program} {words:?}");
    }

    let machine = Machine::new();
    let words = with(&["--log-segment-size", "1mb"]);
    assert_eq!(machine.start("coterie", &words).count_run(), 1);
    assert_eq!(machine.start("redis-server", &words).count_run(), 2);
    let ephemeral = ["--ephemeral", "yes"];
    assert_eq!(machine.start("coterie", &ephemeral).count_run(), 1);
    assert_eq!(machine.start("redis-server", &words).count_run(), 3);
}

#[test]
fn in_the_place_of_redis_it_saves_on_request() {
    let machine = Machine::new();
    let output = machine.command("redis-server").arg("--version").output();
    let version = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(version.starts_with("Redis server v=8."), "{version}");
    // A restart reads this from the installed program.
    assert!(version.contains(", data format "), "{version}");

    let file = machine.path("work/redis.conf");
    fs::write(&file, "save \"\"\nappendonly no\nlog-segment-size 1mb\n").unwrap();
    let mut server = machine.start("redis-server", &["redis.conf"]);
    assert_eq!(server.count_run(), 1);
    assert_eq!(server.setting("ephemeral"), "yes");
    let refusal = server.client.run("CONFIG SET appendonly yes").text();
    assert!(refusal.contains("ephemeral"), "{refusal}");
    server.client.expect_ok("CONFIG REWRITE");
    assert!(!fs::read_to_string(file).unwrap().contains("ephemeral"));
    server.client.expect_ok("SAVE");
    assert!(Path::new(&server.setting("dir")).join("dump.rdb").exists());
    server.stop();
    let mut server = machine.start("redis-server", &["redis.conf"]);
    assert_eq!(server.count_run(), 2);

    let words = [&UNSAVED[..], &["--dir", "missing"]].concat();
    let mut server = machine.start("redis-server", &words);
    server.client.expect_ok("SAVE");
    assert!(machine.path("work/missing/dump.rdb").exists());
}
