//! Thousands of function libraries in a cluster.

use coterie_harness::{Cluster, Link, Reply, Setup};

/// Work that grew with the cube of this number would outlast every limit of the harness.
const LIBRARIES: i64 = 3_000;

fn code(number: i64) -> String {
    format!(
        "#!lua name=l{number}\nredis.register_function('f{number}', function() return {number} end)"
    )
}

#[test]
fn thousands_of_libraries_are_restored_reopened_and_flushed() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let codes = Vec::from_iter((1..LIBRARIES).map(code));
    let payload = coterie_rdb::functions::encode(codes.iter().map(String::as_bytes));
    let mut client = cluster.client(1);
    let restored = client.call(&[&b"FUNCTION"[..], b"RESTORE", &payload]);
    assert!(restored.is_ok(), "{restored}");
    let loaded = client.call(&["FUNCTION", "LOAD", &code(LIBRARIES)]);
    assert_eq!(loaded.text(), format!("l{LIBRARIES}"));

    cluster.kill(2);
    cluster.restart(2);
    for (node, number) in [(0, 1), (1, LIBRARIES / 2), (2, LIBRARIES)] {
        let reply = cluster.client(node).run(&format!("FCALL f{number} 0"));
        assert_eq!(reply, Reply::Integer(number));
    }
    client.expect_ok("FUNCTION FLUSH");
    for node in 0..3 {
        let reply = cluster.client(node).run("FCALL f1 0");
        assert!(reply.is_error("ERR Function not found"), "{reply}");
    }
}
