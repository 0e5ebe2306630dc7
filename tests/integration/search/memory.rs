//! The working memory of queries, by index, by label and by path.

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::{CREATE, fill, flat, indexed, options, refuses, run};

const DOCUMENTS: usize = 2000;
const LIMIT: &str = "CONFIG SET max-working-memory 1mb";

/// Returns an aggregation whose rows take several times the limit.
fn wide(steps: &str) -> String {
    let absent = String::from_iter((0..100).map(|it| format!("@a{it} ")));
    format!("FT.AGGREGATE idx * LOAD 101 @n {absent}{steps} TIMEOUT 0")
}

#[track_caller]
fn lacks_memory(client: &mut Connection, line: &str) {
    refuses(client, line, "bytes of working memory");
    wait_until("the memory is returned", || {
        client.info("working_memory_query") == 0
    });
}

fn holds_only_results(client: &mut Connection) {
    for (steps, expected) in [
        ("FILTER @n>10 LIMIT 0 0", "1989"),
        ("APPLY 0-@n AS m SORTBY 1 @m MAX 1", "2000 n 1999 m -1999"),
        ("GROUPBY 0 REDUCE COUNT_DISTINCT 1 @tag AS tags", "1 tags 2"),
    ] {
        assert_eq!(flat(&client.run(&wide(steps))), expected);
    }
    lacks_memory(client, &wide(""));
    lacks_memory(client, &wide("FILTER @n>=0 WITHCURSOR COUNT 10"));
    let mut cursor = client.run(&wide("WITHCURSOR COUNT 50"));
    for _ in 0..DOCUMENTS / 50 {
        assert_eq!(cursor.items()[0].items().len(), 1 + 50);
        cursor = client.run(&format!("FT.CURSOR READ idx {}", cursor.items()[1].text()));
    }
    assert_eq!(flat(&cursor), "0 0");
}

#[test]
fn an_aggregation_holds_only_its_result() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, DOCUMENTS);
    client.expect_ok(LIMIT);
    holds_only_results(&mut client);
}

#[test]
fn shards_hold_and_send_only_their_results() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"));
    let client = &mut cluster.client(1);
    client.expect_ok(CREATE);
    fill(client, DOCUMENTS);
    for node in cluster.running() {
        cluster.client(node).expect_ok(LIMIT);
    }
    holds_only_results(client);
}

#[test]
fn documents_are_loaded_without_a_list_of_them() {
    let (_server, mut client) = indexed(options());
    // Such a list would take two megabytes.
    fill(&mut client, 20_000);
    client.expect_ok(LIMIT);
    for query in ["*", "-word1"] {
        let facet =
            format!("FT.AGGREGATE idx {query} GROUPBY 1 @tag REDUCE COUNT 0 AS n TIMEOUT 0");
        let odd = if query == "*" { 10_000 } else { 9999 };
        assert_eq!(
            flat(&client.run(&facet)),
            format!("2 tag even n 10000 tag odd n {odd}")
        );
    }
}

#[test]
fn queries_that_fit_only_alone_take_turns() {
    let (server, mut client) = indexed(options());
    // So many groups are made on a thread of its own, and take over half of the limit.
    fill(&mut client, 10_000);
    client.expect_ok("CONFIG SET max-working-memory 3mb");
    std::thread::scope(|scope| {
        for mut client in [(); 4].map(|()| server.connect()) {
            scope.spawn(move || {
                run(
                    &mut client,
                    &["FT.AGGREGATE idx * GROUPBY 1 @text LIMIT 0 1 TIMEOUT 0"],
                )
            });
        }
    });
}

#[test]
fn ranges_and_paths_that_multiply_their_input_are_refused() {
    let server = Server::start(options());
    let client = &mut server.connect();
    let document = format!("[{}0]", "0,".repeat(999));
    client.expect_ok(&format!("JSON.SET j $ {document}"));
    run(
        client,
        &["TS.ADD s 0 1 LABELS a b", "TS.ADD s 200000 1", LIMIT],
    );
    let (long, union) = ("x".repeat(4000), "0,".repeat(299));
    run(client, &[&format!("JSON.SET nested $ [{document}]")]);
    for line in [
        "TS.RANGE s - + AGGREGATION sum 1 EMPTY",
        "TS.MRANGE - + AGGREGATION sum 1 EMPTY FILTER a=b",
        &format!("JSON.GET j INDENT {long}"),
        &format!("JSON.TYPE nested $[{union}0][*]"),
        &format!("JSON.SET j $[*] '\"{long}\"'"),
    ] {
        lacks_memory(client, line);
    }
    assert_eq!(client.run("JSON.GET j").text(), document);
}

#[test]
fn a_page_that_does_not_fit_stays_in_its_cursor() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 200);
    client.expect_ok(LIMIT);
    let query = format!("FT.AGGREGATE idx * LOAD 3 @n AS {}", "x".repeat(10_000));
    lacks_memory(&mut client, &query);
    lacks_memory(&mut client, &format!("{query} WITHCURSOR"));
    let id = client.run(&format!("{query} WITHCURSOR COUNT 1")).items()[1].text();
    let read = |count| format!("FT.CURSOR READ idx {id} COUNT {count}");
    refuses(&mut client, &read(1000), "working memory");
    assert_eq!(client.run(&read(5)).items()[0].items().len(), 1 + 5);
}
