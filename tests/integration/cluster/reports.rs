//! `coterie-ctl` for programs, and its reports on keys and clients.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use coterie_harness::{Cluster, Link, Setup};
use serde_json::{Value, json};

/// A name that would clear a terminal, break a line and turn the text, and is no UTF-8; and how it is printed.
const HOSTILE: &[u8] = b"a\x1b[2J\n\"\\\xff\xe2\x80\xae\xc3\xa9";
const ESCAPED: &str = r#"a\x1b[2J\x0a\"\\\xff\xe2\x80\xaeé"#;

/// Runs a command with `--json`. Returns its exit code and its report.
pub fn report(cluster: &Cluster, through: usize, line: &str) -> (i32, Value) {
    let words: Vec<&str> = line.split(' ').chain(["--json"]).collect();
    let output = cluster.ctl(through, &words);
    let report = serde_json::from_slice(&output.stdout);
    let report = report.unwrap_or_else(|error| panic!("{line}: {error}: {output:?}"));
    (output.status.code().expect("an exit code"), report)
}

/// Runs a command that must succeed. Returns its report.
fn report_of(cluster: &Cluster, line: &str) -> Value {
    let (code, report) = report(cluster, 0, line);
    assert_eq!(code, 0, "{line}: {report}");
    report
}

/// Waits until a command ends with this exit code. Returns its report.
fn report_with(cluster: &Cluster, code: i32, line: &str) -> Value {
    let mut last = Value::Null;
    cluster.eventually(|| {
        let found;
        (found, last) = report(cluster, 0, line);
        (found == code).then_some(()).ok_or(last.to_string())
    });
    last
}

/// Returns one field of each element of a list.
pub fn column(list: &Value, name: &str) -> Vec<Value> {
    let rows = list.as_array().expect("a list").iter();
    rows.map(|row| row[name].clone()).collect()
}

/// Writes a key through the first node that takes it.
fn write(cluster: &Cluster, database: &str, words: &[&[u8]]) {
    for node in cluster.running() {
        let mut client = cluster.client(node);
        assert!(client.call(&["SELECT", database]).is_ok());
        let reply = client.call(words);
        if !reply.is_error("") {
            return;
        }
        assert!(reply.is_error("MOVED"), "{reply}");
    }
    panic!("every node redirects");
}

#[test]
fn programs_get_the_status_the_nodes_and_the_partitions() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
    let mut ids = [0, 1, 2].map(|node| cluster.node_id(node));
    let last = ids[2].clone();
    ids.sort();
    let status = report_with(&cluster, 0, "cluster status");
    assert_eq!(status["state"], "ok");
    assert_eq!(column(&status["nodes"], "unwritable"), [0, 0, 0]);
    let nodes = report_with(&cluster, 0, "cluster nodes");
    assert_eq!(column(&nodes["nodes"], "id"), ids);
    assert_eq!(column(&nodes["nodes"], "holds"), [16; 3]);
    let partitions = &report_with(&cluster, 0, "cluster partitions")["partitions"];
    assert_eq!(column(partitions, "move"), vec![Value::Null; 16]);
    assert_eq!(partitions[15]["last_slot"], 16383);
    let replicas = partitions[15]["replicas"].as_array().expect("a list");
    assert!(ids.iter().all(|id| replicas.contains(&json!(id))));

    cluster.kill(2);
    assert_eq!(
        report_with(&cluster, 3, "cluster status")["state"],
        "impaired"
    );
    let clients = report_with(&cluster, 3, "clients");
    assert_eq!(column(&clients["missing"], "node"), [last]);
}

#[test]
fn big_keys_are_found_on_all_nodes_and_in_all_databases() {
    for redirect in ["proxy", "moved"] {
        // More nodes than replicas: no node has every key.
        let setup = Setup::new(4, Link::Loopback).flag("partitions", "16");
        let cluster = Cluster::start(setup.flag("redirect", redirect));
        for number in 0..40 {
            write(
                &cluster,
                "0",
                &[b"SET", format!("small:{number}").as_bytes(), b"v"],
            );
        }
        write(&cluster, "0", &[b"SET", HOSTILE, &[b'v'; 90_000]]);
        write(
            &cluster,
            "9",
            &[b"HSET", b"h", b"f", &[b'v'; 9000], b"g", b"v"],
        );

        let big = report_of(&cluster, "keys big --top 2");
        assert_eq!(big["measured"], 42, "{redirect}");
        assert_eq!(column(&big["keys"], "key"), [ESCAPED, "h"]);
        assert_eq!(column(&big["keys"], "database"), [0, 9]);
        assert_eq!(column(&big["keys"], "type"), ["string", "hash"]);
        assert_eq!(column(&big["keys"], "length"), [90_000, 2]);
        assert!(big["keys"][0]["bytes"].as_u64() >= Some(90_000));
        assert_eq!(report_of(&cluster, "keys big --database 9")["measured"], 1);
        assert_eq!(
            report_of(&cluster, "keys big --pattern small:?")["measured"],
            10
        );

        let table = cluster.operate(1, &["keys", "big"]);
        let first = table.lines().nth(1).expect("a row");
        assert!(first.ends_with(&format!("\"{ESCAPED}\"")), "{table}");
        assert!(table.ends_with("\n20 of 42 keys\n"), "{table}");
        let beyond = cluster.ctl(0, &["keys", "big", "--database", "16"]);
        assert_eq!(beyond.status.code(), Some(1));
    }
}

#[test]
fn hot_keys_are_found_where_uses_are_counted() {
    let cluster = Cluster::start(
        Setup::new(3, Link::Loopback)
            .sharded()
            .flag("lfu-log-factor", "0")
            .node_flag(0, "maxmemory-policy", "volatile-lfu")
            .node_flag(1, "maxmemory-policy", "volatile-lfu"),
    );
    let refused = cluster.ctl(0, &["keys", "hot", "--by", "frequency"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1));
    let at = format!("not counted at {}: ", cluster.address(2));
    assert!(message.contains(&at), "{message}");

    cluster
        .client(2)
        .expect_ok("CONFIG SET maxmemory-policy volatile-lfu");
    // More keys than one batch of the walk.
    let fill: Vec<_> = (0..1200).map(|it| format!("key:{it}")).collect();
    let fill: Vec<_> = fill.iter().map(|key| vec!["SET", key, "v"]).collect();
    let mut client = cluster.client(1);
    for reply in client.pipeline(&fill) {
        assert!(reply.is_ok(), "{reply}");
    }
    client.pipeline(&vec![vec!["GET", "key:7"]; 200]);
    client.pipeline(&vec![vec!["GET", "key:1100"]; 100]);
    // A follower reports its reads a moment later.
    for key in ["key:7", "key:1100"] {
        let line = format!("OBJECT FREQ {key}");
        coterie_harness::wait_until(&line, || client.run(&line).integer() > Some(100));
    }
    let hot = report_of(&cluster, "keys hot --top 2");
    assert_eq!(column(&hot["keys"], "key"), ["key:7", "key:1100"]);
    assert_eq!(hot["measured"], 1200);
}

#[test]
fn large_and_hot_keys_are_found_without_lfu_and_on_disk() {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", "16");
    let cluster = Cluster::start(setup.flag("disk-tier", "yes").flag("maxmemory", "1gb"));
    let leader = cluster.only_leader();
    let follower = (leader + 1) % 3;
    write(&cluster, "0", &[b"SET", b"string", &[b'v'; 90_000]]);
    write(&cluster, "0", &[b"HSET", b"hash", b"f", &[b'v'; 9000]]);
    write(&cluster, "0", &[b"SET", b"small", &[b'v'; 100]]);
    cluster.wait_until_replicas_agree(3);
    let mut nodes = [leader, follower].map(|node| cluster.client(node));
    nodes.iter_mut().for_each(crate::disk_tier::spill);
    assert!(nodes[0].info("disk_tier_keys") >= 2);
    let before = nodes.each_mut().map(coterie_harness::cold::reads);
    let (_, big) = report(&cluster, follower, "keys big");
    assert_eq!(column(&big["keys"], "key"), ["string", "hash", "small"]);
    assert_eq!(
        column(&big["keys"], "length"),
        [json!(90_000), Value::Null, json!(100)]
    );
    assert!(big["keys"][0]["bytes"].as_u64() >= Some(90_000));
    assert_eq!(nodes.each_mut().map(coterie_harness::cold::reads), before);

    let is_done = AtomicBool::new(false);
    let (code, hot) = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                nodes[1].run("INCR popular");
            }
        });
        let output = cluster.ctl(follower, &["keys", "hot", "--json"]);
        is_done.store(true, Relaxed);
        (output.status.code(), output.stdout)
    });
    let hot: Value = serde_json::from_slice(&hot).expect("JSON");
    assert_eq!(code, Some(0), "{hot}");
    assert_eq!(column(&hot["keys"], "key"), ["popular"]);
    assert!(hot["keys"][0]["microseconds"].is_u64(), "{hot}");
}

#[test]
fn the_busiest_client_of_any_node_comes_first() {
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).flag("partitions", "16"));
    let (mut idle, mut busy) = (cluster.client(0), cluster.client(1));
    // Its past does not count.
    idle.pipeline(&vec![vec!["PING"]; 5000]);
    assert!(idle.run("CLIENT SETNAME idle").is_ok());
    let own = idle.run("CLIENT INFO").text();
    assert!(own.contains(" tot-net-out=35005 tot-cmds=5001\n"), "{own}");
    assert!(busy.run(r#"ACL SETUSER "u\x1b" on nopass +@all"#).is_ok());
    assert!(busy.run(r#"AUTH "u\x1b" any"#).is_ok());
    let is_done = AtomicBool::new(false);
    let (json, table) = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                busy.run("PING");
            }
        });
        // Longer than a pause of the busy client.
        let watch = ["clients", "--seconds", "3"];
        let json = cluster.ctl(0, &[&watch[..], &["--json"]].concat());
        let table = cluster.ctl(0, &[&watch[..], &["--by", "output", "--top", "1"]].concat());
        is_done.store(true, Relaxed);
        (json, table)
    });
    let json: Value = serde_json::from_slice(&json.stdout).expect("JSON");
    let clients = json["clients"].as_array().expect("a list");
    assert_eq!(clients[0]["user"], r"u\x1b");
    assert_eq!(clients[0]["node"], cluster.node_id(1));
    assert!(clients[0]["input_bytes_per_second"].as_u64() > Some(0));
    let quiet = clients.iter().find(|it| it["name"] == "idle");
    assert_eq!(quiet.expect("it is listed")["commands_per_second"], 0);
    let table = String::from_utf8_lossy(&table.stdout);
    let first = table.lines().nth(1).expect("a row");
    assert!(
        first.contains(r" u\x1b ") && first.ends_with("ping"),
        "{table}"
    );
}
