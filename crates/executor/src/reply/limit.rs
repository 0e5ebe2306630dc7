//! Bounds the memory of replies while they are built.
//!
//! Handlers write through a [`ReplyWriter`] that discards what exceeds the limit, and an error replaces the reply. A write
//! then has no effect (I3): it stops before its change, or is rolled back.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock};

use coterie_config::Config;
use coterie_protocol::{ReplyWriter, RespVersion};
use rustix::process::{Resource, getrlimit};

use crate::CommandError;
use crate::clients::Client;
use crate::clients::reply_memory::{ReplyMemory, TINY_BYTES};
use crate::node::{Node, usable_memory};
use crate::reply::error_line;

/// The encoded error that replaces a reply.
pub const TOO_LARGE: &[u8] =
    b"-ERR The reply would exceed max-reply-size or client-output-buffer-limit. Nothing was changed.\r\n";
/// The same for a write that has taken effect, as a last resort.
pub(crate) const DROPPED: &[u8] =
    b"-NOQUORUM The write has taken effect, but there is no memory for its reply.\r\n";
/// Smallest limit, so that a wrong setting can still be inspected and corrected.
pub(crate) const LIMIT_MIN: u64 = 1 << 20;
/// The limit for commands that another server has executed already, and that must take effect here too.
pub(crate) const OF_REPLAYS: usize = isize::MAX as usize;
/// Largest default limit, unless strings may be larger than half of it.
const DEFAULT_MAX: u64 = 1 << 30;

/// Memory that the process can get, in bytes.
static MEMORY_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let address_space = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
    let memory = usable_memory();
    memory.min(address_space)
});

/// Returns the limit of every reply, also of one that no client gets, in bytes.
#[inline]
pub fn of_server(config: &Config) -> usize {
    let bytes = match config.max_reply_size {
        // A reply from another node is in memory up to three times.
        0 => DEFAULT_MAX
            .max(config.proto_max_bulk_len.saturating_mul(2))
            .min(*MEMORY_BYTES / 4),
        bytes => bytes,
    };
    bytes.max(LIMIT_MIN) as usize
}

/// Returns the limit of a reply to a client, in bytes.
#[inline]
pub fn of_clients(config: &Config) -> usize {
    match config.client_output_buffer_limit.normal.hard {
        0 => of_server(config),
        hard => of_server(config).min(hard.max(LIMIT_MIN) as usize),
    }
}

/// Returns the error that stops a write whose reply does not fit, and rolls back its transaction or script.
#[cold]
pub fn stop() -> CommandError {
    CommandError::Stopped(TOO_LARGE[1..TOO_LARGE.len() - 2].to_vec())
}

/// Returns whether an error is that of [`stop`].
pub(crate) fn is_stop(error: &CommandError) -> bool {
    matches!(error, CommandError::Stopped(line) if error_line(TOO_LARGE) == Some(line))
}

/// Returns the reply that `write` makes, or the error.
pub fn build(resp: RespVersion, limit: usize, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    let mut reply = ReplyWriter::with_limit(&mut out, resp, limit);
    write(&mut reply);
    match reply.has_overflowed() {
        true => TOO_LARGE.to_vec(),
        false => out,
    }
}

/// Returns the error for a read whose reply has overflowed within this memory.
pub fn overflow_error(resp: RespVersion, memory: &mut ReplyMemory) -> Vec<u8> {
    match memory.take_refusal() {
        Some(refusal) => crate::reply::error(resp, refusal.to_string().as_bytes()),
        None => TOO_LARGE.to_vec(),
    }
}

/// Replaces the reply that begins at `start` by the error.
#[cold]
pub fn replace(out: &mut Vec<u8>, start: usize) {
    out.truncate(start);
    out.extend_from_slice(TOO_LARGE);
    out.shrink_to(4 * out.len());
}

/// Disconnects a client whose reply was replaced, if the reason is `client-output-buffer-limit`, as Redis does.
#[cold]
pub(crate) fn enforce(node: &Node, client: &Client) {
    let config = node.config.load();
    let hard = config.client_output_buffer_limit.normal.hard;
    let has_connection = client.descriptor >= 0;
    if has_connection
        && (1..=of_server(&config) as u64).contains(&hard)
        && !client.is_too_slow.swap(true, Relaxed)
    {
        tracing::warn!(
            client = client.id,
            address = client.address,
            "disconnected: a reply exceeds client-output-buffer-limit"
        );
        node.clients.kill(client);
    }
}

/// A limit that several replies share because they are in memory together, such as those of a transaction.
pub struct Budget {
    left: usize,
    is_exceeded: bool,
}

impl Budget {
    pub fn new(limit: usize) -> Self {
        Budget {
            left: limit,
            is_exceeded: false,
        }
    }

    /// Returns the limit of the next reply.
    pub fn room(&self) -> usize {
        match self.is_exceeded {
            // Otherwise each later command might fill the rest again, only to be discarded.
            true => TINY_BYTES,
            false => self.left.max(TINY_BYTES),
        }
    }

    /// Counts the reply that begins at `start`, and replaces it if earlier ones have used the budget up.
    pub fn charge(&mut self, out: &mut Vec<u8>, start: usize) {
        if self.left == 0 && out.len() - start > TINY_BYTES {
            replace(out, start);
        }
        self.count(&out[start..]);
    }

    /// Counts the reply to a write that is committed, and so must arrive.
    pub fn count(&mut self, reply: &[u8]) {
        self.left = self.left.saturating_sub(reply.len());
        self.is_exceeded |= reply == TOO_LARGE;
    }

    /// Returns whether any reply was replaced.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }

    /// Like [`Budget::charge`], for a reply in a buffer of its own.
    pub fn admit(&mut self, mut reply: Vec<u8>) -> Vec<u8> {
        self.charge(&mut reply, 0);
        reply
    }

    /// Calls [`enforce`] if any reply was replaced.
    pub fn enforce(&self, node: &Node, client: &Client) {
        if self.is_exceeded {
            enforce(node, client);
        }
    }
}

/// Adds to a shared count of bytes until it is dropped.
pub struct Held(Arc<AtomicUsize>, usize);

impl Held {
    pub fn new(count: &Arc<AtomicUsize>, bytes: usize) -> Self {
        count.fetch_add(bytes, Relaxed);
        Held(count.clone(), bytes)
    }

    pub fn set(&mut self, bytes: usize) {
        *self = Held::new(&self.0, bytes);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}
