//! The native client of Coterie.
//!
//! It uses a binary protocol ([`coterie_protocol::internal`]), knows which nodes hold which key, and keeps one connection
//! to each node, shared by all tasks. A command is sent directly to the leader of its key; any other node would forward it.
//!
//! The client logs in as an ACL user at the ports for Redis clients ([`Options::user`], [`Options::tls`]), or proves the
//! cluster secret at the cluster ports ([`Options::secret`]).
//!
//! ```no_run
//! use coterie_client::{Batch, Client, Commands, Level, Options};
//!
//! # async fn example() -> Result<(), coterie_client::Error> {
//! let options = Options::new(["10.0.0.1:6379", "10.0.0.2:6379"]).user("alice", "her password");
//! let client = Client::connect(options).await?;
//! let database = client.database(0);
//! database.set("greeting", "hello").await?;
//! assert_eq!(database.get("greeting").await?, Some(b"hello".to_vec()));
//!
//! // Several commands at once. Reads ask only one replica, whose data may be stale.
//! let replies = database
//!     .reading(Level::One)
//!     .batch(Batch::new().get("greeting").increment("visits", 1))
//!     .await;
//! assert_eq!(replies.len(), 2);
//! # Ok(())
//! # }
//! ```
//!
//! # Retries
//! A command that was certainly not executed, because there was no connection or the node refused it, is retried with
//! randomized exponential backoff until the deadline ([`Options::deadline`]). After a broken connection or a time-out,
//! it is unknown whether a command was executed. Then reads are retried, and so are writes that have a *request id*: the
//! cluster executes such a write once, and answers a retry with the first reply. A write without an id fails with
//! [`Error::Unknown`], and is never sent again. These have none:
//!
//! - commands without keys, such as `FLUSHALL`, and commands that may block, such as `BLPOP`;
//! - writes to a single server, or to an eventually consistent database;
//! - writes of a user, unless the nodes have a cluster secret of at least 16 bytes, with which they sign the ids.
//!
//! Nodes issue ids in blocks. That costs one more round trip for 512 writes, and for the first write after 250 ms.
//!
//! # Batches
//! A batch is grouped by node, all groups are sent in parallel, and results are returned in the order of the commands.
//! Commands on one key are executed in their order. So a command is not retried once a later write on the same slot may
//! have been executed, nor a write once a later command on its slot has a result.

#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod command;
mod connection;
mod database;
mod error;
mod handshake;
mod ids;
mod link;
mod login;
mod options;
mod pool;
mod queue;
mod retry;
mod tls;

pub use command::is_read;
// For tests that compare these tables with the server's.
#[doc(hidden)]
pub use command::{Repeat, first_key, repeat};
pub use coterie_protocol::Frame;
pub use coterie_protocol::api::{Batch, CallError, Commands, Level};
pub use database::{Client, Database};
pub use error::{ConnectError, Error};
pub use options::Options;
pub use tls::{Tls, TlsError};

#[cfg(doctest)]
#[doc = include_str!("../../docs/guides/native-client.md")]
mod guide {}
