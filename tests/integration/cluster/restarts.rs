//! `coterie-ctl node restart`: clients of other nodes notice nothing, and it stops where it would do harm.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coterie_harness::{Cluster, Connection, Door, Link, Setup, wait_until};

/// Pause between requests, so that clients leave the nodes enough of a busy machine.
const PAUSE: Duration = Duration::from_millis(5);

fn small(nodes: usize) -> Setup {
    Setup::new(nodes, Link::Loopback).flag("partitions", "16")
}

fn run_id(cluster: &Cluster, node: usize) -> String {
    let info = cluster.client(node).run("INFO server").text();
    let line = info.lines().find(|line| line.starts_with("run_id:"));
    line.expect("a run id").to_owned()
}

/// Runs a restart that must fail, with this message. Waits while another obstacle keeps it from beginning.
fn expect_failure(cluster: &Cluster, words: &[&str], message: &str) {
    cluster.eventually(|| {
        let output = cluster.ctl(0, &[&["node", "restart"], words].concat());
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        let has_not_begun = said.contains("no node was restarted");
        assert!(said.contains(message) || has_not_begun, "{said}");
        said.contains(message).then_some(()).ok_or(said)
    });
}

/// Waits until a node has another run than this one, and can serve all partitions.
fn enter_again(door: &Door, run_id: &str) -> Connection {
    let mut found = None;
    wait_until("the node serves", || {
        found = door.enter().ok();
        let mut ask = |line| Some(found.as_mut()?.try_run(line).ok()?.to_string());
        ask("INFO server").is_some_and(|it| !it.contains(run_id))
            && ask("INFO cluster").is_some_and(|it| it.contains("cluster_state:ok"))
    });
    found.expect("it serves")
}

/// Starts a client of one node that counts in keys of many partitions, and checks each reply. It returns how often its
/// connection was closed.
fn count(cluster: &Cluster, node: usize, ends: Arc<AtomicBool>) -> JoinHandle<usize> {
    let door = cluster.door(node);
    let (mut client, first_run) = (cluster.client(node), run_id(cluster, node));
    thread::spawn(move || {
        let mut counts: Vec<_> = (0..32).map(|key| (format!("{node}:{key}"), 0)).collect();
        let mut closed = 0;
        // One more round at the end finds what the last restart has lost.
        let mut is_last = false;
        while !is_last {
            is_last = ends.load(Relaxed);
            counts.retain_mut(|(key, count)| {
                thread::sleep(PAUSE);
                let Ok(reply) = client.try_call(&["INCR", key]) else {
                    // Its own node has stopped. The request may yet take effect, so its key is given up.
                    client = enter_again(&door, &first_run);
                    closed += 1;
                    return false;
                };
                *count += 1;
                assert_eq!(reply.integer(), Some(*count), "{key}: {reply}");
                true
            });
        }
        closed
    })
}

#[test]
fn a_restart_of_all_keeps_clients_of_other_nodes_served_and_loses_nothing() {
    let cluster = Cluster::start(small(3));
    let before = [0, 1, 2].map(|node| run_id(&cluster, node));
    let ends = Arc::new(AtomicBool::new(false));
    let counters = [0, 1, 2].map(|node| count(&cluster, node, ends.clone()));
    let output = cluster.ctl(0, &["node", "restart", "--all", "--timeout", "60"]);
    ends.store(true, Relaxed);
    assert!(output.status.success(), "{output:?}");

    let [told, progress] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(progress.contains("1 of 3 nodes, about "), "{progress}");
    for (node, counter) in counters.into_iter().enumerate() {
        let closed = counter.join().expect("every reply is the next number");
        assert_eq!(closed, 1, "node {node} closes the connection when it stops");
        assert_ne!(run_id(&cluster, node), before[node]);
        let line = format!("{} is back and has caught up\n", cluster.node_id(node));
        assert!(told.contains(&line), "{told}");
    }
}

#[test]
fn a_node_that_can_not_be_spared_is_restarted_only_on_request() {
    let cluster = Cluster::start(small(2));
    let (id, before) = (cluster.node_id(1), run_id(&cluster, 1));
    expect_failure(&cluster, &[&id], "16 partitions have too few replicas");
    assert_eq!(run_id(&cluster, 1), before);
    let forced = [
        "node",
        "restart",
        &id[..8],
        "--allow-downtime",
        "--timeout",
        "60",
    ];
    cluster.operate(0, &forced);
    assert_ne!(run_id(&cluster, 1), before);
}

#[test]
fn no_node_is_restarted_after_one_that_stays_away() {
    let folder = tempfile::tempdir().expect("a folder");
    let secret = folder.path().join("secret");
    fs::write(&secret, "one for all").expect("a file");
    let setup = small(3).flag("cluster-secret-file", &secret.display().to_string());
    let mut cluster = Cluster::start(setup);
    let [first, second] = [1, 2].map(|node| cluster.node_id(node));
    let before = run_id(&cluster, 2);
    fs::write(&secret, "").expect("a file");
    expect_failure(&cluster, &[&first], "the cluster secret has changed");
    fs::write(&secret, "one for all").expect("a file");
    // Damage in the data directory shows only at the start.
    let libraries = cluster.dir(1).join("functions");
    let _ = fs::remove_file(&libraries);
    fs::create_dir(libraries).expect("a folder in place of the file");

    let gone = format!("node {} is not back after 1 s", &first[..8]);
    expect_failure(&cluster, &[&first, &second, "--timeout", "1"], &gone);
    cluster.wait_until_exit(1);
    let unwell = format!("the cluster is not healthy: node {} is down.", &first[..8]);
    expect_failure(&cluster, &[&second, "--timeout", "1"], &unwell);
    assert_eq!(run_id(&cluster, 2), before);
}

#[test]
fn nodes_that_never_got_a_write_count_as_caught_up() {
    let merging = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/latency.toml");
    // The harness asks for the slots.
    let setup = small(3)
        .flag("config", merging)
        .flag("cluster-enabled", "yes")
        .flag("redirect", "proxy");
    let cluster = Cluster::start(setup.flag("log-segment-size", "4mb"));
    let id = cluster.node_id(1);
    cluster.operate(0, &["node", "restart", &id, "--timeout", "60"]);
}
