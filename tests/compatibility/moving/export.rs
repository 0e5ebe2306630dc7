//! `coterie-ctl export` and `redis-cli --rdb`: their files are loaded by Redis and Valkey.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Server, Setup, large_values, wait_until,
};

use super::churn::{Churn, LIBRARY, info, run, wait_until_equal};

fn export(port: u16, reader: &str, folder: &Path) -> Output {
    let mut command = Cluster::ctl_command();
    command.arg("export").arg(folder.join("dump.rdb"));
    command.args(["--for", reader, "--address", &format!("127.0.0.1:{port}")]);
    command.output().expect("coterie-ctl runs")
}

pub fn start_in(folder: &Path, program: Program) -> Server {
    let server = Server::start(Options::new(program).dir(folder));
    wait_until("it has loaded", || {
        !server.connect().run("DBSIZE").is_error("LOADING")
    });
    server
}

/// Exports from a port, and compares a server that has loaded the file with the source. Returns the tool's report.
fn load(port: u16, reader: &str, program: Program, source: &mut Connection) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    // A change of leaders ends a copy.
    let mut outputs = (0..5).map(|_| export(port, reader, folder.path()));
    let is_final = |it: &Output| !String::from_utf8_lossy(&it.stderr).contains("was interrupted");
    let output = outputs.find(is_final).expect("one is whole");
    assert!(output.status.success(), "{output:?}");
    let server = start_in(folder.path(), program);
    wait_until_equal(source, &mut server.connect(), reader != "7");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks that the file is written, and that the tool warns and fails, when a node with merged databases is away.
pub fn tells_of_a_node_that_is_away(port: u16, source: &mut Connection) {
    let folder = tempfile::tempdir().expect("a folder");
    let mut outputs = (0..5).map(|_| export(port, "8", folder.path()));
    let output = outputs.find(|_| folder.path().join("dump.rdb").exists());
    let output = output.expect("one is whole");
    let warns = String::from_utf8_lossy(&output.stderr).contains("is unreachable");
    assert!(warns && !output.status.success(), "{output:?}");
    let server = start_in(folder.path(), Program::Redis8);
    wait_until_equal(source, &mut server.connect(), true);
}

#[test]
fn each_server_loads_its_export() {
    let server = Server::subject();
    let client = &mut server.connect();
    Churn::new(server.connect(), true).write(60);
    run(
        client,
        &[LIBRARY, "HSET h a 1 b 2", "HEXPIRE h 9000 FIELDS 1 a"],
    );
    // Fields that are about to expire never would in a file for 7.0, so that one comes last.
    for (reader, program) in [("8", Program::Redis8), ("valkey9", Program::Valkey)] {
        assert!(!load(server.port(), reader, program, client).contains("without"));
    }
    let report = load(server.port(), "7", Program::Oracle, client);
    assert!(report.contains("hash fields were written without their expiry"));
    wait_until("nothing is kept up", || {
        info(client, "repl_backlog_active") == "0"
    });
}

#[test]
fn each_server_loads_values_that_were_written_in_parts() {
    let server = Server::subject();
    let client = &mut server.connect();
    for key in large_values::KEYS {
        large_values::write(client, key, 0..300, 0);
        large_values::write(client, key, 290..300, 1);
    }
    let lines = [
        "COPY hash plain",
        "HEXPIRE hash 9000 FIELDS 2 7 8",
        "EXPIRE zset 9000",
        "XGROUP CREATE stream g 0",
        "XREADGROUP GROUP g c COUNT 3 STREAMS stream >",
    ];
    run(client, &lines);
    for (reader, program) in [
        ("8", Program::Redis8),
        ("valkey9", Program::Valkey),
        ("7", Program::Oracle),
    ] {
        let report = load(server.port(), reader, program, client);
        assert_eq!(
            report.contains("2 set members or hash fields were written without"),
            reader == "7"
        );
    }
}

#[test]
fn an_export_is_of_one_moment() {
    let (server, folder) = (Server::subject(), tempfile::tempdir().expect("a folder"));
    let client = &mut server.connect();
    run(client, &["DEBUG POPULATE 20000"]);
    // Each key moves to another partition, which the walk may have behind it or ahead.
    let rename = |from, to, key| {
        vec![
            "RENAME".to_owned(),
            format!("{from}:{key}"),
            format!("{to}:{key}"),
        ]
    };
    std::thread::scope(|scope| {
        let exporting = scope.spawn(|| export(server.port(), "7", folder.path()));
        while !exporting.is_finished() {
            for (from, to) in [("key", "moved"), ("moved", "key")] {
                client.pipeline(
                    &(0..300)
                        .map(|key| rename(from, to, key))
                        .collect::<Vec<_>>(),
                );
            }
        }
    });
    let loaded = start_in(folder.path(), Program::Oracle);
    let loaded = &mut loaded.connect();
    assert_eq!(loaded.run("DBSIZE").integer(), Some(20000));
    for key in 0..300 {
        assert_eq!(
            loaded
                .run(&format!("EXISTS key:{key} moved:{key}"))
                .integer(),
            Some(1)
        );
    }
}

#[test]
fn redis_cli_fetches_keys_with_their_hints_or_only_functions() {
    let server =
        Server::start(Options::new(Program::Subject).flag("maxmemory-policy", "allkeys-lfu"));
    let client = &mut server.connect();
    run(
        client,
        &[LIBRARY, "SET a text", "CONFIG SET lfu-decay-time 0"],
    );
    let dumped = client.run("DUMP a");
    client.call(&[
        b"RESTORE",
        &b"b"[..],
        b"0",
        dumped.bytes().expect("a value"),
        b"FREQ",
        b"100",
    ]);
    for (flag, keys) in [("--rdb", 2), ("--functions-rdb", 0)] {
        let folder = tempfile::tempdir().expect("a folder");
        let mut command = Command::new("redis-cli");
        command.args(["-p", &server.port().to_string(), flag]);
        let output = command.arg(folder.path().join("dump.rdb")).output();
        assert!(output.expect("redis-cli runs").status.success());
        let options = Options::new(Program::Oracle).flag("maxmemory-policy", "allkeys-lfu");
        let loaded = Server::start(options.flag("lfu-decay-time", "0").dir(folder.path()));
        let loaded = &mut loaded.connect();
        wait_until("it has the keys", || {
            loaded.run("DBSIZE").integer() == Some(keys)
        });
        assert_eq!(loaded.run("FCALL one 0").integer(), Some(1));
        assert_eq!(
            loaded.run("OBJECT FREQ b").integer(),
            (keys > 0).then_some(100)
        );
    }
}

#[test]
fn redis_loads_all_state_from_a_saved_file_and_from_a_dump() {
    let server = Server::subject();
    let client = &mut server.connect();
    let lines = [
        "HSETEX h PXAT 9000000000000 FIELDS 1 a 1",
        "XADD s 1-1 a b",
        "XCFGSET s IDMP-DURATION 9000",
        "XADD s IDMP p m * a b",
        "XGROUP CREATE s g 0",
        "XGROUP CREATECONSUMER s g never",
        "XREADGROUP GROUP g c STREAMS s >",
        "XNACK s g FAIL IDS 1 1-1",
        "SAVE",
    ];
    run(client, &lines);
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::copy(
        server.dir().join("dump.rdb"),
        folder.path().join("dump.rdb"),
    )
    .expect("a file");
    let redis = start_in(folder.path(), Program::Redis8);
    let theirs = &mut redis.connect();
    let dump = client.run("DUMP s");
    let restore = [b"RESTORE", &b"t"[..], b"0", dump.bytes().expect("a value")];
    assert!(theirs.call(&restore).is_ok());
    // The first fields tell the layout in memory.
    let state = |it: &mut Connection, key| {
        it.run(&format!("XINFO STREAM {key} FULL"))
            .items()
            .split_off(6)
    };
    for key in ["s", "t"] {
        assert_eq!(state(theirs, key), state(client, "s"));
    }
    let expiry = "HPEXPIRETIME h FIELDS 1 a";
    assert_eq!(theirs.run(expiry), client.run(expiry));
}

#[test]
fn an_export_that_breaks_off_leaves_the_old_file() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("dump.rdb"), "old").expect("it is written");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let node = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().expect("a client");
        for reply in [
            "+OK\r\n",
            "+OK\r\n",
            &format!("$EOF:{:040}\r\nREDIS0010", 7),
        ] {
            assert!(socket.read(&mut [0; 1024]).expect("a request") > 0);
            socket.write_all(reply.as_bytes()).expect("it is sent");
        }
    });
    let output = export(port, "7", folder.path());
    node.join().expect("it has answered");
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("was interrupted after 9 bytes"));
    assert_eq!(folder.path().read_dir().expect("a folder").count(), 1);
    assert_eq!(
        std::fs::read(folder.path().join("dump.rdb")).expect("a file"),
        b"old"
    );
}

/// Returns text that an RDB file can't compress.
fn noise(length: usize) -> String {
    let mut state = 1_u64;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005);
        char::from(b'!' + ((state >> 32) % 94) as u8)
    };
    std::iter::repeat_with(next).take(length).collect()
}

#[test]
fn a_key_above_the_size_of_a_message_is_copied_from_another_node() {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("partitions", "16");
    let cluster = Cluster::start(setup);
    let client = &mut cluster.client(0);
    // Several leaders have keys that take more than one piece, so that they would mix.
    let (part, counts) = (noise(1_100_000), [63, 1, 1, 1, 1, 1, 1, 1, 1]);
    for (key, count) in counts.into_iter().enumerate() {
        for index in (0..count).rev() {
            let (key, offset) = (key.to_string(), (index * part.len()).to_string());
            let words = ["SETRANGE", &key, &offset, &part];
            assert!(client.call(&words).integer().is_some());
        }
    }
    // At least one of two nodes does not lead the largest key.
    for node in [0, 1] {
        let folder = tempfile::tempdir().expect("a folder");
        let output = export(cluster.address(node).port(), "7", folder.path());
        assert!(output.status.success(), "{output:?}");
        let server = start_in(folder.path(), Program::Oracle);
        let mut loaded = server.connect();
        for (key, count) in counts.into_iter().enumerate() {
            let end = loaded.run(&format!("GETRANGE {key} {} -1", (count - 1) * part.len()));
            assert!(end.text() == part, "the end of {key} differs");
        }
    }
}
