//! Timeouts, memory, and long commands beside an index (Q7).

use coterie_harness::{Server, wait_until};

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
