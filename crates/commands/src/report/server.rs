//! The process, its build, and its role towards other nodes.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::version;
use coterie_config::Config;
use coterie_config::service::is_supervised;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::cluster::{ClusterView, is_cluster, is_member};
use coterie_executor::node::Node;
use coterie_executor::readiness::obstacles_line;
use coterie_store::access;

use super::value::{Field, Value};
use crate::cluster::summary;
use crate::sentinel::replica::{ReplicaRole, has_one_master};

fn supervisor(config: &Config) -> &'static str {
    if is_supervised(config) {
        "systemd"
    } else {
        "no"
    }
}

pub(super) fn server(node: &Node) -> Vec<Field> {
    let config = node.config.load();
    let now_ms = node.now_ms();
    let uptime = now_ms.saturating_sub(node.started_ms) / 1000;
    let path = |path: Option<&std::path::Path>| {
        Value::text(path.map_or_else(String::new, |path| path.display().to_string()))
    };
    let hz = Value::count(config.hz);
    let threads = node.threads.load(Relaxed);
    vec![
        Field::new(
            "redis_version",
            Value::text(config.redis_version.to_string()),
        ),
        Field::new("coterie_version", Value::text(version::VERSION)),
        Field::new("coterie_commit", Value::text(version::commit())),
        Field::new("coterie_data_format", Value::count(version::DATA_FORMAT)),
        Field::new("coterie_protocol", Value::count(version::PROTOCOL)),
        Field::new(
            "coterie_cluster_version",
            Value::text(node.engine.cluster_version().to_string()),
        ),
        Field::new("redis_mode", Value::text(mode(node))),
        Field::new("os", Value::text(operating_system())),
        Field::new("arch_bits", Value::count(usize::BITS)),
        Field::new("monotonic_clock", Value::text("POSIX clock_gettime")),
        Field::new(
            "multiplexing_api",
            Value::text(coterie_base::system::EVENT_API),
        ),
        Field::new("process_id", Value::count(std::process::id())),
        Field::new("process_supervised", Value::text(supervisor(&config))),
        Field::new("run_id", Value::text(&*node.run_id)),
        Field::new("tcp_port", Value::count(node.port.load(Relaxed))),
        Field::new("server_time_usec", Value::count(node.now_micros())),
        Field::new("uptime_in_seconds", Value::count(uptime)),
        Field::new("uptime_in_days", Value::count(uptime / 86_400)),
        Field::new("hz", hz.clone()),
        Field::new("configured_hz", hz),
        Field::new("lru_clock", Value::count(access::lru_clock(now_ms))),
        Field::new("executable", path(std::env::current_exe().ok().as_deref())),
        Field::new("config_file", path(config.file())),
        // Each connection is served by one of several threads.
        Field::new("io_threads_active", Value::flag(threads > 1)),
        Field::new("threads", Value::count(threads)),
    ]
}

/// Returns the sockets for clients, under the numbers that Redis gives their kinds.
pub(super) fn listeners(node: &Node) -> Vec<Field> {
    let config = node.config.load();
    let addresses: String = config.bind.iter().map(|it| format!(",bind={it}")).collect();
    let at = |name, port: u16| (port > 0).then(|| format!("name={name}{addresses},port={port}"));
    let unix = config.unixsocket.as_ref();
    let listeners = [
        ("listener0", at("tcp", config.port)),
        (
            "listener1",
            unix.map(|path| format!("name=unix,bind={}", path.display())),
        ),
        ("listener2", at("tls", config.tls_port)),
    ];
    let field = |(name, text): (_, Option<String>)| Some(Field::new(name, Value::text(text?)));
    listeners.into_iter().filter_map(field).collect()
}

fn operating_system() -> String {
    let name = rustix::system::uname();
    let part = |part: &std::ffi::CStr| part.to_string_lossy().into_owned();
    [name.sysname(), name.release(), name.machine()]
        .map(part)
        .join(" ")
}

/// A node's replicas in Redis' sense are the servers that follow it, not the other nodes.
pub(super) fn replication(node: &Node, kind: PortKind) -> Vec<Field> {
    let mut fields = match ReplicaRole::of(node, kind) {
        Some(role) if !node.inbound.is_on() => role.fields(),
        _ => vec![Field::new("role", Value::text("master"))],
    };
    fields.extend(crate::psync::report::replication(node));
    fields
}

pub(super) fn cluster(node: &Node) -> Vec<Field> {
    let enabled = Value::flag(is_cluster(node));
    let mut fields = vec![Field::new("cluster_enabled", enabled)];
    if is_member(node) || node.others().is_some() {
        fields.extend(summary::fields(&ClusterView::of(node), node));
    } else {
        let obstacles =
            Some(obstacles_line(node, &ClusterView::of(node))).filter(|it| !it.is_empty());
        fields.extend(obstacles.map(|it| Field::new("coterie_not_ready", Value::text(it))));
    }
    fields
}

/// Returns the mode that clients see, in Redis' words: `cluster` or `standalone`.
pub fn mode(node: &Node) -> &'static str {
    // StackExchange.Redis would treat the master that a sentinel has named as a cluster, with one database.
    let is_behind_sentinel = has_one_master(node) && !node.config.load().cluster_enabled;
    if is_cluster(node) && !is_behind_sentinel {
        "cluster"
    } else {
        "standalone"
    }
}
