//! Each file in `scenarios/` is started, and keeps what `docs/guides/scenarios.md` promises of it.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use coterie::config::{Config, Loaded};
use coterie_harness::{Cluster, Connection, Link, Reply, Setup, free_port, wait_until};

/// Returns the options of nodes that are started from a file, with what a machine that is busy with tests needs.
fn scenario(name: &str, nodes: usize) -> Setup {
    let file = format!("{}/scenarios/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    Setup::new(nodes, Link::Loopback)
        .flag("config", &file)
        // The harness asks for the slots.
        .flag("cluster-enabled", "yes")
        .flag("redirect", "proxy")
        .flag("partitions", "16")
        .flag("log-segment-size", "4mb")
}

fn start_one(setup: Setup) -> Cluster {
    let mut cluster = Cluster::empty(setup);
    cluster.add();
    cluster
}

/// Returns a node's first reply that is no error. Requests are refused for a while after a node has died.
fn answer(cluster: &Cluster, node: usize, line: &str) -> Reply {
    let mut reply = Reply::Null;
    cluster.eventually(|| {
        reply = cluster.client(node).run(line);
        match reply.is_error("CLUSTERDOWN") || reply.is_error("NOREPLICAS") {
            true => Err(reply.to_string()),
            false => Ok(()),
        }
    });
    reply
}

fn setting(client: &mut Connection, name: &str) -> String {
    client.call(&["CONFIG", "GET", name]).items()[1].text()
}

/// Checks that a node at its limit of memory refuses a write, and evicts nothing for it.
fn expect_refusal_when_full(cluster: &Cluster, node: usize) {
    let mut client = cluster.client(node);
    assert!(client.run("CONFIG SET maxmemory 1").is_ok());
    wait_until("it is full", || client.run("SET more data").is_error("OOM"));
    assert_eq!(cluster.statistic(node, "evicted_keys"), Some(0));
}

#[test]
fn the_cache_evicts_cold_keys_and_refuses_no_write() {
    let cluster = start_one(scenario("cache", 1));
    let mut client = cluster.client(0);
    let limit: usize = setting(&mut client, "maxmemory").parse().expect("a number");
    let value = "v".repeat(64 << 10);
    let keys = limit / value.len() * 5 / 4;
    assert!(client.call(&["SET", "hot", &value]).is_ok());
    for key in 0..keys {
        let reply = client.call(&["SET", &format!("cold:{key}"), &value]);
        assert!(reply.is_ok(), "key {key}: {reply}");
        assert_eq!(client.run("TOUCH hot").integer(), Some(1), "key {key}");
    }
    let kept = client.run("DBSIZE").integer().expect("a number") as usize;
    assert!(kept < keys && kept > keys / 3, "{kept} of {keys}");
}

#[test]
fn large_data_exceeds_memory_and_survives_a_crash() {
    let mut cluster = start_one(scenario("large", 1).flag("maxmemory", "32mb"));
    let value = |key: usize| format!("{key:08}").repeat(8 << 10);
    let mut client = cluster.client(0);
    for key in 0..1000 {
        let reply = client.call(&["SET", &key.to_string(), &value(key)]);
        assert!(reply.is_ok(), "key {key}: {reply}");
    }
    cluster.kill(0);
    cluster.restart(0);
    let mut client = cluster.client(0);
    assert!(client.info("disk_tier_keys") > 400);
    for key in 0..1000 {
        assert!(
            client.run(&format!("GET {key}")).text() == value(key),
            "key {key}"
        );
    }
}

#[test]
fn sessions_outlive_a_node_and_end_in_time() {
    let mut cluster = Cluster::start(scenario("sessions", 3));
    for session in 0..50 {
        cluster
            .client(0)
            .expect_ok(&format!("SET session:{session} user EX 1800"));
    }
    cluster.kill(0);
    for session in 0..50 {
        let read = answer(&cluster, 1 + session % 2, &format!("GET session:{session}"));
        assert_eq!(read.text(), "user");
    }

    let mut listener = cluster.client(1);
    listener.run("SUBSCRIBE __keyevent@0__:expired");
    // The other node may not have heard of the subscription yet, so sessions end until one is told of.
    let mut ended = 0;
    wait_until("the end of a session is published", || {
        ended += 1;
        assert!(answer(&cluster, 2, &format!("SET short:{ended} user PX 20")).is_ok());
        listener
            .read_within(std::time::Duration::from_millis(300))
            .is_some_and(|event| {
                let key = event.items()[2].text();
                key.starts_with("short:")
                    && answer(&cluster, 2, &format!("GET {key}")) == Reply::Null
            })
    });
    expect_refusal_when_full(&cluster, 1);
}

#[test]
fn the_queue_loses_no_acknowledged_job_when_all_nodes_are_killed() {
    let mut cluster = Cluster::start(scenario("queue", 3));
    assert_eq!(setting(&mut cluster.client(0), "durability"), "always");
    let acknowledged = Arc::new(AtomicUsize::new(0));
    let producers = [0, 1, 2].map(|node| {
        let (mut client, acknowledged) = (cluster.client(node), acknowledged.clone());
        thread::spawn(move || {
            let mut jobs = Vec::new();
            for job in (0..).map(|number| format!("{node}:{number}")) {
                match client.try_call(&["RPUSH", "jobs", &job]) {
                    Ok(Reply::Integer(_)) => {
                        jobs.push(job);
                        acknowledged.fetch_add(1, Relaxed);
                    }
                    Ok(_) => {}
                    Err(_) => break,
                }
            }
            jobs
        })
    });
    wait_until("jobs are queued", || acknowledged.load(Relaxed) >= 60);
    (0..3).for_each(|node| cluster.kill(node));
    let produced = producers.map(|it| it.join().expect("the producer"));
    (0..3).for_each(|node| cluster.restart(node));
    cluster.wait_until_settled(3);

    let queued = answer(&cluster, 1, "LRANGE jobs 0 -1").items();
    let queued: Vec<String> = queued.iter().map(Reply::text).collect();
    for jobs in &produced {
        let wanted: BTreeSet<&String> = jobs.iter().collect();
        let found: Vec<_> = queued.iter().filter(|it| wanted.contains(it)).collect();
        assert_eq!(found, Vec::from_iter(jobs), "each job once, in its order");
    }
    expect_refusal_when_full(&cluster, 1);
    assert_eq!(answer(&cluster, 1, "LPOP jobs").text(), queued[0]);
}

#[test]
fn strong_reads_see_every_write_until_a_majority_is_lost() {
    let mut cluster = Cluster::start(scenario("strong", 5));
    let mut counts = [0; 16];
    for lost in [0, 1, 2] {
        let nodes = cluster.running();
        let ask = |node: usize, line: &str| match nodes.len() == cluster.len() {
            true => cluster.client(node).run(line),
            false => answer(&cluster, node, line),
        };
        for (key, count) in counts.iter_mut().enumerate() {
            *count += 1;
            let [writer, reader] = [key, key + 1].map(|it| nodes[it % nodes.len()]);
            let written = ask(writer, &format!("INCR counter:{key}"));
            assert_eq!(written.integer(), Some(*count), "{written}");
            let read = ask(reader, &format!("GET counter:{key}"));
            assert_eq!(read.text(), count.to_string());
        }
        cluster.kill(lost);
    }
    cluster.wait_until_seen_down(2);
    for line in ["GET counter:0", "INCR counter:0"] {
        wait_until(line, || cluster.client(4).run(line).is_error("CLUSTERDOWN"));
    }
}

#[test]
fn for_the_lowest_latency_a_node_waits_for_no_other() {
    let cluster = Cluster::start(scenario("latency", 3));
    for node in 0..3 {
        wait_until("it merges", || {
            cluster.statistic(node, "merging_partitions") == Some(16)
        });
    }
    [1, 2].into_iter().for_each(|node| cluster.stop(node));
    let mut client = cluster.client(0);
    for key in 0..50 {
        let written = client.run(&format!("SET key:{key} alone"));
        assert!(written.is_ok(), "{written}");
        assert_eq!(client.run(&format!("GET key:{key}")).text(), "alone");
    }
    [1, 2].into_iter().for_each(|node| cluster.cont(node));
    for (node, key) in (0..50).map(|key| (1 + key % 2, key)) {
        let line = format!("GET key:{key}");
        wait_until(&line, || cluster.client(node).run(&line).text() == "alone");
    }
}

/// `tests/faults/cluster/two_sites.rs` has the slow link, and cuts it.
#[test]
fn of_two_sites_each_takes_writes_alone() {
    let setup = scenario("two-sites", 2).flag("replicas", "2");
    let setup = setup
        .node_flag(0, "zone", "east")
        .node_flag(1, "zone", "west");
    let mut cluster = Cluster::start(setup);
    cluster.wait_for_eventual_mode(true);
    (0..2).for_each(|node| cluster.wait_until_healthy(node));
    let status = cluster.operate(0, &["cluster", "status"]);
    assert!(
        status.contains("of 1 more") && status.contains("any zone"),
        "{status}"
    );
    let count = |cluster: &Cluster, node| {
        let mut client = cluster.client(node);
        (0..50).for_each(|key| assert!(client.run(&format!("INCR n:{key}")).integer().is_some()));
    };
    for (node, other) in [(0, 1), (1, 0)] {
        // A request that the frozen node had to execute would fail.
        cluster.stop(other);
        count(&cluster, node);
        cluster.kill(other);
        count(&cluster, node);
        cluster.restart(other);
    }
    for (node, key) in (0..100).map(|it| (it % 2, it / 2)) {
        let line = format!("GET n:{key}");
        wait_until(&line, || cluster.client(node).run(&line).text() == "4");
    }

    // One of two replicas is no majority, so the removal of the other would wait for ever.
    cluster.kill(1);
    cluster.wait_until_seen_down(1);
    let advice = String::from_utf8(cluster.ctl(0, &["doctor"]).stdout).unwrap();
    assert!(
        advice.contains("cluster recover") && !advice.contains("node remove"),
        "{advice}"
    );
    cluster.operate(0, &["cluster", "recover", "--yes"]);
    assert_eq!(answer(&cluster, 0, "GET n:0").text(), "4");
}

#[test]
fn in_development_everything_can_be_looked_at() {
    let page = free_port();
    let mut cluster = start_one(scenario("development", 1).flag("http-port", &page.to_string()));
    let (mut client, mut listener) = (cluster.client(0), cluster.client(0));
    listener.run("SUBSCRIBE __keyspace@0__:draft");
    assert!(client.run("SET draft 1").is_ok());
    assert_eq!(listener.read().items()[2].text(), "set");
    assert!(client.run("SLOWLOG GET").to_string().contains("draft"));
    assert!(client.run("DEBUG SLEEP 0").is_ok());

    let mut browser = TcpStream::connect(("127.0.0.1", page)).expect("the HTTP port");
    let request = format!("GET / HTTP/1.1\r\nHost: 127.0.0.1:{page}\r\nConnection: close\r\n\r\n");
    browser.write_all(request.as_bytes()).expect("a request");
    let mut shown = String::new();
    browser.read_to_string(&mut shown).expect("an answer");
    assert!(shown.starts_with("HTTP/1.1 200"), "{shown}");

    cluster.kill(0);
    *cluster.setup_mut() = scenario("development", 1).flag("http-port", "0");
    cluster.restart(0);
    assert_eq!(cluster.client(0).run("GET draft").text(), "1");
}

/// The nodes of the other tests get `--bind`, which overrides the file.
#[test]
fn in_development_only_this_machine_can_connect() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/development.toml");
    let Ok(Loaded::Run(config)) = Config::load([file.into()], []) else {
        panic!("{file} can't be loaded");
    };
    assert_eq!(config.bind, ["127.0.0.1", "-::1"]);
    assert_eq!(config.http_bind, config.bind);
    assert!(config.cluster_bind.is_empty());
}
