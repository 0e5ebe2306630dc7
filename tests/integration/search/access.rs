//! A user's key patterns must cover all prefixes of an index.

use coterie_harness::{Connection, Server};

use super::{fill, flat, found, indexed, options, refuses, run};

fn log_in(server: &Server, rules: &str) -> Connection {
    let mut client = server.connect();
    client.expect_ok(&format!("ACL SETUSER user reset on nopass {rules}"));
    client.expect_ok("AUTH user any");
    client
}

#[test]
fn patterns_must_cover_every_key_that_an_index_may_have() {
    let (server, mut admin) = indexed(options());
    fill(&mut admin, 1);
    for rules in ["~doc:*", "%R~d*", "~[cd]oc:*", "~*", "(~doc:* +ft.search)"] {
        let client = &mut log_in(&server, &format!("+@search {rules}"));
        assert_eq!(found(client, "*"), "1 doc:0", "{rules}");
    }
    for rules in ["", "~doc:", "~doc:1*", "~doc?", "%W~doc:*", "(~doc:* +get)"] {
        let client = &mut log_in(&server, &format!("+@search +eval {rules}"));
        for line in [
            "FT.SEARCH idx *",
            "FT.AGGREGATE idx *",
            "FT.INFO idx",
            "FT.TAGVALS idx tag",
            "FT.EXPLAIN idx *",
            "FT.CURSOR READ idx 1",
            "FT.ALTER idx SCHEMA ADD m TAG",
            "FT.ALIASADD other idx",
            "FT.DROPINDEX idx",
            "FT.CREATE new PREFIX 1 doc: SCHEMA m TAG",
            "EVAL \"return redis.call('FT.SEARCH', 'idx', '*')\" 0",
        ] {
            refuses(client, line, "NOPERM");
        }
        assert_eq!(flat(&client.run("FT._LIST")), "", "{rules}");
    }
    assert!(flat(&admin.run("ACL LOG")).contains("FT.SEARCH"));
}

#[test]
fn deleting_the_documents_needs_the_permission_to_write_them() {
    let (server, mut admin) = indexed(options());
    fill(&mut admin, 2);
    refuses(
        &mut log_in(&server, "+@search %R~doc:*"),
        "FT.DROPINDEX idx DD",
        "NOPERM",
    );
    refuses(
        &mut log_in(&server, "+@all -@search ~*"),
        "FT.SEARCH idx *",
        "NOPERM",
    );
    assert_eq!(found(&mut admin, "*"), "2 doc:0 doc:1");
    run(
        &mut log_in(&server, "+@search ~doc:*"),
        &["FT.DROPINDEX idx DD"],
    );
    assert_eq!(admin.run("DBSIZE").integer(), Some(0));
}

#[test]
fn a_reader_of_all_keys_sees_an_index_without_a_prefix() {
    let server = Server::start(options());
    server.connect().expect_ok("FT.CREATE all SCHEMA a TAG");
    assert_eq!(
        flat(&log_in(&server, "+@search %R~*").run("FT._LIST")),
        "all"
    );
}
