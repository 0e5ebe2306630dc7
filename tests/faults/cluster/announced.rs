//! The addresses and names that nodes announce, on hosts without a default route.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::{Child, Command};

use coterie_harness::{
    Cluster, Connection, Host, Link, Network, Program, Protocol, Setup, command, wait_until,
};
use tempfile::TempDir;

/// A server that listens on all addresses of its own host.
struct Unbound {
    child: Child,
    host: Host,
    folder: TempDir,
}

impl Unbound {
    fn start(host: Host, flags: &str) -> Unbound {
        let folder = tempfile::tempdir().unwrap();
        let log = File::create(folder.path().join("log")).unwrap();
        let mut server = command(Program::Subject.path());
        let usual = "--bind * --dir data --protected-mode no --cluster-secret shared --cluster-enabled yes --redirect proxy \
                     --partitions 4 --threads 1 --log-segment-size 1mb --failure-timeout-ms 20000";
        server.args(usual.split_whitespace().chain(flags.split_whitespace()));
        server.current_dir(folder.path());
        server.stdout(log.try_clone().unwrap()).stderr(log);
        let child = host.run(move || server.spawn()).unwrap();
        Unbound {
            child,
            host,
            folder,
        }
    }

    fn address(&self) -> SocketAddr {
        (self.host.address(), 6379).into()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    /// Returns the reply to `CLUSTER NODES`, or nothing while the server starts.
    fn members(&self) -> String {
        let address = self.address();
        let client = self
            .host
            .run(move || Connection::open_at(address, Protocol::Resp2));
        client
            .map(|mut it| it.run("CLUSTER NODES").text())
            .unwrap_or_default()
    }
}

impl Drop for Unbound {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("{}:\n{}", self.address(), self.log());
        }
    }
}

/// Adds a host with a second address, which is listed first and which no other host reaches.
fn host_with_two_addresses(network: &Network) -> Host {
    let host = network.add_host();
    let mut ip = Command::new("ip");
    ip.args(["addr", "add", "10.98.0.1/32", "dev", "lo"]);
    assert!(host.run(move || ip.status()).unwrap().success());
    host
}

#[test]
fn nodes_announce_their_only_address_or_the_one_that_leads_to_the_others() {
    let network = Network::new(0);
    let first = Unbound::start(network.add_host(), "");
    wait_until("it serves", || !first.members().is_empty());
    let join = format!("--join {}", first.address());
    let second = Unbound::start(host_with_two_addresses(&network), &join);
    for node in [&first, &second] {
        wait_until("both are known at their addresses", || {
            let members = node.members();
            let is_known = |it: &&Unbound| members.contains(&format!("{}@16379", it.address()));
            [&first, &second].iter().all(is_known)
        });
    }
}

#[test]
fn a_node_does_not_guess_among_several_addresses() {
    let network = Network::new(0);
    let mut joining = Unbound::start(host_with_two_addresses(&network), "--join 10.97.0.1:6379");
    wait_until("it gives up", || {
        joining.child.try_wait().unwrap().is_some()
    });
    assert!(joining.log().contains("set 'cluster-announce-ip'"));

    let alone = Unbound::start(host_with_two_addresses(&network), "");
    wait_until("it serves", || !alone.members().is_empty());
    assert!(alone.log().contains("set 'cluster-announce-ip'"));
}

#[test]
fn a_running_node_is_not_taken_for_the_successor_of_one_with_its_name() {
    let mut setup = Setup::new(4, Link::Network)
        .flag("layout", "auto")
        .flag("heal-after", "5");
    for node in [1, 3] {
        setup = setup.node_flag(node, "cluster-announce-hostname", "balancer.test");
    }
    let mut cluster = Cluster::start(setup);
    let id = cluster.node_id(1);
    let wait_for_state = |cluster: &Cluster, state: &str| {
        cluster.eventually(|| {
            let table = cluster.operate(0, &["cluster", "nodes"]);
            let row = table.lines().find(|it| it.starts_with(&id[..8]));
            let is_so = row.is_some_and(|it| it.contains(state));
            is_so.then_some(()).ok_or(table)
        });
    };
    // The later node must remember the earlier one across a restart, as in a rolling update.
    cluster.terminate(3);
    cluster.kill(1);
    cluster.restart(3);
    wait_for_state(&cluster, "draining");
    cluster.restart(1);
    wait_for_state(&cluster, "normal");
}
