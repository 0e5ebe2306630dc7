//! Spilling changes no result (Q10).

use coterie_harness::cold::{self, assert_never_blocked, reads};
use coterie_harness::{Options, Server};

use super::{CREATE, fill, flat, found, indexed, options, refuses, run, total};
use crate::disk_tier::{damage, noise, spill};

pub fn tiered() -> Options {
    (cold::FLAGS.into_iter()).fold(options(), |options, (name, value)| {
        options.flag(name, value)
    })
}

#[test]
fn cold_values_are_indexed_and_returned_but_not_read_for_matching() {
    let mut server = Server::start(tiered());
    let client = &mut server.connect();
    fill(client, 300);
    spill(client);
    client.expect_ok(CREATE);
    assert_eq!(total(client, "@tag:{odd}"), 150);
    spill(client);
    let before = reads(client);
    assert_eq!(found(client, "@n:[7 8]"), "2 doc:7 doc:8");
    assert_eq!(reads(client), before);
    run(client, &["HSET doc:8 text warm"]);
    let query = "FT.SEARCH idx '@n:[7 9]' SORTBY n RETURN 1 text";
    let expected = "3 doc:7 text word7 doc:8 text warm doc:9 text word9";
    assert_eq!(flat(&client.run(query)), expected);
    let all = "FT.AGGREGATE idx * LOAD 1 @text GROUPBY 0 REDUCE COUNT_DISTINCT 1 @text AS words";
    assert_eq!(flat(&client.run(all)), "1 words 300");
    assert_never_blocked(client);
    spill(client);
    client.expect_ok("SAVE");
    server.kill();
    server.restart();
    assert_eq!(flat(&server.connect().run(query)), expected);
}

#[test]
fn a_damaged_value_is_an_error_until_its_key_is_replaced() {
    let (server, mut client) = indexed(tiered());
    let (client, value) = (&mut client, noise(1, 2000));
    fill(client, 3);
    client.call(&[b"HSET", &b"doc:1"[..], b"blob", &value]);
    assert_eq!(total(client, "*"), 3);
    spill(client);
    damage(&server.dir(), &value[..32]);
    refuses(
        client,
        "FT.SEARCH idx *",
        "DAMAGED The value of key 'doc:1'",
    );
    client.expect_ok("FT.ALTER idx SCHEMA ADD more TAG");
    refuses(client, "FT.SEARCH idx -@more:{x} LIMIT 0 0", "doc:1");
    run(client, &["DEL doc:1"]);
    assert_eq!(found(client, "*"), "2 doc:0 doc:2");
}
