//! Synonyms, dictionaries, suggestions, phonetic fields and profiles work through any node, and travel with the data.

use coterie_harness::{Cluster, Connection, Link, Protocol, Server, Setup, wait_until};

use super::{flat, options, refuses, run};
use crate::backup::tool::Backup;
use crate::regions::{self, follow, side};

const DEFINITIONS: &[&str] = &[
    "FT.CREATE idx PREFIX 1 doc: SCHEMA text TEXT name TEXT PHONETIC dm:en",
    "FT.SYNUPDATE idx money Refund repayment",
    "FT.SYNUPDATE idx odd SKIPINITIALSCAN skipinitialscan",
    "FT.DICTADD brands refine acme",
];
const KEYS: &[&str] = &[
    "HSET doc:a text refund name John",
    "HSET doc:b text 'refund policy'",
    "FT.SUGADD titles Refunds 2 PAYLOAD doc:a",
    "FT.SUGADD titles Returns 1",
];
/// Reads of all that, with their replies.
const READS: &[(&str, &str)] = &[
    (
        "FT.SEARCH idx repayment NOCONTENT SORTBY text",
        "2 doc:a doc:b",
    ),
    ("FT.SEARCH idx jon NOCONTENT", "1 doc:a"),
    (
        "FT.SYNDUMP idx",
        "refund money repayment money skipinitialscan odd",
    ),
    ("FT.DICTDUMP brands", "acme refine"),
    (
        "FT.SPELLCHECK idx 'refind policy' TERMS INCLUDE brands",
        "TERM refind 1 refund 0 refine",
    ),
    ("FT.SUGGET titles re MAX 1 WITHPAYLOADS", "Refunds doc:a"),
    ("FT.SUGLEN titles", "2"),
];

fn write(client: &mut Connection) {
    run(client, &[DEFINITIONS, KEYS].concat());
}

#[track_caller]
fn has_all(client: &mut Connection) {
    for (line, expected) in READS {
        assert_eq!(flat(&client.run(line)), *expected, "{line}");
    }
}

fn written() -> (Server, Connection) {
    let server = Server::start(options());
    let mut client = server.connect();
    write(&mut client);
    (server, client)
}

#[test]
fn all_survives_a_crash_in_the_log_and_in_a_checkpoint() {
    let (mut server, _client) = written();
    for _ in 0..2 {
        server.kill();
        server.restart();
        has_all(&mut server.connect());
        server.connect().expect_ok("SAVE");
    }
}

#[test]
fn synonyms_end_with_their_index_and_dictionaries_with_a_flush() {
    let (_server, mut client) = written();
    let client = &mut client;
    run(
        client,
        &[
            "FT.ALTER idx SCHEMA ADD more TAG",
            "SELECT 1",
            "FT.DICTADD brands other",
            "SELECT 0",
        ],
    );
    has_all(client);
    assert_eq!(flat(&client.run("FT.DICTADD brands acme new new")), "1");
    assert_eq!(flat(&client.run("FT.DICTDEL brands new absent")), "1");
    run(client, &["FT.DROPINDEX idx", DEFINITIONS[0]]);
    assert_eq!(flat(&client.run("FT.SYNDUMP idx")), "");
    assert_eq!(flat(&client.run("FT.SEARCH idx repayment")), "0");
    run(client, &["FT.DROPINDEX idx", "FLUSHDB"]);
    assert_eq!(flat(&client.run("FT.DICTDUMP brands")), "");
    refuses(client, "FT.SYNUPDATE idx money cash", "no such index");
    client.expect_ok("SELECT 1");
    assert_eq!(flat(&client.run("FT.DICTDUMP brands")), "other");
    let large = client.call(&["FT.DICTADD", "brands", &"x".repeat(1 << 20)]);
    assert!(large.text().contains("limited to 1 MiB"), "{large}");
}

#[test]
fn a_suggestion_keeps_its_payload_until_it_gets_another() {
    let (_server, mut client) = written();
    for (options, payload) in [
        (&[][..], "doc:a"),
        (&["INCR"], "doc:a"),
        (&["PAYLOAD", ""], "doc:a"),
        (&["PAYLOAD", "doc:b"], "doc:b"),
    ] {
        client.call(&[&["FT.SUGADD", "titles", "Refunds", "7"], options].concat());
        let found = flat(&client.run("FT.SUGGET titles ref WITHPAYLOADS"));
        assert_eq!(found, format!("Refunds {payload}"), "{options:?}");
    }
}

#[test]
fn trim_drops_the_suggestions_below_a_tenth_of_the_best() {
    let (_server, mut client) = written();
    let lines = [
        "FT.SUGADD s ab 100",
        "FT.SUGADD s ac 11",
        "FT.SUGADD s ad 9",
    ];
    run(&mut client, &lines);
    assert_eq!(flat(&client.run("FT.SUGGET s a OPTIMIZE")), "ab ac ad");
    assert_eq!(flat(&client.run("FT.SUGGET s a TRIM")), "ab ac");
}

#[test]
fn suggestions_and_changes_of_dictionaries_mix_in_a_transaction() {
    let (_server, mut client) = written();
    let lines = [
        "WATCH s",
        "MULTI",
        "FT.SUGADD s a 1",
        "FT.DICTADD d a",
        "FT.SUGADD s b 1",
    ];
    run(&mut client, &lines);
    assert_eq!(flat(&client.run("EXEC")), "1 1 2");
}

#[test]
fn every_node_answers_in_both_layouts_and_after_a_failover() {
    for layout in ["single", "sharded"] {
        let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", layout));
        write(&mut cluster.client(1));
        for node in cluster.running() {
            has_all(&mut cluster.client(node));
        }
        let profile = cluster
            .client(2)
            .run("FT.PROFILE idx SEARCH QUERY refund NOCONTENT SORTBY text");
        let [results, profile] = &profile.items()[..] else {
            panic!("{profile}");
        };
        assert_eq!(flat(results), "2 doc:a doc:b");
        let counts = profile.items()[1].items().into_iter().map(|shard| {
            let processors = shard.items().pop().unwrap();
            processors.items()[0]
                .items()
                .pop()
                .unwrap()
                .integer()
                .unwrap()
        });
        assert_eq!(counts.sum::<i64>(), 2, "{profile}");
        cluster.kill(0);
        let client = &mut cluster.client(1);
        wait_until("the others lead", || {
            READS.iter().all(|it| !client.run(it.0).is_error(""))
        });
        has_all(client);
    }
}

#[test]
fn a_profile_has_named_parts_in_resp3_and_refuses_what_it_cannot_measure() {
    let (server, mut client) = written();
    let reply =
        (server.connect_as(Protocol::Resp3)).run("FT.PROFILE idx AGGREGATE LIMITED QUERY re*");
    let text = flat(&reply);
    assert_eq!(reply.kind(), "map");
    for words in [
        "Profile Coordinator",
        "Shards Iterators profile",
        "Term refund",
        "Results attributes",
    ] {
        assert!(text.contains(words), "{text}");
    }
    for (line, words) in [
        ("FT.PROFILE idx AGGREGATE QUERY * WITHCURSOR", "WITHCURSOR"),
        ("FT.PROFILE idx INFO QUERY *", "SEARCH, AGGREGATE or HYBRID"),
        ("FT.PROFILE idx SEARCH LIMITED *", "QUERY"),
        (
            "FT.PROFILE idx SEARCH LIMITED QUERY",
            "Expected an argument",
        ),
        ("FT.PROFILE none SEARCH QUERY *", "no such index"),
    ] {
        refuses(&mut client, line, words);
    }
}

#[test]
fn a_restore_and_an_export_have_all() {
    let ((server, _client), backup) = (written(), Backup::new());
    backup.run("backup", server.port());
    has_all(&mut backup.restored("restore").connect());

    let (target, file) = (Server::start(options()), backup.path("dump.rdb"));
    for (action, port) in [("export", server.port()), ("import", target.port())] {
        let mut ctl = Cluster::ctl_command();
        let output = ctl
            .arg(action)
            .arg(&file)
            .args(["--address", &format!("127.0.0.1:{port}")])
            .output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    }
    has_all(&mut target.connect());
    let empty = Server::start(options());
    let mut piped = empty.connect();
    piped
        .send(&std::fs::read(backup.path("dump.rdb.indexes")).unwrap())
        .unwrap();
    (0..2 * DEFINITIONS.len()).for_each(|_| assert!(!piped.read().is_error("")));
}

#[test]
fn a_standby_has_all() {
    let (primary, standby) = (side(1), side(1));
    let (writer, reader) = (&mut regions::client(&primary), &mut standby.client(0));
    write(writer);
    follow(&standby, &primary);
    has_all(reader);
    run(writer, &["FT.DICTDEL brands refine"]);
    wait_until("the change arrives", || {
        flat(&reader.run("FT.DICTDUMP brands")) == "acme"
    });
    refuses(reader, "FT.DICTDEL brands acme", "READONLY");
}

#[test]
fn a_replica_gets_all_with_its_snapshot_and_then_the_changes() {
    let ((master, mut writer), replica) = (written(), Server::start(options()));
    let reader = &mut replica.connect();
    reader.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    let mut replicate = |lines: &[&str]| {
        run(&mut writer, lines);
        wait_until("the replica has all", || {
            flat(&writer.run("COTERIE.WAITREPLICAS 1 1000")) == "1"
        });
    };
    replicate(&[]);
    has_all(reader);
    // The replica creates the index anew.
    replicate(&["FT.ALTER idx SCHEMA ADD more TAG"]);
    has_all(reader);
    replicate(&[
        "FT.SYNUPDATE idx money cash",
        "FT.DICTDEL brands acme",
        "FT.SUGADD titles Returns 9 INCR",
        "FT.SUGDEL titles Refunds",
    ]);
    assert_eq!(flat(&reader.run("FT.SEARCH idx cash LIMIT 0 0")), "2");
    assert_eq!(flat(&reader.run("FT.DICTDUMP brands")), "refine");
    assert_eq!(
        flat(&reader.run("FT.SUGGET titles retu WITHSCORES")),
        "Returns 5"
    );
}
