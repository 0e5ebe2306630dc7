//! Runs of clusters in which most nodes share no partition with each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use coterie_cluster::topology::Topology;
use coterie_config::Layout;
use redis_protocol::resp2::types::OwnedFrame;

use super::transactions::{ask, session};
use super::{Fault, Ms, World, machine_of};

/// How long the packets are counted.
const MEASURED: Ms = 500;
/// Interval at which each node gets a write meanwhile.
const WRITE_EVERY: Ms = 5;

/// The cost of replacing a lost node.
#[derive(Debug)]
pub struct Healing {
    /// Number of replicas that it had, and that were copied.
    pub lost: usize,
    pub copied: usize,
    /// The time until each partition has all its replicas again, without any data to copy.
    pub time: Ms,
}

/// Returns a topology whose plan has been carried out, and the number of replicas that were copied for it.
fn rebalanced(mut topology: Topology) -> (Topology, usize) {
    let mut copied = 0;
    for (id, replicas) in topology.plan() {
        let before = &mut topology.placements[id.index()].replicas;
        copied += replicas.iter().filter(|it| !before.contains(it)).count();
        *before = replicas;
    }
    (topology, copied)
}

impl World {
    /// Returns a sharded cluster in three zones that has grown node by node. Also returns the number of replicas that the last
    /// node holds, and that were copied when it joined.
    pub fn grown(count: usize, partitions: u16, failure_timeout: Ms) -> (World, [usize; 2]) {
        let world = World::of(count, partitions, 1, failure_timeout).in_layout(Layout::Sharded);
        let mut topology = Topology::clone(&world.consensus.topology);
        let (all, mut last_join) = (std::mem::take(&mut topology.members), [0; 2]);
        let first = topology.placements[0].clone();
        topology.placements.fill(first);
        for (id, member) in all {
            topology.members.insert(id, member);
            if topology.members.len() >= 3 {
                (topology, last_join[1]) = rebalanced(topology);
                last_join[0] = topology.holds(id);
            }
        }
        (world.with_topology(topology), last_join)
    }

    /// Returns the packets that each write at a leader adds between nodes, and those of an idle node in a second.
    pub fn count_packets(&mut self) -> Result<[f64; 2], String> {
        self.rest(MEASURED)?;
        self.await_first_replicas()?;
        self.rest(super::idle::IDLE_AFTER)?;
        let before = self.network.packet_count;
        self.rest(1000)?;
        let idle = (self.network.packet_count - before) as f64 / self.machines.len() as f64;
        self.write_at_leaders(100)?;
        let before = self.network.packet_count;
        let writes = self.write_at_leaders(MEASURED)?;
        let unused = idle * self.machines.len() as f64 * MEASURED as f64 / 1000.0;
        let packets = (self.network.packet_count - before) as f64 - unused;
        Ok([packets / writes as f64, idle])
    }

    /// Returns the number of writes that have succeeded meanwhile.
    fn write_at_leaders(&mut self, length: Ms) -> Result<usize, String> {
        let leader = |key: &String| {
            machine_of(
                self.consensus
                    .topology
                    .placement(self.partition_of(key))
                    .replicas[0],
            )
        };
        let names = (0..20 * self.partitions.len()).map(|it| it.to_string());
        let keys = BTreeMap::from_iter(names.map(|key| (leader(&key), key)));
        let done = Arc::new(AtomicUsize::new(0));
        for _ in 0..length {
            let turn = self.now % WRITE_EVERY;
            for (machine, key) in keys.iter().filter(|it| *it.0 as Ms % WRITE_EVERY == turn) {
                let (words, done) = (["SET", key, "1"].map(str::to_owned), done.clone());
                self.send_client(*machine, |visitor| async move {
                    let reply = ask(&visitor.node, &mut session(&visitor.node), &words).await;
                    done.fetch_add(matches!(reply, OwnedFrame::SimpleString(_)).into(), Relaxed);
                });
            }
            self.step()?;
        }
        Ok(done.load(Relaxed))
    }

    /// Kills the first node, and replaces it by the others.
    pub fn heal_a_loss(&mut self) -> Result<Healing, String> {
        let (before, began) = (self.consensus.topology.clone(), self.now);
        let victim = *before.members.keys().next().expect("there are nodes");
        let time = began..began + 100 * super::HEALED_WITHIN;
        (self.faults).begin(Fault::Kill, 0, time, &mut self.machines, &mut self.network);
        self.consensus.hurry();
        self.consensus.drain(victim);
        let plans = self.consensus.topology.placements.iter();
        let copied = plans.filter_map(|it| {
            let new = it.change.as_ref()?.to.iter();
            Some(new.filter(|node| !it.replicas.contains(node)).count())
        });
        let (lost, copied) = (before.holds(victim), copied.sum());
        while self.consensus.topology.holds(victim) > 0 {
            if self.now > began + 6 * super::HEALED_WITHIN {
                return Err("stuck: a lost node is not replaced".to_owned());
            }
            self.step()?;
        }
        let time = self.now - began;
        Ok(Healing { lost, copied, time })
    }
}
