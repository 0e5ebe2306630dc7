//! The few connections beyond `maxclients`, with which a full node can be examined.
//!
//! A client asks for one with its first bytes, before any TLS, so that the others still cost no handshake. It then logs
//! in as usual.

use std::sync::Arc;
use std::time::Duration;

use coterie_config::descriptors::{CANDIDATES_MAX, RESERVED_CLIENTS};
use coterie_executor::node::Node;
use coterie_protocol::remote::RESERVE_REQUEST;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

/// Time after which a silent client is refused.
const ASKED_WITHIN: Duration = Duration::from_millis(250);

struct Reserve {
    free: Arc<Semaphore>,
    /// Number of clients that have found the node full.
    arrivals: watch::Sender<u64>,
}

impl Default for Reserve {
    fn default() -> Self {
        Reserve {
            free: Arc::new(Semaphore::new(RESERVED_CLIENTS)),
            arrivals: watch::Sender::new(0),
        }
    }
}

/// Grants a reserved connection to a client that has found the node full, if it asks for one and one is free.
pub(crate) async fn grant(
    node: &Node,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Option<OwnedSemaphorePermit> {
    let (reserve, mut own) = (node.extensions.get::<Reserve>(), 0);
    reserve.arrivals.send_modify(|count| {
        *count += 1;
        own = *count;
    });
    let mut arrivals = reserve.arrivals.subscribe();
    // The oldest gives way, so a flood of silent clients neither takes descriptors nor keeps an operator out.
    let is_displaced = |count: &u64| *count >= own + CANDIDATES_MAX as u64;
    tokio::select! {
        biased;
        asked = timeout(ASKED_WITHIN, read_request(stream)) => asked.ok()??,
        _ = arrivals.wait_for(is_displaced) => return None,
    };
    let permit = reserve.free.clone().try_acquire_owned().ok()?;
    stream.write_all(b"+OK\r\n").await.ok()?;
    Some(permit)
}

/// Reads the request for a reserved connection, and nothing behind it. `None` as soon as the bytes differ.
async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> Option<()> {
    let (mut rest, mut buffer) = (RESERVE_REQUEST, [0; RESERVE_REQUEST.len()]);
    while !rest.is_empty() {
        let read = stream.read(&mut buffer[..rest.len()]).await.ok();
        rest = rest.strip_prefix(&buffer[..read.filter(|it| *it > 0)?])?;
    }
    Some(())
}
