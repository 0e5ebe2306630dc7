//! All ways to take in more data than fits in memory: files, a master, and a directory from before the tier.

use std::fs;
use std::path::Path;

use coterie_harness::{Cluster, Connection, Options, Program, Server, encode_command, wait_until};

use super::{assert_never_blocked, noise, spill, tiered};

/// The strings, the list and the stream each have this many values, and so exceed the memory.
const COUNT: usize = 1280;
const VALUE_BYTES: usize = 16 << 10;
const MEMORY: usize = 16 << 20;

fn options(has_tier: bool) -> Options {
    let options = Options::new(Program::Subject)
        .flag("partitions", "4")
        .flag("log-segment-size", "1mb")
        .flag("disk-tier-spill", "pressure");
    match has_tier {
        true => options
            .flag("disk-tier", "yes")
            .flag("maxmemory", &MEMORY.to_string()),
        false => options.flag("disk-tier", "no"),
    }
}

fn commands() -> Vec<Vec<Vec<u8>>> {
    let words = |line: &str| Vec::from_iter(line.split(' ').map(Vec::from));
    let (noise, mut commands) = (noise(1, VALUE_BYTES + COUNT), vec![words("HSET hash f")]);
    commands[0].push(noise.clone());
    for n in 1..=COUNT {
        for line in [
            format!("SET {n}"),
            "RPUSH list".to_owned(),
            format!("XADD stream {n}-1 f"),
        ] {
            commands.push([words(&line), vec![noise[n..][..VALUE_BYTES].to_vec()]].concat());
        }
    }
    let last = [
        "XGROUP CREATE stream g 9-1",
        "XCLAIM stream g c 0 5-1 FORCE JUSTID",
        "XDEL stream 5-1",
        "PEXPIREAT list 9999999999999",
    ];
    commands.extend(last.map(words));
    commands
}

/// The digest of the stream would include the times of its consumer, which a replay changes.
fn state(client: &mut Connection) -> Vec<Vec<u8>> {
    let strings = String::from_iter((1..=COUNT).map(|n| format!(" {n}")));
    let digests = format!("DEBUG DIGEST-VALUE hash list{strings}");
    let pages = (0..COUNT)
        .step_by(16)
        .map(|n| format!("XRANGE stream {} {}", n + 1, n + 16));
    let lines = pages.chain([
        digests,
        "XPENDING stream g".into(),
        "PEXPIRETIME list".into(),
    ]);
    let replies = lines.map(|line| {
        let (reply, bytes) = client
            .try_call_raw(&Vec::from_iter(line.split(' ')))
            .unwrap();
        assert!(!reply.is_error(""), "{reply}");
        bytes
    });
    replies.collect()
}

fn ctl(words: &str, path: &Path, server: &Server) {
    let mut command = Cluster::ctl_command();
    command.args(words.split(' ')).arg(path);
    let output = command
        .args(["--address", &format!("127.0.0.1:{}", server.port())])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn data_beyond_memory_is_taken_in_within_the_limit() {
    let mut source = Server::start(options(false));
    // The program itself is larger than this limit, and the buffers of a load are not much smaller.
    let allowed = source.connect().peak_bytes() + 2 * MEMORY;
    let (mut client, mut logged) = (source.connect(), Vec::new());
    for batch in commands().chunks(64) {
        assert!(client.pipeline(batch).iter().all(|it| !it.is_error("")));
        batch
            .iter()
            .for_each(|it| logged.append(&mut encode_command(it)));
    }
    let expected = state(&mut client);
    let check = |way: &str, server: &Server| {
        let peak = server.connect().peak_bytes();
        println!("{way}: {peak} of {allowed} bytes");
        assert!(peak < allowed, "{way}");
        assert!(state(&mut server.connect()) == expected, "{way}");
    };

    let folder = tempfile::tempdir().unwrap();
    let (snapshot, log) = (
        folder.path().join("dump.rdb"),
        folder.path().join("commands.aof"),
    );
    ctl("export", &snapshot, &source);
    fs::write(&log, logged).unwrap();
    check(
        "first start",
        &Server::start(options(true).dir(folder.path())),
    );
    for (words, path) in [("import", &snapshot), ("import --memory 16", &log)] {
        let target = Server::start(options(true));
        ctl(words, path, &target);
        check(words, &target);
    }

    let replica = Server::start(options(true));
    let mut watcher = replica.connect();
    watcher.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", source.port()));
    wait_until("the full sync", || {
        watcher
            .run("INFO replication")
            .text()
            .contains("master_link_status:up")
    });
    check("REPLICAOF", &replica);
    drop(replica);

    // Both the checkpoint and the log exceed the memory.
    client.expect_ok("DEBUG RELOAD");
    for command in commands().iter().filter(|it| it[0] == b"SET") {
        assert!(client.call(command).is_ok());
    }
    source.kill();
    source.restart_with(|it| *it = options(true));
    check("restart", &source);
}

#[test]
fn a_part_is_appended_once_and_only_in_its_place() {
    let server = Server::start(tiered());
    let mut client = server.connect();
    client.run("RPUSH list a b");
    client.run("XADD stream 1-1 f v");
    let part = client.run("DUMP list");
    let mut append = |key: &str, length: &str| {
        spill(&mut client);
        client.call(&[
            &b"COTERIE.BACKUP"[..],
            b"APPEND",
            key.as_bytes(),
            length.as_bytes(),
            part.bytes().unwrap(),
        ])
    };
    for (key, length) in [
        ("list", "2"),
        ("list", "2"),
        ("list", "4"),
        ("expired", "2"),
    ] {
        assert!(append(key, length).is_ok());
    }
    for (key, length) in [("list", "7"), ("stream", "1")] {
        assert!(append(key, length).is_error("ERR the payload does not continue"));
    }
    let values = client.run("LRANGE list 0 -1").items();
    assert_eq!(
        String::from_iter(values.iter().map(|it| it.text())),
        "ababab"
    );
    assert_eq!(client.run("DBSIZE").integer(), Some(2));
    assert_never_blocked(&mut client);
}

#[test]
fn a_short_part_with_many_elements_is_offloaded() {
    let server = Server::start(options(false));
    let mut client = server.connect();
    client.add_numbers("RPUSH", "list", 20_000);
    let part = client.run("DUMP list");
    client.call(&[&b"SET"[..], b"part", part.bytes().unwrap()]);
    let restore =
        r#"EVAL "redis.call('RESTORE', 'copy', 0, redis.call('GET', 'part'))" 2 copy part"#;
    server.during(&mut client, restore, |_| {});
    assert_eq!(client.run("LLEN copy").integer(), Some(20_000));
}
