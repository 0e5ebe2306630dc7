//! Forms a Redis Cluster.

use coterie_protocol::slot::SLOTS;

use super::{CLUSTER_INFO, COPIES, Group, first_unready};
use crate::{
    error::Result,
    server::{Contender, Launcher, Role, Server},
};

impl Group {
    /// Starts a Redis Cluster of `count` servers with [`COPIES`] in each shard, and waits until it is healthy.
    pub fn start_redis_cluster(
        launcher: &Launcher,
        contender: Contender,
        count: usize,
    ) -> Result<Self> {
        let mut launcher = launcher.clone();
        launcher
            .shared_args
            .extend(["--cluster-enabled".into(), "yes".into()]);
        let servers = (0..count).map(|_| launcher.start_as(contender, Role::First));
        let group = Self {
            servers: servers.collect::<Result<_>>()?,
            writable: count / COPIES,
        };
        group.assign_slots()?;
        group.meet()?;
        group.assign_replicas()?;
        group.wait_until_complete()?;
        Ok(group)
    }

    fn assign_slots(&self) -> Result<()> {
        let first_slot = |shard| shard * usize::from(SLOTS) / self.writable;
        for (shard, master) in self.writable().iter().enumerate() {
            let (first, last) = (first_slot(shard), first_slot(shard + 1) - 1);
            cluster(master, &format!("ADDSLOTSRANGE {first} {last}"))?;
        }
        Ok(())
    }

    /// Introduces each pair of servers, which is faster than gossip, and waits until all know each slot's master.
    fn meet(&self) -> Result<()> {
        for (index, server) in self.servers.iter().enumerate() {
            for other in &self.servers[..index] {
                cluster(server, &format!("MEET 127.0.0.1 {}", other.port()))?;
            }
        }
        let is_ready = |info: &str| info.contains("cluster_state:ok");
        self.wait_while(|| first_unready(&self.servers, CLUSTER_INFO, is_ready))
    }

    fn assign_replicas(&self) -> Result<()> {
        let (masters, replicas) = self.servers.split_at(self.writable);
        for (replica, master) in replicas.iter().zip(masters.iter().cycle()) {
            let id = master.control()?.text(&[b"CLUSTER", b"MYID"])?;
            cluster(replica, &format!("REPLICATE {id}"))?;
        }
        Ok(())
    }
}

/// Executes a subcommand of CLUSTER.
fn cluster(server: &Server, subcommand: &str) -> Result<()> {
    let words = std::iter::once("CLUSTER").chain(subcommand.split(' '));
    server
        .control()?
        .status(&Vec::from_iter(words.map(str::as_bytes)))
}
