//! A database with `conflicts siblings`, from turning that on until it is strict again.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use coterie_harness::pages::{blocks, text};
use coterie_harness::{Cluster, Connection, Link, Reply, Setup, repository};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::backup::tool::{Backup, server};

/// Connects to database 1, with writes that reach every node before their reply.
fn connect(cluster: &Cluster, node: usize) -> Connection {
    let mut client = cluster.client(node);
    client.expect_ok("SELECT 1");
    client.expect_ok("COTERIE.CONSISTENCY WRITE all");
    client
}

/// Returns the scalars of a reply, separated by spaces.
fn flat(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) => Vec::from_iter(items.iter().map(flat)).join(" "),
        Reply::Error(line) => String::from_utf8_lossy(line).into_owned(),
        scalar => scalar.text(),
    }
}

/// Runs lines of the form `command -> reply`. A reply that ends with `...` is a prefix. One that begins with `<context>` sets the
/// context for later commands.
#[track_caller]
fn play(client: &mut Connection, script: &str) {
    let mut context = String::new();
    for line in script.lines().filter(|line| !line.trim().is_empty()) {
        let (command, expected) = line.split_once(" -> ").expect("an arrow");
        let reply = client.run(&command.trim().replace("<context>", &context));
        let found = flat(&reply);
        if expected.starts_with("<context>") {
            context = found.split(' ').next().unwrap().to_owned();
        }
        let expected = expected.replace("<context>", &context);
        match expected.strip_suffix("...") {
            Some(start) => assert!(found.starts_with(start), "{line}: {found}"),
            None => assert_eq!(found.trim_end(), expected, "{line}"),
        }
    }
}

const BEFORE: &str = "
    SET old before PXAT 9000000000000 -> OK
    SIBLINGS.GET old -> <context> before
    SIBLINGS.SET old <context> v -> ERR This database keeps no siblings...
    COTERIE.POLICY SET 1 conflicts siblings -> ERR Only an eventually consistent...
    COTERIE.POLICY SET 1 conflicts both -> ERR conflicts must be...
    COTERIE.POLICY SET DEFAULT consistency available conflicts siblings -> ERR 'conflicts siblings' applies...";

const CONTEXTS: &str = "
    SIBLINGS.SET old '' after KEEPTTL -> <context>
    SIBLINGS.GET old -> <context> after before
    PEXPIRETIME old -> 9000000000000
    SIBLINGS.SET k <context> v -> ERR invalid context: it is damaged...
    SIBLINGS.DEL old x<context> -> ERR invalid context: it is damaged...
    SIBLINGS.SET old <context> v NX -> ERR syntax error
    SIBLINGS.GET k -> <context>
    SIBLINGS.SET k <context> a -> <context>
    SIBLINGS.SET k '' b -> <context>
    SIBLINGS.SET k <context> c -> <context>
    MULTI -> OK
    SIBLINGS.DEL k <context> -> QUEUED
    SIBLINGS.DEL k <context> -> QUEUED
    GET k -> QUEUED
    EXEC -> 1 0 a
    SIBLINGS.GET k -> <context> a
    SIBLINGS.DEL k <context> -> 1
    EXISTS k -> 0";

const OTHER_COMMANDS: &str = "
    MGET old k -> after (nil)
    TYPE old -> string
    STRLEN old -> 5
    HGETALL old -> WRONGTYPE...
    HSET old f v -> WRONGTYPE...
    SET old v NX -> (nil)
    COPY old {old}2 -> 1
    SIBLINGS.GET {old}2 -> <context> after before
    APPEND {old}2 ! -> 6
    SIBLINGS.GET {old}2 -> <context> after!
    PEXPIRETIME {old}2 -> 9000000000000
    DEL {old}2 -> 1
    HSET {old}2 f v -> 1
    TTL {old}2 -> -1
    SIBLINGS.SET {old}2 '' v -> WRONGTYPE...
    SET {old}2 5 EX 1000 -> OK
    INCRBY {old}2 2 -> 7
    GETSET {old}2 8 -> 7
    TTL {old}2 -> -1
    SIBLINGS.SET {old}2 '' expired PXAT 1 -> <context>
    GET {old}2 -> (nil)
    SIBLINGS.SET {old}2 '' anew -> <context>
    SIBLINGS.GET {old}2 -> <context> anew
    PFADD sketch a -> 1
    PFADD sketch b -> 1
    PFCOUNT sketch -> 2";

fn the_number_of_values_is_limited(client: &mut Connection) {
    for number in 1..=64 {
        play(
            client,
            &format!("SIBLINGS.SET many '' {number} -> <context>"),
        );
    }
    let script = "
        SIBLINGS.SET many '' 65 -> TOOMANYSIBLINGS...
        SIBLINGS.GET many -> <context> 64 63 ...
        SIBLINGS.SET many <context> 1 -> <context>
        SIBLINGS.GET many -> <context> 1";
    play(client, script);
}

fn a_context_from_the_future_is_refused(client: &mut Connection) {
    let cluster = client.run("COTERIE.TOPOLOGY").items()[1].text();
    let seed = u64::from_str_radix(&cluster[16..], 16).unwrap();
    let seed = xxh3_64_with_seed(b"k", xxh3_64_with_seed(&[1, 0], seed));
    let mut bytes = vec![0xff; 10];
    bytes.extend(xxh3_64_with_seed(&bytes, seed).to_le_bytes());
    let reply = client.call(&["SIBLINGS.SET", "k", &URL_SAFE_NO_PAD.encode(bytes), "v"]);
    assert!(
        reply.is_error("ERR invalid context: it is ahead"),
        "{reply}"
    );
}

fn a_redis_replica_gets_the_newest_value(cluster: &Cluster) {
    let mut replica = cluster.client(0);
    let wait_for = |replica: &mut Connection, part: &[u8]| {
        let has_part = |bytes: &[u8]| bytes.windows(part.len()).any(|it| it == part);
        assert!(has_part(&replica.read_bytes_until(has_part).0));
    };
    replica.send(b"SYNC\r\n").unwrap();
    wait_for(&mut replica, b"\0\x03old\x05after");
    play(
        &mut connect(cluster, 1),
        "SIBLINGS.SET many '' 2 -> <context>",
    );
    wait_for(&mut replica, b"SET\r\n$4\r\nmany\r\n$1\r\n2\r\n");
}

fn only_the_newest_value_remains_in_the_end(cluster: &Cluster) {
    let mut client = connect(cluster, 0);
    let refusal = "COTERIE.POLICY SET 1 consistency strict -> ERR Only an eventually...";
    play(&mut client, refusal);
    cluster.set_policy("1", "conflicts last-write-wins");
    let script = "
        SIBLINGS.GET many -> <context> 2 1
        SIBLINGS.DEL many <context> -> ERR This database keeps no siblings...
        INCR many -> 3
        SIBLINGS.GET many -> <context> 3";
    play(&mut client, script);
    cluster.set_policy("1", "consistency strict");
    cluster.wait_for_eventual_mode(false);
    cluster.wait_until_replicas_agree(2);
    play(&mut client, COLLAPSED);
}

const COLLAPSED: &str = "
    SELECT 1 -> OK
    SIBLINGS.GET old -> <context> after
    PEXPIRETIME old -> 9000000000000";

#[test]
fn concurrent_values_are_kept_while_the_policy_says_so() {
    let setup = Setup::new(2, Link::Loopback).flag("partitions", "4");
    let mut cluster = Cluster::start(setup.clone());
    let mut client = connect(&cluster, 1);
    play(&mut client, BEFORE);
    cluster.set_policy("1", "consistency available conflicts siblings");
    cluster.wait_for_eventual_mode(true);
    let example = blocks(
        &text(&repository().join("docs/concepts/siblings.md")),
        "session",
    );
    assert!(!example.is_empty());
    for script in [example.join("\n").as_str(), CONTEXTS, OTHER_COMMANDS] {
        play(&mut client, script);
    }
    the_number_of_values_is_limited(&mut client);
    a_context_from_the_future_is_refused(&mut client);
    a_redis_replica_gets_the_newest_value(&cluster);

    let before = client.run("SIBLINGS.GET old");
    client.expect_ok("DEBUG RELOAD");
    cluster.kill(1);
    cluster.restart(1);
    cluster.wait_until_settled(2);
    let mut client = connect(&cluster, 1);
    assert!(flat(&client.run("COTERIE.POLICY GET 1")).ends_with("conflicts siblings"));
    assert_eq!(client.run("SIBLINGS.GET old"), before);

    let backup = Backup::new();
    backup.run("backup", cluster.address(0).port());
    drop(cluster);
    let standalone = server();
    let output = backup.output("restore", standalone.port());
    assert_eq!(output.status.code(), Some(3), "no refusal: {output:?}");
    play(&mut standalone.connect(), COLLAPSED);
    let restored = Cluster::start(setup);
    backup.run("restore", restored.address(0).port());
    restored.wait_until_replicas_agree(2);
    play(
        &mut connect(&restored, 1),
        "SIBLINGS.GET old -> <context> after before",
    );
    only_the_newest_value_remains_in_the_end(&restored);
}
