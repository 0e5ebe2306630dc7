//! A disk that a test holds up or fails: only the requests that need it are affected.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie::ValueStore;
use coterie::config::{Config, Loaded};
use coterie::tier::PendingRead;
use coterie_client::{Batch, Commands};
use coterie_harness::{Connection, Options, Program, Protocol, Server, free_port, wait_until};
use tokio::runtime::Runtime;
use tokio::sync::RwLock;

use super::{assert_never_blocked, reads, spill};

/// Keeps a follower from answering reads by itself.
const AT_THE_LEADER: &str = "COTERIE.CONSISTENCY READ all";

/// Files in memory, whose asynchronous reads wait while the gate is locked.
#[derive(Clone, Default)]
struct Disk {
    files: Arc<Mutex<BTreeMap<u32, Vec<u8>>>>,
    gate: Arc<RwLock<()>>,
    started: Arc<AtomicUsize>,
    append_gate: Arc<Mutex<()>>,
    fails_reads: Arc<AtomicBool>,
}

impl ValueStore for Disk {
    fn append(&self, file: u32, _: u64, bytes: &[u8]) -> io::Result<()> {
        let _open = self.append_gate.lock();
        self.files
            .lock()
            .unwrap()
            .entry(file)
            .or_default()
            .extend(bytes);
        Ok(())
    }

    fn sync(&self, _: u32) -> io::Result<()> {
        Ok(())
    }

    fn read(&self, file: u32, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        if self.fails_reads.load(SeqCst) {
            return Err(io::Error::other("unplugged"));
        }
        Ok(self.files.lock().unwrap()[&file][offset as usize..][..length].to_vec())
    }

    fn start_read(&self, file: u32, offset: u64, length: usize) -> Option<PendingRead> {
        self.started.fetch_add(1, SeqCst);
        let disk = self.clone();
        Some(Box::pin(async move {
            let _open = disk.gate.read().await;
            disk.read(file, offset, length)
        }))
    }

    fn remove(&self, file: u32) -> io::Result<()> {
        self.files.lock().unwrap().remove(&file);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<(u32, u64)>> {
        let files = self.files.lock().unwrap();
        Ok(files
            .iter()
            .map(|(file, bytes)| (*file, bytes.len() as u64))
            .collect())
    }
}

impl Disk {
    /// Checks that `begin` has this many reads pending at once, and that another client is served meanwhile.
    fn hold<T>(&self, count: usize, other: &mut Connection, begin: impl FnOnce() -> T) -> T {
        let _closed = self.gate.blocking_write();
        self.started.store(0, SeqCst);
        let begun = begin();
        wait_until("all reads are pending", || {
            self.started.load(SeqCst) >= count
        });
        other.expect_ok("SET hot 1");
        assert_eq!(other.run("GET hot").text(), "1");
        begun
    }
}

fn start(runtime: &Runtime, directory: &Path, disk: &Disk, flags: &str) -> coterie::Node {
    let Ok(Loaded::Run(config)) = Config::load(flags.split(' ').map(Into::into), []) else {
        panic!("{flags}");
    };
    let builder = coterie::Node::builder()
        .config(*config)
        .directory(directory)
        .value_store(disk.clone());
    runtime.block_on(async { builder.start().unwrap() })
}

fn connect(port: u16) -> Connection {
    Connection::open(port, Protocol::Resp2).unwrap()
}

fn join(port: u16, partitions: &str, layout: &str) -> Server {
    Server::start(
        Options::new(Program::Subject)
            .flag("cluster-port", &free_port().to_string())
            .flag("partitions", partitions)
            .flag("layout", layout)
            .flag("failure-timeout-ms", "20000")
            .flag("write-timeout-ms", "10000")
            .flag("join", &format!("127.0.0.1:{port}")),
    )
}

fn wait_until_followed(leader: &mut Connection, follower: &mut Connection) {
    wait_until("it follows", || {
        let state = follower.run("INFO cluster").text();
        state.contains("cluster_known_nodes:2")
            && state.contains("cluster_moving_partitions:0")
            && leader.run("WAIT 1 10").integer() == Some(1)
            && leader.info("led_partitions") == 4
    });
}

fn check_requests(disk: &Disk, port: u16, leader: &mut Connection) {
    let (mut client, mut other) = (connect(port), connect(port));
    let is_member = client
        .run("INFO cluster")
        .text()
        .contains("cluster_known_nodes");
    if is_member && client.info("led_partitions") == 0 {
        client.expect_ok(AT_THE_LEADER);
    }
    for (lines, count, reply) in [
        // Reading ahead skips a partition that happens to be locked.
        ("GET a\nGET b\nGET c\n", 2, "3"),
        ("MGET a b c\n", 3, "[1, 2, 3]"),
        ("MULTI\nGET a\nINCRBY b 0\nEXEC\n", 2, "[1, :2]"),
        ("EVAL \"return redis.call('GET', KEYS[2])\" 2 a b\n", 2, "2"),
        ("EVAL \"return redis.call('GET', 'c')\" 0\n", 1, "3"),
        ("BLMOVE l l LEFT LEFT 0\n", 1, "x"),
    ] {
        println!("{lines:?} at {port}");
        spill(leader);
        disk.hold(count, &mut other, || client.send(lines.as_bytes()).unwrap());
        let replies = Vec::from_iter(lines.lines().map(|_| client.read().to_string()));
        assert_eq!(replies.last().unwrap().replace('"', ""), reply);
    }
}

#[test]
fn cold_requests_read_together_and_hold_up_nobody() {
    let (directory, disk, runtime) = (
        tempfile::tempdir().unwrap(),
        Disk::default(),
        Runtime::new().unwrap(),
    );
    let (port, cluster_port) = (free_port(), free_port());
    let flags = format!(
        "--port {port} --cluster-port {cluster_port} --enable-debug-command yes --log-segment-size 4mb --threads 1 \
         --partitions 4 --layout single --failure-timeout-ms 20000 --write-timeout-ms 10000 --disk-tier yes --maxmemory 100gb"
    );
    let node = start(&runtime, directory.path(), &disk, &flags);
    let leader = &mut connect(port);
    leader.expect_ok("MSET a 1 b 2 c 3");
    leader.run("RPUSH l x");
    check_requests(&disk, port, leader);

    spill(leader);
    let (database, batch) = (
        node.database(0),
        Batch::new()
            .command(&["GET", "a"])
            .command(&["GET", "b"])
            .command(&["LLEN", "l"]),
    );
    let call = disk.hold(2, leader, || {
        runtime.spawn(async move { database.batch(batch).await })
    });
    assert!(runtime.block_on(call).unwrap().iter().all(Result::is_ok));

    let (before, misses) = (reads(leader), leader.info("disk_tier_misses"));
    (0..20).for_each(|_| assert_eq!(leader.run("GET c").text(), "3"));
    assert!(
        reads(leader) > before && leader.info("disk_tier_misses") < misses + 10,
        "repeated hits promote"
    );

    let follower = join(port, "4", "single");
    wait_until_followed(leader, &mut follower.connect());
    // Until the follower knows the new term, it retries requests one by one.
    follower.connect().expect_ok("MSET a 1 b 2 c 3");
    check_requests(&disk, follower.port(), leader);
    assert_never_blocked(leader);
    runtime.block_on(node.stop()).unwrap();
}

/// Returns a key that a node reads from its own disk, or one that it doesn't.
fn key_read_by(node: &mut Connection, is_read: bool) -> u32 {
    node.expect_ok(AT_THE_LEADER);
    let found = (0..100).find(|key| {
        node.expect_ok(&format!("SET {key} value"));
        spill(node);
        let before = node.info("disk_tier_misses");
        node.run(&format!("GET {key}"));
        (node.info("disk_tier_misses") > before) == is_read
    });
    node.expect_ok("COTERIE.CONSISTENCY DEFAULT");
    found.unwrap()
}

/// The `cold` node leads half of 16 partitions. Each has about four of the 64 keys of a type, and none has twelve.
fn check_distributed_requests(disk: &Disk, port: u16, cold: &mut Connection) {
    let (mut client, mut other) = (connect(port), connect(port));
    let each = |pattern: &str| {
        String::from_iter((0..64).map(|number| pattern.replace('#', &number.to_string())))
    };
    let (here, there) = (key_read_by(cold, true), key_read_by(cold, false));
    for line in each(&format!("SET k# #\nSADD set# #\nSET {{{here}}}# #\n")).lines() {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    let values = format!("[{}]", each("#, ").trim_end_matches(", "));
    let in_one_partition = each(&format!("GET {{{here}}}#\n"));
    for (lines, reply) in [
        (format!("MGET{}\n", each(" k#")), &*values),
        (format!("MULTI\n{}EXEC\n", each("GET k#\n")), &values),
        (
            format!("WATCH {there}\nMULTI\n{in_one_partition}EXEC\n"),
            &values,
        ),
        (format!("SUNIONSTORE union{}\n", each(" set#")), ":64"),
    ] {
        println!("{lines:?} at {port}");
        spill(cold);
        disk.hold(12, &mut other, || client.send(lines.as_bytes()).unwrap());
        let replies = Vec::from_iter(lines.lines().map(|_| client.read().to_string()));
        assert_eq!(replies.last().unwrap().replace('"', ""), reply);
    }
}

fn check_step_of_several_loads(cold: &mut Connection) {
    let (here, there) = (key_read_by(cold, true), key_read_by(cold, false));
    for number in 0..64 {
        cold.run(&format!(
            "SETRANGE {{{here}}}{number} {} x",
            50_000 + number
        ));
    }
    spill(cold);
    cold.expect_ok(&format!("WATCH {there}"));
    cold.expect_ok("MULTI");
    for number in 0..64 {
        cold.run(&format!("APPEND {{{here}}}{number} y"));
    }
    let lengths = Vec::from_iter((0..64).map(|number| format!(":{}", 50_002 + number)));
    assert_eq!(
        cold.run("EXEC").to_string(),
        format!("[{}]", lengths.join(", "))
    );
}

#[test]
fn a_request_across_partitions_reads_its_values_together() {
    let (directory, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
    let (disk, port, cluster_port) = (Disk::default(), free_port(), free_port());
    let flags = format!(
        "--port {port} --cluster-port {cluster_port} --enable-debug-command yes --log-segment-size 4mb --threads 1 \
         --partitions 16 --layout sharded --failure-timeout-ms 20000 --write-timeout-ms 10000 --disk-tier yes --maxmemory 100gb"
    );
    let node = start(&runtime, directory.path(), &disk, &flags);
    let second = join(port, "16", "sharded");
    for mut client in [second.connect(), connect(port)] {
        wait_until("each leads half", || {
            let state = client.run("INFO cluster").text();
            state.contains("cluster_moving_partitions:0") && client.info("led_partitions") == 8
        });
    }
    let cold = &mut connect(port);
    check_distributed_requests(&disk, port, cold);
    check_distributed_requests(&disk, second.port(), cold);
    check_step_of_several_loads(cold);
    assert_never_blocked(cold);
    runtime.block_on(node.stop()).unwrap();
}

fn check_failed_reads(disk: &Disk, client: &mut Connection) {
    client.expect_ok("SET cold intact");
    spill(client);
    disk.fails_reads.store(true, SeqCst);
    for line in ["GET cold", "APPEND cold more", "GETDEL cold"] {
        let reply = client.run(line);
        assert!(
            reply.is_error("IOERR") && reply.text().contains("'cold'"),
            "{line}: {reply}"
        );
    }
    disk.fails_reads.store(false, SeqCst);
    assert_eq!(client.run("GET cold").text(), "intact");
    assert_eq!(client.info("disk_tier_damaged_keys"), 0);
}

fn check_failed_read_of_woken_client(disk: &Disk, woken: &mut Connection, other: &mut Connection) {
    other.run("RPUSH to old");
    woken.send(b"BLMOVE from to LEFT LEFT 0\n").unwrap();
    wait_until("it waits", || other.info("blocked_clients") == 1);
    spill(other);
    disk.fails_reads.store(true, SeqCst);
    other.run("RPUSH from new");
    let reply = woken.read();
    assert!(
        reply.is_error("IOERR") && reply.text().contains("'to'"),
        "{reply}"
    );
    disk.fails_reads.store(false, SeqCst);
    assert_eq!(woken.run("BLMOVE from to LEFT LEFT 0").text(), "new");
}

fn check_stalled_appends(disk: &Disk, writer: &mut Connection, other: &mut Connection) {
    spill(other);
    for key in 0..40 {
        other.run(&format!("SETRANGE {key} 100000 x"));
    }
    let closed = disk.append_gate.lock().unwrap();
    other.expect_ok("CONFIG SET maxmemory 2mb");
    writer.send(b"INCR n\nINCR n\nINCR n\n").unwrap();
    wait_until("the writer waits", || {
        other.info("disk_tier_write_waits") > 0
    });
    assert_eq!(other.run("GET cold").text(), "intact");
    assert_eq!(other.run("DEL cold 0").integer(), Some(2));
    assert_eq!(other.run("EXISTS n").integer(), Some(0));
    // The low limit is below the node's reserve, so spilling could never reach it.
    other.expect_ok("CONFIG SET maxmemory 100gb");
    drop(closed);
    for count in 1..=3 {
        assert_eq!(writer.read().integer(), Some(count));
    }
}

#[test]
fn failed_reads_lose_nothing_and_stalled_appends_delay_only_writers() {
    let (directory, disk) = (tempfile::tempdir().unwrap(), Disk::default());
    let (runtime, port) = (Runtime::new().unwrap(), free_port());
    let flags = format!(
        "--port {port} --enable-debug-command yes --log-segment-size 4mb --threads 1 --partitions 4 --disk-tier yes \
         --maxmemory 100gb"
    );
    let node = start(&runtime, directory.path(), &disk, &flags);
    let client = &mut connect(port);
    check_failed_reads(&disk, client);
    check_failed_read_of_woken_client(&disk, &mut connect(port), client);
    check_stalled_appends(&disk, &mut connect(port), client);
    assert_never_blocked(client);
    runtime.block_on(node.stop()).unwrap();
}

#[test]
fn a_follower_that_spills_slowly_delays_writes_beyond_their_time_limit() {
    let leader = Server::start(
        Options::new(Program::Subject)
            .flag("cluster-port", &free_port().to_string())
            .flag("partitions", "4")
            .flag("failure-timeout-ms", "2000")
            .flag("write-timeout-ms", "400"),
    );
    let (directory, disk) = (tempfile::tempdir().unwrap(), Disk::default());
    let (runtime, port, cluster_port) = (Runtime::new().unwrap(), free_port(), free_port());
    let flags = format!(
        "--port {port} --cluster-port {cluster_port} --join 127.0.0.1:{} --log-segment-size 4mb --threads 1 --partitions 4 \
         --failure-timeout-ms 2000 --disk-tier yes --maxmemory 100gb",
        leader.port()
    );
    let node = start(&runtime, directory.path(), &disk, &flags);
    let (mut writers, mut follower) = ([leader.connect(), connect(port)], connect(port));
    wait_until_followed(&mut writers[0], &mut follower);
    for key in 0..40 {
        follower.run(&format!("SETRANGE {key} 100000 x"));
    }
    let closed = disk.append_gate.lock().unwrap();
    follower.expect_ok("CONFIG SET maxmemory 2mb");
    for writer in &mut writers {
        writer.send(b"INCR n\n").unwrap();
    }
    wait_until("the follower waits", || {
        follower.info("disk_tier_write_waits") > 0
    });
    // Longer than both timeouts and the retries of a forwarded request together.
    std::thread::sleep(Duration::from_millis(3500));
    follower.expect_ok("CONFIG SET maxmemory 100gb");
    drop(closed);
    let mut counts = writers.map(|mut writer| writer.read().text());
    counts.sort();
    assert_eq!(counts, ["1", "2"]);
    runtime.block_on(node.stop()).unwrap();
}
