//! Commands that give a key a whole value log little, and every reader of their records gets that value.

use coterie_harness::large_values::write;
use coterie_harness::{Cluster, Connection, Link, Reply, Server, Setup, wait_until};

use crate::backup::data::{digest, run};
use crate::backup::tool::{Backup, number, small_server};
use crate::cluster::two_phase::pause;

const ELEMENTS: usize = 1500;
/// With two partitions, `{a}` and `{b}` are in different ones.
const KEYS: [&str; 7] = [
    "{a}set",
    "{a}ranks",
    "{a}hash",
    "{a}list",
    "{a}stream",
    "{a}text",
    "{a}json",
];

fn fill(client: &mut Connection) {
    let all =
        |each: &str| String::from_iter((0..ELEMENTS).map(|it| each.replace('#', &it.to_string())));
    run(
        client,
        &[
            &format!("SADD {{a}}set {}", all("user:# ")),
            &format!("ZADD {{a}}ranks -inf low 0.1 tenth {}", all("# user:# ")),
            &format!("HSET {{a}}hash {}", all("user:# # ")),
            &format!("RPUSH {{a}}list {}", all("user:# ")),
            &format!("XADD {{a}}stream 1-1 field {}", all("user:#")),
            &format!("SET {{a}}text {}", all("user:#")),
            &format!("JSON.SET {{a}}json $ [{}0]", all("10#,")),
            "HEXPIREAT {a}hash 9000000000 FIELDS 2 user:7 user:1400",
            "EXPIREAT {a}ranks 9000000000",
            "XGROUP CREATE {a}stream group 0",
        ],
    );
}

/// Runs commands that are separated by semicolons for each key, which `@` stands for.
fn for_each_key(client: &mut Connection, lines: &str) {
    for key in KEYS {
        run(client, &Vec::from_iter(lines.replace('@', key).split("; ")));
    }
}

fn logged(client: &mut Connection, work: impl FnOnce(&mut Connection)) -> usize {
    let before = client.info("log_bytes_since_checkpoint");
    work(client);
    (client.info("log_bytes_since_checkpoint") - before) as usize
}

fn survives_a_crash(server: &mut Server) {
    let before = digest(&mut server.connect());
    server.kill();
    server.restart();
    assert_eq!(digest(&mut server.connect()), before);
}

#[test]
fn a_rename_within_a_partition_logs_only_names_for_recovery_and_backups() {
    let (mut server, backup) = (small_server(), Backup::new());
    let client = &mut server.connect();
    fill(client);
    backup.run("backup", server.port());
    let before = digest(client);
    for lines in [
        "SET @1 old; RENAME @ @1",
        "MULTI; RENAMENX @1 @2; MOVE @2 1; SELECT 1; MOVE @2 0; SELECT 0; EXEC",
        "EVAL redis.call([[RENAME]],KEYS[1],KEYS[2]) 2 @2 @",
    ] {
        let bytes = logged(client, |it| for_each_key(it, lines));
        assert!(bytes < 300 * KEYS.len(), "{lines}: {bytes}");
    }
    assert_eq!(digest(client), before);
    for_each_key(client, "RENAME @ @3; COPY @3 {b}@");
    assert_eq!(number(&backup.run("backup", server.port()), "bases"), 0);
    assert_eq!(
        digest(&mut backup.restored("restore").connect()),
        digest(client)
    );
    survives_a_crash(&mut server);
}

#[test]
fn a_whole_value_does_not_repeat_its_key_for_each_element() {
    let (mut server, long) = (small_server(), format!("{{b}}{}", "k".repeat(100)));
    let client = &mut server.connect();
    fill(client);
    let value = |client: &mut Connection, key: &str| client.call(&["DEBUG", "DIGEST-VALUE", key]);
    for (index, (line, source)) in [
        ("COPY {a}hash @", "{a}hash"),
        ("SUNIONSTORE @ {a}set", "{a}set"),
        (
            "ZRANGESTORE @ {a}ranks 0 -1; EXPIREAT @ 9000000000",
            "{a}ranks",
        ),
        ("SORT {a}list BY nosort STORE @", "{a}list"),
        ("RENAME {a}ranks @", "{a}ranks"),
    ]
    .into_iter()
    .enumerate()
    {
        let (key, expected) = (format!("{long}{index}"), value(client, source));
        let bytes = logged(client, |it| {
            run(it, &Vec::from_iter(line.replace('@', &key).split("; ")))
        });
        assert!(bytes < 15 * ELEMENTS, "{line}: {bytes}");
        assert_eq!(value(client, &key), expected, "{line}");
    }
    for source in ["{a}set", "{a}hash", "{a}list"] {
        let (key, payload) = (format!("{long}{source}"), client.call(&["DUMP", source]));
        let restore = [b"RESTORE", key.as_bytes(), b"0", payload.bytes().unwrap()];
        assert!(logged(client, |it| assert!(it.call(&restore).is_ok())) < 15 * ELEMENTS);
        assert_eq!(value(client, &key), value(client, source));
    }
    survives_a_crash(&mut server);
}

#[test]
fn a_stored_result_that_changes_little_logs_the_difference() {
    let mut server = small_server();
    let (client, watcher) = (&mut server.connect(), &mut server.connect());
    fill(client);
    run(client, &["SADD few user:1 user:2 new"]);
    for (line, key) in [
        ("SUNIONSTORE @ {a}set few", "{a}set"),
        ("SDIFFSTORE @ {a}set few", "{a}set"),
        ("SINTERSTORE @ {a}set", "{a}set"),
        ("ZUNIONSTORE @ 2 {a}ranks few", "{a}ranks"),
        ("ZRANGESTORE @ {a}ranks 2 -2", "{a}ranks"),
    ] {
        run(client, &["DEL fresh", &format!("EXPIRE {key} 9000")]);
        run(watcher, &[&format!("WATCH {key}"), "MULTI", "PING"]);
        let count = client.run(&line.replace('@', "fresh"));
        let bytes = logged(client, |it| {
            assert_eq!(it.run(&line.replace('@', key)), count)
        });
        assert!(bytes < 300, "{line}: {bytes}");
        let digests = client
            .call(&["DEBUG", "DIGEST-VALUE", key, "fresh"])
            .items();
        assert_eq!(digests[0], digests[1], "{line}");
        assert_eq!(client.call(&["TTL", key]).integer(), Some(-1));
        assert_eq!(watcher.run("EXEC"), Reply::Null, "{line}");
    }
    survives_a_crash(&mut server);
}

#[test]
fn moves_are_rolled_back_when_a_script_starts_over() {
    let mut server = small_server();
    let client = &mut server.connect();
    fill(client);
    run(client, &["SETRANGE {a}large 2000000 x"]);
    let before = digest(client);
    // The copy is a long command, for which the script is undone and executed again on another thread.
    let script = "redis.call('RENAME', KEYS[1], KEYS[2]) redis.call('RENAME', KEYS[2], KEYS[3]) \
        redis.call('COPY', KEYS[4], KEYS[2]) redis.call('DEL', KEYS[2])";
    for_each_key(
        client,
        &format!("EVAL \"{script}\" 4 @ @1 {{b}}@ {{a}}large; RENAME {{b}}@ @"),
    );
    assert_eq!(digest(client), before);
    survives_a_crash(&mut server);
}

#[test]
fn a_value_without_room_for_its_record_moves_only_within_its_partition() {
    let server = small_server();
    let client = &mut server.connect();
    let value = "v".repeat(30_000);
    for field in 0..100 {
        client.call(&["HSET", "{a}hash", &field.to_string(), &value]);
    }
    run(client, &["SET {b}other old"]);
    client.add_numbers("RPUSH", "numbers", 40_000);
    client.add_numbers("SADD", "members", 40_000);
    let payload = client.run("DUMP numbers");
    let before = digest(client);
    client.expect_ok("CONFIG SET max-working-memory 4mb");
    for line in [
        "RENAME {a}hash {b}other",
        "COPY {a}hash {b}other REPLACE",
        "SORT numbers STORE {b}other",
        "ZUNIONSTORE {b}other 2 members members",
    ] {
        assert!(client.run(line).is_error("OOM"), "{line}");
    }
    let restore = [&b"RESTORE"[..], b"restored", b"0", payload.bytes().unwrap()];
    assert!(client.call(&restore).is_error("OOM"));
    assert_eq!(digest(client), before);
    client.expect_ok("RENAME {a}hash {a}other");
}

const MOVES: [&str; 5] = [
    "RENAME @ @1; RENAME @1 {b}@; COPY {b}@ @",
    "MULTI; RENAME {b}@ @old; RENAME @ {b}@; PERSIST {b}@; SET @ new; EXEC",
    "MULTI; EXPIREAT @old 9100000000; RENAME @old {b}@old; EXEC",
    "MULTI; RENAME {b}@ @other; RENAME @ {b}@; RENAME @other @; EXEC",
    "MOVE {b}@old 1",
];

fn replicas_follow_moves(setup: Setup) -> Cluster {
    let (mut cluster, twin) = (
        Cluster::start(setup.flag("partitions", "2")),
        small_server(),
    );
    cluster.wait_until_settled(3);
    let mut clients = [cluster.client(1), twin.connect()];
    clients.iter_mut().for_each(fill);
    for lines in MOVES {
        clients.iter_mut().for_each(|it| for_each_key(it, lines));
        cluster.wait_until_replicas_agree(3);
    }
    assert_eq!(digest(&mut clients[0]), digest(&mut clients[1]));
    cluster.kill(2);
    cluster.restart(2);
    cluster.wait_until_replicas_agree(3);
    cluster
}

#[test]
fn followers_move_a_value_instead_of_building_a_second_one() {
    let cluster = replicas_follow_moves(Setup::new(3, Link::Loopback));
    let client = &mut cluster.client(0);
    // A value that is deleted or replaced is freed in the background.
    let freed = || {
        cluster.wait_until_replicas_agree(3);
        [0, 1, 2].map(|node| {
            let client = &mut cluster.client(node);
            wait_until("the reclaimer is idle", || {
                client.info("lazyfree_pending_objects") == 0
            });
            client.info("lazyfreed_objects")
        })
    };
    cluster.wait_until_settled(3);
    let before = freed();
    run(
        client,
        &[
            "RENAME {a}ranks {b}1",
            "RENAME {b}1 {b}2",
            "RENAME {b}2 {a}3",
        ],
    );
    run(
        client,
        &["CONFIG SET change-log-size 8mb", "RENAME {a}3 {a}4"],
    );
    assert_eq!(freed(), before);
    // The source is not the key that a follower has under that name before the record.
    run(
        client,
        &[
            "COPY {a}set {a}4 DB 1",
            "MULTI",
            "SWAPDB 0 1",
            "RENAME {a}4 {b}5",
            "EXEC",
        ],
    );
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn values_move_between_the_leaders_of_a_sharded_cluster() {
    replicas_follow_moves(Setup::new(3, Link::Loopback).sharded());
}

#[test]
fn a_distributed_rename_holds_its_second_copy_in_working_memory_and_evicts_nothing() {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("partitions", "2");
    let cluster = Cluster::start(setup.flag("maxmemory-policy", "volatile-lru"));
    cluster.wait_until_settled(3);
    let client = &mut cluster.client(0);
    write(client, "hash", 0..300, 0);
    run(
        client,
        &[
            "RENAME hash a",
            "SETRANGE ballast 5000000 x",
            "SET {a}session x EX 9000",
            "SET {b}session x EX 9000",
        ],
    );
    let mut nodes = [0, 1, 2].map(|it| cluster.client(it));
    cluster.wait_until_replicas_agree(3);
    let data = client.info("used_memory_dataset");
    let limit = data + client.info("maxmemory_reserve") + 600_000;
    for node in &mut nodes {
        node.expect_ok(&format!("CONFIG SET maxmemory {limit}"));
    }
    for line in ["RENAME a b", "RENAME b a"] {
        let (mut renamer, debugger) = pause(&cluster, "DECIDED", &[line]);
        cluster.wait_until_replicas_agree(3);
        for node in &mut nodes {
            assert_eq!(node.run("EXISTS {a}session {b}session").integer(), Some(2));
            assert!(node.info("used_memory_dataset").abs_diff(data) < 100_000);
            assert!(node.info("working_memory_command") > 1_000_000);
        }
        drop(debugger);
        assert!(renamer.read().items()[0].is_ok());
        for node in &mut nodes {
            wait_until("the intent has ended", || {
                node.info("working_memory_command") == 0
            });
        }
    }
    for node in &mut nodes {
        assert_eq!(node.info("evicted_keys"), 0);
        node.expect_ok("CONFIG SET max-working-memory 1mb");
    }
    let script = "for i = 1, 40 do redis.call('APPEND', KEYS[2], string.rep('x', 50000)) redis.call('DEL', KEYS[2]) end return 1";
    assert_eq!(
        client.call(&["EVAL", script, "2", "a", "b"]).integer(),
        Some(1)
    );
    let script = "for i = 1, 40 do redis.call('RPUSH', KEYS[2], string.rep('x', 50000)) end";
    assert!(
        client
            .call(&["EVAL", script, "2", "a", "b"])
            .is_error("OOM")
    );
    assert!(client.run("RENAME a b").is_error("OOM"));
    assert_eq!(client.run("EXISTS b").integer(), Some(0));
}
