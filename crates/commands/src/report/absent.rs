//! Fields that Redis reports on features which this server does not have. Their values are those of unused features.

use super::Topic;
use super::value::{Field, Value};

const SERVER: &[&str] = &["redis_git_dirty"];

/// Modules, and replicas in Redis' sense.
const MEMORY: &[&str] = &[
    "mem_replication_backlog",
    "mem_total_replication_buffers",
    "mem_clients_slaves",
];

/// Processes forked for saving, and writes delayed by a sync.
const PERSISTENCE: &[&str] = &[
    "current_cow_peak",
    "current_cow_size",
    "current_cow_size_age",
    "rdb_last_load_keys_expired",
    "aof_last_cow_size",
    "aof_pending_rewrite",
    "aof_delayed_fsync",
    "module_fork_in_progress",
    "module_fork_last_cow_size",
];

const STATS: &[&str] = &[
    "migrate_cached_sockets",
    "slave_expires_tracked_keys",
    "unexpected_error_replies",
    "reply_buffer_shrinks",
    "reply_buffer_expands",
];

/// Returns these fields for a topic.
pub(super) fn fields(topic: Topic) -> Vec<Field> {
    let (zeroes, other) = match topic {
        Topic::Server => (
            SERVER,
            vec![Field::new("redis_git_sha1", Value::text("00000000"))],
        ),
        Topic::Memory => (MEMORY, Vec::new()),
        Topic::Persistence => (
            PERSISTENCE,
            vec![Field::new("current_fork_perc", Value::Decimal(0.0, 2))],
        ),
        Topic::Stats => (STATS, Vec::new()),
        _ => return Vec::new(),
    };
    let zeroes = zeroes.iter().map(|name| Field::new(name, Value::count(0)));
    zeroes.chain(other).collect()
}
