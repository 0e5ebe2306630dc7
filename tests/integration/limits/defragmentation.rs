//! Defragmentation: sparse pages are emptied for each kind of value, the data stays as it is, and the work ends.

use coterie_harness::{Connection, Options, Program, Server, wait_until};

const WASTE: &str = "allocator_frag_bytes";

fn check(write: &str, remove: &str) -> (Server, Connection) {
    check_with("PING", &[write], remove, "PING")
}

/// Writes at least 6 MB with some Lua calls, and removes seven eighths with another. All have a number `i` and a text `v`.
/// The query must wait for all background work on the data, and keep its reply.
fn check_with(setup: &str, writes: &[&str], remove: &str, query: &str) -> (Server, Connection) {
    let mut options = Options::new(Program::Subject)
        .flag("partitions", "4")
        .flag("threads", "1")
        .flag("enable-debug-command", "yes")
        .flag("active-defrag-ignore-bytes", "1gb")
        .flag("active-defrag-max-scan-fields", "20");
    options.is_cold = false;
    let server = Server::start(options);
    let mut client = server.connect();
    assert!(!client.run(setup).is_error(""));
    let empty = client.info(WASTE);
    for (calls, condition) in [(writes, "true"), (&[remove][..], "i % 8 > 0")] {
        let calls = String::from_iter(calls.iter().map(|it| format!("redis.call({it}) ")));
        let script = format!(
            "local v = string.rep('A', 1700) for i = ARGV[1] + 0, ARGV[1] + 99 do if {condition} then {calls}end end return 1"
        );
        for first in (0..3500).step_by(100) {
            let reply = client.call(&["EVAL", &script, "0", &first.to_string()]);
            assert_eq!(reply.integer(), Some(1), "{reply:?}");
        }
        assert!(!client.run(query).is_error(""));
    }
    let state = |it: &mut Connection| {
        (
            it.run(query),
            it.run("DEBUG DIGEST").text(),
            it.info("used_memory_dataset"),
        )
    };
    let (before, waste) = (state(&mut client), client.info(WASTE));
    assert_eq!(client.info("active_defrag_hits"), 0);
    client.expect_ok("CONFIG SET active-defrag-ignore-bytes 500kb");
    wait_until("sparse pages are emptied", || {
        let left = client.info(WASTE);
        left + 3_000_000 < waste
            && left < empty + 3_000_000
            && client.info("active_defrag_key_hits") > 0
    });
    assert_eq!(state(&mut client), before);
    (server, client)
}

#[test]
fn strings_move_until_nothing_is_gained() {
    let (_server, mut client) = check("'SET', i, v, 'EX', 9999", "'DEL', i");
    client.expect_ok("CONFIG SET active-defrag-ignore-bytes 200kb active-defrag-threshold-lower 0");
    let (mut visits, mut since) = (0, 0);
    wait_until("several ticks begin no pass", || {
        let [seen, now] = ["active_defrag_misses", "uptime_in_seconds"].map(|it| client.info(it));
        if seen != visits {
            (visits, since) = (seen, now);
        }
        now >= since + 3
    });
    assert!(client.info(WASTE) > 200 << 10);
    client.expect_ok("CONFIG SET activedefrag no");
    wait_until("it has ended", || client.info("active_defrag_running") == 0);
    client.expect_ok("CONFIG RESETSTAT");
    assert_eq!(client.info("active_defrag_hits"), 0);
}

#[test]
fn packed_collections_move() {
    check("'HSET', i, 'field', v", "'DEL', i");
}

#[test]
fn the_fields_of_a_large_hash_move() {
    check("'HSET', 'key', i, v", "'HDEL', 'key', i");
}

#[test]
fn the_members_of_a_large_sorted_set_move() {
    check("'ZADD', 'key', i, v .. i", "'ZREM', 'key', v .. i");
}

#[test]
fn the_blocks_of_streams_move() {
    check("'XADD', i, '*', 'field', v", "'DEL', i");
}

#[test]
fn documents_move() {
    check("'JSON.SET', i, '$', cjson.encode({v})", "'DEL', i");
}

#[test]
fn time_series_move() {
    check("'TS.ADD', i, 1, 1, 'LABELS', 'name', v", "'DEL', i");
}

#[test]
fn the_pages_of_large_sketches_move() {
    check(
        "'BF.INSERT', i % 32, 'CAPACITY', 2000000, 'ERROR', 0.25, 'ITEMS', i",
        "'DEL', i % 32",
    );
}

#[test]
fn consumer_groups_move() {
    let writes = [
        "'XADD', i, '*', 'field', i",
        "'XGROUP', 'CREATE', i, 'group', 0",
        "'XREADGROUP', 'GROUP', 'group', 'consumer', 'STREAMS', i, '>'",
    ];
    check_with("PING", &writes, "'DEL', i", "XPENDING 3000 group");
}

#[test]
fn the_points_of_a_vector_set_move_and_keep_their_links() {
    let write = "'VADD', 'key', 'FP32', struct.pack('f', i % 59) .. v, i, 'NOQUANT', 'M', 4, 'EF', 2, 'SETATTR', cjson.encode({n = i})";
    let (_server, mut client) = check_with("PING", &[write], "'VREM', 'key', i", "VLINKS key 3000");
    // The graph finds the node of a point by its address.
    for name in (0..3500).step_by(80) {
        assert!(!client.run(&format!("VLINKS key {name}")).items().is_empty());
        assert_eq!(client.run(&format!("VREM key {name}")).integer(), Some(1));
    }
}

#[test]
fn the_terms_and_vectors_of_an_index_move() {
    let (_server, mut client) = check_with(
        "FT.CREATE index SCHEMA tag TAG CASESENSITIVE n NUMERIC vector VECTOR FLAT 6 TYPE FLOAT32 DIM 425 DISTANCE_METRIC L2",
        &["'HSET', i, 'tag', i .. v, 'n', i, 'vector', v"],
        "'DEL', i",
        "FT.SEARCH index @tag:{30*} NOCONTENT SORTBY n",
    );
    let found = client.call(&["FT.SEARCH", "index", "@n:[0 3499]", "LIMIT", "0", "0"]);
    assert_eq!(found.items()[0].integer(), Some(438));
}
