//! A full disk: writes are refused, reads go on, and writes resume when there is room.

use std::cell::Cell;
use std::fs;
use std::path::Path;

use coterie_harness::{Cluster, Options, Program, Server, encode_command, free_port, wait_until};

const MOUNT: &str = r#"mount -t tmpfs -o size="$SIZE" none "$DATA" && head -c 24m /dev/zero > "$DATA/ballast" && exec "$@""#;

/// Starts a server on a small file system that only its process sees. A file in it takes half of the room.
fn on_small_disk(options: Options, directory: &Path) -> Server {
    on_disk_of("48m", options.dir(directory), directory)
}

fn on_disk_of(size: &str, options: Options, directory: &Path) -> Server {
    let size = format!("SIZE={size}");
    let data = format!("DATA={}", directory.display());
    let launcher = [
        "unshare", "-m", "env", &data, &size, "sh", "-c", MOUNT, "sh",
    ];
    Server::start(options.launcher(&launcher))
}

fn make_room(server: &Server) {
    make_room_in(server, &server.dir());
}

fn make_room_in(server: &Server, mount: &Path) {
    let ballast = format!("/proc/{}/root{}/ballast", server.pid(), mount.display());
    fs::remove_file(ballast).expect("the ballast can be removed");
}

#[test]
fn history_is_dropped_before_a_write_is_refused() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = Options::new(Program::Subject)
        .flag("log-segment-size", "1mb")
        .flag("change-log-size", "1gb");
    let server = on_small_disk(options, temporary.path());
    let (mut client, value) = (server.connect(), "x".repeat(100_000));
    for _ in 0..600 {
        let reply = client.call(&["SET", "big", &value]);
        assert!(reply.is_ok(), "{reply}");
    }
}

#[test]
fn the_log_for_the_next_backup_never_fills_the_disk() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = Options::new(Program::Subject).flag("log-segment-size", "1mb");
    let server = on_small_disk(options, temporary.path());
    let (mut client, value) = (server.connect(), "x".repeat(100_000));
    assert!(!client.run("COTERIE.BACKUP METADATA 0").is_error(""));
    for _ in 0..600 {
        let reply = client.call(&["SET", "big", &value]);
        assert!(reply.is_ok(), "{reply}");
    }
}

#[test]
fn writes_are_refused_and_resume() {
    refuse_and_resume("os");
    refuse_and_resume("everysec");
    refuse_and_resume("always");
}

fn refuse_and_resume(durability: &'static str) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = Options::new(Program::Subject)
        .durability(durability)
        .flag("log-segment-size", "1mb")
        .flag("checkpoint-log-size", "0")
        .flag("cluster-enabled", "yes");
    let server = on_small_disk(options, temporary.path());
    let mut client = server.connect();
    let value = "x".repeat(100_000);

    // One key, so that only the log grows.
    let mut written = 0;
    let refusal = loop {
        let reply = client.call(&["SET", "big", &value]);
        if !reply.is_ok() {
            break reply;
        }
        written += 1;
        assert!(written < 1000, "100 MB were written to a disk of 48 MB");
    };
    println!("durability {durability}: {written} writes of 100 kB, then {refusal}");
    assert!(refusal.is_error("MISCONF"), "{refusal}");
    assert!(written > 0, "not one write had room");

    // The room that is left takes smaller writes.
    for size in [1000, 1] {
        let value = &value[..size];
        let refused = (0..20_000).any(|_| client.call(&["SET", "s", value]).is_error("MISCONF"));
        assert!(
            refused,
            "a full disk takes ever more writes of {size} bytes"
        );
    }
    let refused = (0..20_000).any(|_| client.call(&["INCR", "n"]).is_error("MISCONF"));
    assert!(refused, "a full disk takes ever more counts");
    for line in [
        "SET small:longer-name v",
        "INCR n:longer-name",
        "APPEND big xxxxxxxxxxxxxxxxxxxxxxxx",
    ] {
        let reply = client.run(line);
        assert!(reply.is_error("MISCONF"), "{line} on a full disk: {reply}");
    }
    assert_eq!(
        client.run("STRLEN big").integer(),
        Some(100_000),
        "reads go on"
    );
    assert_eq!(
        client
            .run("EXISTS small:longer-name n:longer-name")
            .integer(),
        Some(0),
        "a refused write has no effect"
    );
    assert_eq!(client.run("ECHO hello").text(), "hello");
    assert_eq!(
        server.connect().run("STRLEN big").integer(),
        Some(100_000),
        "also for new clients"
    );

    let info = client.run("CLUSTER INFO").text();
    // The node still answers reads.
    assert!(info.contains("cluster_state:ok\r\n"), "{info}");
    assert!(
        info.contains("coterie_partitions_unreadable:0\r\n"),
        "{info}"
    );
    assert!(
        info.contains("coterie_partitions_unwritable:256\r\n"),
        "{info}"
    );
    assert!(!info.contains("coterie_log_failure:\r\n"), "{info}");

    make_room(&server);
    wait_until("writes resume", || {
        client.run("SET small:longer-name v").is_ok()
    });
    assert_eq!(client.run("INCR n:longer-name").integer(), Some(1));
    assert_eq!(client.run("GET small:longer-name").text(), "v");
    for _ in 0..20 {
        assert!(client.call(&["SET", "big", &value]).is_ok());
    }
    let info = client.run("CLUSTER INFO").text();
    assert!(
        info.contains("coterie_partitions_unwritable:0\r\n"),
        "{info}"
    );
}

/// Changes of the topology are written to the disk, too, and succeed once an error there has passed.
#[test]
fn the_topology_can_be_changed_again_when_the_disk_takes_it() {
    let server = Server::cluster_of_one();
    let mut client = server.connect();
    assert!(
        client
            .run("COTERIE.POLICY SET 1 replicas 1")
            .integer()
            .is_some()
    );
    server.limit_files(Some(16));
    // The reply has to wait until the change can be written.
    let request = encode_command(&["COTERIE.POLICY", "SET", "2", "replicas", "1"]);
    client.send(&request).expect("it is taken");
    let has_quorum = || {
        let info = server.connect().run("CLUSTER INFO").text();
        info.contains("cluster_topology_quorum:1")
    };
    wait_until("the node says that nothing can be agreed on", || {
        !has_quorum()
    });
    server.limit_files(None);
    let reply = client.read();
    assert!(reply.integer().is_some(), "{reply}");
    assert!(has_quorum());
    assert!(
        client
            .run("COTERIE.POLICY SET 3 replicas 1")
            .integer()
            .is_some()
    );
}

/// All writes together are many times larger than the disk; the live data would fit on it three times.
#[test]
fn writes_over_the_same_keys_go_on_for_ever() {
    for durability in ["os", "everysec", "always"] {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let options = Options::new(Program::Subject).durability(durability);
        let server = on_small_disk(options, temporary.path());
        let mut client = server.connect();
        let value = "x".repeat(100_000);
        let mut refused = 0;
        for n in 0..2000 {
            let key = format!("key:{}", n % 60);
            wait_until("there is room for a write", || {
                let is_ok = client.call(&["SET", &key, &value]).is_ok();
                refused += u32::from(!is_ok);
                is_ok
            });
        }
        println!("durability {durability}: refused {refused} times");

        // New keys do fill the disk, and the server recovers by itself once there is room.
        let mut keys = 60;
        while client
            .call(&["SET", &format!("key:{keys}"), &value])
            .is_ok()
        {
            keys += 1;
            assert!(keys < 480, "48 MB were kept on a disk of 48 MB");
        }
        make_room(&server);
        wait_until("writes resume", || {
            client.call(&["SET", "key:0", &value]).is_ok()
        });
        assert_eq!(client.run("DBSIZE").integer(), Some(keys));
        client.expect_ok("DEBUG RELOAD");
    }
}

#[test]
fn a_disk_full_of_cold_values_serves_reads_and_deletes_and_frees_space() {
    fill_with_cold_values("96m", "");
    fill_with_cold_values("64m", "values");
}

/// The small disk is mounted on a folder of the data directory.
fn fill_with_cold_values(size: &str, folder: &str) {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = Options::new(Program::Subject)
        .flag("log-segment-size", "1mb")
        .flag("disk-tier", "yes")
        .flag("maxmemory", "16mb");
    let mount = temporary.path().join(folder);
    fs::create_dir_all(&mount).expect("a mount point");
    let server = on_disk_of(size, options.dir(temporary.path()), &mount);
    let (mut client, mut admin) = (server.connect(), server.connect());
    let word = |index: u64| xxhash_rust::xxh3::xxh3_64(&index.to_le_bytes()).to_le_bytes();
    let noise: Vec<u8> = (0..10_000).flat_map(word).collect();
    let value = |key: usize| &noise[key..][..50_000];
    let mut set = |key: usize| client.call(&[&b"SET"[..], key.to_string().as_bytes(), value(key)]);

    let refused = (0..3000)
        .map(|key| (key, set(key)))
        .find(|(_, reply)| !reply.is_ok());
    let (count, refusal) = refused.expect("150 MB don't fit");
    assert!(refusal.is_error("OOM") && count > 600, "{count}: {refusal}");
    assert_eq!(admin.info("disk_tier_full"), 1);
    // No file becomes empty by itself.
    for key in 0..count {
        assert!(admin.run(&format!("GET {key}")).bytes() == Some(value(key)));
        if key % 4 != 0 {
            assert_eq!(admin.run(&format!("DEL {key}")).integer(), Some(1));
        }
    }
    let mut fill = |keys: std::ops::Range<usize>| {
        for key in keys {
            let reply = set(key);
            assert!(reply.is_ok(), "{key} after {count}: {reply}");
        }
    };
    fill(count..count * 3 / 2);
    make_room_in(&server, &mount);
    fill(count * 3 / 2..count * 2);
    for key in (0..count * 2).step_by(4) {
        assert!(admin.run(&format!("GET {key}")).bytes() == Some(value(key)));
    }
}

fn region_options() -> Options {
    Options::new(Program::Subject)
        .flag("partitions", "4")
        .flag("log-segment-size", "1mb")
        .flag("checkpoint-log-size", "2mb")
}

#[test]
fn a_primary_goes_on_while_its_standby_misses_more_than_the_disk_holds() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    outrun_a_standby(&on_small_disk(region_options(), temporary.path()), 0);
}

#[test]
fn a_cluster_goes_on_while_its_standby_misses_more_than_its_disks_hold() {
    // Each node mounts its own file system there.
    let temporary = tempfile::tempdir().expect("a temporary directory");
    for layout in ["single", "sharded"] {
        let options = || member_options(layout);
        let first = on_small_disk(options(), temporary.path());
        let _others = join_two(&first, options, |it| on_small_disk(it, temporary.path()));
        outrun_a_standby(&first, 2);
    }
}

/// A takeover would leave the outcome of the leader's own writes unknown, which a handover does not. In this layout, the node
/// gets its partitions back whenever it has room again.
#[test]
fn no_write_fails_at_a_leader_whose_history_fills_its_disk() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = || member_options("sharded").flag("change-log-size", "1gb");
    let first = on_small_disk(options(), temporary.path());
    let others = join_two(&first, options, Server::start);
    let write = |key: usize| {
        let (mut client, value) = (first.connect(), "x".repeat(100_000));
        for round in 0..120 {
            let reply = client.call(&["SET", &key.to_string(), &value]);
            assert!(reply.is_ok(), "write {round} of key {key}: {reply}");
            // The node would also keep the log that a lagging replica needs.
            assert_eq!(client.run("WAIT 2 20000").integer(), Some(2));
        }
    };
    std::thread::scope(|scope| {
        for key in 0..16 {
            scope.spawn(move || write(key));
        }
    });
    assert!(first.log().contains("keeping less history"));
    for log in others.map(|it| it.log()) {
        assert!(!log.contains("the previous leader's disk is full"), "{log}");
    }
}

/// Returns the options of a member whose peers never take it for failed.
fn member_options(layout: &str) -> Options {
    region_options()
        .flag("layout", layout)
        .flag("cluster-port", &free_port().to_string())
        .flag("failure-timeout-ms", "20000")
        .flag("write-timeout-ms", "10000")
}

/// Starts two more members, and waits until they are in sync.
fn join_two(
    first: &Server,
    options: impl Fn() -> Options,
    start: impl Fn(Options) -> Server,
) -> [Server; 2] {
    let address = format!("127.0.0.1:{}", first.port());
    let others = [(); 2].map(|()| start(options().flag("join", &address)));
    wait_until("all nodes are in sync", || {
        let mut client = first.connect();
        client.run("SET probe 1").is_ok()
            && client.run("WAIT 2 100").integer() == Some(2)
            && client
                .run("INFO cluster")
                .text()
                .contains("cluster_moving_partitions:0\r\n")
    });
    others
}

/// Writes 60 MB while a standby is down, and expects it to catch up by a new copy. All followers must take each write.
fn outrun_a_standby(primary: &Server, followers: i64) {
    let mut standby = Server::start(region_options());
    let line = format!(
        "region follow 127.0.0.1:{} --address 127.0.0.1:{}",
        primary.port(),
        standby.port()
    );
    let output = Cluster::ctl_command()
        .args(line.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let (mut client, value) = (primary.connect(), "x".repeat(100_000));
    client.expect_ok("SET gone 1");
    assert_eq!(client.run("COTERIE.WAITREGION 0").text(), "1");

    standby.kill();
    client.run("DEL gone");
    for round in 0..600 {
        let reply = client.call(&["SET", &format!("big:{}", round % 8), &value]);
        assert!(reply.is_ok(), "write {round}: {reply}");
        let in_sync = client.run(&format!("WAIT {followers} 20000"));
        assert_eq!(in_sync.integer(), Some(followers), "write {round}");
    }
    standby.restart();
    assert_eq!(client.run("COTERIE.WAITREGION 0").text(), "1");
    let mut reader = standby.connect();
    assert!(reader.info("region_resets") > 0);
    assert_eq!(reader.run("EXISTS gone").text(), "0");
    assert_eq!(reader.run("GET big:7").text(), value);
}

#[test]
fn a_standby_without_room_for_a_new_copy_keeps_the_old_one_until_there_is() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = || Options::new(Program::Subject).flag("log-segment-size", "1mb");
    let (primary, standby) = (
        Server::start(options()),
        on_small_disk(options(), temporary.path()),
    );
    let (mut writer, mut reader) = (primary.connect(), standby.connect());
    writer.expect_ok("SET old 1");
    reader.expect_ok(&format!(
        "COTERIE.REGION FOLLOW 127.0.0.1 {}",
        primary.port()
    ));
    assert_eq!(writer.run("COTERIE.WAITREGION 0").text(), "1");
    writer.expect_ok("CONFIG SET change-log-size 0");
    wait_until("the link is down", || {
        reader
            .run("INFO replication")
            .text()
            .contains("region_link_status:down")
    });
    writer.run("DEL old");
    // Their file would fit, but not their load.
    for number in 0..80 {
        writer.expect_ok(&format!("SET {number} {}", "x".repeat(100_000)));
    }
    writer.expect_ok("SAVE");
    writer.expect_ok("CONFIG SET change-log-size 1mb");
    wait_until("a refusal", || {
        reader.run("INFO replication").text().contains("no room")
    });
    assert_eq!(reader.run("GET old").text(), "1");

    make_room(&standby);
    assert_eq!(writer.run("COTERIE.WAITREGION 0").text(), "1");
    assert_eq!(reader.run("DBSIZE").text(), "80");
}

#[test]
fn deletes_go_on_when_another_program_fills_the_disk() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = Options::new(Program::Subject)
        .flag("log-segment-size", "1mb")
        .flag("disk-tier", "yes")
        .flag("disk-tier-spill", "always");
    let server = on_small_disk(options, temporary.path());
    let mut client = server.connect();
    (0..500).for_each(|key| client.expect_ok(&format!("SET {key} value")));
    client.expect_ok("DEBUG SPILL");
    let ballast = format!(
        "/proc/{}/root{}/ballast",
        server.pid(),
        server.dir().display()
    );
    fs::write(ballast, vec![0; 48 << 20]).expect_err("the disk is smaller");
    for size in [100_000, 1000, 1] {
        let value = "x".repeat(size);
        assert!((0..20_000).any(|_| client.call(&["SET", "s", &value]).is_error("MISCONF")));
    }
    for key in 0..500 {
        assert_eq!(client.run(&format!("GET {key}")).text(), "value");
        assert_eq!(client.run(&format!("DEL {key}")).integer(), Some(1));
    }
    client.expect_ok("FLUSHALL");
    make_room(&server);
    wait_until("writes resume", || client.run("SET a b").is_ok());
}

/// The leader has room, so it logs writes that no follower can.
#[test]
fn full_followers_are_not_ready_and_old_keys_stay_readable() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let options = || {
        let options = member_options("single").flag("log-segment-size", "1mb");
        // The pending write and its read wait for both.
        (options.flag("write-timeout-ms", "2000")).flag("failure-timeout-ms", "2000")
    };
    let first = Server::start(options());
    let others = join_two(&first, options, |it| on_small_disk(it, temporary.path()));
    let mut client = first.connect();
    (0..300).for_each(|key| client.expect_ok(&format!("SET old:{key} {key}")));
    assert_eq!(client.run("WAIT 2 20000").integer(), Some(2));
    for other in &others {
        let ballast = format!(
            "/proc/{}/root{}/ballast",
            other.pid(),
            other.dir().display()
        );
        fs::write(ballast, vec![0; 48 << 20]).expect_err("the disk is smaller");
    }
    let value = "x".repeat(20_000);
    let is_pending = |key: &String| client.call(&["SET", key, &value]).is_error("NOQUORUM");
    let pending = (0..1000).map(|key| format!("new:{key}")).find(is_pending);
    let pending = pending.expect("the disks are full");
    for server in others.iter().chain([&first]) {
        let mut reader = server.connect();
        for key in 0..300 {
            assert_eq!(
                reader.run(&format!("GET old:{key}")).text(),
                key.to_string()
            );
        }
    }
    assert!(client.call(&["GET", &pending]).is_error("NOQUORUM"));
    for other in &others {
        wait_until("it is not ready", || {
            let info = other.connect().run("INFO cluster").text();
            info.contains("The write-ahead log is not writable")
        });
        make_room(other);
    }
    wait_until("writes resume", || client.run("SET a b").is_ok());
}

/// Returns two members with new values, and a third whose disk has no room for them beside its old ones.
fn stuck_in_a_refill(directory: &Path) -> ([Server; 2], Server) {
    let options = || member_options("single").flag("hint-log-size", "0");
    let (first, is_second) = (Server::start(options()), Cell::new(true));
    let [second, third] = join_two(&first, options, |it| match is_second.replace(false) {
        true => Server::start(it),
        false => on_disk_of("128m", it.dir(directory), directory),
    });
    let ballast = format!("/proc/{}/root{}/ballast", third.pid(), directory.display());
    fs::write(ballast, vec![0; 104 << 20]).expect("it fits");
    let (mut client, value) = (first.connect(), "x".repeat(100_000));
    (0..140).for_each(|key| client.expect_ok(&format!("SET {key} old")));
    assert_eq!(client.run("WAIT 2 20000").integer(), Some(2));
    third.frozen(|| {
        // More than the sockets hold.
        (0..300).for_each(|_| client.expect_ok(&format!("SET filler {value}")));
        (0..140).for_each(|key| client.expect_ok(&format!("SET {key} {value}")));
        client.expect_ok("SAVE");
    });
    wait_until("it says why it waits", || {
        third.log().contains("no room for this replica's new copy")
    });
    ([first, second], third)
}

#[test]
fn a_refill_without_room_for_both_copies_goes_on_when_there_is() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let ([first, _second], third) = stuck_in_a_refill(temporary.path());
    let checkpoints = third.connect().info("aof_rewrites");
    make_room(&third);
    let mut client = first.connect();
    client.expect_ok("SET probe 2");
    assert_eq!(client.run("WAIT 2 20000").integer(), Some(2));
    wait_until("checkpoints resume", || {
        third.connect().info("aof_rewrites") > checkpoints
    });
}

#[test]
fn a_refill_without_room_for_both_copies_leaves_the_old_one_for_a_recovery() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let (mut others, third) = stuck_in_a_refill(temporary.path());
    others.iter_mut().for_each(Server::kill);
    let address = format!("127.0.0.1:{}", third.port());
    wait_until("it misses the others", || {
        !third.connect().run("COTERIE.NODE RECOVER").is_error("")
    });
    let words = ["cluster", "recover", "--yes", "--address", &address];
    let output = Cluster::ctl_command()
        .args(words)
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    let mut client = third.connect();
    (0..140).for_each(|key| assert_eq!(client.run(&format!("GET {key}")).text(), "old"));
    wait_until("writes resume", || client.run("SET a b").is_ok());
}
