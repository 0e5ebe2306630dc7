//! `COTERIE.BACKUP LOAD`, by which a single server takes a file in pieces, and the targets that refuse it.

use std::fs;

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Reply, Server, Setup, wait_until,
};

use super::specimen::{assert_says, ctl, filled, import, options, run, saved};

/// A file with a list of one element.
const LIST: &[u8] = b"REDIS0004\x01\x04list\x01\x01a\xff";

fn load(client: &mut Connection, file: &[u8]) -> Reply {
    client.call(&[b"COTERIE.BACKUP", &b"LOAD"[..], file])
}

fn has_called(client: &mut Connection, command: &str) -> bool {
    let calls = client.run("INFO commandstats").text();
    calls.contains(&format!("cmdstat_{command}:"))
}

/// Returns a server with keys for several pieces in two databases, some of them larger than a piece.
fn with_many_keys() -> Server {
    let source = Server::start(Options::new(Program::Oracle).flag("rdbcompression", "no"));
    let script = "for i = 1, 3000 do
        redis.call('SELECT', i % 2)
        redis.call('SET', 'text:' .. i, string.rep('x', i % 1000 == 0 and 1040000 or 100), 'EX', 99999)
        redis.call('HSET', 'hash:' .. i, 'name', 'n' .. i, 'visits', i, i, '')
        redis.call('RPUSH', '{list}' .. i, i, 'text', -i)
        redis.call('SADD', 'set:' .. i, i, -i, i % 3 == 0 and 'text' or 70000)
        redis.call('ZADD', 'zset:' .. i, i / 8, 'b', i / 8, 'a', -1, i)
    end";
    assert!(!source.connect().call(&["EVAL", script, "0"]).is_error(""));
    source
}

#[test]
fn keys_of_many_pieces_are_all_there_after_a_kill() {
    let source = with_many_keys();
    let (file, address) = (saved(&source), format!("127.0.0.1:{}", source.port()));
    let small_log = || {
        options()
            .flag("log-segment-size", "1mb")
            .flag("partitions", "4")
    };
    // The largest values only just fit a request.
    let imported = Server::start(small_log().flag("proto-max-bulk-len", "1mb"));
    assert_says(import(&file, &[], imported.port()), 0, &["15000 keys"]);
    assert!(!has_called(&mut imported.connect(), "restore"));
    let folder = tempfile::tempdir().expect("a folder");
    fs::copy(&file, folder.path().join("dump.rdb")).expect("a copy");
    for mut target in [imported, Server::start(small_log().dir(folder.path()))] {
        target.kill();
        target.restart();
        let compared = ctl(&["compare", &address, "--all"], target.port());
        assert_says(compared, 0, &["All keys are equal"]);
    }
}

#[test]
fn a_cluster_and_a_user_with_restrictions_get_one_key_after_the_other() {
    let source = filled(Options::new(Program::Redis8), true);
    let cluster = Cluster::start(Setup::new(2, Link::Loopback));
    let single = Server::start(options());
    run(&mut single.connect(), &["ACL SETUSER default -keys"]);
    let targets = [
        (cluster.address(0).port(), cluster.client(0), "ERR"),
        (single.port(), single.connect(), "NOPERM"),
    ];
    for (port, mut client, code) in targets {
        assert!(load(&mut client, LIST).is_error(code));
        assert_says(import(&saved(&source), &[], port), 0, &["28 keys"]);
        assert!(has_called(&mut client, "restore"));
        assert_eq!(client.run("LLEN list"), source.connect().run("LLEN list"));
    }
}

#[test]
fn clients_and_replicas_notice_a_piece_as_they_do_other_writes() {
    let (target, replica) = (Server::start(options()), Server::oracle());
    let (mut client, mut blocked, mut watching) =
        (target.connect(), target.connect(), target.connect());
    let follow = format!("REPLICAOF 127.0.0.1 {}", target.port());
    run(&mut replica.connect(), &[&follow]);
    run(
        &mut client,
        &["SET text old EX 1000", "COTERIE.WAITREPLICAS 1 0"],
    );
    run(&mut watching, &["WATCH text", "MULTI", "SET text lost"]);
    let popping = std::thread::spawn(move || blocked.run("BLPOP list 0"));
    wait_until("a client is blocked", || {
        client
            .run("INFO clients")
            .text()
            .contains("blocked_clients:1")
    });
    assert!(load(&mut client, LIST).is_ok());
    assert_eq!(popping.join().expect("a reply").items().len(), 2);
    assert!(
        load(
            &mut client,
            b"REDIS0004\x02\x04text\x02\x01a\x01b\0\x01k\x01v\xff"
        )
        .is_ok()
    );
    assert_eq!(watching.run("EXEC"), Reply::Null);
    assert_eq!(client.run("TTL text").integer(), Some(-1));
    assert_eq!(client.run("SCARD text").integer(), Some(2));
    run(&mut client, &["COTERIE.WAITREPLICAS 1 0"]);
    let mut replica = replica.connect();
    for line in ["SCARD text", "TTL text", "GET k", "DBSIZE"] {
        assert_eq!(replica.run(line), client.run(line), "{line}");
    }
}

#[test]
fn a_pause_of_writes_stops_a_piece_that_is_under_way() {
    let target = Server::start(options().flag("threads", "2"));
    let (mut loading, mut client) = (target.connect(), target.connect());
    let mut file = b"REDIS0004".to_vec();
    for number in 0..500_000u32 {
        file.extend([&[0, 4][..], &number.to_be_bytes(), &[0]].concat());
    }
    file.push(0xff);
    let loaded = std::thread::spawn(move || load(&mut loading, &file));
    wait_until("a key is stored", || {
        client.run("DBSIZE").integer() > Some(0)
    });
    run(&mut client, &["CLIENT PAUSE 1000000 WRITE"]);
    let paused_at = client.run("DBSIZE").integer().expect("a number");
    let reply = loaded.join().expect("a reply");
    // One group of keys may have begun before the pause.
    assert!(client.run("DBSIZE").integer() <= Some(paused_at + 32));
    assert!(reply.is_ok() || reply.is_error("TRYAGAIN"), "{reply}");
}

#[test]
fn bad_pieces_are_refused_and_announced_keys_take_no_memory() {
    let target = Server::start(options());
    let mut client = target.connect();
    let bad: [(&[u8], &str); 6] = [
        (b"", "is truncated"),
        (b"no file at all", "not an RDB file"),
        (&LIST[..LIST.len() - 1], "is truncated"),
        (b"REDIS0004\x02\x01s\x02\x01a\x01a\xff", "key \"s\""),
        (b"REDIS0004\xfe\x3f\0\x01k\x01v\xff", "database 63"),
        (
            b"REDIS0004\x07\x01m\x81\0\0\0\0\0\0\0\0\0\xff",
            "unsupported type",
        ),
    ];
    for (file, words) in bad {
        let reply = load(&mut client, file);
        assert!(
            reply.is_error("ERR") && reply.text().contains(words),
            "{reply}"
        );
    }
    let boasting =
        b"REDIS0009\xfb\x81\xff\xff\xff\xff\xff\xff\xff\xff\0\0\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    assert!(load(&mut client, boasting).is_ok());
    let used = client.run("MEMORY USAGE k").integer().expect("a number");
    assert!(used < 1000, "{used}");
    run(&mut client, &["CONFIG SET maxmemory 1"]);
    assert!(load(&mut client, LIST).is_error("OOM"));
}
