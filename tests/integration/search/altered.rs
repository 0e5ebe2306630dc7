//! Queries go on while `FT.ALTER` builds an index again.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use coterie_harness::{Cluster, Link, Setup, encode_command, wait_until};

use super::{CREATE, fill, found, indexed, options, refuses, run, total};

#[test]
fn the_earlier_index_answers_while_the_new_one_is_built() {
    let (server, mut client) = indexed(options().flag("lua-time-limit", "600000"));
    run(&mut client, &["HSET doc:{b}1 n 1 color red"]);
    assert_eq!(found(&mut client, "*"), "1 doc:{b}1");

    // No index can be built while this holds a partition.
    let mut blocker = server.connect();
    let script = "redis.log(redis.LOG_WARNING, 'spinning') while true do end";
    blocker
        .send(&encode_command(&["EVAL", script, "1", "{a}"]))
        .unwrap();
    wait_until("the script runs", || server.log_tail().contains("spinning"));
    client.expect_ok("FT.ALTER idx SCHEMA ADD color TAG");
    run(
        &mut client,
        &[
            "HSET doc:{b}2 n 2 color red",
            "FT.ALTER idx SCHEMA ADD size NUMERIC",
        ],
    );
    assert_eq!(found(&mut client, "@n:[0 9]"), "2 doc:{b}1 doc:{b}2");
    refuses(
        &mut client,
        "FT.SEARCH idx @color:{red} TIMEOUT 20",
        "Timeout",
    );
}

#[test]
fn no_query_fails_because_of_it() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"));
    let (mut client, mut reader) = (cluster.client(0), cluster.client(1));
    client.expect_ok(CREATE);
    fill(&mut client, 100);
    for round in 0..6 {
        let is_altered = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                let kind = ["TAG", "TEXT"][round % 2];
                let reply = client.run(&format!("FT.ALTER idx SCHEMA ADD f{round} {kind}"));
                is_altered.store(true, Relaxed);
                assert!(!reply.is_error(""), "{reply}");
            });
            while !is_altered.load(Relaxed) {
                assert_eq!(total(&mut reader, "@tag:{odd}"), 50);
            }
        });
    }
    run(&mut client, &["HSET doc:1 f4 new"]);
    assert_eq!(total(&mut reader, "@f4:{new}"), 1);
}
