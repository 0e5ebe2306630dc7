//! The settings of an embedded node, and its start.

use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;

use coterie_config::{Config, Durability, Quorum, Secret};

use super::Node;
use crate::running::{NodeError, Running, Temporary};
use crate::tier::ValueStore;

/// Settings of a [`Node`] before it starts. The builder reads no configuration file and no environment variables.
///
/// # Examples
/// ```
/// use coterie::{Config, Durability, Node};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// let mut config = Config::default();
/// config.maxmemory = 256 << 20;
/// let node = Node::builder()
///     .config(config)
///     .directory(directory.path())
///     .durability(Durability::Always)
///     .listen(false)
///     .start()?;
/// # node.stop().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Default)]
pub struct Builder {
    config: Config,
    is_ephemeral: bool,
    /// The builder only passes it on, and so stays unwind-safe.
    values: AssertUnwindSafe<Option<Arc<dyn ValueStore>>>,
}

impl Builder {
    /// Sets the directory of the write-ahead log and the checkpoints; `./data` by default.
    pub fn directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.config.dir = directory.into();
        (self.is_ephemeral, self.config.ephemeral) = (false, false);
        self
    }

    /// Makes a node for tests and caches, which starts empty and needs no directory. Its write-ahead log is in the
    /// system's temporary directory until the node is stopped or dropped.
    pub fn ephemeral(mut self) -> Self {
        self.is_ephemeral = true;
        self
    }

    /// Keeps the cold values of the [disk tier](Config::disk_tier) in this store instead of the directory.
    ///
    /// The directory needs the same store at each start. No other node may use it, as the start removes unknown files.
    pub fn value_store(mut self, store: impl ValueStore) -> Self {
        self.values.0 = Some(Arc::new(store));
        self
    }

    /// Sets the address for Redis clients, by which other nodes [`join`](Self::join) this one. Nodes also use the port
    /// that is 10000 higher, for TCP and UDP.
    pub fn address(mut self, address: SocketAddr) -> Self {
        self.config.bind = vec![address.ip().to_string()];
        self.config.port = address.port();
        self
    }

    /// Joins the cluster of these nodes, each given as `host:port`. A new node without any starts a new cluster.
    pub fn join(mut self, nodes: impl IntoIterator<Item = impl ToString>) -> Self {
        self.config.join = nodes.into_iter().map(|it| it.to_string()).collect();
        self
    }

    /// Sets the secret by which nodes authenticate each other. Without one, they must be on the same machine.
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.config.cluster_secret = Secret::new(secret);
        self
    }

    /// Sets N, the number of replicas of each key, from 1 to 16; 3 by default. Like the quorums, it counts when this node
    /// starts a new cluster. `COTERIE.POLICY` changes it later.
    pub fn replicas(mut self, replicas: u8) -> Self {
        self.config.replicas = replicas;
        self
    }

    /// Sets R, the number of replicas that a read must reflect, as a [`Quorum`] or a [`Level`](crate::Level); a majority
    /// by default.
    pub fn read_quorum(mut self, quorum: impl Into<Quorum>) -> Self {
        self.config.read_quorum = quorum.into();
        self
    }

    /// Sets W, the number of replicas that must have a write before it is acknowledged; a majority by default. If it is
    /// less, and R + W does not exceed N, databases are eventually consistent.
    pub fn write_quorum(mut self, quorum: impl Into<Quorum>) -> Self {
        self.config.write_quorum = quorum.into();
        self
    }

    /// Sets how durable a write is when it is acknowledged; by default the log is synced every second.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.config.durability = durability;
        self
    }

    /// Sets whether clients can connect, at the configured addresses; by default they can, on port 6379.
    ///
    /// `false` clears the settings for the Redis, TLS, Sentinel, HTTP and API ports and for the Unix socket, and a later `true`
    /// does not restore them. A member of a cluster then needs [`Config::cluster_port`]. Without it, the node is read-only
    /// and has only the data of its own directory, which may be stale.
    pub fn listen(mut self, listen: bool) -> Self {
        if !listen {
            self.config.port = 0;
            self.config.tls_port = 0;
            self.config.sentinel_port = 0;
            self.config.unixsocket = None;
            self.config.http_port = 0;
            self.config.api_port = 0;
        }
        self
    }

    /// Replaces all settings, including those made by the other methods, so call it first.
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// Recovers the data directory and starts the node. Blocks the calling thread until the data is loaded.
    ///
    /// # Errors
    /// The directory is in use or damaged, an address is taken, or the node can't join its cluster, for example.
    ///
    /// # Panics
    /// Outside a tokio runtime. The runtime needs I/O and timers, and runs background tasks such as expiry.
    pub fn start(self) -> Result<Node, NodeError> {
        let mut config = self.config;
        config
            .check(&["replicas", "read-quorum", "write-quorum"])
            .map_err(|reason| io::Error::new(io::ErrorKind::InvalidInput, reason))?;
        let create = || Temporary::create(&std::env::temp_dir());
        config.ephemeral |= self.is_ephemeral;
        let temporary = config.ephemeral.then(create).transpose()?;
        if let Some(temporary) = &temporary {
            config.dir = temporary.data();
            config.durability = Durability::Os;
        }
        let running = Running::start_with(config, self.values.0)?;
        Ok(Node {
            shared: running.node().clone(),
            running: Some(running),
            temporary,
            stopped: Arc::default(),
        })
    }
}
