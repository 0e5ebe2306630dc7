//! Checks that a cluster has recovered: all nodes serve all partitions, and replicas are equal.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use super::Cluster;
use crate::connection::{Frame, numbers, text};
use crate::error::{Error, Result};
use crate::options::Options;

const SLOTS: usize = 16384;
/// Default number of partitions.
const PARTITIONS: usize = 256;

/// Length of the values that never change.
const CONSTANT_BYTES: usize = 20_000;

/// Returns a key in each partition.
pub fn probes(options: &Options) -> Vec<String> {
    let set = options.set.iter().rfind(|(name, _)| name == "partitions");
    let count = set
        .and_then(|(_, count)| count.parse().ok())
        .unwrap_or(PARTITIONS)
        .min(SLOTS);
    let mut by_partition = BTreeMap::new();
    for key in (0_u64..).map(|number| format!("probe:{number}")) {
        let slot = redis_protocol::redis_keyslot(key.as_bytes());
        by_partition.insert(usize::from(slot) * count / SLOTS, key);
        if by_partition.len() >= count {
            break;
        }
    }
    by_partition.into_values().collect()
}

impl Cluster<'_> {
    /// Waits until each node knows all members as alive, sees no move, and reads all partitions.
    pub fn wait_until_well(&mut self) -> Result {
        for node in self.members() {
            self.wait_for(&format!("node {node} to be well"), |cluster| {
                cluster.check_view(node)?;
                cluster.ask(node, &format!("MGET {}", cluster.probes.join(" ")))
            })?;
        }
        Ok(())
    }

    fn check_view(&self, node: usize) -> io::Result<()> {
        if self.nodes.len() == 1 {
            return Ok(());
        }
        let info = self.ask(node, "CLUSTER INFO")?;
        for (name, wanted) in [
            ("cluster_known_nodes", self.nodes.len()),
            ("cluster_nodes_down", 0),
            ("cluster_topology_quorum", 1),
            ("cluster_moving_partitions", 0),
            ("coterie_partitions_unwritable", 0),
            ("coterie_partitions_under_replicated", 0),
        ] {
            let found = field(&info, name)?;
            if found != wanted {
                return Err(io::Error::other(format!("{name} is {found}, not {wanted}")));
            }
        }
        Ok(())
    }

    /// Waits until a write to each partition is acknowledged, by a `majority` or by `all`.
    pub fn write_everywhere(&mut self, node: usize, level: &str) -> Result {
        let mut lines = vec![format!("COTERIE.CONSISTENCY WRITE {level}")];
        lines.extend(self.probes.iter().map(|key| format!("INCR {key}")));
        let aim = format!("writes through node {node} to reach {level}");
        self.wait_for(&aim, |cluster| {
            cluster.connect(node)?.call(&lines).map(drop)
        })
    }

    fn constants(&self) -> impl Iterator<Item = String> + use<> {
        let count = usize::from(self.options.data_mb) * 1_000_000 / CONSTANT_BYTES;
        (0..count).map(|number| format!("constant:{number}"))
    }

    /// Writes the values that never change.
    pub fn write_constants(&mut self) -> Result {
        for key in self.constants() {
            let line = format!("SET {key} {}", "x".repeat(CONSTANT_BYTES));
            self.wait_for("a write", |cluster| cluster.ask(0, &line))?;
        }
        Ok(())
    }

    /// Fails if one of the values that never change is lost.
    pub fn check_constants(&mut self, node: usize) -> Result {
        let lines: Vec<_> = self
            .constants()
            .map(|key| format!("STRLEN {key}"))
            .collect();
        let lengths = self.wait_for("reads", |cluster| cluster.connect(node)?.call(&lines))?;
        match lengths
            .iter()
            .filter(|it| **it != Frame::Integer(CONSTANT_BYTES as i64))
            .count()
        {
            0 => Ok(()),
            lost => Err(Error::Violation(format!(
                "{lost} values of the time before the first fault are lost"
            ))),
        }
    }

    /// Waits until a cluster without clients has equal replicas, and functions and messages work at all nodes.
    pub fn wait_until_whole(&mut self) -> Result {
        // Before further writes, which could hide that a replica was left behind.
        self.wait_for_equal_replicas()?;
        for node in self.members() {
            self.write_everywhere(node, "all")?;
            self.wait_for(
                &format!("functions and messages at node {node}"),
                |cluster| {
                    cluster.ask(node, "FCALL swap 1 probe 0 0")?;
                    cluster.check_messages(node)
                },
            )?;
        }
        Ok(())
    }

    fn check_messages(&self, node: usize) -> io::Result<()> {
        let mut subscriber = self.connect(node)?;
        subscriber.call(&["SUBSCRIBE probe"])?;
        subscriber.wait_at_most(Duration::from_millis(100))?;
        for publisher in self.members() {
            // Other nodes learn of the subscription a moment later.
            let is_heard = (0..20).any(|_| {
                self.ask(publisher, &format!("PUBLISH probe {publisher}"))
                    .is_ok()
                    && std::iter::from_fn(|| subscriber.receive().ok())
                        .any(|it| numbers(&text(&it)) == [publisher as i64])
            });
            if !is_heard {
                return Err(io::Error::other(format!("node {publisher} is not heard")));
            }
        }
        Ok(())
    }

    /// Returns the number of keys and the digest of each partition, as its leader has them.
    pub fn digests(&self) -> io::Result<BTreeMap<usize, String>> {
        let lines =
            Vec::from_iter((0..self.probes.len()).map(|it| format!("COTERIE.BACKUP DIGEST {it}")));
        let mut digests = BTreeMap::new();
        for node in self.members() {
            let mut connection = self.connect(node)?;
            connection.send(&lines)?;
            for partition in 0..lines.len() {
                // The first field is the time.
                if let Frame::Array(fields) = connection.receive()? {
                    digests.insert(partition, text(&Frame::Array(fields[2..].to_vec())));
                }
            }
        }
        match lines.len() - digests.len() {
            0 => Ok(digests),
            missing => Err(io::Error::other(format!(
                "{missing} partitions have no digest"
            ))),
        }
    }

    pub fn wait_for_equal_replicas(&mut self) -> Result {
        match self.nodes.len() {
            1 => Ok(()),
            _ => self.wait_for("equal replicas", Self::compare_replicas),
        }
    }

    fn compare_replicas(&self) -> io::Result<()> {
        let first = self.members()[0];
        let partitions = self.probes.len();
        let lines: Vec<_> = (0..partitions)
            .map(|it| format!("DEBUG CLUSTER-DIGEST {it}"))
            .collect();
        let mut digests = Vec::new();
        for node in self.members() {
            digests.push((
                node,
                self.ask(node, "CLUSTER MYID")?,
                self.connect(node)?.call(&lines)?,
            ));
        }
        let Frame::Array(ranges) = self.connect(first)?.call(&["CLUSTER SLOTS"])?.remove(0) else {
            return Err(io::Error::other("CLUSTER SLOTS is no list"));
        };
        let ranges: Vec<_> = ranges
            .iter()
            .map(text)
            .map(|range| (numbers(&range), range))
            .collect();
        for partition in 0..partitions {
            let slot = (partition * SLOTS / partitions) as i64;
            let range = ranges
                .iter()
                .find(|(ends, _)| matches!(ends[..], [from, to, ..] if from <= slot && slot <= to));
            let holders = digests
                .iter()
                .filter(|(_, id, _)| range.is_some_and(|(_, ids)| ids.contains(id)));
            let held: Vec<_> = holders
                .map(|(node, _, all)| (node, text(&all[partition])))
                .collect();
            if held.len() < 3 || held.iter().any(|(_, digest)| *digest != held[0].1) {
                return Err(io::Error::other(format!(
                    "partition {partition} has the digests {held:?}"
                )));
            }
        }
        Ok(())
    }
}

fn field(info: &str, name: &str) -> io::Result<usize> {
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok());
    value.ok_or_else(|| io::Error::other(format!("CLUSTER INFO lacks {name}")))
}
