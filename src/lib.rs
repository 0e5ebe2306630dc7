//! Coterie is a Redis-compatible, durable, distributed key-value database. This crate runs a node inside your program.
//!
//! ```
//! use coterie::{Commands, Node};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let directory = tempfile::tempdir()?;
//! let node = Node::builder().directory(directory.path()).listen(false).start()?;
//! let database = node.database(0);
//! database.set("greeting", "hello").await?;
//! assert_eq!(database.get("greeting").await?, Some(b"hello".to_vec()));
//! node.stop().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A [`Builder`] starts a [`Node`], with any setting of the server in a [`Config`]. Each [`Database`] of the node
//! implements [`Commands`], which executes single commands or a [`Batch`]. The crate `coterie-client` implements the
//! same trait for a cluster in other processes.
//!
//! # Features
//!
//! The default feature `jemalloc` makes jemalloc the global allocator. `used_memory` then covers the whole process.
//! `maxmemory` limits the node's data and a fixed reserve, whatever your program allocates.
//!
//! A program with its own allocator sets `default-features = false`. `used_memory` and `maxmemory` then cover only the
//! node's dataset, and figures that need the allocator's statistics are omitted.

#![warn(missing_docs)]

pub mod config;
pub mod tier;

#[doc(inline)]
pub use coterie_protocol::Frame;
#[doc(inline)]
pub use coterie_protocol::api::{Batch, CallError, Commands, Level};

#[doc(inline)]
pub use config::{Config, Durability};
pub use embed::{Builder, Database, Node, NotReady};
pub use running::NodeError;
#[doc(inline)]
pub use tier::ValueStore;

// For the server binary.
#[doc(hidden)]
pub use running::{Temporary, restart};

// `src/README.md` explains the console, and how a cluster creates and heals itself.
mod embed;
mod http;
mod running;
#[cfg(test)]
mod simulation;

// It only selects features.
use coterie_features as _;

#[cfg(test)]
coterie_base::unit_tests!();

#[cfg(doctest)]
#[doc = include_str!("../docs/guides/rust.md")]
mod guide {}
