//! A `TEMPORARY` index ends with its documents unless it is used, and `FT.INFO` counts that use.

use coterie_harness::{Cluster, Link, Server, Setup, wait_until};

use super::{flat, indexed, info, options, refuses, run};

fn create(name: &str, seconds: u32) -> String {
    format!("FT.CREATE {name} PREFIX 1 {name}: TEMPORARY {seconds} SCHEMA n NUMERIC")
}

#[test]
fn commands_and_writes_at_any_node_keep_an_index() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let client = &mut cluster.client(2);
    run(client, &["SELECT 1", "HSET idle:1 n 1", "HSET read:1 n 1"]);
    run(
        client,
        &[
            &create("read", 8),
            &create("written", 8),
            &create("idle", 10),
        ],
    );
    wait_until("the idle index is dropped", || {
        run(client, &["FT.EXPLAIN read *", "HINCRBY written:1 n 1"]);
        !flat(&client.run("FT._LIST")).contains("idle")
    });
    assert_eq!(flat(&client.run("FT._LIST")), "read written");
    assert_eq!(flat(&client.run("EXISTS idle:1")), "0");
    assert_eq!(flat(&client.run("DBSIZE")), "2");
}

#[test]
fn an_index_stays_temporary_after_a_restart() {
    let mut server = Server::start(options());
    run(
        &mut server.connect(),
        &[
            "HSET a:1 n 1",
            "HSET b:1 n 1",
            &create("b", 9000),
            &create("a", 1),
        ],
    );
    server.kill();
    server.restart();
    let mut client = server.connect();
    wait_until("the index is dropped", || {
        flat(&client.run("FT._LIST")) == "b"
    });
    assert_eq!(flat(&client.run("KEYS *")), "b:1");
}

#[test]
fn its_creator_must_be_allowed_to_write_the_keys() {
    let (_server, mut client) = indexed(options());
    run(
        &mut client,
        &[
            "ACL SETUSER u on nopass +@all %R~* ~own:*",
            "AUTH u x",
            &create("own", 1),
        ],
    );
    refuses(&mut client, &create("doc", 1), "NOPERM");
    refuses(&mut client, &create("own", 0), "positive");
}

#[test]
fn queries_cursors_and_aliases_are_reported() {
    let (_server, mut client) = indexed(options());
    super::fill(&mut client, 2);
    run(
        &mut client,
        &[
            "FT.SEARCH idx * DIALECT 3",
            "FT.AGGREGATE idx * WITHCURSOR COUNT 1",
        ],
    );
    assert_eq!(
        info(&mut client, "dialect_stats"),
        "dialect_1 1 dialect_2 0 dialect_3 1 dialect_4 0"
    );
    assert_eq!(
        info(&mut client, "cursor_stats"),
        "global_idle 1 global_total 1 index_capacity 128 index_total 1"
    );
    assert_ne!(info(&mut client, "total_indexing_time"), "0");
    run(
        &mut client,
        &[
            "FT.CREATE other INDEXALL ENABLE SCHEMA n TAG",
            "FT.ALIASADD a idx",
            "FT.ALIASADD b other",
        ],
    );
    assert_eq!(flat(&client.run("FT.ALIASLIST idx")), "a");
}
