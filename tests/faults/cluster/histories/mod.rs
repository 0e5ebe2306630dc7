//! Under each fault of one node or link, clients of all nodes see one server, and those of healthy nodes no error.
//!
//! `COTERIE_TEST_FAULT_SECONDS` sets how long each fault lasts. With `--nocapture`, the tests print how long clients waited.

mod clients;
mod native;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use coterie_harness::{Cluster, Detection, Link, Path, Setup, seed};
use coterie_torture::check::linearize;
use rustix::process::Resource;

use clients::{Client, Histories, LIBRARY, Name};

const NODES: usize = 3;
const CLIENTS: usize = 2 * NODES;
const DETECTION: Detection = Detection::Moderate;
const HOUR_MS: i64 = 3_600_000;

/// Returns how long a fault lasts.
fn lasting() -> Duration {
    let seconds = std::env::var("COTERIE_TEST_FAULT_SECONDS");
    Duration::from_secs(seconds.map_or(1, |text| text.parse().expect("a number of seconds")))
}

/// A cluster, and all that its clients were told.
struct Trial {
    cluster: Cluster,
    histories: Histories,
}

/// Stops the clients when it is dropped, also by a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Trial {
    /// Starts a cluster in which a fault of any node hits a leader.
    fn start(link: Link, durability: &str) -> Trial {
        Trial::in_layout("sharded", link, durability)
    }

    fn in_layout(layout: &str, link: Link, durability: &str) -> Trial {
        let setup = Setup::new(NODES, link)
            .flag("layout", layout)
            .flag("durability", durability);
        let cluster = Cluster::start(setup.detection(DETECTION).flag("write-timeout-ms", "4000"));
        let loaded = cluster.client(0).call(&["FUNCTION", "LOAD", LIBRARY]);
        assert_eq!(loaded.text(), "histories");
        cluster.wait_until_all_lead();
        Trial {
            cluster,
            histories: Histories::new(),
        }
    }

    /// Has clients work from before a fault until all nodes lead again. Only those of the `sick` node may get errors.
    fn suffer(&mut self, name: &str, sick: Option<usize>, fault: impl Fn(&mut Cluster)) {
        let Trial { cluster, histories } = self;
        let is_over = &AtomicBool::new(false);
        let mut clients: Vec<Client<'_>> = (0..CLIENTS)
            .map(|at| {
                Client::new(
                    at % NODES,
                    cluster.door(at % NODES),
                    histories,
                    seed() ^ at as u64,
                )
            })
            .collect();
        std::thread::scope(|scope| {
            let _stop = Stop(is_over);
            for client in &mut clients {
                scope.spawn(move || {
                    while !is_over.load(Ordering::Relaxed) {
                        client.step();
                    }
                });
            }
            sleep(Duration::from_millis(200));
            fault(cluster);
            cluster.wait_until_settled(NODES);
            cluster.wait_until_all_lead();
        });
        clients.retain(|client| Some(client.node) != sick);
        let answers: usize = clients.iter().map(|client| client.answers).sum();
        let wait = clients.iter().map(|client| client.longest_wait).max();
        println!(
            "{name}: {answers} answers at healthy nodes, the slowest after {:.0?}",
            wait.unwrap_or_default()
        );
        let mut errors = Vec::new();
        for client in clients {
            let node = client.node;
            assert!(
                client.answers > 0,
                "{name}: node {node} has answered nothing"
            );
            errors.extend(client.errors.iter().map(|it| format!("node {node}: {it}")));
        }
        assert!(errors.is_empty(), "{name}: {errors:#?}");
    }

    /// Cuts paths until a time after the nodes have noticed it.
    fn cut(&mut self, name: &str, sick: Option<usize>, paths: &[(usize, usize)], time: Duration) {
        self.suffer(name, sick, |cluster| {
            for &(from, to) in paths {
                cluster.network().set(from, to, Path::CUT);
            }
            sleep(DETECTION.timeout() + time);
            cluster.network().heal();
        });
    }

    /// Reads every key once more, and checks its history.
    fn judge(self) {
        self.cluster.wait_until_replicas_agree(NODES);
        let by_key = &self.histories.by_key;
        let names: Vec<Name> = by_key.lock().unwrap().keys().copied().collect();
        let mut client = Client::new(0, self.cluster.door(0), &self.histories, 0);
        for name in names {
            assert!(client.read(name).is_some(), "{:?}", client.errors);
            let history = &by_key.lock().unwrap()[&name];
            if let Err(flaw) = linearize(history) {
                panic!("{name:?}: {flaw}: {history:?}");
            }
        }
    }
}

#[test]
fn a_node_is_stopped_killed_and_frozen() {
    let mut trial = Trial::start(Link::Loopback, "everysec");
    trial.suffer("stopped", Some(0), |cluster| {
        cluster.terminate(0);
        sleep(lasting());
        cluster.restart(0);
    });
    trial.suffer("killed", Some(1), |cluster| {
        cluster.kill(1);
        sleep(lasting());
        cluster.restart(1);
    });
    trial.suffer("frozen", Some(2), |cluster| {
        cluster.stop(2);
        sleep(DETECTION.timeout() + lasting());
        cluster.cont(2);
    });
    trial.judge();
}

#[test]
fn a_node_restarts_again_and_again() {
    let mut trial = Trial::in_layout("auto", Link::Loopback, "everysec");
    trial.suffer("restarted five times", Some(0), |cluster| {
        for pause_ms in [0, 20, 100, 300, 0] {
            cluster.kill(0);
            cluster.restart(0);
            sleep(Duration::from_millis(pause_ms));
        }
    });
    trial.judge();
}

#[test]
fn a_node_joins_and_leaves() {
    let mut trial = Trial::in_layout("auto", Link::Loopback, "everysec");
    trial.suffer("joined, drained and removed", None, |cluster| {
        let new = cluster.add();
        cluster.operate(0, &["cluster", "layout", "sharded"]);
        cluster.wait_until_formed();
        cluster.operate(0, &["cluster", "layout", "auto"]);
        let id = cluster.node_id(new);
        cluster.operate(0, &["node", "drain", &id]);
        cluster.terminate(new);
        cluster.operate(0, &["node", "remove", &id]);
    });
    trial.judge();
}

#[test]
fn a_node_is_cut_off() {
    let mut trial = Trial::start(Link::Network, "everysec");
    trial.cut(
        "cut off",
        Some(0),
        &[(0, 1), (0, 2), (1, 0), (2, 0)],
        lasting(),
    );
    trial.cut("unheard", Some(1), &[(1, 0), (1, 2)], lasting());
    trial.cut("deaf", Some(2), &[(0, 2), (1, 2)], lasting());
    trial.judge();
}

#[test]
fn a_link_is_cut() {
    let mut trial = Trial::start(Link::Network, "everysec");
    // Long enough that the nodes close the connection.
    let long = lasting().max(Duration::from_secs(5));
    trial.cut("link cut", None, &[(0, 1), (1, 0)], long);
    trial.cut("link cut one way", None, &[(1, 2)], lasting());
    trial.cut("link cut the other way", None, &[(2, 0)], lasting());
    trial.judge();
}

#[test]
fn a_node_can_not_write() {
    let mut trial = Trial::start(Link::Loopback, "everysec");
    for (name, node, resource, limit) in [
        // Too small for a checkpoint as well, which would free old segments for reuse.
        ("full disk", 1, Resource::Fsize, 100_000),
        ("no descriptors", 2, Resource::Nofile, 3),
    ] {
        trial.suffer(name, Some(node), |cluster| {
            let (mut healthy, mut sick) = (cluster.client(0), cluster.client(node));
            assert!(sick.run("SET probe 1").is_ok());
            let before = cluster.limit(node, resource, Some(limit));
            let ballast = "x".repeat(200_000);
            let mut add_ballast = || {
                let reply = healthy.call(&["SET", "ballast", &ballast]);
                assert!(reply.is_ok(), "{reply}");
            };
            // Uses up the part of the log that was prepared. Room may be left for a write that is smaller than the
            // batches of the leaders, so the probe is a large one.
            cluster.eventually(|| {
                add_ballast();
                let reply = sick.call(&["SET", "probe", &ballast]);
                reply
                    .is_error("MISCONF")
                    .then_some(())
                    .ok_or(reply.to_string())
            });
            (0..3).for_each(|_| add_ballast());
            sleep(lasting());
            cluster.limit(node, resource, before);
        });
    }
    trial.judge();
}

#[test]
fn a_disk_is_slow() {
    for (layout, durability) in [("sharded", "everysec"), ("single", "always")] {
        let mut trial = Trial::in_layout(layout, Link::Loopback, durability);
        let leader = trial.cluster.only_leader();
        trial.suffer(
            &format!("slow disk, {durability}"),
            Some(leader),
            |cluster| {
                // Longer than any request may take.
                let _slow = cluster.delay_syncs(leader, Duration::from_secs(7));
                sleep(Duration::from_secs(7) + lasting());
            },
        );
        trial.judge();
    }
}

#[test]
fn a_node_runs_a_tenth_of_the_time() {
    let mut trial = Trial::start(Link::Loopback, "everysec");
    // These pauses are below the timeout. Torture's `starve` has them with the default one.
    trial.suffer("10 % of a processor", Some(1), |cluster| {
        let began = Instant::now();
        // Like the quota of a container.
        while began.elapsed() < lasting() * 3 {
            cluster.stop(1);
            sleep(Duration::from_millis(90));
            cluster.cont(1);
            sleep(Duration::from_millis(10));
        }
    });
    trial.judge();
}

/// The clients' locks last for half an hour, so none may expire.
#[test]
fn a_clock_is_an_hour_off() {
    let mut trial = Trial::start(Link::Loopback, "everysec");
    trial.suffer("started an hour ahead", Some(0), |cluster| {
        for offset_ms in [HOUR_MS, 0] {
            cluster.kill(0);
            let flag = ("debug-clock-offset-ms".to_owned(), offset_ms.to_string());
            cluster.setup_mut().node_flags.insert(0, vec![flag]);
            cluster.restart(0);
            sleep(lasting());
        }
    });
    for (name, node, offset_ms) in [("set ahead", 1, HOUR_MS), ("set back", 2, -HOUR_MS)] {
        trial.suffer(name, Some(node), |cluster| {
            let mut client = cluster.client(node);
            assert!(
                client
                    .run(&format!("DEBUG CLOCK-OFFSET {offset_ms}"))
                    .is_ok()
            );
            sleep(lasting());
            assert!(client.run("DEBUG CLOCK-OFFSET 0").is_ok());
        });
    }
    // Time has not come to stand still in any partition, either.
    let mut client = trial.cluster.client(0);
    let keys: Vec<String> = (0..1000).map(|key| format!("brief:{key}")).collect();
    for key in &keys {
        assert!(client.call(&["SET", key, "1", "PX", "50"]).is_ok());
    }
    trial
        .cluster
        .eventually(|| match client.run(&format!("EXISTS {}", keys.join(" "))) {
            reply if reply.integer() == Some(0) => Ok(()),
            reply => Err(format!("{reply} keys do not expire")),
        });
    trial.judge();
}
