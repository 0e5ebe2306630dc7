//! Runs the commands of the guides for operators, with other addresses and ports than there.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Output};
use std::time::{Duration, Instant};

use coterie_harness::pages::blocks;
use coterie_harness::{DEADLINE, Program, built, free_port};

const PAGES: [&str; 6] = [
    include_str!("../../docs/guides/troubleshooting.md"),
    include_str!("../../docs/guides/operations.md"),
    include_str!("../../docs/guides/backup.md"),
    include_str!("../../docs/guides/migration.md"),
    include_str!("../../docs/guides/back-to-redis.md"),
    include_str!("../../docs/guides/recovery.md"),
];

/// A server, which ends with the test.
pub(crate) struct Node(pub(crate) Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Shell {
    directory: PathBuf,
    port: u16,
}

impl Shell {
    /// Runs lines of the page in a shell that finds the programs under test.
    fn run(&self, lines: &str) -> Output {
        let ctl = built("coterie-ctl");
        let programs = ctl.parent().expect("a folder").display();
        let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
        let script = lines.replace("7001", &self.port.to_string());
        let mut shell = Command::new("sh");
        shell.args(["-euc", &script]).env("PATH", path);
        shell.env("REDISCLI_AUTH", "hidden");
        shell.env("COTERIE_CTL_PASSWORD", "hidden");
        shell
            .current_dir(&self.directory)
            .output()
            .expect("a shell")
    }

    /// Runs lines until their output is as it should be: nodes that have just started may not have found each other.
    fn run_until(&self, lines: &str, is_right: impl Fn(&Output) -> bool) -> Output {
        let began = Instant::now();
        loop {
            let output = self.run(lines);
            if is_right(&output) {
                return output;
            }
            assert!(began.elapsed() < DEADLINE, "{lines}: {output:?}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Starts a server with the words of a line, and waits until it accepts connections.
    fn start(&self, line: &str, data: &str) -> Node {
        let words = line.strip_prefix("coterie ").expect("a server is started");
        let words = words.replace("10.0.0.", "127.0.0.");
        let words = words.replace(":6379", &format!(":{}", self.port));
        let mut command = Command::new(Program::Subject.path());
        command.args(words.split_whitespace());
        command.args(["--port", &self.port.to_string(), "--dir", data]);
        command.args(["--failure-timeout-ms", "20000", "--partitions", "16"]);
        command.args(["--logfile", &format!("{data}.log")]);
        let child = command.current_dir(&self.directory).spawn();
        let node = Node(child.expect("the server binary"));
        let mut from_bind = words.split_whitespace().skip_while(|it| *it != "--bind");
        let address = from_bind.nth(1).unwrap_or("127.0.0.1");
        let began = Instant::now();
        while TcpStream::connect((address, self.port)).is_err() {
            assert!(began.elapsed() < DEADLINE, "{line} does not answer");
            std::thread::sleep(Duration::from_millis(20));
        }
        node
    }
}

/// The block of shell commands below a heading.
fn block(heading: &str) -> &'static str {
    let heading = format!("\n## {heading}\n");
    let section = PAGES.iter().find_map(|page| page.split_once(&heading));
    let (_, section) = section.expect("the section");
    let (_, block) = section.split_once("```sh\n").expect("a block");
    block.split("```").next().expect("its end")
}

#[test]
fn a_cluster_is_started_watched_and_backed_up() {
    let directory = tempfile::tempdir().expect("a folder");
    fs::write(directory.path().join("secret"), "for a test\n").expect("the secret");
    let shell = Shell {
        directory: directory.path().to_owned(),
        port: free_port(),
    };
    let lines: Vec<&str> = block("Add nodes").lines().collect();
    assert_eq!(lines.len(), 3);
    let first = shell.start(lines[0], "data");
    let _others = [
        shell.start(lines[1], "data2"),
        shell.start(lines[2], "data3"),
    ];
    for host in 1..=3 {
        let info = format!("redis-cli -h 127.0.0.{host} -p 7001 INFO cluster");
        shell.run_until(&info, |output| {
            let info = String::from_utf8_lossy(&output.stdout);
            let formed = ["known_nodes:3", "state:ok", "moving_partitions:0"];
            formed.iter().all(|field| info.contains(field))
        });
    }
    let set = shell.run("redis-cli -p 7001 SET key value");
    assert_eq!(set.stdout, b"OK\n", "{set:?}");

    let nodes = shell.run_until(block("Check the cluster"), |output| output.status.success());
    let nodes = String::from_utf8_lossy(&nodes.stdout);
    for host in 1..=3 {
        assert!(
            nodes.contains(&format!("127.0.0.{host}:{}", shell.port)),
            "{nodes}"
        );
    }

    let checks = ["Run doctor", "Find large keys and busy clients"].map(block);
    let found = shell.run_until(&checks.concat(), |it| it.status.success());
    let found = String::from_utf8_lossy(&found.stdout);
    assert!(found.contains("Nothing is wrong."), "{found}");
    assert!(found.contains("\"key\"\n"), "{found}");

    for log in ["data.log", "data2.log", "data3.log"] {
        let log = fs::read_to_string(directory.path().join(log)).expect("a log");
        assert!(!log.contains("panicked"), "{log}");
    }
    back_up_and_restore(&shell, lines[0]);
    back_up_off_site(&shell);
    export_and_import(&shell, lines[0]);
    let upgrade = blocks(include_str!("../../docs/guides/upgrade.md"), "sh");
    assert_eq!(upgrade.len(), 5);
    for line in &upgrade {
        shell.run_until(line, |output| output.status.success());
    }
    let backup = shell.run(block("Copy a data directory"));
    assert!(backup.status.success(), "{backup:?}");
    drop(first);
    let repair = shell.run(block("Repair a damaged node"));
    assert!(repair.status.success(), "{repair:?}");
    let _restored = shell.start(lines[0], "backup");
    let get = "redis-cli -p 7001 GET key";
    shell.run_until(get, |output| output.stdout == b"value\n");
}

/// Restores a backup of the cluster into a single server, which is started with this line.
fn back_up_and_restore(shell: &Shell, line: &str) {
    let backup = shell.run(block("Back up"));
    assert!(backup.status.success(), "{backup:?}");
    let elsewhere = Shell {
        directory: shell.directory.clone(),
        port: free_port(),
    };
    let _single = elsewhere.start(line, "single");
    elsewhere.run_until("redis-cli -p 7001 DBSIZE", |output| output.stdout == b"0\n");
    let restore = elsewhere.run(block("Restore"));
    assert!(restore.status.success(), "{restore:?}");
    assert_eq!(
        elsewhere.run("redis-cli -p 7001 GET key").stdout,
        b"value\n"
    );
}

/// Runs the scheduled script twice, with a local copy in place of `rsync`, and verifies that copy.
fn back_up_off_site(shell: &Shell) {
    let rsync = r#"rsync() { mkdir -p vault; cp -a "$2" vault; }"#;
    let script = &format!("(\n{}\n)", block("Schedule off-site backups"));
    let verify = r#"for week in vault/*; do coterie-ctl backup "$week" --verify; done"#;
    let output = shell.run(&[rsync, script, script, verify].join("\n"));
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.ends_with("The backup is intact.\n"), "{printed}");
}

/// Imports an export of the cluster into a single server, which is started with this line.
fn export_and_import(shell: &Shell, line: &str) {
    let export = shell.run(block("Export"));
    assert!(export.status.success(), "{export:?}");
    let elsewhere = Shell {
        directory: shell.directory.clone(),
        port: free_port(),
    };
    let _single = elsewhere.start(&format!("{line} --import-at-start no"), "imported");
    elsewhere.run_until("redis-cli -p 7001 DBSIZE", |output| output.stdout == b"0\n");
    let import = block("From files").lines().last().expect("the import");
    let import = elsewhere.run(&import.replace("7002", "7001"));
    assert!(import.status.success(), "{import:?}");
    assert_eq!(
        elsewhere.run("redis-cli -p 7001 GET key").stdout,
        b"value\n"
    );
}

#[test]
fn the_disk_tier_takes_more_data_than_memory() {
    let directory = tempfile::tempdir().expect("a folder");
    let shell = Shell {
        directory: directory.path().to_owned(),
        port: free_port(),
    };
    let lines = blocks(include_str!("../../docs/guides/disk-tier.md"), "sh");
    let [start, write, check] = &lines[..] else {
        panic!("the guide has other steps: {lines:?}");
    };
    let _node = shell.start(&format!("{start} --requirepass hidden"), "data");
    shell.run_until("redis-cli -p 7001 DBSIZE", |output| output.stdout == b"0\n");
    let written = shell.run(&format!("{write} -p 7001 -a hidden"));
    assert!(written.status.success(), "{written:?}");
    let info = shell.run(&check.replace("redis-cli", "redis-cli -p 7001"));
    let info = String::from_utf8_lossy(&info.stdout);
    let cold = info.trim().strip_prefix("disk_tier_keys:");
    let cold: u64 = cold.expect("the field").parse().expect("a number");
    assert!(cold > 10_000, "{info}");
}

#[test]
fn the_container_guide_builds_the_image_of_the_manifests() {
    let guide = include_str!("../../docs/guides/containers.md");
    let (_, from_tag) = guide.split_once(" --tag ").expect("a build");
    let image = format!("image: {}\n", from_tag.split(' ').next().expect("a tag"));
    for manifest in [
        include_str!("../../packaging/container/compose.yaml"),
        include_str!("../../packaging/container/kubernetes.yaml"),
    ] {
        assert!(manifest.contains(&image), "{image}");
    }
}
