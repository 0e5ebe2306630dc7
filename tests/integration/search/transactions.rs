//! Queries see whole transactions (Q3), none that is rolled back (Q2), and the earlier writes of their own (Q5).

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use super::{fill, flat, found, indexed, options, refuses, run, total};

#[test]
fn a_transaction_or_script_sees_its_own_writes() {
    let (_server, mut client) = indexed(options());
    let query = "FT.SEARCH idx * SORTBY n RETURN 1 n";
    run(
        &mut client,
        &["HSET doc:a n 1", "MULTI", "HSET doc:b n 2", query],
    );
    run(&mut client, &["DEL doc:a", query, "HSET doc:c n 3"]);
    let replies = flat(&client.run("EXEC"));
    assert_eq!(replies, "1 2 doc:a n 1 doc:b n 2 1 1 doc:b n 2 1");
    let script = "redis.call('HSET', 'doc:d', 'n', 4) return redis.call('FT.SEARCH', 'idx', '@n:[3 9]', 'NOCONTENT')";
    assert_eq!(flat(&client.call(&["EVAL", script, "0"])), "2 doc:c doc:d");
    assert_eq!(found(&mut client, "*"), "3 doc:b doc:c doc:d");
}

#[test]
fn a_transaction_sees_its_own_swap_and_flush_which_keeps_the_index() {
    let (_server, mut client) = indexed(options());
    let count = "FT.SEARCH idx * LIMIT 0 0";
    client.expect_ok("SELECT 1");
    fill(&mut client, 2000);
    run(
        &mut client,
        &["SELECT 0", "MULTI", "SWAPDB 0 1", count, "FLUSHDB", count],
    );
    assert_eq!(flat(&client.run("EXEC")), "OK 2000 OK 0");
    assert_eq!(total(&mut client, "*"), 0);
}

#[test]
fn the_writes_of_a_script_that_is_rolled_back_are_not_found() {
    let (_server, mut client) = indexed(options().flag("lua-time-limit", "100"));
    run(&mut client, &["HSET doc:a n 1"]);
    let script = "redis.call('DEL', 'doc:a') redis.call('HSET', 'doc:b', 'n', 2) \
                  redis.call('FT.SEARCH', 'idx', '*') while true do end";
    assert!(client.call(&["EVAL", script, "0"]).is_error(""));
    assert_eq!(found(&mut client, "*"), "1 doc:a");
}

#[test]
fn scripts_change_no_definition_and_open_no_cursor() {
    let (_server, mut client) = indexed(options());
    let script = |call: &str| format!("EVAL \"return redis.call({call})\" 0");
    refuses(
        &mut client,
        &script("'FT.DROPINDEX', 'idx'"),
        "not allowed from script",
    );
    let cursor = script("'FT.AGGREGATE', 'idx', '*', 'WITHCURSOR'");
    refuses(&mut client, &cursor, "WITHCURSOR is not allowed");
}

#[test]
fn concurrent_transactions_are_seen_whole_and_documents_fit_their_query() {
    let (server, mut client) = indexed(options());
    fill(&mut client, 40);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for pair in [0, 10, 20] {
            let (mut writer, is_over) = (server.connect(), &is_over);
            scope.spawn(move || {
                for round in (0..20_000).take_while(|_| !is_over.load(Relaxed)) {
                    let keys = [0, 1].map(|it| format!("doc:{}", pair + (round + it) % 2));
                    let mut commands = vec![vec!["MULTI"], vec!["HSET", &keys[0], "tag", "odd"]];
                    if round % 8 == 0 {
                        // This shows half of the transaction to the index.
                        commands.push(vec!["FT.SEARCH", "idx", "*", "LIMIT", "0", "0"]);
                    }
                    commands.extend([vec!["HSET", &keys[1], "tag", "even"], vec!["EXEC"]]);
                    writer.pipeline(&commands);
                }
            });
        }
        for _ in 0..300 {
            assert_eq!(total(&mut client, "@tag:{odd}"), 20);
            let reply = client.run("FT.SEARCH idx @tag:{odd} RETURN 1 tag LIMIT 0 40");
            let mut documents = reply.items().into_iter().skip(2).step_by(2);
            assert!(documents.all(|it| flat(&it) == "tag odd"), "{reply}");
        }
        is_over.store(true, Relaxed);
    });
}

#[test]
fn a_transaction_does_not_delete_the_documents_of_an_index() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 1);
    run(
        &mut client,
        &["MULTI", "FT.DROPINDEX idx DD", "HSET doc:new n 1"],
    );
    assert!(
        client.run("EXEC").items()[0]
            .text()
            .contains("before MULTI")
    );
    assert_eq!(found(&mut client, "*"), "2 doc:0 doc:new");
}
