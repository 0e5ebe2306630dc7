//! `FT.ADD`, `FT.GET`, `FT.MGET` and `FT.DEL` reach only the keys of their index.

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
    adds_documents(client);
}

fn adds_documents(client: &mut Connection) {
    client.expect_ok("FT.CREATE scored PREFIX 1 doc: SCORE_FIELD s SCHEMA n NUMERIC");
    for (rest, reply, hash) in [
        ("1 FIELDS n 1 m 1", "OK", "n 1 m 1"),
        ("1 FIELDS n 2", "-Document already exists", "n 1 m 1"),
        ("1 REPLACE PARTIAL IF @n>1 FIELDS n 2", "NOADD", "n 1 m 1"),
        ("1 REPLACE PARTIAL IF @n==1 FIELDS n 2", "OK", "n 2 m 1"),
        (
            "1.0 NOSAVE REPLACE LANGUAGE english FIELDS n 3",
            "OK",
            "n 3",
        ),
    ] {
        assert_eq!(
            client.run(&format!("FT.ADD idx doc:new {rest}")).text(),
            reply,
            "{rest}"
        );
        assert_eq!(flat(&client.run("HGETALL doc:new")), hash, "{rest}");
    }
    assert_eq!(found(client, "@n:[3 3]"), "1 doc:new");
    client.expect_ok("FT.ADD scored doc:new 0.5 REPLACE FIELDS n 4");
    assert_eq!(flat(&client.run("HGETALL doc:new")), "s 0.5 n 4");
    for (line, words) in [
        ("FT.ADD idx doc:x 0.5 FIELDS n 1", "SCORE_FIELD"),
        ("FT.ADD idx doc:x 1 PAYLOAD p FIELDS n 1", "PAYLOAD_FIELD"),
        (
            "FT.ADD idx doc:x 1 REPLACE NOCREATE FIELDS n 1",
            "does not exist",
        ),
        ("FT.ADD idx doc:x 1 FIELDS n 1 m", "Expected an argument"),
        ("FT.ADD idx doc:d 1 REPLACE FIELDS n 1", "WRONGTYPE"),
        ("FT.ADD idx elsewhere 1 FIELDS n 1", "no prefix"),
    ] {
        refuses(client, line, words);
    }
    assert_eq!(flat(&client.run("DBSIZE")), "5");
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
