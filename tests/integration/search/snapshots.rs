//! Slow queries beside writes and other queries (Q3).

use std::time::Duration;

use coterie_harness::{Connection, wait_until};

use super::{fill, flat, found, indexed, options, run};

const DOCUMENTS: usize = 3000;

/// Sends a query that lists all words first, and then compares each with this many that no document resembles.
fn send_slow(client: &mut Connection, comparisons: usize) {
    let absent = vec!["%%%zzzzzzzz%%%"; comparisons].join("|");
    let query = format!("word*|{absent}");
    let head = format!("*9\r\n$9\r\nFT.SEARCH\r\n$3\r\nidx\r\n${}\r\n", query.len());
    let rest = ["LIMIT", "0", "0", "TIMEOUT", "0", "VERBATIM"]
        .map(|it| format!("${}\r\n{it}\r\n", it.len()));
    let request = format!("{head}{query}\r\n{}", rest.concat());
    client.send(request.as_bytes()).expect("it is open");
}

#[test]
fn a_slow_query_holds_up_neither_queries_nor_transactions() {
    let (server, mut client) = indexed(options());
    fill(&mut client, DOCUMENTS);
    let mut slow = server.connect();
    send_slow(&mut slow, 90_000);
    wait_until("it has listed the words", || {
        client.info("working_memory_query") > 100_000
    });
    run(&mut client, &["HSET doc:1 text zebra"]);
    assert_eq!(found(&mut client, "zebra"), "1 doc:1");
    run(
        &mut client,
        &[
            "MULTI",
            "HSET doc:2 text zebra",
            "FT.SEARCH idx zebra NOCONTENT",
        ],
    );
    assert_eq!(flat(&client.run("EXEC")), "0 2 doc:1 doc:2");
    assert!(slow.read_within(Duration::from_millis(1)).is_none());
}

#[test]
fn a_query_whose_snapshot_does_not_fit_is_answered_all_the_same() {
    let (server, mut client) = indexed(options());
    fill(&mut client, DOCUMENTS);
    client.expect_ok("CONFIG SET max-working-memory 800kb");
    let (mut slow, mut writes) = (server.connect(), 0);
    wait_until("a snapshot is refused", || {
        send_slow(&mut slow, 300);
        let reply = loop {
            // Each page of the index gets a write, and each document keeps matching.
            for _ in 0..20 {
                writes += 1;
                let key = writes * 59 % DOCUMENTS;
                run(
                    &mut client,
                    &[&format!("HSET doc:{key} n -{writes} text word{key}x")],
                );
            }
            if let Some(reply) = slow.read_within(Duration::from_millis(1)) {
                break reply;
            }
        };
        assert_eq!(flat(&reply), DOCUMENTS.to_string());
        client.info("working_memory_refusals") > 0
    });
}
