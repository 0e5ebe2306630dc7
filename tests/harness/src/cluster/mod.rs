//! Clusters of real server processes, which tests kill, stop, cut off and grow.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;

use crate::connection::{Connection, Protocol};
use crate::ports::free_port;
use crate::programs::command;
use crate::reply::Reply;
use crate::server::Program;
use crate::wait::DEADLINE;
use coterie_torture::network::{Host, Network, Remote};

mod observe;
mod setup;
mod sickness;
mod snapshots;

pub use setup::{Detection, Link, Setup};

/// The ports of nodes that have a host of their own.
const CLIENT_PORT: u16 = 6379;
const CLUSTER_PORT: u16 = 16379;

/// Opens client connections to one node, from the node's host.
#[derive(Clone)]
pub struct Door {
    address: SocketAddr,
    remote: Option<Remote>,
}

impl Door {
    /// Returns the door to a server on loopback.
    pub fn local(port: u16) -> Self {
        Self {
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            remote: None,
        }
    }

    /// Opens a client connection.
    ///
    /// # Errors
    /// The connection can't be made.
    pub fn enter(&self) -> io::Result<Connection> {
        let address = self.address;
        let open = move || Connection::open_at(address, Protocol::Resp2);
        match &self.remote {
            Some(remote) => remote.run(open),
            None => open(),
        }
    }
}

struct Node {
    /// Client address.
    address: SocketAddr,
    cluster_port: u16,
    host: Option<Host>,
    child: Option<Child>,
    /// Number of data directories this node has had; the last one is in use.
    lives: usize,
}

/// Running nodes; dropping it kills all of them and removes their directories.
pub struct Cluster {
    setup: Setup,
    nodes: Vec<Node>,
    // Dropped after the nodes: hosts must end before their network.
    network: Option<Network>,
    temporary: TempDir,
}

impl Cluster {
    /// Starts a cluster and waits until it [has formed](Self::wait_until_formed).
    pub fn start(mut setup: Setup) -> Self {
        let nodes = setup.nodes;
        if setup.is_sharded_with(nodes) {
            setup = setup.sharded();
        }
        let mut cluster = Self::empty(setup);
        for _ in 0..nodes {
            cluster.add();
        }
        cluster.wait_until_formed();
        cluster
    }

    /// Creates a cluster without nodes.
    pub fn empty(setup: Setup) -> Self {
        Self {
            network: (setup.link == Link::Network).then(|| Network::new(setup.seed)),
            nodes: Vec::new(),
            temporary: tempfile::tempdir().expect("a temporary directory"),
            setup,
        }
    }

    /// Starts one more node, which joins the first one if there is one, and waits until it answers. Returns its index.
    pub fn add(&mut self) -> usize {
        match self.try_add() {
            Ok(index) => index,
            Err(log) => panic!("node {} didn't start:\n{log}", self.nodes.len() - 1),
        }
    }

    /// As [`add`](Self::add).
    ///
    /// # Errors
    /// The last lines of the log of a node that exited instead of answering. The node keeps its index.
    pub fn try_add(&mut self) -> Result<usize, String> {
        let index = self.spawn_new();
        self.wait_until_ready(index)?;
        if self.setup.is_sharded_with(self.running().len()) {
            self.eventually(|| self.shard(index));
        }
        Ok(index)
    }

    /// Has the cluster of a node that has just joined use it. Earlier versions do that by themselves.
    fn shard(&self, through: usize) -> Result<(), String> {
        match self
            .cluster_info(through, "cluster_layout_configured")
            .as_deref()
        {
            Some("auto") => {
                let reply = self
                    .client(through)
                    .run("COTERIE.LAYOUT SET sharded")
                    .to_string();
                reply.contains("OK").then_some(()).ok_or(reply)
            }
            _ => Ok(()),
        }
    }

    /// As [`add`](Self::add), without waiting for an answer.
    pub fn spawn_new(&mut self) -> usize {
        let index = self.new_node();
        self.spawn(index, Self::first);
        index
    }

    fn new_node(&mut self) -> usize {
        let index = self.nodes.len();
        let host = self.network.as_ref().map(Network::add_host);
        let address = host
            .as_ref()
            .map_or(Ipv4Addr::LOCALHOST, |host| host.address());
        self.nodes.push(Node {
            address: SocketAddr::from((address, CLIENT_PORT)),
            cluster_port: CLUSTER_PORT,
            host,
            child: None,
            lives: 1,
        });
        if self.nodes[index].host.is_none() {
            self.choose_ports(index);
        }
        index
    }

    /// Adds a node without starting it, with an empty data directory.
    pub fn prepare_empty(&mut self) -> usize {
        let index = self.new_node();
        fs::create_dir_all(self.dir(index)).expect("the data directory");
        index
    }

    /// Adds a node without starting it, with a copy of the data directory of another node, which must be stopped.
    pub fn prepare_copy(&mut self, of: usize) -> usize {
        assert!(!self.is_running(of), "a running node changes its directory");
        let index = self.new_node();
        copy_directory(&self.dir(of), &self.dir(index)).expect("the copy");
        index
    }

    /// Copies the data directory of a node that is stopped or frozen. Returns a function that puts the copy back.
    pub fn snapshot_disk(&self, index: usize) -> impl FnOnce() + use<> {
        let (dir, copy) = (self.dir(index), self.dir(index).with_extension("copy"));
        copy_directory(&dir, &copy).expect("the copy");
        move || {
            fs::remove_dir_all(&dir).expect("the data directory");
            fs::rename(copy, dir).expect("the copy");
        }
    }

    /// Starts a node that has stopped, or that [`prepare_copy`](Self::prepare_copy) added, and does not wait for it.
    pub fn spawn_prepared(&mut self, index: usize) {
        self.spawn(index, Self::first);
    }

    fn choose_ports(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.address.set_port(free_port());
        node.cluster_port = free_port();
    }

    /// Gives a stopped node new ports on loopback.
    pub fn move_elsewhere(&mut self, index: usize) {
        assert!(!self.is_running(index), "it has its ports still");
        self.choose_ports(index);
    }

    /// Gives each node the ports of the next one. All nodes must be stopped.
    pub fn rotate_addresses(&mut self) {
        assert!(self.running().is_empty(), "they have their ports still");
        let ports = |node: &Node| (node.address, node.cluster_port);
        let mut all: Vec<_> = self.nodes.iter().map(ports).collect();
        all.rotate_left(1);
        for (node, ports) in self.nodes.iter_mut().zip(all) {
            (node.address, node.cluster_port) = ports;
        }
    }

    /// Returns the options of nodes that are started from now on.
    pub fn setup_mut(&mut self) -> &mut Setup {
        &mut self.setup
    }

    /// Returns the address that a node joins: the first node's, or none for the first node itself.
    fn first(&self, index: usize) -> Vec<SocketAddr> {
        let first = self.nodes.first().filter(|_| index > 0);
        first.map(|node| node.address).into_iter().collect()
    }

    fn others(&self, index: usize) -> Vec<SocketAddr> {
        let others = self.nodes.iter().enumerate().filter(|(at, node)| {
            // Asking a dead node would only cost time.
            *at != index && node.child.is_some()
        });
        others.map(|(_, node)| node.address).collect()
    }

    fn spawn(&mut self, index: usize, join: impl Fn(&Self, usize) -> Vec<SocketAddr>) {
        let join = join(self, index);
        let node = &self.nodes[index];
        assert!(node.child.is_none(), "node {index} runs already");
        let dir = self.dir(index);
        fs::create_dir_all(&dir).expect("the data directory");
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path(index))
            .expect("the log");
        let executable = self.setup.executable.clone();
        let mut command = command(executable.unwrap_or_else(|| Program::Subject.path()));
        command.args(["--port", &node.address.port().to_string()]);
        command.args(["--cluster-port", &node.cluster_port.to_string()]);
        command.args(["--bind", &node.address.ip().to_string()]);
        command.arg("--dir").arg(&dir);
        let flags = self.setup.flags.iter();
        let own = self.setup.node_flags.get(&index);
        let named = |name: &str| {
            let own = own.into_iter().flatten();
            self.setup.flags.iter().chain(own).any(|(n, _)| n == name)
        };
        for (name, value) in [
            ("enable-debug-command", "yes"),
            // Tests read the slot map, but send their commands to any node.
            ("cluster-enabled", "yes"),
            ("redirect", "proxy"),
            ("durability", "os"),
            ("log-segment-size", "4mb"),
            ("threads", "2"),
        ] {
            // Flags would override a configuration file.
            if !named(name) && !named("config") {
                command.args([&format!("--{name}"), value]);
            }
        }
        for (name, value) in flags.chain(own.into_iter().flatten()) {
            command.args([&format!("--{name}"), value]);
        }
        if !join.is_empty() {
            command.arg("--join");
            command.args(join.iter().map(SocketAddr::to_string));
        }
        command
            .stdout(log.try_clone().expect("the log"))
            .stderr(log);
        let child = run_on(node.host.as_ref(), move || command.spawn());
        let child = child.unwrap_or_else(|e| panic!("can't start node {index}: {e}"));
        self.nodes[index].child = Some(child);
    }

    /// Waits until a node answers its clients.
    ///
    /// # Errors
    /// The end of its log if it exited or doesn't answer.
    pub fn wait_until_ready(&mut self, index: usize) -> Result<(), String> {
        let started = Instant::now();
        loop {
            let child = self.nodes[index].child.as_mut();
            let ended = child.and_then(|c| c.try_wait().expect("it is our child"));
            if let Some(status) = ended {
                self.nodes[index].child = None;
                return Err(format!("exited with {status}\n{}", self.log_tail(index)));
            }
            if self.answers(index) {
                return Ok(());
            }
            if started.elapsed() > DEADLINE {
                return Err(format!(
                    "no answer in {DEADLINE:?}\n{}",
                    self.log_tail(index)
                ));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Whether the node answers.
    fn answers(&self, index: usize) -> bool {
        let info = self
            .try_client(index)
            .and_then(|mut client| client.try_run("INFO server"));
        matches!(info, Ok(Reply::Bulk(_)))
    }

    /// Number of nodes ever added, running or not.
    #[expect(clippy::len_without_is_empty, reason = "no test asks that")]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    pub fn is_running(&self, index: usize) -> bool {
        self.nodes[index].child.is_some()
    }

    /// Returns the indexes of the nodes that have a process.
    pub fn running(&self) -> Vec<usize> {
        (0..self.len()).filter(|&at| self.is_running(at)).collect()
    }

    /// Returns the network between the nodes; panics on loopback.
    pub fn network(&self) -> &Network {
        self.network
            .as_ref()
            .expect("the cluster has Link::Network")
    }

    /// Returns the client address of a node, as seen from its host.
    pub fn address(&self, index: usize) -> SocketAddr {
        self.nodes[index].address
    }

    /// Returns the address where other nodes connect.
    pub fn cluster_address(&self, index: usize) -> SocketAddr {
        let node = &self.nodes[index];
        SocketAddr::new(node.address.ip(), node.cluster_port)
    }

    /// Runs `job` on the host of a node, from where the node can be reached even if the network is cut.
    pub fn run_beside<T: Send + 'static>(
        &self,
        index: usize,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        run_on(self.nodes[index].host.as_ref(), job)
    }

    /// Returns a door that opens connections to a node from its host, also in other threads.
    pub fn door(&self, index: usize) -> Door {
        let node = &self.nodes[index];
        Door {
            address: node.address,
            remote: node.host.as_ref().map(Host::remote),
        }
    }

    /// Connects a client to a node, from the node's host.
    pub fn client(&self, index: usize) -> Connection {
        match self.try_client(index) {
            Ok(client) => client,
            Err(e) => panic!("no connection to node {index}: {e}"),
        }
    }

    /// As [`client`](Self::client).
    ///
    /// # Errors
    /// The connection can't be made.
    pub fn try_client(&self, index: usize) -> io::Result<Connection> {
        self.door(index).enter()
    }

    /// Kills a node as a power switch would (SIGKILL).
    pub fn kill(&mut self, index: usize) {
        if let Some(mut child) = self.nodes[index].child.take() {
            // The process may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Asks a node to stop (SIGTERM) and waits for its end.
    pub fn terminate(&mut self, index: usize) {
        self.signal(index, Signal::TERM);
        self.wait_until_exit(index);
    }

    /// Waits until a node has ended by itself.
    pub fn wait_until_exit(&mut self, index: usize) {
        let mut child = self.nodes[index].child.take().expect("it runs");
        let started = Instant::now();
        while matches!(child.try_wait(), Ok(None)) {
            if started.elapsed() > DEADLINE {
                let _ = child.kill();
                let _ = child.wait();
                panic!("node {index} doesn't stop\n{}", self.log_tail(index));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Freezes a node (SIGSTOP): it doesn't answer, but its connections stay open.
    pub fn stop(&self, index: usize) {
        self.signal(index, Signal::STOP);
        // Its threads run on until the one that takes the signal has stopped them.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid(index)), options).expect("it is our child");
    }

    /// Resumes a frozen node (SIGCONT).
    pub fn cont(&self, index: usize) {
        self.signal(index, Signal::CONT);
    }

    fn signal(&self, index: usize, signal: Signal) {
        kill_process(self.pid(index), signal).expect("the process is ours");
    }

    fn pid(&self, index: usize) -> Pid {
        Pid::from_child(self.nodes[index].child.as_ref().expect("it runs"))
    }

    /// Makes a stopped node find at its next start that its machine has rebooted.
    pub fn reboot(&self, index: usize) {
        assert!(!self.is_running(index), "a reboot ends the process");
        fs::write(self.dir(index).join("BOOT"), "an earlier boot\n").expect("the boot's id");
        self.lose_shared_memory(index);
    }

    /// Starts a stopped node again, with its data, and waits until it answers.
    pub fn restart(&mut self, index: usize) {
        self.spawn(index, Self::first);
        self.expect_ready(index);
    }

    /// As [`restart`](Self::restart).
    ///
    /// # Errors
    /// The last lines of the log of a node that exited instead of answering.
    pub fn try_restart(&mut self, index: usize) -> Result<(), String> {
        self.spawn(index, Self::first);
        self.wait_until_ready(index)
    }

    /// Starts a stopped node again without its data, as a new node that joins the others.
    pub fn restart_empty(&mut self, index: usize) {
        self.nodes[index].lives += 1;
        self.spawn(index, Self::others);
        self.expect_ready(index);
    }

    /// Starts a stopped node again without its data, at its old address, as a new cluster of its own.
    pub fn restart_alone(&mut self, index: usize) {
        self.nodes[index].lives += 1;
        self.spawn(index, |_, _| Vec::new());
        self.expect_ready(index);
    }

    fn expect_ready(&mut self, index: usize) {
        if let Err(log) = self.wait_until_ready(index) {
            panic!("node {index} didn't start again:\n{log}");
        }
    }

    /// Returns the current data directory of a node.
    pub fn dir(&self, index: usize) -> PathBuf {
        let life = self.nodes[index].lives;
        self.temporary.path().join(format!("node{index}-{life}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in 0..self.len() {
            self.kill(index);
        }
        if std::thread::panicking() {
            return eprintln!("{}", self.logs());
        }
        for index in 0..self.len() {
            let log = self.log(index);
            assert!(!log.contains("panicked"), "node {index}:\n{log}");
        }
    }
}

fn run_on<T: Send + 'static>(host: Option<&Host>, job: impl FnOnce() -> T + Send + 'static) -> T {
    match host {
        Some(host) => host.run(job),
        None => job(),
    }
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
