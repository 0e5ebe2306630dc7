//! Connections and their buffers.

use coterie_executor::node::Node;

use super::value::{Field, Value};

/// Totals over all connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct Buffers {
    /// Number of connections.
    pub clients: usize,
    /// Number of connections that wait for something other than their client.
    pub blocked: usize,
    /// Number of connections with subscriptions.
    pub subscribers: usize,
    /// Number of connections that watch keys.
    pub watching: usize,
    /// Size of all buffers in bytes.
    pub total_bytes: usize,
    /// Size of the largest input buffer in bytes.
    pub max_input_bytes: usize,
    /// Size of the largest unsent output in bytes.
    pub max_output_bytes: usize,
}

impl Buffers {
    /// Returns the totals. With many connections, the sizes are up to a second old.
    pub fn gather(node: &Node) -> Self {
        let [blocked, subscribers, watching] = node.clients.state_counts();
        let sizes = node.clients.buffer_totals();
        Buffers {
            clients: node.clients.len(),
            blocked,
            subscribers,
            watching,
            total_bytes: sizes.bytes,
            max_input_bytes: sizes.max_input_bytes,
            max_output_bytes: sizes.max_output_bytes,
        }
    }
}

pub(super) fn clients(node: &Node) -> Vec<Field> {
    let buffers = Buffers::gather(node);
    let now_ms = node.now_ms();
    let paused_ms = node.pause.holds(true, now_ms).map_or(0, |end| end - now_ms);
    vec![
        Field::new("connected_clients", Value::count(buffers.clients)),
        Field::new("cluster_connections", Value::count(0)),
        Field::new("maxclients", Value::count(node.config.load().maxclients)),
        Field::new(
            "client_recent_max_input_buffer",
            Value::count(buffers.max_input_bytes),
        ),
        Field::new(
            "client_recent_max_output_buffer",
            Value::count(buffers.max_output_bytes),
        ),
        Field::new("blocked_clients", Value::count(buffers.blocked)),
        Field::new("clients_in_queues", Value::count(node.blocked.queued())),
        Field::new(
            "clients_in_timeout_table",
            Value::count(node.statistics.limited_waits.count()),
        ),
        Field::new("tracking_clients", Value::count(node.tracking.clients())),
        Field::new("pubsub_clients", Value::count(buffers.subscribers)),
        Field::new("watching_clients", Value::count(buffers.watching)),
        Field::new(
            "total_blocking_keys",
            Value::count(node.blocked.key_count()),
        ),
        Field::new("paused_timeout_milliseconds", Value::count(paused_ms)),
    ]
}
