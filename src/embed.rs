//! The embeddable API: a node in the caller's process, with or without sockets.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use coterie::Commands;
//!
//! let node = coterie::Node::builder().directory("data").listen(false).start()?;
//! let database = node.database(0);
//! database.set("greeting", "hello").await?;
//! assert_eq!(database.get("greeting").await?, Some(b"hello".to_vec()));
//! node.stop().await?;
//! # Ok(())
//! # }
//! ```

use std::path::PathBuf;
use std::sync::Arc;

use coterie_protocol::{DatabaseId, Frame};

use crate::config::{Config, Durability};
use crate::executor::session::{Consistency, Origin, Session};
use crate::executor::{Pipeline, execute};
use crate::node;
use crate::running::{NodeError, Running};

pub use coterie_protocol::api::{Batch, CallError, Commands, Level};

/// A node in this process. Its commands take the same path as those of network clients.
pub struct Node {
    running: Running,
}

/// Settings of a [`Node`] before it starts.
#[derive(Default)]
pub struct Builder {
    config: Config,
}

impl Builder {
    /// Sets the directory of log and checkpoints; `./data` by default.
    pub fn directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.config.dir = directory.into();
        self
    }

    /// Sets how durable a write is when it is acknowledged; by default the log is synced every second.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.config.durability = durability;
        self
    }

    /// Sets whether clients can connect, at the configured addresses; yes by default.
    pub fn listen(mut self, listen: bool) -> Self {
        if !listen {
            self.config.port = 0;
            self.config.tls_port = 0;
            self.config.sentinel_port = 0;
            self.config.unixsocket = None;
            self.config.http_port = 0;
        }
        self
    }

    /// Replaces all settings.
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// Recovers the data directory and starts. Call within a tokio runtime.
    ///
    /// # Errors
    /// The directory can't be opened, or an address is taken.
    pub fn start(self) -> Result<Node, NodeError> {
        Ok(Node {
            running: Running::start(self.config)?,
        })
    }
}

impl Node {
    /// Returns a builder with the default settings of a server.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns the database with this number.
    pub fn database(&self, number: u16) -> Database {
        Database {
            node: self.running.node().clone(),
            number: DatabaseId(number),
            consistency: Consistency::default(),
        }
    }

    /// Ends all connections and syncs the log.
    ///
    /// # Errors
    /// The log could not be synced.
    pub async fn stop(self) -> std::io::Result<()> {
        self.running.node().stop(false);
        self.running.until_stopped().await
    }
}

/// A database of a node in this process; [`Commands`] has its methods.
#[derive(Clone)]
pub struct Database {
    node: Arc<node::Node>,
    number: DatabaseId,
    consistency: Consistency,
}

impl Database {
    fn session(&self) -> Session {
        Session::of(Origin {
            database: self.number,
            consistency: self.consistency,
            ..Origin::of_caller(&self.node, "embedded:0")
        })
    }
}

impl Commands for Database {
    type Error = CallError;

    fn reading(&self, level: Level) -> Self {
        let mut database = self.clone();
        database.consistency.read = Some(level.into());
        database
    }

    fn writing(&self, level: Level) -> Self {
        let mut database = self.clone();
        database.consistency.write = Some(level.into());
        database
    }

    async fn batch(&self, batch: Batch) -> Vec<Result<Frame, CallError>> {
        let pipeline = Pipeline::new(batch.into_requests());
        let replies = execute(&self.node, &mut self.session(), pipeline).await;
        replies
            .iter()
            .map(|it| CallError::check(it.value()))
            .collect()
    }
}
