//! Samples of the five sketches, and what they refuse.

use super::samples::Sample;
use crate::backup::tool::server;

/// Returns whether a creation fails if its key exists.
pub fn needs_missing_key(creation: &str) -> bool {
    [".RESERVE ", ".INITBYDIM ", ".CREATE "]
        .iter()
        .any(|it| creation.contains(it))
}

pub fn samples() -> [Sample; 5] {
    let sample = |name, creations: &[&str], edits: &'static [&str; 3]| Sample {
        name,
        creations: creations.iter().map(|it| (*it).to_owned()).collect(),
        edits,
        read: "DUMP @",
        events: &["create", "patch", "patch", "patch"],
    };
    [
        sample(
            "MBbloom--",
            &["BF.RESERVE @ 0.01 2", "BF.RESERVE @ 0.01 60000"],
            &[
                "BF.LOADCHUNK @ 9 abcdefgh",
                "BF.MADD @ a b c d e f g h",
                "BF.LOADCHUNK @ 9 12345678",
            ],
        ),
        sample(
            "MBbloomCF",
            &[
                "CF.RESERVE @ 128 BUCKETSIZE 64",
                "CF.RESERVE @ 100000 BUCKETSIZE 255",
            ],
            &["CF.INSERT @ ITEMS a b", "CF.DEL @ a", "CF.COMPACT @"],
        ),
        sample(
            "CMSk-TYPE",
            &["CMS.INITBYDIM @ 5 3", "CMS.INITBYDIM @ 4000 5"],
            &[
                "CMS.INCRBY @ a 1",
                "CMS.INCRBY @ b 300 c 2",
                "CMS.INCRBY @ a 70000",
            ],
        ),
        // With a decay of 1, nothing is left to chance.
        sample(
            "TopK-TYPE",
            &["TOPK.RESERVE @ 2 8 3 1", "TOPK.RESERVE @ 10 2000 5 1"],
            &[
                "TOPK.ADD @ a",
                "TOPK.ADD @ b longer",
                "TOPK.INCRBY @ longest 3",
            ],
        ),
        sample(
            "TDIS-TYPE",
            &["TDIGEST.CREATE @ COMPRESSION 1", "TDIGEST.CREATE @"],
            &[
                "TDIGEST.ADD @ 0.5",
                "TDIGEST.ADD @ 1 2 3 4 5 6 7 8",
                "TDIGEST.ADD @ -1 -2 -3 -4 -5 -6 -7 -8",
            ],
        ),
    ]
}

#[test]
fn the_bloom_filter_of_valkey_is_refused_by_name() {
    let restore = r#"RESTORE k 0 "\x07\x81\x6e\x5a\x28\x99\xf9\x6d\xac\x01\x00\x0b\x00\x80\xab\x5a\xd2\xf3\xa2\xd5\x77""#;
    let reply = server().connect().run(restore);
    assert!(reply.text().ends_with("(type bloomfltr)"), "{reply}");
}

#[test]
fn unwritten_pages_count_against_maxmemory() {
    let server = server();
    let client = &mut server.connect();
    client.expect_ok("CONFIG SET maxmemory 1gb");
    client.expect_ok("CMS.INITBYDIM first 150000000 1");
    assert!(
        client
            .run("CMS.INITBYDIM second 150000000 1")
            .is_error("OOM")
    );
    assert!(client.run("COPY first second").is_error("OOM"));
    client.run("DEL first");
    client.expect_ok("CMS.INITBYDIM second 150000000 1");
}

#[test]
fn earlier_commands_of_a_transaction_count_against_maxmemory() {
    let server = server();
    let client = &mut server.connect();
    client.expect_ok("CONFIG SET maxmemory 1gb");
    client.expect_ok("MULTI");
    client.run("CMS.INITBYDIM first 150000000 1");
    client.run("CMS.INITBYDIM second 150000000 1");
    client.run("DEL first");
    client.run("CMS.INITBYDIM third 150000000 1");
    let replies = client.run("EXEC").items();
    assert!(
        replies[0].is_ok() && replies[1].is_error("OOM") && replies[3].is_ok(),
        "{replies:?}"
    );
}

#[test]
fn concurrent_creations_share_maxmemory() {
    let server = server();
    server.connect().expect_ok("CONFIG SET maxmemory 4gb");
    let mut clients = Vec::from_iter((0..8).map(|_| server.connect()));
    for (key, client) in clients.iter_mut().enumerate() {
        let line = format!("CMS.INITBYDIM {key} 600000000 1\r\n");
        client.send(line.as_bytes()).unwrap();
    }
    let replies = clients.iter_mut().map(|it| it.read_raw().unwrap().0);
    assert_eq!(replies.filter(|it| it.is_error("OOM")).count(), 7);
    assert_eq!(server.connect().run("DBSIZE").integer(), Some(1));
}

#[test]
fn a_dump_needs_room_in_the_pool_but_not_below_maxmemory() {
    let server = server();
    let client = &mut server.connect();
    client.expect_ok("CMS.INITBYDIM k 100000 1");
    client.expect_ok("CONFIG SET maxmemory 1");
    assert!(!client.run("DUMP k").is_error(""));
    client.expect_ok("CONFIG SET max-working-memory 1mb");
    assert!(client.run("DUMP k").is_error("OOM This command needs"));
}
