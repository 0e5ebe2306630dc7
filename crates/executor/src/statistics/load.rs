//! Weighs executed commands: their sizes for `COMMANDLOG`, and their load for `HOTKEYS` and `CLUSTER SLOT-STATS`.

use coterie_config::Config;
use coterie_protocol::{Request, Slot};

use super::redaction::redacted;
use crate::clients::Client;
use crate::clients::origin::Origin;
use crate::node::Node;
use crate::spec::{CommandSpec, Flags};
use crate::table;
use crate::telemetry::load::Load;
use crate::telemetry::slowlog::{SlowLog, shorten};

/// Upper bound of the bytes that RESP puts around an argument, or before all of them.
const FRAMING_BYTES_MAX: usize = 16;

/// Returns the size of a request as clients send it.
pub(crate) fn wire_bytes(request: Request<'_>) -> usize {
    let header = |number: usize| 4 + number.checked_ilog10().unwrap_or(0) as usize;
    let arguments = request.iter().map(|it| header(it.len()) + it.len() + 2);
    header(request.len()) + arguments.sum::<usize>()
}

/// Returns whether a size reaches a limit. As an unsigned number, -1 is above every size.
#[inline]
fn reaches(bytes: usize, limit: i64) -> bool {
    bytes as u64 >= limit as u64
}

/// Returns whether a reply belongs in the log of large ones.
#[inline]
pub(crate) fn is_large_reply(config: &Config, bytes: usize) -> bool {
    reaches(bytes, config.commandlog_reply_larger_than)
}

/// Returns whether the sizes of a request are logged. Only its client's node does that, and not for its parts and retries.
pub(crate) fn is_logged(origin: &Origin, spec: &CommandSpec) -> bool {
    !origin.internal && origin.tries == 0 && !spec.flags.contains(Flags::SKIP_SLOWLOG)
}

/// Logs a command if its request is large, or its reply. The reply's size is `None` if it is still to come.
#[inline(always)]
pub(crate) fn note_sizes(
    (node, config): (&Node, &Config),
    origin: &Origin,
    (spec, request): (&CommandSpec, Request<'_>),
    reply_bytes: Option<usize>,
) {
    let request_bytes_max = request.bytes_max() + (request.len() + 1) * FRAMING_BYTES_MAX;
    if reaches(request_bytes_max, config.commandlog_request_larger_than)
        || reply_bytes.is_some_and(|bytes| is_large_reply(config, bytes))
    {
        note_large((node, config), origin, (spec, request), reply_bytes);
    }
}

#[cold]
fn note_large(
    (node, config): (&Node, &Config),
    origin: &Origin,
    (spec, request): (&CommandSpec, Request<'_>),
    reply_bytes: Option<usize>,
) {
    if is_logged(origin, spec) {
        note_large_request((node, config), &origin.client, (spec, request));
        if let Some(bytes) = reply_bytes.filter(|bytes| is_large_reply(config, *bytes)) {
            note_large_reply(
                node,
                &origin.client,
                shorten(redacted(spec, request)),
                bytes,
            );
        }
    }
}

/// Logs a large command of a transaction that this node executes as one internal request. If another node has forwarded
/// that, it has logged the large requests, but sees only the reply to them all.
pub(crate) fn note_sizes_in_transaction(
    (node, config): (&Node, &Config),
    origin: &Origin,
    (spec, request): (&CommandSpec, Request<'_>),
    reply_bytes: usize,
) {
    if spec.flags.contains(Flags::SKIP_SLOWLOG) {
        return;
    }
    if !origin.forwarded {
        note_large_request((node, config), &origin.client, (spec, request));
    }
    if is_large_reply(config, reply_bytes) {
        let client = origin.real_client(node.now_ms());
        note_large_reply(node, &client, shorten(redacted(spec, request)), reply_bytes);
    }
}

pub(super) fn note_large_request(
    (node, config): (&Node, &Config),
    client: &Client,
    (spec, request): (&CommandSpec, Request<'_>),
) {
    let bytes = wire_bytes(request);
    if reaches(bytes, config.commandlog_request_larger_than) {
        let log = (
            &node.large_requests,
            config.commandlog_large_request_max_len,
        );
        push(node, log, client, shorten(redacted(spec, request)), bytes);
    }
}

/// Logs a request that another node has answered, if the reply is large.
pub(crate) fn note_relayed(
    (node, config): (&Node, &Config),
    origin: &Origin,
    request: Request<'_>,
    reply_bytes: usize,
) {
    if is_large_reply(config, reply_bytes)
        && let Ok(command) = table::lookup(request)
        && is_logged(origin, command.spec)
    {
        let arguments = shorten(redacted(command.spec, request));
        note_large_reply(node, &origin.client, arguments, reply_bytes);
    }
}

/// Adds a command to the log of large replies.
pub(crate) fn note_large_reply(
    node: &Node,
    client: &Client,
    arguments: Vec<Vec<u8>>,
    bytes: usize,
) {
    let max = node.config.load().commandlog_large_reply_max_len;
    push(node, (&node.large_replies, max), client, arguments, bytes);
}

fn push(
    node: &Node,
    (log, max): (&SlowLog, u64),
    client: &Client,
    arguments: Vec<Vec<u8>>,
    bytes: usize,
) {
    log.push(arguments, bytes as u64, node.now_ms(), client, max as usize);
}

/// Returns whether the load of keys or slots is being counted.
#[inline]
pub(crate) fn is_load_counted(node: &Node, config: &Config) -> bool {
    config.cluster_slot_stats_enabled | node.hot_keys.is_active()
}

/// Divides the load of a command that this node has executed among its keys.
#[cold]
pub(crate) fn count_load(
    (node, config): (&Node, &Config),
    (spec, request): (&CommandSpec, Request<'_>),
    nanoseconds: u64,
    reply_bytes: usize,
) {
    let count = spec.keys.of(request).len();
    if count == 0 {
        return;
    }
    let load = Load {
        nanoseconds,
        input_bytes: wire_bytes(request) as u64,
        output_bytes: reply_bytes as u64,
    };
    let shares = || {
        let keys = spec.keys.of(request).enumerate();
        keys.map(move |(index, key)| (key, load.share(index, count)))
    };
    if node.hot_keys.is_active() {
        node.hot_keys.add(shares());
    }
    if config.cluster_slot_stats_enabled {
        shares().for_each(|(key, share)| node.slot_loads.add(Slot::of(key), share));
    }
}
