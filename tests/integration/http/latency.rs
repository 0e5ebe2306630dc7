//! The latency of requests: each counts once, at the node of its client, and its waits are put down to their causes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use coterie_harness::site::{Site, cluster, server};
use coterie_harness::{Connection, free_port, split_line, wait_until};

const REQUESTS: &str = "coterie_request_duration_seconds_count";
/// The least time for which a test holds a request up. A slower machine only adds to it.
const HELD: Duration = Duration::from_millis(300);

fn phase(site: &Site, part: &str, phase: &str) -> f64 {
    let series = format!(r#"coterie_request_phase_seconds_{part}{{phase="{phase}"}}"#);
    site.metric(&series).expect("a sample")
}

fn events(client: &mut Connection) -> String {
    client.run("LATENCY LATEST").to_string()
}

#[test]
fn stalled_nodes_show_as_the_wait_for_a_quorum_or_for_the_leader() {
    let (cluster, sites) = cluster("single", 16);
    let leader = cluster.only_leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    for (node, stalled, cause, other) in [
        (leader, &followers[..], "quorum", "forwarding"),
        (followers[0], &[leader][..], "forwarding", "quorum"),
    ] {
        let (mut client, mut observer) = (cluster.client(node), cluster.client(node));
        client.expect_ok("CONFIG SET latency-monitor-threshold 250");
        client.expect_ok("SET key 0");
        client.expect_ok("CONFIG RESETSTAT");
        stalled.iter().for_each(|it| cluster.stop(*it));
        client.send(b"SET key 1\r\n").unwrap();
        wait_until("the write has begun", || {
            (observer.run("INFO commandstats").text()).contains("cmdstat_set:calls=1,")
        });
        sleep(HELD);
        stalled.iter().for_each(|it| cluster.cont(*it));
        assert!(client.read().is_ok());

        let site = &sites[node];
        assert!(phase(site, "sum", cause) >= HELD.as_secs_f64(), "{cause}");
        assert_eq!(
            [cause, other].map(|it| phase(site, "count", it)),
            [1.0, 0.0]
        );
        let fast = r#"coterie_request_duration_seconds_bucket{le="0.268435456"}"#;
        assert!(site.metric(fast) < site.metric(REQUESTS));
        assert!(events(&mut client).contains(&format!("{cause}-wait")));
    }
}

#[test]
fn syncs_show_as_the_wait_for_the_disk() {
    let (cluster, sites) = cluster("single", 16);
    let leader = cluster.only_leader();
    let (alone, own_site) = server(&[("durability", "os")]);
    for (mut client, site) in [
        (alone.connect(), &own_site),
        (cluster.client(leader), &sites[leader]),
    ] {
        client.expect_ok("CONFIG SET durability always");
        client.expect_ok("CONFIG RESETSTAT");
        assert_eq!(phase(site, "count", "disk"), 0.0);
        // A sync may be over before the reply would wait for it.
        wait_until("a write waits for its sync", || {
            client.expect_ok("SET key value");
            phase(site, "sum", "disk") > 0.0
        });
    }
}

#[test]
fn a_wait_that_the_client_has_asked_for_is_left_out() {
    let (server, site) = server(&[]);
    let (mut client, began) = (server.connect(), Instant::now());
    client.expect_ok("CONFIG RESETSTAT");
    client.run("BLPOP queue 0.3");
    client.run("WAIT 1 300");
    assert_eq!(site.metric(REQUESTS), Some(3.0));
    let sum = || site.metric("coterie_request_duration_seconds_sum").unwrap();
    let before = sum();
    assert!(
        before + HELD.as_secs_f64() * 1.9 < began.elapsed().as_secs_f64(),
        "{before}"
    );
    client.expect_ok("DEBUG SLEEP 0.3");
    assert!(sum() - before >= HELD.as_secs_f64());
}

#[test]
fn requests_over_http_are_timed() {
    let api = Site::at(free_port());
    let (_server, site) = server(&[("api-port", &api.port.to_string())]);
    let before = site.metric(REQUESTS).unwrap();
    let commands = serde_json::json!([["SET", "a", "1"], ["GET", "a"]]);
    assert_eq!(api.post("/pipeline", &commands).status, 200);
    assert_eq!(site.metric(REQUESTS), Some(before + 2.0));
}

#[test]
fn each_command_counts_once() {
    let lines = [
        "SET a 1",
        "MSET a 1 b 2 c 3",
        "MGET a b c",
        "KEYS *",
        "DBSIZE",
        "SCAN 0",
        "RANDOMKEY",
        "WATCH a b",
        "MULTI",
        "INCR a",
        "INCR b",
        "EXEC",
        "FT.CREATE index SCHEMA text TEXT",
        "FT.SEARCH index *",
        "FLUSHALL",
    ];
    let commands = lines.map(|it| split_line(it).unwrap());
    for layout in ["single", "sharded"] {
        let (cluster, sites) = cluster(layout, 16);
        let mut clients = [0, 1, 2].map(|node| cluster.client(node));
        let requests = || {
            sites
                .iter()
                .map(|it| it.metric(REQUESTS).unwrap())
                .sum::<f64>()
        };
        for client in &mut clients {
            client.expect_ok("CONFIG RESETSTAT");
            let before = requests();
            client.pipeline(&commands);
            assert_eq!(requests() - before, lines.len() as f64, "{layout}");
            // The one more is `CONFIG RESETSTAT`.
            let counted = client.info("total_commands_processed");
            let calls = client.run("INFO commandstats").text();
            assert_eq!(counted, lines.len() as u64 + 1, "{layout}: {calls}");
        }
    }
}
