//! Runs all scripts through a follower in the single layout, which must answer like one Redis.

use coterie_harness::scripts::{Script, compare_all};
use coterie_harness::{Options, Protocol, Reply, Server};

/// Each script needs a new cluster, so only the protocol with more types of replies is used.
#[test]
fn all_scripts_agree() {
    let run = |script: &Script| {
        let follower = Options::subject_like(script.reference).follower();
        script.differences_from_recording(follower, Protocol::Resp3)
    };
    compare_all(&Script::all(), run);
}

/// Covers the steps that scripts mark `~direct`.
#[test]
fn a_follower_differs_from_one_redis_as_documented() {
    let server = Server::follower();
    let mut client = server.connect();
    // A follower can reply to a write before the leader has its acknowledgement, and a transaction does not wait for that.
    client.expect_ok("SET k v");
    assert_eq!(client.run("WAIT 1 0"), Reply::Integer(1));
    for line in ["MULTI", "WAIT 0 0", "WAIT 1 0", "WAIT x 0"] {
        client.run(line);
    }
    let waits = client.run("EXEC").items();
    assert_eq!(waits[..2], [Reply::Integer(1), Reply::Integer(1)]);
    assert!(waits[2].is_error("ERR value is not an integer"));
    assert!(
        client
            .run("INFO cluster")
            .text()
            .contains("cluster_known_nodes:2")
    );
    assert!(
        client
            .run("INFO cluster")
            .text()
            .contains("cluster_enabled:0")
    );

    let by_hash = "!7692c3ad3540bb803c020b3aee66cd8887123234ea0c6e7143c0add73ff431ed";
    for rules in [">one >two", "<two", "<two", by_hash, by_hash] {
        client.expect_ok(&format!("ACL SETUSER alice {rules}"));
    }
    assert!(client.run("ACL SETUSER alice <two").is_error("ERR"));
    for line in [
        "CONFIG SET requirepass foo",
        "AUTH foo",
        "ACL SETUSER default >bar",
        "AUTH bar",
        "CONFIG SET requirepass foo",
    ] {
        client.expect_ok(line);
    }
    assert!(client.run("AUTH bar").is_error("WRONGPASS"));
}
