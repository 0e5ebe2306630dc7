//! Defragmentation: sparse pages are emptied for each kind of value, the data stays as it is, and the work ends.

use coterie_harness::{Connection, Options, Program, Server, wait_until};

const WASTE: &str = "allocator_frag_bytes";

/// Writes about 6 MB with the first Lua call, and removes seven eighths with the second. Both have a number `i` and a text `v`.
fn check(write: &str, remove: &str) -> (Server, Connection) {
    let mut options = Options::new(Program::Subject)
        .flag("partitions", "4")
        .flag("threads", "1")
        .flag("enable-debug-command", "yes")
        .flag("active-defrag-ignore-bytes", "1gb")
        .flag("active-defrag-max-scan-fields", "20");
    options.is_cold = false;
    let server = Server::start(options);
    let mut client = server.connect();
    for (call, condition) in [(write, "true"), (remove, "i % 8 > 0")] {
        let script = format!(
            "local v = string.rep('x', 1700) for i = ARGV[1] + 0, ARGV[1] + 99 do if {condition} then redis.call({call}) end end return 1"
        );
        for first in (0..3500).step_by(100) {
            let reply = client.call(&["EVAL", &script, "0", &first.to_string()]);
            assert_eq!(reply.integer(), Some(1), "{reply:?}");
        }
    }
    let state = |it: &mut Connection| {
        (
            it.run("DEBUG DIGEST").text(),
            it.info("used_memory_dataset"),
        )
    };
    let (before, waste) = (state(&mut client), client.info(WASTE));
    assert_eq!(client.info("active_defrag_hits"), 0);
    client.expect_ok("CONFIG SET active-defrag-ignore-bytes 500kb");
    wait_until("sparse pages are emptied", || {
        client.info(WASTE) + 3_000_000 < waste && client.info("active_defrag_key_hits") > 0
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
