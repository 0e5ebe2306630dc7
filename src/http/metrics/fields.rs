//! Fields of `INFO` that are metrics as they stand.

use coterie_commands::report::{Field, Topic, Value, without_data};
use coterie_executor::node::Node;

use super::exposition::Exposition;
use super::exposition::Kind::{self, Counter, Gauge};

/// Field, type, name and help of a metric.
pub type Row = (&'static str, Kind, &'static str, &'static str);

/// None of these fields depends on the content of partitions.
#[rustfmt::skip]
const ROWS: &[Row] = &[
    ("uptime_in_seconds", Gauge, "redis_uptime_in_seconds", "Seconds since startup."),
    ("process_id", Gauge, "redis_process_id", "Id of the process."),
    ("connected_clients", Gauge, "redis_connected_clients", "Client connections."),
    ("blocked_clients", Gauge, "redis_blocked_clients", "Clients that are waiting in a blocked command."),
    ("maxclients", Gauge, "redis_max_clients", "Maximum number of client connections."),
    ("tracking_clients", Gauge, "redis_tracking_clients", "Clients that use CLIENT TRACKING."),
    ("clients_in_timeout_table", Gauge, "redis_clients_in_timeout_table", "Blocked clients whose wait has a timeout."),
    ("client_recent_max_input_buffer", Gauge, "redis_client_recent_max_input_buffer_bytes", "Largest input buffer of a client."),
    ("client_recent_max_output_buffer", Gauge, "redis_client_recent_max_output_buffer_bytes", "Largest unsent output of a client."),
    ("used_memory", Gauge, "redis_memory_used_bytes", "Allocated memory."),
    ("used_memory_rss", Gauge, "redis_memory_used_rss_bytes", "Resident memory, including the mapped part of the WAL."),
    ("used_memory_peak", Gauge, "redis_memory_used_peak_bytes", "Peak of allocated memory."),
    ("used_memory_overhead", Gauge, "redis_memory_used_overhead_bytes", "Allocated memory that is not data."),
    ("used_memory_startup", Gauge, "redis_memory_used_startup_bytes", "Memory that an idle server needs."),
    ("used_memory_dataset", Gauge, "redis_memory_used_dataset_bytes", "Memory of keys, values and their tables."),
    ("used_memory_lua", Gauge, "redis_memory_used_lua_bytes", "Memory of Lua's interpreters."),
    ("used_memory_scripts", Gauge, "redis_memory_used_scripts_bytes", "Size of the sources of scripts and functions."),
    ("maxmemory", Gauge, "redis_memory_max_bytes", "The maxmemory limit; 0 for none."),
    ("total_system_memory", Gauge, "redis_total_system_memory_bytes", "Memory of the machine."),
    ("cgroup_memory_limit", Gauge, "coterie_cgroup_memory_limit_bytes", "Memory limit of the container; 0 for none."),
    ("working_memory_limit", Gauge, "coterie_working_memory_limit_bytes", "Size of the pool of working memory."),
    ("working_memory_used", Gauge, "coterie_working_memory_used_bytes", "Reserved working memory."),
    ("working_memory_peak", Gauge, "coterie_working_memory_peak_bytes", "Peak of reserved working memory."),
    ("working_memory_command", Gauge, "coterie_working_memory_command_bytes", "Working memory of commands and scripts."),
    ("working_memory_reply", Gauge, "coterie_working_memory_reply_bytes", "Working memory of replies."),
    ("working_memory_query", Gauge, "coterie_working_memory_query_bytes", "Working memory of queries and cursors."),
    ("working_memory_transfer", Gauge, "coterie_working_memory_transfer_bytes", "Working memory of checkpoints, resynchronization, backups and watches."),
    ("working_memory_replication", Gauge, "coterie_working_memory_replication_bytes", "Working memory of changes from leaders."),
    ("working_memory_client", Gauge, "coterie_working_memory_client_bytes", "Working memory of connections and their caches."),
    ("working_memory_refusals", Counter, "coterie_working_memory_refusals_total", "Reservations of working memory that were refused."),
    ("used_memory_rss_anonymous", Gauge, "coterie_memory_anonymous_bytes", "Resident memory that the kernel can't reclaim."),
    ("backup_log_bytes", Gauge, "coterie_backup_log_bytes", "WAL written since the last good backup, or since the start; 0 if none is retained for the next."),
    ("backup_log_limit", Gauge, "coterie_backup_log_max_bytes", "The backup-log-size limit."),
    ("disk_total_bytes", Gauge, "coterie_disk_size_bytes", "Size of the file system of the data directory."),
    ("disk_headroom_bytes", Gauge, "coterie_disk_headroom_bytes", "Disk space left until writes are refused."),
    ("allocator_allocated", Gauge, "redis_allocator_allocated_bytes", "Memory that the allocator has given out."),
    ("allocator_active", Gauge, "redis_allocator_active_bytes", "Memory of the allocator's pages in use."),
    ("allocator_resident", Gauge, "redis_allocator_resident_bytes", "Resident memory of the allocator."),
    ("allocator_frag_ratio", Gauge, "redis_allocator_frag_ratio", "Ratio of active to allocated memory."),
    ("allocator_frag_bytes", Gauge, "redis_allocator_frag_bytes", "Active memory that is not allocated."),
    ("allocator_rss_ratio", Gauge, "redis_allocator_rss_ratio", "Ratio of resident to active memory."),
    ("allocator_rss_bytes", Gauge, "redis_allocator_rss_bytes", "Resident memory that is not active."),
    ("mem_fragmentation_ratio", Gauge, "redis_mem_fragmentation_ratio", "Ratio of physical to allocated memory."),
    ("mem_fragmentation_bytes", Gauge, "redis_mem_fragmentation_bytes", "Physical memory that is not allocated."),
    ("mem_clients_normal", Gauge, "redis_mem_clients_normal", "Bytes in client buffers."),
    ("mem_cluster_links", Gauge, "redis_mem_cluster_links_bytes", "Bytes queued for other nodes."),
    ("mem_aof_buffer", Gauge, "redis_mem_aof_buffer_bytes", "Bytes in the WAL's write buffer."),
    ("lazyfree_pending_objects", Gauge, "redis_lazyfree_pending_objects", "Large values that wait to be freed."),
    ("number_of_cached_scripts", Gauge, "redis_number_of_cached_scripts", "Scripts in the cache."),
    ("number_of_functions", Gauge, "redis_number_of_functions", "Loaded functions."),
    ("number_of_libraries", Gauge, "redis_number_of_libraries", "Loaded libraries of functions."),
    ("search_number_of_indexes", Gauge, "redis_search_number_of_indexes", "Secondary indexes."),
    ("search_indexing", Gauge, "redis_search_indexing", "Indexes that are being built; their queries wait."),
    ("search_indexing_paused", Gauge, "coterie_search_indexing_paused", "Indexes that can't be built for lack of memory; their queries fail."),
    ("search_scanned_keys", Counter, "coterie_search_scanned_keys_total", "Keys that were looked at to build indexes."),
    ("search_total_num_docs_in_indexes", Gauge, "coterie_search_documents", "Documents in this node's indexes."),
    ("search_used_memory_indexes", Gauge, "redis_search_used_memory_indexes_bytes", "Memory of this node's indexes."),
    ("search_errors_indexing_failures", Gauge, "coterie_search_indexing_failures", "Times that a document could not be indexed, since its index was built; see FT.INFO."),
    ("search_unlinked_vectors", Gauge, "coterie_search_unlinked_vectors", "Vectors that wait to be linked into their graphs; each query compares all of them."),
    ("search_cursors", Gauge, "coterie_search_cursors", "Open cursors of aggregations."),
    ("loading", Gauge, "redis_loading_dump_file", "1 while clients are refused because a restore or import is unfinished."),
    ("rdb_changes_since_last_save", Gauge, "redis_rdb_changes_since_last_save", "Changes since the RDB file was last written, or since the start."),
    ("rdb_bgsave_in_progress", Gauge, "redis_rdb_bgsave_in_progress", "Whether the RDB file is being written."),
    ("rdb_last_save_time", Gauge, "redis_rdb_last_save_timestamp_seconds", "Unix time at which the RDB file was last written, or of startup."),
    ("rdb_last_bgsave_status", Gauge, "redis_rdb_last_bgsave_status", "Whether the last save of the RDB file succeeded."),
    ("rdb_last_bgsave_time_sec", Gauge, "redis_rdb_last_bgsave_duration_sec", "Duration of the last save; -1 for none."),
    ("rdb_current_bgsave_time_sec", Gauge, "redis_rdb_current_bgsave_duration_sec", "Duration of the running save; -1 for none."),
    ("rdb_saves", Gauge, "redis_rdb_saves_total", "RDB files written since the start."),
    ("aof_enabled", Gauge, "redis_aof_enabled", "Always 1: every write is logged."),
    ("aof_rewrite_in_progress", Gauge, "redis_aof_rewrite_in_progress", "Whether a checkpoint is running."),
    ("aof_rewrite_scheduled", Gauge, "redis_aof_rewrite_scheduled", "Whether another checkpoint follows the running one."),
    ("aof_last_rewrite_time_sec", Gauge, "redis_aof_last_rewrite_duration_sec", "Duration of the last checkpoint; -1 for none."),
    ("aof_last_bgrewrite_status", Gauge, "redis_aof_last_bgrewrite_status", "Whether the last checkpoint succeeded."),
    ("aof_last_write_status", Gauge, "redis_aof_last_write_status", "Whether the WAL is writable."),
    ("aof_current_size", Gauge, "redis_aof_current_size_bytes", "Size of the last checkpoint plus the WAL written after it."),
    ("aof_base_size", Gauge, "redis_aof_base_size_bytes", "Size of the last checkpoint."),
    ("aof_pending_bio_fsync", Gauge, "redis_aof_pending_bio_fsync", "Whether part of the WAL is not yet synced."),
    ("total_connections_received", Counter, "redis_connections_received_total", "Accepted connections."),
    ("rejected_connections", Counter, "redis_rejected_connections_total", "Connections refused because of maxclients."),
    ("total_commands_processed", Counter, "redis_commands_processed_total", "Executed commands."),
    ("total_error_replies", Counter, "redis_total_error_replies", "Error replies."),
    ("total_net_input_bytes", Counter, "redis_net_input_bytes_total", "Bytes read from clients."),
    ("total_net_output_bytes", Counter, "redis_net_output_bytes_total", "Bytes sent to clients."),
    ("total_net_repl_input_bytes", Counter, "redis_net_repl_input_bytes_total", "Bytes received from other nodes."),
    ("total_net_repl_output_bytes", Counter, "redis_net_repl_output_bytes_total", "Bytes sent to other nodes."),
    ("total_reads_processed", Counter, "redis_total_reads_processed", "Reads from the sockets of clients."),
    ("total_writes_processed", Counter, "redis_total_writes_processed", "Writes to the sockets of clients."),
    ("evicted_keys", Counter, "redis_evicted_keys_total", "Keys evicted because of maxmemory."),
    ("evicted_clients", Counter, "redis_evicted_clients_total", "Connections closed because of maxmemory-clients or max-working-memory."),
    ("total_eviction_exceeded_time", Counter, "redis_eviction_exceeded_time_ms_total", "Time above maxmemory."),
    ("expire_cycle_cpu_milliseconds", Counter, "redis_expire_cycle_cpu_time_ms_total", "Time spent removing expired keys."),
    ("expired_time_cap_reached_count", Counter, "redis_expired_time_cap_reached_total", "Cycles of expiry that ran out of time."),
    ("keyspace_hits", Counter, "redis_keyspace_hits_total", "Lookups that found a key."),
    ("keyspace_misses", Counter, "redis_keyspace_misses_total", "Lookups that found no key."),
    ("pubsub_channels", Gauge, "redis_pubsub_channels", "Channels with subscribers."),
    ("pubsub_patterns", Gauge, "redis_pubsub_patterns", "Patterns with subscribers."),
    ("pubsubshard_channels", Gauge, "redis_pubsubshard_channels", "Shard channels with subscribers."),
    ("tracking_total_keys", Gauge, "redis_tracking_total_keys", "Keys that clients may have cached."),
    ("latest_fork_usec", Gauge, "redis_latest_fork_seconds", "Always 0: checkpoints do not fork."),
    ("connected_slaves", Gauge, "redis_connected_slaves", "Redis replicas connected to this node."),
    ("used_cpu_sys", Counter, "redis_cpu_sys_seconds_total", "System CPU time."),
    ("used_cpu_user", Counter, "redis_cpu_user_seconds_total", "User CPU time."),
    ("cluster_enabled", Gauge, "redis_cluster_enabled", "Whether the node reports cluster mode to clients."),
    ("merging_partitions", Gauge, "coterie_partitions_merging", "Partitions with an eventually consistent database."),
    ("forwarded_requests_received", Counter, "coterie_forwarded_requests_received_total", "Requests that other nodes have forwarded to this one."),
    ("follower_reads", Counter, "coterie_follower_reads_total", "Reads that this node has answered as a follower."),
    ("repaired_keys", Counter, "coterie_repaired_keys_total", "Keys repaired from another replica."),
    ("precopied_changes", Counter, "coterie_precopied_changes_total", "Large changes that this follower had received before its leader logged them."),
    ("resync_partial", Counter, "coterie_resync_partial_total", "Partition replicas that this node has resynchronized from its WAL."),
    ("resync_full", Counter, "coterie_resync_full_total", "Partition replicas to which this node has sent all keys."),
    ("resync_bytes", Counter, "coterie_resync_bytes_total", "Bytes sent to resynchronize partition replicas, before compression."),
    ("resync_saved_bytes", Counter, "coterie_resync_saved_bytes_total", "Bytes that compression saved while replicas caught up."),
    ("resync_diverged_keys", Counter, "coterie_resync_diverged_keys_total", "Keys copied in partial resynchronizations."),
];

/// Writes the metrics of the table.
pub fn write(node: &Node, out: &mut Exposition) {
    use Topic::{Clients, Cluster, Cpu, Memory, Modules, Persistence, Replication, Server, Stats};
    let topics = [
        Server,
        Clients,
        Memory,
        Persistence,
        Stats,
        Replication,
        Cpu,
        Modules,
        Cluster,
    ];
    write_rows(ROWS, &without_data(node, &topics), out);
}

/// Writes a metric for each row; without a sample if its field is missing.
pub fn write_rows(rows: &[Row], fields: &[Field], out: &mut Exposition) {
    for &(field, kind, name, help) in rows {
        let mut family = out.family(kind, name, help);
        match value_of(fields, field) {
            Some(Value::Text(verdict)) => family.sample(&[], u8::from(verdict == "ok")),
            Some(number) => family.sample(&[], number),
            None => {}
        }
    }
}

/// Returns the value of the field with a name.
pub fn value_of<'f>(fields: &'f [Field], name: &str) -> Option<&'f Value> {
    let found = fields.iter().find(|field| field.name == name);
    found.map(|field| &field.value)
}
