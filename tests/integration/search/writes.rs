//! A query finds each kind of change at once (Q1), and nothing that has expired (Q3).

use coterie_harness::{Server, wait_until};

use super::{CREATE, fill, flat, found, indexed, info, options, run, total};

#[test]
fn every_way_of_changing_a_hash_is_found_at_once() {
    let (_server, mut client) = indexed(options());
    for (change, expected) in [
        ("HSET doc:a n 1", "1 doc:a"),
        ("HSET other n 1", "1 doc:a"),
        ("HSETNX doc:b n 2", "2 doc:a doc:b"),
        ("HINCRBY doc:a n 5", "2 doc:b doc:a"),
        ("RENAME doc:a doc:c", "2 doc:b doc:c"),
        ("RENAME doc:b gone", "1 doc:c"),
        ("COPY other doc:d", "2 doc:d doc:c"),
        ("HSET doc:d tag t", "2 doc:d doc:c"),
        ("HDEL doc:d n", "1 doc:c"),
        ("HSET doc:d n 9", "2 doc:c doc:d"),
        ("MOVE doc:d 1", "1 doc:c"),
        ("SET doc:c text", "0"),
        ("RENAME gone doc:c", "1 doc:c"),
        ("UNLINK doc:c", "0"),
    ] {
        run(&mut client, &[change]);
        assert_eq!(found(&mut client, "@n:[0 100]"), expected, "{change}");
    }
}

#[test]
fn edits_of_json_documents_are_found_at_once() {
    let server = Server::start(options());
    let client = &mut server.connect();
    client.expect_ok("FT.CREATE idx ON JSON SCHEMA $.n AS n NUMERIC $.tags[*] AS tag TAG");
    run(
        client,
        &[r#"JSON.SET a $ '{"n":1,"tags":["x"]}'"#, "HSET b n 1"],
    );
    assert_eq!(found(client, "*"), "1 a");
    run(
        client,
        &["JSON.NUMINCRBY a $.n 4", r#"JSON.ARRAPPEND a $.tags '"y"'"#],
    );
    let reply = client.run("FT.SEARCH idx '@n:[5 5] @tag:{y}'");
    assert_eq!(flat(&reply), r#"1 a $ {"n":5,"tags":["x","y"]}"#);
    run(client, &["SET a text"]);
    assert_eq!(found(client, "*"), "0");
}

#[test]
fn a_pipeline_finds_its_earlier_writes_and_ties_keep_their_order() {
    let (_server, mut client) = indexed(options());
    let keys = Vec::from_iter((0..600).map(|number| format!("doc:{}", number * 7 % 600)));
    let mut commands = Vec::from_iter(keys.iter().map(|key| vec!["HSET", key, "tag", "t"]));
    commands.push(vec![
        "FT.SEARCH",
        "idx",
        "*",
        "NOCONTENT",
        "LIMIT",
        "0",
        "600",
    ]);
    let replies = client.pipeline(&commands);
    assert_eq!(flat(&replies[600]), format!("600 {}", keys.join(" ")));
}

#[test]
fn expired_keys_and_fields_are_not_found_even_before_they_are_removed() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 4);
    let changes = [
        "DEBUG SET-ACTIVE-EXPIRE 0",
        "EXPIRE doc:0 100",
        "HEXPIRE doc:1 100 FIELDS 1 tag",
        "HEXPIRE doc:2 100 FIELDS 3 n tag text",
        "EXPIRE doc:3 100",
    ];
    run(&mut client, &changes);
    assert_eq!(total(&mut client, "*"), 4);
    run(&mut client, &["PERSIST doc:3", "DEBUG CLOCK-OFFSET 200000"]);
    assert_eq!(found(&mut client, "*"), "2 doc:1 doc:3");
    assert_eq!(found(&mut client, "@tag:{odd}"), "1 doc:3");
    let reply = client.run("FT.SEARCH idx '@n:[1 1]'");
    assert_eq!(flat(&reply), "1 doc:1 n 1 text word1");
}

#[test]
fn a_new_or_altered_index_has_the_keys_that_were_there_before() {
    let server = Server::start(options());
    let client = &mut server.connect();
    fill(client, 3000);
    run(client, &["HSET doc:7 extra 1", CREATE]);
    assert_eq!(total(client, "@tag:{odd}"), 1500);
    client.expect_ok("FT.ALTER idx SCHEMA ADD extra NUMERIC");
    assert_eq!(found(client, "@extra:[1 1]"), "1 doc:7");
    assert_eq!(info(client, "num_docs"), "3000");
    assert_eq!(info(client, "indexing"), "0");
}

#[test]
fn an_index_stays_with_its_database_in_a_swap() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 100);
    run(
        &mut client,
        &["SELECT 1", "HSET doc:other n 1", "SELECT 0", "SWAPDB 0 1"],
    );
    assert_eq!(found(&mut client, "*"), "1 doc:other");
    run(&mut client, &["SWAPDB 0 1", "DEL doc:0"]);
    assert_eq!(total(&mut client, "*"), 99);
}

#[test]
fn a_document_that_can_not_be_indexed_is_counted_and_named() {
    let (_server, mut client) = indexed(options());
    run(&mut client, &["HSET doc:bad n word", "HSET doc:good n 1"]);
    assert_eq!(found(&mut client, "*"), "1 doc:good");
    assert_eq!(info(&mut client, "hash_indexing_failures"), "1");
    assert!(info(&mut client, "Index Errors").contains("doc:bad"));
}

#[test]
fn vectors_are_found_before_and_after_they_are_linked() {
    let server = Server::start(options());
    let client = &mut server.connect();
    client.expect_ok("FT.CREATE idx SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2");
    let blob = |x: f32| [x.to_le_bytes(), 0f32.to_le_bytes()].concat();
    for number in 0..300u16 {
        let key = format!("v{number}");
        client.call(&[b"HSET", key.as_bytes(), b"v", &blob(number.into())]);
        let words = "FT.SEARCH|idx|*=>[KNN 1 @v $q]|NOCONTENT|DIALECT|2|PARAMS|2|q";
        let mut words = Vec::from_iter(words.split('|').map(Vec::from));
        words.push(blob(f32::from(number) + 0.25));
        assert_eq!(flat(&client.call(&words)), format!("1 {key}"));
    }
}

#[test]
fn the_indexer_catches_up_without_a_query() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 1000);
    wait_until("all documents are indexed", || {
        client.info("search_total_num_docs_in_indexes") == 1000
    });
    assert!(client.info("search_used_memory_indexes") > 10_000);
    client.expect_ok("FT.DROPINDEX idx");
    assert_eq!(client.info("search_used_memory_indexes"), 0);
}

#[test]
fn a_hash_passes_the_filter_once_a_field_has_expired() {
    let (_server, mut client) = indexed(options());
    run(
        &mut client,
        &[
            "DEBUG SET-ACTIVE-EXPIRE 0",
            "FT.CREATE free FILTER !exists(@hold) SCHEMA n NUMERIC",
            "HSET seat n 1 hold me",
            "HEXPIRE seat 100 FIELDS 1 hold",
        ],
    );
    assert_eq!(flat(&client.run("FT.SEARCH free * NOCONTENT")), "0");
    client.expect_ok("DEBUG CLOCK-OFFSET 200000");
    assert_eq!(flat(&client.run("FT.SEARCH free * NOCONTENT")), "1 seat");
}
