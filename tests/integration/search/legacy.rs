//! `FT.GET`, `FT.MGET` and `FT.DEL` reach only the keys of their index.

use coterie_harness::{Cluster, Connection, Link, Server, Setup};

use super::{flat, found, options, refuses, run};

fn gets_and_deletes_documents(client: &mut Connection) {
    client.expect_ok("FT.CREATE idx PREFIX 1 doc: FILTER @n<9 SCHEMA n NUMERIC");
    run(
        client,
        &[
            "HSET doc:a n 1",
            "HSET doc:b n 2",
            "HSET doc:c n 9",
            "SET doc:d 1",
            "HSET other n 1",
        ],
    );
    let (first, nil) = (client.run("HGETALL doc:a"), client.run("GET missing"));
    assert_eq!(client.run("FT.GET idx doc:a"), first);
    let all = client
        .run("FT.MGET idx doc:a doc:c doc:d doc:e other")
        .items();
    assert_eq!(all, [vec![first], vec![nil; 4]].concat());
    for (key, count) in [
        ("doc:a", "1"),
        ("doc:a", "0"),
        ("doc:d", "0"),
        ("other", "0"),
    ] {
        assert_eq!(flat(&client.call(&["FT.DEL", "idx", key])), count, "{key}");
    }
    refuses(client, "FT.DEL none doc:b", "no such index");
    refuses(client, "FT.MGET none doc:a doc:b", "no such index");
    assert_eq!(found(client, "*"), "1 doc:b");
    assert_eq!(flat(&client.run("DBSIZE")), "4");
}

#[test]
fn on_a_standalone_server() {
    gets_and_deletes_documents(&mut Server::start(options()).connect());
}

#[test]
fn in_the_sharded_layout() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"));
    gets_and_deletes_documents(&mut cluster.client(2));
}
