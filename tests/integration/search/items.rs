//! Indexes of items, whose documents are the fields of hashes.

use coterie_harness::cold::reads;
use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::cold::tiered;
use super::{flat, found, info, options, run, total};
use crate::disk_tier::spill;

const CREATE: &str = "FT.CREATE idx ON ITEM PREFIX 1 cart SCHEMA $.n AS n NUMERIC";

/// Puts the items `0` and so on into a key, each with its number.
fn fill(client: &mut Connection, key: &str, count: usize) {
    let items = Vec::from_iter((0..count).map(|it| format!(r#"{it} '{{"n":{it}}}'"#)));
    run(client, &[&format!("HSET {key} {}", items.join(" "))]);
}

/// Makes random changes, and after each compares the index with the hashes. `@` and `&` are keys, `?` a field, and `#` a value.
fn follows_random_changes(client: &mut Connection, changes: usize, between: fn(&mut Connection)) {
    const CHANGES: &[&str] = &[
        "ITEM.PUT @ ? #",
        "ITEM.PUT @ ? # EX 1000",
        "ITEM.DEL @ ?",
        "ITEM.BATCH 2 @ & PUT ? # DEL 9",
        "HSET @ ? # 1 # 2 #",
        "HSET @ ? broken",
        "HDEL @ ? 1",
        "HPEXPIREAT @ 1 FIELDS 1 ?",
        "HGETDEL @ FIELDS 1 ?",
        "EXPIRE @ 1000",
        "PERSIST @",
        "DEL @",
        "SET @ text",
        "COPY large @ REPLACE",
        "COPY @ & REPLACE",
        "RENAME @ &",
    ];
    let (keys, mut random) = (
        ["cart{a}1", "cart{a}2", "cart{b}"],
        Xoshiro256PlusPlus::seed_from_u64(1),
    );
    fill(client, "large", 600);
    client.expect_ok(CREATE);
    for step in 0..changes {
        let change = CHANGES[random.random_range(0..CHANGES.len())]
            .replace('@', keys[random.random_range(0..3)])
            .replace('&', keys[random.random_range(0..3)])
            .replace('?', &random.random_range(0..5).to_string())
            .replace('#', &format!(r#"'{{"n":{step}}}'"#));
        // Some meet a missing key, or one of another type.
        client.run(&change);
        between(client);
        let rows = client.run("FT.AGGREGATE idx * LOAD 3 @__key @n $");
        let (mut indexed, mut stored) = (
            Vec::from_iter(rows.items()[1..].iter().map(flat)),
            Vec::new(),
        );
        for key in keys {
            for pair in client.run(&format!("HGETALL {key}")).items().chunks(2) {
                let (field, value) = (pair[0].text(), pair[1].text());
                let number = value.trim_matches(|it: char| !it.is_ascii_digit());
                stored.extend(
                    (value != "broken")
                        .then(|| format!("__key {key}/{field} n {number} $ {value}")),
                );
            }
        }
        indexed.sort();
        stored.sort();
        assert_eq!(indexed, stored, "after {change}");
        assert_eq!(total(client, "*"), stored.len() as i64, "after {change}");
    }
}

#[test]
fn every_change_of_items_is_found_at_once() {
    follows_random_changes(&mut Server::start(options()).connect(), 300, |_| ());
}

#[test]
fn so_it_is_with_cold_values() {
    follows_random_changes(&mut Server::start(tiered()).connect(), 100, |it| {
        _ = it.run("DEBUG SPILL")
    });
}

#[test]
fn so_it_is_in_an_eventually_consistent_database() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback));
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let client = &mut cluster.client(1);
    client.expect_ok("COTERIE.CONSISTENCY WRITE all");
    follows_random_changes(client, 100, |_| ());
}

#[test]
fn an_item_expires_with_its_field_or_its_key() {
    let server = Server::start(options());
    let client = &mut server.connect();
    fill(client, "cart", 3);
    run(
        client,
        &[
            CREATE,
            "DEBUG SET-ACTIVE-EXPIRE 0",
            "HPEXPIRE cart 1 FIELDS 1 0",
        ],
    );
    wait_until("the field expires", || {
        found(client, "*") == "2 cart/1 cart/2"
    });
    run(client, &["PEXPIRE cart 1"]);
    wait_until("the key expires", || total(client, "*") == 0);
}

#[test]
fn names_are_escaped_and_dd_deletes_only_the_indexed_items() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(
        client,
        &[
            CREATE,
            r#"HSET cart/a b% '{"n":1}'"#,
            r#"HSET cart a/b% '{"n":2}' note {"#,
        ],
    );
    assert_eq!(found(client, "*"), "2 cart%2Fa/b%25 cart/a%2Fb%25");
    let errors = info(client, "Index Errors");
    assert!(
        errors.contains("not JSON") && errors.contains("cart/note"),
        "{errors}"
    );
    run(client, &["FT.DROPINDEX idx DD"]);
    assert_eq!(flat(&client.run("KEYS *")), "cart");
    assert_eq!(flat(&client.run("HKEYS cart")), "note");
}

/// A broken item is counted each time that it is copied.
#[test]
fn a_write_copies_no_other_item() {
    let mut options = options();
    // A change of a hash that is on disk marks all of its items.
    options.is_cold = false;
    let server = Server::start(options);
    let client = &mut server.connect();
    fill(client, "cart", 1000);
    run(client, &["HSET cart note broken", CREATE]);
    assert_eq!(total(client, "*"), 1000);
    for change in [
        "ITEM.PUT cart 1 {}",
        "ITEM.PUT cart 2 {} EX 1000",
        "HSET cart 3 {} 4 {}",
        "HDEL cart 5",
        "EXPIRE cart 1000",
        "HPEXPIRE cart 1 FIELDS 1 6",
    ] {
        run(client, &[change]);
        assert_eq!(info(client, "hash_indexing_failures"), "1", "{change}");
    }
    wait_until("the field is removed", || {
        client.run("HLEN cart").integer() == Some(999)
    });
    assert_eq!(info(client, "hash_indexing_failures"), "1");
}

#[test]
fn a_query_reads_a_cold_hash_once_for_all_of_its_items() {
    let server = Server::start(tiered());
    let client = &mut server.connect();
    fill(client, "cart", 100);
    run(client, &[CREATE, "FT.SEARCH idx *"]);
    spill(client);
    let before = reads(client);
    assert_eq!(client.run("FT.SEARCH idx * LIMIT 0 100").items().len(), 201);
    assert_eq!(reads(client), before + 1);
}
