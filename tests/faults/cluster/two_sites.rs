//! Two sites that are 80 ms apart and both take writes, as `docs/guides/two-sites.md` describes them.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use coterie_harness::{Cluster, Connection, Link, Path, Reply, Setup, wait_until};

const ZONES: [&str; 2] = ["east", "west"];
/// Enough for each of the partitions to get some.
const KEYS: usize = 48;

/// Node `n` is at site `n % 2`.
struct Sites {
    cluster: Cluster,
    /// How often [`Sites::write`] was called.
    rounds: usize,
}

impl Sites {
    fn start(nodes: usize) -> Sites {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/two-sites.toml");
        let setup = Setup::new(nodes, Link::Network)
            .flag("config", file)
            .flag("replicas", "2")
            .flag("log-segment-size", "4mb")
            // The harness asks for digests and slots.
            .flag("enable-debug-command", "yes")
            .flag("cluster-enabled", "yes")
            .flag("redirect", "proxy");
        let partitions = setup.partitions();
        let in_zone = |setup: Setup, node| setup.node_flag(node, "zone", ZONES[node % 2]);
        let cluster = Cluster::start((0..nodes).fold(setup, in_zone));
        let held = 2 * partitions / nodes;
        for node in 0..nodes {
            wait_until("it merges", || {
                cluster.statistic(node, "merging_partitions") >= Some(held)
            });
            cluster.wait_until_healthy(node);
        }
        let sites = Sites { cluster, rounds: 0 };
        sites.link();
        sites
    }

    fn nodes(&self, site: usize) -> Vec<usize> {
        (site..self.cluster.len()).step_by(2).collect()
    }

    fn set_path(&self, path: Path) {
        (self.cluster.network()).set_between(&self.nodes(0), &self.nodes(1), path);
    }

    fn link(&self) {
        self.set_path(Path {
            delay: Duration::from_millis(40),
            ..Path::default()
        });
    }

    fn wait_until_apart(&self) {
        for node in 0..self.cluster.len() {
            for other in self.nodes(1 - node % 2) {
                wait_until("the cut is noticed", || {
                    self.cluster.sees_down(node, other) == Some(true)
                });
            }
        }
    }

    /// Returns the number of requests that were forwarded to a site's nodes.
    fn received(&self, site: usize) -> usize {
        let of = |node| self.cluster.statistic(node, "forwarded_requests_received");
        self.nodes(site).into_iter().map(|it| of(it).unwrap()).sum()
    }

    /// Reads and writes through each node of a site in turn. Every request must succeed.
    fn write(&mut self, site: usize) {
        let nodes = self.nodes(site);
        let mut clients = Vec::from_iter(nodes.iter().map(|it| self.cluster.client(*it)));
        let round = self.rounds;
        for key in 0..KEYS {
            let lines = format!(
                "SET last:{key} {round}; GET last:{key}; INCR count:{key}; HSET hash:{key} {round} x; SADD set:{key} {round}; \
                 ZADD ranks:{key} 1 {round}; RPUSH list:{key} {round}; XADD stream:{key} * round {round}; \
                 EVAL \"return redis.call('INCR', KEYS[1])\" 1 scripted:{key}; MULTI; INCR queued:{key}; EXEC; \
                 MSET a:{key} 1 b:{key} 1; MGET a:{key} b:{key}; EXPIRE a:{key} 1000; DEL a:{key} b:{key}"
            );
            run(&mut clients[key % nodes.len()], &lines);
        }
        for client in &mut clients {
            run(client, "DBSIZE; SCAN 0 COUNT 10000; KEYS a*; RANDOMKEY");
        }
        self.rounds += 1;
    }

    /// Waits until every node has each write exactly once.
    fn wait_until_merged(&self) {
        self.cluster.wait_until_settled(self.cluster.len());
        self.cluster.wait_until_replicas_agree(self.cluster.len());
        for node in 0..self.cluster.len() {
            let mut client = self.cluster.client(node);
            for key in 0..KEYS {
                let counted = "GET count; GET scripted; GET queued; HLEN hash; SCARD set; ZCARD ranks; LLEN list; XLEN stream";
                for line in counted.split("; ").map(|it| format!("{it}:{key}")) {
                    assert_eq!(
                        client.run(&line).text(),
                        self.rounds.to_string(),
                        "{line} at {node}"
                    );
                }
                let last = client.run(&format!("GET last:{key}"));
                assert_eq!(last.text(), (self.rounds - 1).to_string());
            }
        }
    }

    /// Returns the reasons for which nodes were not ready during an action.
    fn unready_during(&mut self, action: impl FnOnce(&mut Sites)) -> Vec<String> {
        /// Stops the probes, also if the action panics.
        struct Stop<'s>(&'s AtomicBool);
        impl Drop for Stop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Relaxed);
            }
        }
        let mut clients = Vec::from_iter((0..self.cluster.len()).map(|it| self.cluster.client(it)));
        let (is_over, mut reasons) = (AtomicBool::new(false), Vec::new());
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Relaxed) {
                    for client in &mut clients {
                        let info = client.run("CLUSTER INFO").text();
                        let reason = info
                            .lines()
                            .find_map(|it| it.strip_prefix("coterie_not_ready:"));
                        reasons.push(reason.unwrap().to_owned());
                    }
                    thread::sleep(Duration::from_millis(20));
                }
            });
            let _stop = Stop(&is_over);
            action(self);
        });
        reasons.retain(|it| !it.is_empty());
        reasons.dedup();
        reasons
    }
}

#[track_caller]
fn run(client: &mut Connection, lines: &str) {
    for line in lines.split("; ") {
        let reply = client.run(line);
        let has_failed = |it: &Reply| it.is_error("");
        assert!(
            !has_failed(&reply) && (line != "EXEC" || !reply.items().iter().any(has_failed)),
            "{line}: {reply}"
        );
    }
}

fn both_take_writes(nodes: usize) {
    let mut sites = Sites::start(nodes);
    for site in [0, 1] {
        let before = sites.received(1 - site);
        sites.write(site);
        assert_eq!(sites.received(1 - site), before, "requests left their zone");
    }
    sites.wait_until_merged();

    sites.set_path(Path::CUT);
    // Before the cut is noticed, and after.
    [0, 1].into_iter().for_each(|site| sites.write(site));
    sites.wait_until_apart();
    [0, 1].into_iter().for_each(|site| sites.write(site));
    // Each site has only its own writes since.
    assert_eq!(sites.cluster.client(0).run("GET count:0").text(), "4");

    for site in [0, 1] {
        let nodes = sites.nodes(site);
        nodes.iter().for_each(|it| sites.cluster.kill(*it));
        nodes.iter().for_each(|it| sites.cluster.restart(*it));
        nodes
            .iter()
            .for_each(|it| sites.cluster.wait_until_healthy(*it));
        sites.write(site);
    }
    sites.link();
    sites.wait_until_merged();

    // The count does show requests that leave their zone.
    let before = sites.received(1);
    sites
        .cluster
        .client(0)
        .expect_ok("CONFIG SET zone-affinity no");
    let mut client = sites.cluster.client(0);
    (0..KEYS).for_each(|key| run(&mut client, &format!("INCR count:{key}")));
    assert!(sites.received(1) > before);
}

#[test]
fn two_nodes_take_writes_through_a_cut_and_a_restart() {
    both_take_writes(2);
}

#[test]
fn four_nodes_take_writes_through_a_cut_and_a_restart() {
    both_take_writes(4);
}

#[test]
fn a_site_that_loses_a_node_uses_the_other_site() {
    let mut sites = Sites::start(4);
    sites.write(0);
    sites.wait_until_merged();
    sites.cluster.kill(2);
    sites.cluster.wait_until_seen_down(2);
    let (before, mut client) = (sites.received(1), sites.cluster.client(0));
    for key in 0..KEYS {
        assert_eq!(client.run(&format!("INCR count:{key}")).integer(), Some(2));
    }
    assert!((1..KEYS).contains(&(sites.received(1) - before)));
}

#[test]
fn both_sites_stay_ready_through_a_cut() {
    let unready = Sites::start(2).unready_during(|sites| {
        sites.set_path(Path::CUT);
        sites.wait_until_apart();
        [0, 1].into_iter().for_each(|site| sites.write(site));
        // Long enough for the elections to count as stalled, which no node reports if it needs no leader.
        thread::sleep(Duration::from_secs(7));
        sites.link();
        sites.wait_until_merged();
    });
    assert_eq!(unready, [""; 0]);
}

#[test]
fn only_one_site_can_change_users_during_a_cut() {
    let sites = Sites::start(4);
    let mut clients = [0, 1].map(|node| sites.cluster.client(node));
    clients[0].expect_ok("ACL SETUSER old on nopass +@all ~*");
    sites.set_path(Path::CUT);
    sites.wait_until_apart();
    let has_majority = |node| sites.cluster.ctl(node, &["cluster", "status"]).stdout;
    let has_majority = |node| String::from_utf8_lossy(&has_majority(node)).contains("possible");
    wait_until("one site has the majority", || {
        has_majority(0) != has_majority(1)
    });
    let [major, minor] = if has_majority(0) { [0, 1] } else { [1, 0] };
    for line in [
        "ACL SETUSER new",
        "CONFIG SET cluster-round-trip-ms 90",
        "COTERIE.POLICY SET 1 replicas 1",
    ] {
        let reply = clients[minor].run(line);
        assert!(
            reply.is_error("CLUSTERDOWN") || reply.is_error("NOQUORUM"),
            "{line}: {reply}"
        );
    }
    assert_eq!(clients[major].run("ACL DELUSER old").integer(), Some(1));
    run(&mut sites.cluster.client(minor), "AUTH old x; SET k v");
    sites.link();
    wait_until("the deletion arrives", || {
        sites
            .cluster
            .client(minor)
            .run("AUTH old x")
            .is_error("WRONGPASS")
    });
}

/// The guide's rules and examples: what both sites had, what each does while they are apart, and what both have afterwards.
#[rustfmt::skip]
const MERGES: &[[&str; 5]] = &[
    ["SET s 0", "SET s east", "SET s west", "GET s", "west"],
    ["SET n 10", "INCRBY n 2", "DECR n", "GET n", "11"],
    ["SET stock 1", "DECR stock", "DECR stock", "GET stock", "-1"],
    ["SET reset 5", "SET reset 0", "INCR reset", "GET reset", "0"],
    ["HSET h n 1", "HINCRBY h n 1; HSET h a east b east", "HINCRBY h n 1; HSET h b west", "HMGET h n a b", "3 east west"],
    ["SADD m old", "SREM m old; SADD m a", "SADD m b", "SMISMEMBER m old a b", "0 1 1"],
    ["ZADD z 1 a", "ZINCRBY z 1 a", "ZINCRBY z 5 a", "ZSCORE z a", "6"],
    ["SET f 1", "INCRBYFLOAT f 0.5", "INCRBYFLOAT f 0.25", "GET f", "1.25"],
    ["RPUSH l a", "RPUSH l b", "RPUSH l c", "LLEN l", "3"],
    ["RPUSH jobs a b", "LPOP jobs", "LPOP jobs", "LRANGE jobs 0 -1", "b"],
    ["PFADD p a", "PFADD p b", "PFADD p c", "PFCOUNT p", "3"],
    ["HSET d old 1", "DEL d", "HSET d new 1", "HKEYS d", "new"],
    ["SET t a", "APPEND t b", "APPEND t c", "GET t", "ac"],
    ["JSON.SET j $ {}", "JSON.SET j $.a 1", "JSON.SET j $.b 2", "JSON.OBJKEYS j", "b"],
    ["DEL lock", "SET lock east NX", "SET lock west NX", "GET lock", "west"],
];

#[test]
fn concurrent_writes_merge_as_the_guide_says() {
    let sites = Sites::start(2);
    let mut clients = [0, 1].map(|node| sites.cluster.client(node));
    MERGES.iter().for_each(|row| run(&mut clients[0], row[0]));
    sites.cluster.wait_until_replicas_agree(2);
    sites.set_path(Path::CUT);
    MERGES.iter().for_each(|row| run(&mut clients[0], row[1]));
    // This also makes the second site's writes the later ones.
    sites.wait_until_apart();
    MERGES.iter().for_each(|row| run(&mut clients[1], row[2]));
    sites.link();
    sites.cluster.wait_until_replicas_agree(2);
    let text = |reply: Reply| match reply {
        Reply::Array(items) => Vec::from_iter(items.iter().map(Reply::text)).join(" "),
        scalar => scalar.text(),
    };
    for client in &mut clients {
        let found = Vec::from_iter(MERGES.iter().map(|row| text(client.run(row[3]))));
        assert_eq!(found, Vec::from_iter(MERGES.iter().map(|row| row[4])));
    }
}
