//! Nodes with the same command line create one cluster, which replaces the nodes that it loses.

use std::fs::{self, File};
use std::process::Child;

use coterie_harness::site::Site;
use coterie_harness::{
    Cluster, Connection, Link, Program, Protocol, Reply, Setup, command, free_port, site,
    wait_until,
};
use tempfile::TempDir;

pub(super) const KEYS: usize = 100;

/// Three nodes that differ only in their ports and directories.
struct Alike {
    ports: [u16; 3],
    children: [Option<Child>; 3],
    folder: TempDir,
}

impl Alike {
    fn new() -> Alike {
        Alike {
            ports: [(); 3].map(|()| free_port()),
            children: [None, None, None],
            folder: tempfile::tempdir().unwrap(),
        }
    }

    fn start(&mut self, node: usize, size: &str) {
        self.start_with(node, size, "localhost", &[]);
    }

    /// Starts a node with further flags, and with this host for all nodes in `join`.
    fn start_with(&mut self, node: usize, size: &str, host: &str, flags: &[&str]) {
        let log = File::create(self.folder.path().join(format!("{node}.log"))).unwrap();
        let mut command = command(Program::Subject.path());
        command.args(
            "--partitions 16 --threads 1 --log-segment-size 1mb --failure-timeout-ms 20000"
                .split(' '),
        );
        command.args([
            "--port",
            &self.ports[node].to_string(),
            "--dir",
            &node.to_string(),
        ]);
        command.args(flags).args(["--cluster-size", size, "--join"]);
        command.args(self.ports.map(|port| format!("{host}:{port}")));
        command
            .current_dir(self.folder.path())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.children[node] = Some(command.spawn().unwrap());
    }

    fn kill(&mut self, node: usize) {
        if let Some(mut child) = self.children[node].take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    fn lose(&mut self, node: usize) {
        self.kill(node);
        fs::remove_dir_all(self.folder.path().join(node.to_string())).unwrap();
    }

    fn log(&self, node: usize) -> String {
        fs::read_to_string(self.folder.path().join(format!("{node}.log"))).unwrap_or_default()
    }

    fn expect_log(&self, node: usize, words: &str) {
        wait_until(words, || self.log(node).contains(words));
    }

    fn connect(&self, node: usize) -> Option<Connection> {
        Connection::open(self.ports[node], Protocol::Resp2).ok()
    }

    fn wait_until_ready(&self, node: usize) -> Connection {
        wait_until("the node is ready, in a cluster of three", || {
            let info = self
                .connect(node)
                .map(|mut it| it.run("INFO cluster").text());
            info.is_some_and(|it| {
                it.contains("coterie_not_ready:\r") && it.contains("cluster_known_nodes:3\r")
            })
        });
        self.connect(node).unwrap()
    }
}

impl Drop for Alike {
    fn drop(&mut self) {
        for node in 0..3 {
            self.kill(node);
            if std::thread::panicking() {
                eprintln!("node {node}:\n{}", self.log(node));
            }
        }
    }
}

pub(super) fn fill(client: &mut Connection) {
    for key in 0..KEYS {
        client.expect_ok(&format!("SET {key} {key}"));
    }
}

pub(super) fn expect_keys(client: &mut Connection, count: usize) {
    assert_eq!(client.run("DBSIZE"), Reply::Integer(count as i64));
    for key in 0..count {
        assert_eq!(client.run(&format!("GET {key}")).text(), key.to_string());
    }
}

#[test]
fn nodes_with_one_command_line_create_one_cluster_and_never_a_second() {
    let mut nodes = Alike::new();
    nodes.start(2, "3");
    nodes.start(1, "3");
    nodes.expect_log(2, "only once every node in 'join' answers");
    nodes.start(0, "2");
    nodes.expect_log(2, "'cluster-size' is 3 here, but 2 at another node");
    nodes.kill(0);
    nodes.start(0, "3");
    let mut clients = [0, 1, 2].map(|node| nodes.wait_until_ready(node));
    fill(&mut clients[0]);

    // Each is lost in turn, as soon as the one before is ready.
    for node in 0..3 {
        nodes.lose(node);
        nodes.start(node, "3");
        expect_keys(&mut nodes.wait_until_ready(node), KEYS);
    }

    nodes.kill(0);
    for node in [1, 2] {
        nodes.lose(node);
    }
    for node in [1, 2] {
        nodes.start(node, "3");
    }
    nodes.expect_log(1, "only once every node in 'join' answers");
    nodes.start(0, "3");
    nodes.expect_log(1, "did not reach consensus");
    assert!(nodes.connect(1).is_none() && nodes.connect(2).is_none());
}

#[test]
fn a_single_server_grows_but_servers_with_their_own_data_do_not_merge() {
    let mut nodes = Alike::new();
    for node in [0, 1] {
        nodes.start(node, "1");
        wait_until("it serves", || nodes.connect(node).is_some());
    }
    fill(&mut nodes.connect(0).unwrap());
    nodes.start(2, "3");
    nodes.expect_log(2, "lead to two clusters");
    nodes.lose(1);
    nodes.kill(0);
    nodes.start(0, "3");
    nodes.start(1, "3");
    expect_keys(&mut nodes.wait_until_ready(1), KEYS);
}

#[test]
fn a_node_that_waits_for_the_others_is_live_and_says_why_it_is_not_ready() {
    for (size, reason) in [
        ("0", "can't join the cluster at"),
        ("3", "once every node in 'join' answers"),
    ] {
        let (mut nodes, site) = (Alike::new(), Site::at(free_port()));
        nodes.start_with(
            0,
            size,
            "127.0.0.1",
            &["--http-port", &site.port.to_string()],
        );
        nodes.expect_log(0, reason);
        assert_eq!(site.text("/health/live"), "live\n");
        for path in ["/health/ready", "/health/leader", "/metrics"] {
            let answer = site.get(path);
            assert_eq!(answer.status, 503, "{path}");
            assert!(
                answer
                    .body
                    .starts_with("not ready\nThe node is waiting for the cluster: "),
                "{answer:?}"
            );
        }
        wait_until(reason, || site.get("/health/ready").body.contains(reason));
        if size == "3" {
            nodes.start(1, size);
            nodes.start(2, size);
            nodes.wait_until_ready(0);
            wait_until("it is ready", || site.get("/health/ready").status == 200);
        }
    }
}

#[test]
fn a_node_that_finds_itself_in_join_does_not_warn() {
    let mut nodes = Alike::new();
    for node in 0..3 {
        // It announces the first address, so only a connection shows that the second is its own.
        nodes.start_with(
            node,
            "3",
            "127.0.0.2",
            &["--bind", "127.0.0.1", "127.0.0.2"],
        );
    }
    for node in 0..3 {
        nodes.wait_until_ready(node);
        assert!(!nodes.log(node).contains("connected to itself"));
    }
}

pub(super) fn doctor(cluster: &Cluster, through: usize, words: &str) {
    cluster.eventually(|| {
        let output = cluster.ctl(through, &["doctor"]);
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let said = Vec::from_iter(said.split_whitespace()).join(" ");
        said.contains(words).then_some(()).ok_or(said)
    });
}

/// Returns a node's row in `cluster nodes`.
fn row(cluster: &Cluster, through: usize, id: &str) -> Vec<String> {
    let table = cluster.operate(through, &["cluster", "nodes"]);
    let row = table.lines().find(|it| it.starts_with(&id[..8]));
    row.unwrap_or_default()
        .split_whitespace()
        .map(str::to_owned)
        .collect()
}

pub(super) fn wait_for_row(cluster: &Cluster, through: usize, id: &str, expected: [&str; 3]) {
    cluster.eventually(|| match row(cluster, through, id) {
        row if row.len() > 7 && [&row[4], &row[5], &row[7]] == expected => Ok(()),
        row => Err(format!("{row:?} instead of {expected:?}")),
    });
}

#[test]
fn a_node_that_comes_back_empty_is_ready_only_with_its_data() {
    let (mut cluster, sites) = site::cluster("auto", 16);
    fill(&mut cluster.client(0));
    let leader = cluster.only_leader();
    for (node, site) in sites.iter().enumerate() {
        cluster.eventually(|| match site.get("/health/leader").status {
            status if (status == 200) == (node == leader) => Ok(()),
            status => Err(format!("{status} at node {node}")),
        });
        let id = cluster.node_id(node);
        assert_eq!(
            row(&cluster, 0, &id).last().unwrap() == "leader",
            node == leader
        );
    }
    cluster.operate(0, &["cluster", "heal", "pause"]);
    let old = cluster.node_id(2);
    cluster.kill(2);
    cluster.restart_empty(2);
    // It remains the successor of the old member.
    cluster.kill(2);
    cluster.restart(2);
    doctor(&cluster, 0, "Healing is paused");
    let answer = sites[2].get("/health/ready");
    assert_eq!(answer.status, 503);
    assert_eq!(row(&cluster, 0, &old)[4..6], ["normal", "down"]);

    cluster.operate(1, &["cluster", "heal", "resume"]);
    wait_until("it is ready", || {
        sites[2].get("/health/ready").status == 200
    });
    cluster.wait_until_settled(3);
    // An operator's script from before there was healing.
    cluster.operate(0, &["node", "replace", &old, &cluster.node_id(2)]);
    cluster.operate(0, &["node", "remove", &old]);
    cluster.kill(0);
    expect_keys(&mut cluster.client(2), KEYS);
    cluster.restart(0);
    wait_until("it has caught up", || {
        sites[0].get("/health/ready").status == 200
    });
}

#[test]
fn the_right_volume_may_return_after_an_empty_start() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    fill(&mut cluster.client(0));
    let id = cluster.node_id(2);
    cluster.operate(0, &["cluster", "heal", "pause"]);
    cluster.kill(2);
    let volume = cluster.dir(2);
    cluster.restart_empty(2);
    cluster.kill(2);
    fs::remove_dir_all(cluster.dir(2)).unwrap();
    fs::rename(volume, cluster.dir(2)).unwrap();
    cluster.restart(2);
    cluster.operate(0, &["cluster", "heal", "resume"]);
    cluster.wait_until_settled(3);
    cluster.wait_until_healthy(2);
    assert_eq!(cluster.node_id(2), id);
    cluster.kill(0);
    expect_keys(&mut cluster.client(2), KEYS);
}

#[test]
fn an_empty_node_is_refilled_although_a_member_has_taken_its_address() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("heal-after", "1"));
    fill(&mut cluster.client(0));
    (0..3).for_each(|node| cluster.kill(node));
    cluster.rotate_addresses();
    cluster.restart(0);
    cluster.restart(1);
    cluster.restart_empty(2);
    wait_for_row(&cluster, 0, &cluster.node_id(2), ["normal", "up", "16"]);
    cluster.wait_until_healthy(2);
    expect_keys(&mut cluster.client(2), KEYS);
}

#[test]
fn a_spare_takes_over_from_a_dead_node_which_is_a_spare_when_it_returns() {
    let setup = Setup::new(3, Link::Loopback).flag("layout", "auto");
    let mut cluster = Cluster::start(setup.flag("heal-after", "1"));
    fill(&mut cluster.client(0));
    let [second, third] = [1, 2].map(|node| cluster.node_id(node));
    cluster.kill(2);
    doctor(&cluster, 0, "no running node can take its partitions");
    let spare = cluster.add();
    wait_for_row(&cluster, 0, &third, ["draining", "down", "0"]);

    // Half of the members are down now, but the data has a majority.
    cluster.kill(1);
    let mut client = cluster.client(spare);
    for key in KEYS / 2..KEYS {
        assert_eq!(client.run(&format!("DEL {key}")), Reply::Integer(1));
    }
    cluster.restart(2);
    wait_for_row(&cluster, 0, &third, ["normal", "up", "16"]);
    wait_for_row(&cluster, 0, &second, ["draining", "down", "0"]);
    doctor(
        &cluster,
        0,
        &format!("coterie-ctl node remove {}", &second[..8]),
    );
    cluster.operate(0, &["node", "remove", &cluster.address(1).to_string()]);
    cluster.kill(0);
    expect_keys(&mut cluster.client(2), KEYS / 2);
}

#[test]
fn a_sharded_cluster_replaces_two_dead_nodes() {
    let mut setup = Setup::new(5, Link::Loopback)
        .sharded()
        .flag("partitions", "16")
        .flag("heal-after", "3");
    // Each partition has one replica in the last zone, and so keeps its majority.
    for (node, zone) in ["a", "b", "c", "c", "c"].into_iter().enumerate() {
        setup = setup.node_flag(node, "zone", zone);
    }
    let mut cluster = Cluster::empty(setup);
    let ids = [(); 5].map(|()| {
        let node = cluster.add();
        cluster.node_id(node)
    });
    cluster.eventually(|| {
        let holders = cluster.try_holders(0).map_err(|it| it.to_string())?;
        let has_share = |node| holders.iter().filter(|it| it.contains(&node)).count() >= 5;
        (0..5)
            .all(has_share)
            .then_some(())
            .ok_or(format!("{holders:?}"))
    });
    cluster.wait_until_settled(5);
    fill(&mut cluster.client(0));

    cluster.kill(3);
    cluster.kill(4);
    for id in &ids[3..] {
        wait_for_row(&cluster, 0, id, ["draining", "down", "0"]);
    }
    wait_for_row(&cluster, 0, &ids[2], ["normal", "up", "16"]);
    cluster.kill(0);
    expect_keys(&mut cluster.client(2), KEYS);
}
