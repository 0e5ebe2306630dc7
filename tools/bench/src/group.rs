//! Servers that hold the same data: the nodes of a Coterie cluster, or Redis masters and replicas.

mod redis_cluster;

use std::collections::HashSet;
use std::time::Instant;

use coterie_protocol::Slot;

use crate::{
    control::{PATIENCE, POLL},
    error::{Error, Result},
    interrupt,
    proc::is_runnable,
    server::{Contender, Launcher, Product, Role, Server},
    sockets::{Traffic, dialled_traffic},
    workload::{Words, key_name, value},
};

/// Number of servers that hold each key, if the group has that many.
pub const COPIES: usize = 3;
const CLUSTER_INFO: Words = &[b"CLUSTER", b"INFO"];

pub struct Group {
    /// Servers of the group; of Redis, the masters come first.
    servers: Vec<Server>,
    /// Number of servers, from the first on, that accept writes.
    writable: usize,
}

impl Group {
    /// Starts servers on empty directories, and waits until all are connected to each other.
    pub fn start(launcher: &Launcher, contender: Contender, count: usize) -> Result<Self> {
        if count == 1 {
            let servers = vec![launcher.start(contender)?];
            return Ok(Self {
                servers,
                writable: 1,
            });
        }
        let first = launcher.start_as(contender, Role::First)?;
        let of = first.port();
        let mut servers = vec![first];
        while servers.len() < count {
            servers.push(launcher.start_as(contender, Role::Follower { of })?);
        }
        let writable = match contender.product {
            Product::Coterie | Product::Echo => count,
            Product::Redis | Product::Valkey | Product::Kvrocks => 1,
        };
        let group = Self { servers, writable };
        group.wait_until_complete()?;
        Ok(group)
    }

    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// Returns the servers that accept writes.
    pub fn writable(&self) -> &[Server] {
        &self.servers[..self.writable]
    }

    pub fn server_mut(&mut self, index: usize) -> &mut Server {
        &mut self.servers[index]
    }

    pub fn pids(&self) -> Vec<u32> {
        self.servers.iter().map(Server::pid).collect()
    }

    /// Returns the ports at which clients connect: those of all nodes of a cluster, or those of the
    /// Redis masters.
    pub fn entrances(&self) -> Vec<u16> {
        self.writable().iter().map(Server::port).collect()
    }

    /// Returns the port that Sentinel gives to clients.
    pub fn sentinel_master(&self) -> Result<u16> {
        match self.entrances()[..] {
            [only] => Ok(only),
            _ => self.servers[0].control()?.sentinel_master(),
        }
    }

    /// Returns the servers, beginning with the one that Sentinel gives to clients.
    pub fn leader_first(&self) -> Result<Vec<&Server>> {
        let (mut servers, leader) = (Vec::from_iter(&self.servers), self.sentinel_master()?);
        servers.sort_by_key(|server| server.port() != leader);
        Ok(servers)
    }

    /// Returns for each entrance those of the first `keys` keys that its server is the master of.
    pub fn shares(&self, keys: u32) -> Result<Vec<Vec<u32>>> {
        if self.writable == 1 {
            return Ok(vec![(0..keys).collect()]);
        }
        let share = |server: &Server| {
            let slots = slots_of(server)?;
            let is_own = |key: &u32| slots.contains(&Slot::of(&key_name((*key).into())).number());
            Ok((0..keys).filter(is_own).collect())
        };
        self.writable().iter().map(share).collect()
    }

    /// Returns the server that is the master of a key.
    pub fn master_of(&self, key: &[u8]) -> Result<&Server> {
        for server in &self.writable()[1..] {
            if slots_of(server)?.contains(&Slot::of(key).number()) {
                return Ok(server);
            }
        }
        Ok(&self.servers[0])
    }

    /// Returns the TCP traffic between the servers so far; `None` if it can't be measured.
    pub fn traffic(&self) -> Option<Traffic> {
        let listening: Vec<u16> = self.servers.iter().map(Server::port).collect();
        dialled_traffic(&self.pids(), &listening)
    }

    /// Waits until all servers have all writes so far, so that a measurement includes the cost of
    /// replicating them.
    pub fn settle(&self, value_len: usize) -> Result<()> {
        let others = self.servers.len().min(COPIES) - 1;
        if others == 0 {
            return Ok(());
        }
        for server in self.writable() {
            let (mut control, key) = (server.control()?, self.key_at(server)?);
            // Writes are replicated in order: once the last one has arrived, all have.
            control.status(&[b"SET", &key, &value(value_len)])?;
            let have = control.integer(&[b"WAIT", others.to_string().as_bytes(), b"60000"])?;
            if usize::try_from(have).is_ok_and(|have| have >= others) {
                continue;
            }
            return Err(Error::WrongReply(format!(
                "{have} of {others} servers have a write after a minute"
            )));
        }
        Ok(())
    }

    /// Waits until background work has ended.
    pub fn wait_until_idle(&self) -> Result<()> {
        self.wait_until_asleep()?;
        for server in &self.servers {
            // Linking pauses while a saved index waits for the disk.
            while server.control()?.has_background_work()? {
                self.wait_until_asleep()?;
            }
        }
        Ok(())
    }

    /// Waits until no server keeps a thread runnable. CPU time would not tell that on a busy machine.
    pub fn wait_until_asleep(&self) -> Result<()> {
        /// A server is idle once it has slept at so many of the last eight looks.
        const ASLEEP: u32 = 4;
        let mut busy = Vec::from_iter(self.pids().into_iter().map(|pid| (pid, 0u8)));
        while !busy.is_empty() {
            interrupt::check()?;
            std::thread::sleep(POLL);
            busy.retain_mut(|(pid, looks)| {
                *looks = *looks << 1 | u8::from(!is_runnable(*pid));
                looks.count_ones() < ASLEEP
            });
        }
        Ok(())
    }

    /// Returns one of the first keys that a server holds.
    fn key_at(&self, server: &Server) -> Result<Vec<u8>> {
        if self.servers.len() <= COPIES {
            return Ok(key_name(0));
        }
        let slots = slots_of(server)?;
        let is_own = |key: &Vec<u8>| slots.contains(&Slot::of(key).number());
        let own = (0..1000).map(key_name).find(is_own);
        // A node that leads nothing forwards any key.
        Ok(own.unwrap_or_else(|| key_name(0)))
    }

    /// Waits until all servers are connected to each other.
    pub fn wait_until_complete(&self) -> Result<()> {
        self.wait_while(|| self.incomplete())
    }

    /// Waits for as long as `unready` returns the status text of a server.
    fn wait_while(&self, unready: impl Fn() -> Result<Option<String>>) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while let Some(state) = unready()? {
            if Instant::now() > deadline {
                return Err(Error::NoGroup {
                    nodes: self.servers.len(),
                    seconds: PATIENCE.as_secs(),
                    state,
                });
            }
            interrupt::check()?;
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Returns the status text of a server that is not connected to all others; `None` if there is
    /// none.
    fn incomplete(&self) -> Result<Option<String>> {
        let count = self.servers.len();
        match self.servers[0].product() {
            Product::Redis | Product::Valkey | Product::Kvrocks => {
                let replicas = count / self.writable - 1;
                let is_ready = |info: &str| info.matches("state=online").count() >= replicas;
                first_unready(self.writable(), &[b"INFO", b"replication"], is_ready)
            }
            Product::Coterie | Product::Echo => {
                first_unready(&self.servers, CLUSTER_INFO, |info| is_complete(info, count))
            }
        }
    }
}

/// Sends a command to each server, and returns the first reply that `is_ready` rejects.
fn first_unready(
    servers: &[Server],
    command: Words,
    is_ready: impl Fn(&str) -> bool,
) -> Result<Option<String>> {
    for server in servers {
        let text = server.control()?.text(command)?;
        if !is_ready(&text) {
            return Ok(Some(text));
        }
    }
    Ok(None)
}

/// Whether a node's `CLUSTER INFO` shows this many healthy nodes, which all have their replicas.
pub fn is_complete(info: &str, count: usize) -> bool {
    let known = format!("cluster_known_nodes:{count}");
    let size = format!("cluster_size:{count}");
    let wanted = [
        &*known,
        &size,
        "cluster_state:ok",
        "cluster_moving_partitions:0",
        "cluster_nodes_down:0",
    ];
    wanted.iter().all(|line| info.lines().any(|it| it == *line))
}

/// Returns the slots that a node of a cluster is the master of.
fn slots_of(server: &Server) -> Result<HashSet<u16>> {
    let nodes = server.control()?.text(&[b"CLUSTER", b"NODES"])?;
    let own = nodes.lines().filter(|line| line.contains("myself"));
    let ranges = own.flat_map(|line| line.split(' ')).filter_map(|word| {
        let (first, last) = word.split_once('-')?;
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    });
    Ok(ranges.flatten().collect())
}
