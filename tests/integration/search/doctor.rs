//! `coterie-ctl doctor` reports on indexes.

use coterie_harness::{Cluster, Server};

use super::{fill, indexed, options, run, total};

/// Returns the severities and names of the findings on indexes.
fn findings(server: &Server) -> Vec<String> {
    let address = format!("127.0.0.1:{}", server.port());
    let output = Cluster::ctl_command()
        .args(["doctor", "--json", "--address", &address])
        .output();
    let report: serde_json::Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
    let findings = report["findings"].as_array().unwrap().iter();
    let named = findings.map(|it| format!("{} {}", it["severity"], it["check"]).replace('"', ""));
    named.filter(|it| it.contains(" index-")).collect()
}

#[test]
fn failures_a_large_index_and_a_paused_one_are_found() {
    let (server, mut client) = indexed(options());
    fill(&mut client, 3000);
    assert_eq!(total(&mut client, "*"), 3000);
    assert_eq!(findings(&server), [""; 0]);
    run(&mut client, &["HSET doc:0 n none"]);
    assert_eq!(total(&mut client, "*"), 2999);
    assert_eq!(findings(&server), ["note index-failures"]);
    client.expect_ok("CONFIG SET maxmemory 100kb");
    assert_eq!(findings(&server)[0], "warning index-memory");
    // The index starts over when its keyspaces come back.
    run(&mut client, &["SWAPDB 0 1", "SWAPDB 0 1"]);
    assert!(client.run("FT.SEARCH idx *").is_error("OOM"));
    assert_eq!(findings(&server)[0], "failure index-paused");
}
