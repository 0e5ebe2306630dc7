//! `coterie-ctl cluster status` and `CLUSTER INFO` report what clients experience; and a drain can be taken back.

use coterie_harness::{Cluster, Link, Setup};

/// Starts three nodes. Each one holds all partitions, and reads and writes need two of them.
fn three() -> Cluster {
    Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"))
}

/// Waits until `coterie-ctl cluster status` exits with this code. Returns its output.
fn status(cluster: &Cluster, through: usize, code: i32) -> String {
    let mut text = String::new();
    cluster.eventually(|| {
        let output = cluster.ctl(through, &["cluster", "status"]);
        text = String::from_utf8_lossy(&output.stdout).into_owned();
        match output.status.code() {
            Some(found) if found == code => Ok(()),
            found => Err(format!("exit code {found:?}, not {code}:\n{text}")),
        }
    });
    text
}

fn info(cluster: &Cluster, index: usize, field: &str) -> String {
    cluster.cluster_info(index, field).expect("it answers")
}

#[test]
fn the_status_tells_what_can_be_read_and_written() {
    let mut cluster = three();
    let well = status(&cluster, 0, 0);
    assert!(well.contains("\nstate       ok\n"), "{well}");
    assert!(cluster.client(0).run("SET k v").is_ok());

    cluster.kill(2);
    let impaired = status(&cluster, 0, 3);
    assert!(impaired.contains("\nstate       impaired\n"), "{impaired}");
    assert_eq!(cluster.client(0).run("GET k").text(), "v");
    assert_eq!(info(&cluster, 0, "cluster_state"), "ok");
    let field = "coterie_partitions_under_replicated";
    cluster.eventually(|| match info(&cluster, 0, field).as_str() {
        "16" => Ok(()),
        few => Err(format!("{field}:{few}")),
    });

    // One node comes back alone, and has heard nothing of the others yet.
    cluster.kill(0);
    cluster.kill(1);
    cluster.restart(1);
    let failing = status(&cluster, 1, 2);
    assert!(failing.contains("16 of 16 partitions fail"), "{failing}");
    assert!(failing.contains("no quorum"), "{failing}");
    assert!(cluster.client(1).run("GET k").is_error("CLUSTERDOWN"));
    assert_eq!(info(&cluster, 1, "cluster_state"), "fail");
    assert_eq!(info(&cluster, 1, "cluster_slots_fail"), "16384");
    let partitions = cluster.operate(1, &["cluster", "partitions"]);
    assert!(
        partitions.contains("can't be read or written"),
        "{partitions}"
    );

    cluster.restart(0);
    cluster.restart(2);
    status(&cluster, 1, 0);
    assert_eq!(cluster.client(1).run("GET k").text(), "v");
}

#[test]
fn a_drain_can_be_taken_back_until_it_is_finished() {
    let cluster = three();
    let id = cluster.node_id(2);
    let resume = ["node", "resume", id.as_str()];
    let refused = cluster.ctl(0, &resume);
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert_eq!(refused.status.code(), Some(1));
    assert!(text.contains("not being drained or replaced"), "{text}");

    let mut client = cluster.client(0);
    // In one write, so that the drain can't finish during a pause of this client.
    let steps = ["DRAIN", "RESUME"].map(|step| vec!["COTERIE.NODE", step, id.as_str()]);
    for reply in client.pipeline(&steps) {
        assert!(reply.integer().is_some(), "{reply}");
    }
    cluster.wait_until_settled(3);
    let holds_all = || {
        let nodes = cluster.operate(0, &["cluster", "nodes"]);
        let line = nodes.lines().find(|line| line.starts_with(&id[..8]));
        let words: Vec<&str> = line.unwrap_or_default().split_whitespace().collect();
        match words[..] {
            [.., "normal", "up", _, "16"] | [.., "normal", "up", _, "16", "leader"] => Ok(()),
            _ => Err(format!("it should hold all partitions again:\n{nodes}")),
        }
    };
    cluster.eventually(holds_all);

    cluster.operate(0, &["node", "drain", &id]);
    let refused = cluster.ctl(0, &resume);
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert_eq!(refused.status.code(), Some(1));
    assert!(text.contains("is finished"), "{text}");
}
