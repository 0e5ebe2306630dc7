//! Timeouts, memory, and long commands beside an index (Q7).

use coterie_harness::{Connection, Server, wait_until};

use super::{CREATE, fill, flat, found, indexed, info, options, refuses, run, total};

#[test]
fn a_query_that_runs_out_of_time_fails_unless_partial_results_are_allowed() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 20_000);
    let query = "FT.AGGREGATE idx * LOAD 1 @text GROUPBY 1 @text REDUCE COUNT 0 TIMEOUT 1";
    refuses(&mut client, query, "Timeout");
    client.expect_ok("CONFIG SET search-on-timeout return");
    assert_eq!(flat(&client.run(query)), "0");
    assert_eq!(total(&mut client, "*"), 20_000);
}

#[test]
fn an_index_that_does_not_fit_says_so_and_is_built_once_it_does() {
    let mut server = Server::start(options());
    let client = &mut server.connect();
    fill(client, 2000);
    client.expect_ok(CREATE);
    server.kill();
    server.restart_with(|it| *it = it.clone().flag("maxmemory", "100kb"));
    let client = &mut server.connect();
    refuses(client, "FT.SEARCH idx *", "does not fit in 'maxmemory'");
    refuses(client, "FT.CREATE other SCHEMA n TAG", "OOM");
    assert_eq!(info(client, "indexing"), "1");
    client.expect_ok("CONFIG SET maxmemory 0");
    assert_eq!(total(client, "*"), 2000);
}

#[test]
fn evicted_keys_leave_the_index() {
    let (_server, mut client) = indexed(options().flag("maxmemory-policy", "allkeys-random"));
    fill(&mut client, 500);
    assert_eq!(total(&mut client, "*"), 500);
    client.expect_ok("CONFIG SET maxmemory 1");
    wait_until("all keys are evicted", || {
        client.run("DBSIZE").integer() == Some(0)
    });
    assert_eq!(total(&mut client, "*"), 0);
}

#[test]
fn writes_in_and_beside_a_long_command_are_found() {
    let (server, mut client) = indexed(options().flag("partitions", "1"));
    let fields = Vec::from_iter((0..9000).map(|it| format!("{it} 1"))).join(" ");
    let long = format!("HSET doc:long n 0 {fields}");
    server.during(&mut server.connect(), &long, |round| {
        run(&mut client, &[&format!("HSET doc:beside n {round}")]);
    });
    assert_eq!(found(&mut client, "*"), "2 doc:long doc:beside");
}

/// Writes `doc:0` and so on, each with a tag of this size.
fn fill_large(client: &mut Connection, count: usize, bytes: usize) {
    let write = |it| {
        [
            "HSET".into(),
            format!("doc:{it}"),
            "tag".into(),
            "x".repeat(bytes),
        ]
        .to_vec()
    };
    let replies = client.pipeline(&Vec::from_iter((0..count).map(write)));
    assert!(replies.iter().all(|it| it.integer().is_some()));
}

#[test]
fn cursors_take_only_a_part_of_the_memory() {
    let (_server, mut client) = indexed(options());
    fill_large(&mut client, 800, 5000);
    client.expect_ok("CONFIG SET max-working-memory 12mb");
    let open = "FT.AGGREGATE idx * LOAD 1 tag LIMIT 0 800 WITHCURSOR COUNT 1";
    let id = client.run(open).items()[1].text();
    refuses(&mut client, open, "cursors of this node");
    run(&mut client, &[&format!("FT.CURSOR DEL idx {id}"), open]);
}

#[test]
fn large_documents_are_all_indexed_but_not_all_loaded() {
    let (_server, mut client) = indexed(options());
    run(&mut client, &["MULTI"]);
    for number in 0..40 {
        client.call(&[
            "HSET",
            &format!("doc:{number}"),
            "tag",
            &"x".repeat(400_000),
        ]);
    }
    run(&mut client, &["EXEC", "CONFIG SET max-working-memory 4mb"]);
    assert_eq!(total(&mut client, "*"), 40);
    refuses(&mut client, "FT.AGGREGATE idx * LOAD *", "working memory");
}

#[test]
fn a_large_parameter_can_be_used_only_a_few_times() {
    let (_server, mut client) = indexed(options());
    let query = |uses| {
        format!(
            "FT.SEARCH idx @tag:{{{}}} PARAMS 2 p {} DIALECT 2",
            vec!["$p"; uses].join("|"),
            "x".repeat(50_000)
        )
    };
    run(&mut client, &[&query(10)]);
    refuses(&mut client, &query(100), "substituted parameters");
}

#[test]
fn a_long_command_on_other_keys_holds_up_no_query() {
    let (server, mut client) = indexed(options().flag("partitions", "1"));
    let fields = Vec::from_iter((0..9000).map(|it| format!("{it} 1"))).join(" ");
    server.during(
        &mut server.connect(),
        &format!("HSET other {fields}"),
        |round| {
            run(&mut client, &[&format!("HSET doc:1 n {round}")]);
            assert_eq!(
                flat(&client.run("FT.SEARCH idx *")),
                format!("1 doc:1 n {round}")
            );
        },
    );
}

#[test]
fn a_new_index_evicts_only_the_keys_that_it_has_no_room_for() {
    let server = Server::start(options().flag("maxmemory-policy", "allkeys-random"));
    let client = &mut server.connect();
    for number in 0..1000 {
        let words = Vec::from_iter((0..200).map(|it| format!("w{number}x{it}")));
        client.call(&["HSET", &format!("doc:{number}"), "text", &words.join(" ")]);
    }
    // The whole index would take twice as much, which is many times the size of the keys.
    let limit = client.info("used_memory") + (30 << 20);
    run(client, &[&format!("CONFIG SET maxmemory {limit}"), CREATE]);
    wait_until("it is built and fits", || {
        client.info("search_indexing") == 0
            && client.info("evicted_keys") > 0
            && client.info("search_used_memory_indexes") < 40 << 20
            && total(client, "*") < 700
    });
    let left = total(client, "*");
    assert!(left >= 100, "{left} documents are left");
    let lower = client.info("used_memory") - client.info("search_used_memory_indexes") / 4;
    let lower = lower.to_string();
    let mut pipeline = vec![vec!["SET", "other", "1"]; 200];
    pipeline[0] = vec!["CONFIG", "SET", "maxmemory", &lower];
    assert!(client.pipeline(&pipeline).iter().all(|it| it.is_ok()));
    assert!(total(client, "*") > 0);
}
