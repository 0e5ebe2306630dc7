//! Options of a test cluster.

use std::collections::BTreeMap;

/// Number of partitions unless a test or `COTERIE_TEST_PARTITIONS` asks for another. Nodes move 16 at a time, so a cluster
/// with the server's default of 256 takes many times as long to form.
const PARTITIONS: &str = "16";

/// How the nodes reach each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// Over loopback, with separate ports and no cluster secret.
    Loopback,
    /// Each node on a host of its own, see `Network`.
    Network,
}

/// Number of nodes, their link, and their flags.
#[derive(Clone, Debug)]
pub struct Setup {
    pub nodes: usize,
    pub link: Link,
    /// Number of replicas of each key once there are enough nodes.
    pub replicas: usize,
    /// Flags of all nodes.
    pub flags: Vec<(String, String)>,
    /// Additional flags of single nodes, by index.
    pub node_flags: BTreeMap<usize, Vec<(String, String)>>,
    /// Seed of the network's packet losses.
    pub seed: u64,
}

impl Setup {
    pub fn new(nodes: usize, link: Link) -> Self {
        let partitions = std::env::var("COTERIE_TEST_PARTITIONS");
        let partitions = partitions.unwrap_or_else(|_| PARTITIONS.to_owned());
        let mut flags = vec![("partitions".to_owned(), partitions)];
        if link == Link::Network {
            flags.push(("cluster-secret".to_owned(), "one for all".to_owned()));
            flags.push(("protected-mode".to_owned(), "no".to_owned()));
        }
        Self {
            nodes,
            link,
            replicas: 3,
            flags,
            node_flags: BTreeMap::new(),
            seed: 0,
        }
    }

    /// Returns the number of partitions.
    pub fn partitions(&self) -> usize {
        let flag = self.flags.iter().find(|(name, _)| name == "partitions");
        let number = flag.and_then(|(_, value)| value.parse().ok());
        number.expect("a number of partitions")
    }

    #[must_use]
    pub fn flag(mut self, name: &str, value: &str) -> Self {
        self.flags.retain(|(old, _)| old != name);
        self.flags.push((name.to_owned(), value.to_owned()));
        self
    }

    #[must_use]
    pub fn node_flag(mut self, node: usize, name: &str, value: &str) -> Self {
        let flags = self.node_flags.entry(node).or_default();
        flags.push((name.to_owned(), value.to_owned()));
        self
    }
}
