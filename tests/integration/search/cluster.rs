//! Indexes in clusters: any node answers for all partitions, in both layouts (Q6, Q8, Q9).

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::{CREATE, fill, flat, found, indexed, info, options, refuses, run, total};

/// Queries whose replies do not depend on which node has which documents.
const QUERIES: &[&str] = &[
    "FT.SEARCH idx @tag:{odd} SORTBY n DESC LIMIT 3 4",
    "FT.SEARCH idx word17",
    "FT.SEARCH idx * LIMIT 0 0",
    "FT.AGGREGATE idx * GROUPBY 1 @tag REDUCE SUM 1 @n AS sum REDUCE COUNT 0 AS count SORTBY 1 @tag",
    "FT.AGGREGATE idx '@n:[0 30]' LOAD 1 @text SORTBY 2 @text DESC LIMIT 2 5",
    "FT.AGGREGATE idx * APPLY @n%7 AS d FILTER @d>2 GROUPBY 1 @tag REDUCE COUNT_DISTINCT 1 @d REDUCE QUANTILE 2 @n 0.5 \
     REDUCE FIRST_VALUE 4 @text BY @n DESC REDUCE COLLECT 9 FIELDS 1 @d SORTBY 1 @n LIMIT 1 3 SORTBY 1 @tag",
    "FT.TAGVALS idx tag",
    "FT._LIST",
];

fn assert_answers_like(client: &mut Connection, standalone: &Server) {
    let mut expected = standalone.connect();
    for query in QUERIES {
        let reply = expected.run(query);
        assert!(!reply.is_error(""), "{query}: {reply}");
        assert_eq!(client.run(query), reply, "{query}");
    }
    assert_eq!(info(client, "num_docs"), info(&mut expected, "num_docs"));
}

fn every_node_answers_like_a_standalone_server(setup: Setup) -> Cluster {
    let ((standalone, mut client), cluster) = (indexed(options()), Cluster::start(setup));
    fill(&mut client, 100);
    fill(&mut cluster.client(0), 50);
    cluster.client(1).expect_ok(CREATE);
    fill(&mut cluster.client(2), 100);
    for node in cluster.running() {
        assert_answers_like(&mut cluster.client(node), &standalone);
        let pipeline = [
            vec!["HSET", "doc:new", "n", "-1"],
            vec!["FT.SEARCH", "idx", "@n:[-1 -1]", "NOCONTENT"],
            vec!["DEL", "doc:new"],
        ];
        assert_eq!(
            flat(&cluster.client(node).pipeline(&pipeline)[1]),
            "1 doc:new"
        );
    }
    cluster
}

fn drops_everywhere(cluster: &Cluster) {
    let client = &mut cluster.client(2);
    run(client, &["SET kept 1", "FT.DROPINDEX idx DD"]);
    assert_eq!(client.run("DBSIZE").integer(), Some(1));
    run(client, &[CREATE, "FLUSHALL"]);
    for node in cluster.running() {
        refuses(&mut cluster.client(node), "FT.INFO idx", "no such index");
    }
}

#[test]
fn the_single_layout_answers_through_any_node_and_in_transactions() {
    let cluster = every_node_answers_like_a_standalone_server(
        Setup::new(3, Link::Loopback).flag("layout", "single"),
    );
    for node in cluster.running() {
        let client = &mut cluster.client(node);
        run(
            client,
            &[
                "MULTI",
                "HSET doc:t n -1",
                "FT.SEARCH idx '@n:[-1 -1]' NOCONTENT",
                "DEL doc:t",
            ],
        );
        assert_eq!(flat(&client.run("EXEC")), "1 1 doc:t 1");
        let script = "return redis.call('FT.SEARCH', 'idx', 'word3', 'NOCONTENT')";
        assert_eq!(flat(&client.call(&["EVAL", script, "0"])), "1 doc:3");
        if node > 0 {
            // A follower leaves its reads to the leader for a moment if the machine is too busy.
            wait_until("a follower answers", || {
                total(client, "*") == 100 && client.info("follower_reads") > 0
            });
        }
        client.expect_ok("READONLY");
        cluster.eventually(|| match total(client, "*") {
            100 => Ok(()),
            other => Err(format!("{other} documents")),
        });
    }
    drops_everywhere(&cluster);
}

#[test]
fn the_sharded_layout_answers_each_partition_once_while_a_node_joins() {
    let mut cluster =
        every_node_answers_like_a_standalone_server(Setup::new(4, Link::Loopback).sharded());
    let client = &mut cluster.client(0);
    client.expect_ok("MULTI");
    refuses(client, "FT.SEARCH idx *", "layout single");
    client.expect_ok("DISCARD");
    let script = "return redis.call('FT.SEARCH', 'idx', '*')";
    assert!(client.call(&["EVAL", script, "0"]).is_error(""));
    let new = cluster.add();
    (0..50).for_each(|_| assert_eq!(total(client, "*"), 100));
    cluster.wait_until_settled(5);
    assert_eq!(total(&mut cluster.client(new), "@tag:{even}"), 50);
    drops_everywhere(&cluster);
}

#[test]
fn a_query_waits_for_a_prepared_transaction() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    let (mut writer, mut debugger, mut reader) =
        (cluster.client(0), cluster.client(0), cluster.client(1));
    run(&mut writer, &[CREATE, "MULTI"]);
    (0..8).for_each(|it| run(&mut writer, &[&format!("HSET doc:{it} n {it}")]));
    debugger.expect_ok("DEBUG BREAKPOINT DECIDED");
    writer.send(b"EXEC\r\n").unwrap();
    cluster.wait_for_log(0, &["reached the breakpoint"]);
    refuses(&mut reader, "FT.SEARCH idx * TIMEOUT 50", "Timeout");
    reader.send(b"FT.SEARCH idx * LIMIT 0 0\r\n").unwrap();
    drop(debugger);
    assert_eq!(flat(&reader.read()), "8");
}

#[test]
fn a_server_keeps_its_indexes_when_others_join_it_and_when_all_restart() {
    let mut cluster = Cluster::start(Setup::new(1, Link::Loopback));
    cluster.client(0).expect_ok(CREATE);
    fill(&mut cluster.client(0), 10);
    (0..2).for_each(|_| _ = cluster.add());
    cluster.wait_until_settled(3);
    let has_all = |cluster: &Cluster| {
        cluster.eventually(|| match found(&mut cluster.client(2), "@n:[8 9]") {
            found if found == "2 doc:8 doc:9" => Ok(()),
            other => Err(other),
        });
    };
    has_all(&cluster);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.restart(node));
    has_all(&cluster);
}

#[test]
fn an_eventually_consistent_database_agrees_once_it_has_converged() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback));
    cluster.client(0).expect_ok(CREATE);
    fill(&mut cluster.client(0), 20);
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    run(
        &mut cluster.client(1),
        &["DEL doc:0", "HSET doc:1 tag even"],
    );
    run(&mut cluster.client(2), &["HSET doc:new n 3.5 tag even"]);
    for node in cluster.running() {
        cluster.eventually(
            || match found(&mut cluster.client(node), "@tag:{even} @n:[0 4]") {
                found if found == "4 doc:1 doc:2 doc:new doc:4" => Ok(()),
                other => Err(other),
            },
        );
    }
}
