//! Changes of indexes in `MULTI`, which are alike on a standalone server and in a cluster.

use coterie_harness::{Cluster, Connection, Link, Server, Setup};

use super::{CREATE, flat, found, options, run};

fn exec(client: &mut Connection, lines: &[&str]) -> String {
    client.expect_ok("MULTI");
    run(client, lines);
    flat(&client.run("EXEC"))
}

fn changes_keep_their_order_with_queries(client: &mut Connection) {
    let (query, drop) = ("FT.SEARCH idx * SORTBY n NOCONTENT", "FT.DROPINDEX idx");
    let lines = [
        "HSET doc:a n 1",
        CREATE,
        "HSET doc:b n 2",
        query,
        "FT._LIST",
        drop,
    ];
    assert_eq!(exec(client, &lines), "1 OK 1 2 doc:a doc:b idx OK");
    assert_eq!(flat(&client.run("FT._LIST")), "");
    assert_eq!(
        exec(client, &["SELECT 1", CREATE, query, "SELECT 0", CREATE]),
        "OK OK 0 OK OK"
    );

    assert!(exec(client, &["FT.DROPINDEX idx DD", "HSET doc:c n 3"]).contains("before MULTI"));
    run(client, &["WATCH key", "SET key 1"]);
    exec(client, &[drop, "SET key 2"]);
    run(client, &["WATCH key", "SET key 1"]);
    assert!(exec(client, &[drop, query]).contains("EXECABORT"));
    assert!(exec(client, &[query, drop, "FT._LIST"]).contains("not between"));
    assert_eq!(found(client, "*"), "3 doc:a doc:b doc:c");
}

#[test]
fn on_a_standalone_server() {
    let mut server = Server::start(options());
    changes_keep_their_order_with_queries(&mut server.connect());
    server.kill();
    server.restart();
    assert_eq!(found(&mut server.connect(), "*"), "3 doc:a doc:b doc:c");
}

#[test]
fn at_a_follower() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    changes_keep_their_order_with_queries(&mut cluster.client(2));
}
