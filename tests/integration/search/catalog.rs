//! The commands that manage indexes, aliases, cursors and settings, on one server.

use coterie_harness::Protocol;

use super::{CREATE, fill, flat, found, indexed, options, refuses, run, total};

#[test]
fn definitions_and_aliases_survive_a_crash_and_the_contents_are_rebuilt() {
    let (mut server, mut client) = indexed(options());
    fill(&mut client, 500);
    run(&mut client, &["FT.ALIASADD other idx", "SAVE", "DEL doc:1"]);
    run(
        &mut client,
        &["FT.CREATE gone SCHEMA n TAG", "FT.DROPINDEX gone"],
    );
    server.kill();
    server.restart();
    let client = &mut server.connect();
    assert_eq!(flat(&client.run("FT._LIST")), "idx");
    assert_eq!(total(client, "@tag:{odd}"), 249);
    assert_eq!(
        flat(&client.run("FT.SEARCH other word7 NOCONTENT")),
        "1 doc:7"
    );
}

#[test]
fn a_damaged_catalog_stops_the_start_and_says_what_to_do() {
    let (mut server, _client) = indexed(options());
    server.kill();
    let path = server.dir().join("indexes");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[20] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let error = server.try_restart_with(|_| ()).unwrap_err();
    assert!(error.contains("create the indexes again"), "{error}");
}

#[test]
fn a_flush_drops_the_indexes_of_its_databases() {
    let (mut server, mut client) = indexed(options());
    run(&mut client, &["FT.ALIASADD other idx", "SELECT 1", CREATE]);
    run(&mut client, &["HSET doc:a n 1", "SELECT 0", "FLUSHDB"]);
    let missing = "ERR Index not found: idx: no such index";
    refuses(&mut client, "FT.SEARCH idx *", missing);
    refuses(&mut client, "FT.ALIASDEL other", "Alias does not exist");
    client.expect_ok("SELECT 1");
    refuses(&mut client, "FLUSHALL now", "syntax");
    assert_eq!(found(&mut client, "*"), "1 doc:a");
    client.expect_ok("FLUSHALL");
    server.kill();
    server.restart();
    let client = &mut server.connect();
    client.expect_ok("SELECT 1");
    assert_eq!(flat(&client.run("FT._LIST")), "");
}

#[test]
fn only_dd_deletes_documents_and_only_those_of_the_index() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 1500);
    run(
        &mut client,
        &["HSET other n 1", "SET doc:text 1", "FT.DROPINDEX idx"],
    );
    assert_eq!(client.run("DBSIZE").integer(), Some(1502));
    run(&mut client, &[CREATE, "FT.DROPINDEX idx DD"]);
    assert_eq!(flat(&client.run("KEYS *").sorted()), "doc:text other");
    refuses(&mut client, "FT.DROPINDEX idx DD", "no such index");
    client.expect_ok("FT._DROPINDEXIFX idx DD");
}

#[test]
fn names_are_unique_and_an_alias_ends_with_its_index() {
    let (_server, mut client) = indexed(options());
    let client = &mut client;
    assert_eq!(client.run(CREATE).text(), "-Index already exists");
    run(
        client,
        &[
            "FT.CREATE two SCHEMA m TAG",
            "FT.ALIASADD now idx",
            "HSET x m 1",
        ],
    );
    refuses(client, "FT.ALIASADD now two", "Alias already exists");
    refuses(client, "FT.ALIASADD two idx", "conflicts");
    refuses(client, "FT.ALIASADD new absent", "no such index");
    refuses(client, "FT.CREATE now SCHEMA m TAG", "Index already exists");
    client.expect_ok("FT.ALIASUPDATE now two");
    assert_eq!(flat(&client.run("FT.TAGVALS now m")), "1");
    client.expect_ok("FT.DROPINDEX now");
    assert_eq!(flat(&client.run("FT._LIST")), "idx");
    client.expect_ok("FT.ALIASADD now idx");
}

#[test]
fn a_cursor_returns_each_row_once() {
    let (_server, mut client) = indexed(options());
    fill(&mut client, 25);
    let open = "FT.AGGREGATE idx * SORTBY 1 @n MAX 100 WITHCURSOR COUNT 10";
    let (mut page, mut rows) = (client.run(open).items(), Vec::new());
    run(&mut client, &["DEL doc:20"]);
    loop {
        rows.extend(page[0].items().iter().skip(1).map(flat));
        match page[1].integer().unwrap() {
            0 => break,
            id => page = client.run(&format!("FT.CURSOR READ idx {id}")).items(),
        }
    }
    assert_eq!(rows, Vec::from_iter((0..25).map(|it| format!("n {it}"))));

    // node-redis expects the cursor to outlast a full page.
    let id = client
        .run("FT.AGGREGATE idx word7 WITHCURSOR COUNT 1")
        .items()[1]
        .text();
    assert_eq!(
        flat(&client.run(&format!("FT.CURSOR READ idx {id}"))),
        "0 0"
    );

    let id = client.run(open).items()[1].text();
    client.expect_ok(&format!("FT.CURSOR DEL idx {id}"));
    refuses(
        &mut client,
        &format!("FT.CURSOR READ idx {id}"),
        "Cursor not found",
    );
    let id = client.run(open).items()[1].text();
    client.expect_ok("DEBUG CLOCK-OFFSET 400000");
    refuses(
        &mut client,
        &format!("FT.CURSOR READ idx {id}"),
        "Cursor not found",
    );
    (0..128).for_each(|_| run(&mut client, &[open]));
    refuses(&mut client, open, "INDEX_CURSOR_LIMIT");
}

#[test]
fn clients_see_the_module_its_settings_and_what_it_lacks() {
    let (server, mut client) = indexed(options());
    assert!(flat(&client.run("MODULE LIST")).contains("name search ver 80800"));
    assert!(
        client
            .run("INFO modules")
            .text()
            .contains("module:name=search,ver=80800")
    );
    client.expect_ok("FT.CONFIG SET timeout 500");
    assert_eq!(
        flat(&client.run("CONFIG GET search-timeout")),
        "search-timeout 500"
    );
    let reply = server
        .connect_as(Protocol::Resp3)
        .run("FT.CONFIG GET time*");
    assert_eq!((reply.kind(), flat(&reply)), ("map", "TIMEOUT 500".into()));
    refuses(&mut client, "FT.CONFIG SET GCSCANSIZE 1", "Invalid option");
    refuses(
        &mut client,
        "FT.CREATE shapes SCHEMA area GEOSHAPE",
        "GEOSHAPE is not supported",
    );
}
