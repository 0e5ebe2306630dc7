//! Options of a test cluster.

use std::collections::BTreeMap;
use std::time::Duration;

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

pub(super) const FAILURE_TIMEOUT: &str = "failure-timeout-ms";

/// How soon a silent node counts as failed. One that is killed or stopped is noticed at once in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detection {
    /// For tests in which no node falls silent; the default on loopback.
    Generous,
    /// For tests that wait for the failover of a node that is frozen or cut off; the default in a network.
    Moderate,
    /// The shortest that the server allows, with which a busy machine causes failovers: only for tests that accept errors at any node.
    Shortest,
}

impl Detection {
    /// Returns the value of `failure-timeout-ms`.
    pub const fn timeout(self) -> Duration {
        Duration::from_millis(match self {
            Self::Generous => 20_000,
            Self::Moderate => 2_000,
            Self::Shortest => 160,
        })
    }
}

/// Number of nodes, their link, and their flags.
#[derive(Clone, Debug)]
pub struct Setup {
    pub nodes: usize,
    pub link: Link,
    /// Flags of all nodes.
    pub flags: Vec<(String, String)>,
    /// Additional flags of single nodes, by index.
    pub node_flags: BTreeMap<usize, Vec<(String, String)>>,
    /// Seed of the network's packet losses.
    pub seed: u64,
    /// The path of another version of the server.
    pub executable: Option<String>,
}

impl Setup {
    pub fn new(nodes: usize, link: Link) -> Self {
        let partitions = std::env::var("COTERIE_TEST_PARTITIONS");
        let partitions = partitions.unwrap_or_else(|_| PARTITIONS.to_owned());
        let mut flags = vec![("partitions".to_owned(), partitions)];
        if let Ok(layout) = std::env::var("COTERIE_TEST_LAYOUT")
            && layout != "auto"
        {
            flags.push(("layout".to_owned(), layout));
        }
        if crate::cold::is_requested() {
            flags.extend(
                crate::cold::FLAGS.map(|(name, value)| (name.to_owned(), value.to_owned())),
            );
        }
        if link == Link::Network {
            flags.push(("cluster-secret".to_owned(), "one for all".to_owned()));
            flags.push(("protected-mode".to_owned(), "no".to_owned()));
        }
        let setup = Self {
            nodes,
            link,
            flags,
            node_flags: BTreeMap::new(),
            seed: 0,
            executable: None,
        };
        let detection = match link {
            Link::Loopback => Detection::Generous,
            Link::Network => Detection::Moderate,
        };
        setup.detection(detection).flag("write-timeout-ms", "10000")
    }

    /// Returns whether a cluster of this size is sharded although the test names no layout. `auto` would leave the further
    /// nodes unused.
    pub(super) fn is_sharded_with(&self, nodes: usize) -> bool {
        nodes > self.replicas() && self.flags.iter().all(|(name, _)| name != "layout")
    }

    /// Makes every node a leader. By default, a cluster with no more nodes than replicas has only one.
    #[must_use]
    pub fn sharded(self) -> Self {
        self.flag("layout", "sharded")
    }

    #[must_use]
    pub fn detection(self, detection: Detection) -> Self {
        self.flag(
            FAILURE_TIMEOUT,
            &detection.timeout().as_millis().to_string(),
        )
    }

    /// Returns the number of partitions.
    pub fn partitions(&self) -> usize {
        self.number("partitions").expect("a number of partitions")
    }

    /// Returns the number of replicas of each key once there are enough nodes.
    pub fn replicas(&self) -> usize {
        self.number("replicas").unwrap_or(3)
    }

    fn number(&self, flag: &str) -> Option<usize> {
        let (_, value) = self.flags.iter().find(|(name, _)| name == flag)?;
        value.parse().ok()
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
