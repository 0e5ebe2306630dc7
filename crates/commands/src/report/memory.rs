//! Use of memory.

use coterie_base::working_memory::{Consumer, MemoryPool};
use coterie_executor::node::Node;
use coterie_executor::telemetry::memory::{
    ProcessMemory, allocator_name, has_statistics, total_system_bytes,
};
use coterie_store::View;

use super::clients::Buffers;
use super::scripts::scripts;
use super::totals::Totals;
use super::value::{Field, Value};

/// Use of memory in bytes, for `INFO memory` and the `MEMORY` commands.
#[derive(Clone, Debug)]
pub struct MemoryFigures {
    /// Memory of the process according to the allocator and the system.
    pub process: ProcessMemory,
    /// Highest allocation so far.
    pub peak: usize,
    /// Lowest allocation so far, without the data.
    pub startup: usize,
    /// Keys, values and tables, which `maxmemory` limits.
    pub dataset: usize,
    /// Buffers of connections.
    pub clients: usize,
    /// Log records that are not yet written to a file.
    pub log: usize,
    /// Totals over the databases.
    pub totals: Totals,
}

impl MemoryFigures {
    /// Gathers the present figures.
    pub fn gather(node: &Node, data: &dyn View) -> Self {
        let mut process = ProcessMemory::read();
        let dataset = node.engine.store().allocated_bytes();
        if !has_statistics() {
            process.allocated = dataset;
        }
        let (peak, startup) = node.note_memory(process.allocated);
        MemoryFigures {
            process,
            peak,
            startup,
            dataset,
            clients: Buffers::gather(node).total_bytes,
            log: node.engine.log().status().pending_bytes,
            totals: Totals::gather(node, data, node.now_ms()),
        }
    }

    /// Returns whether a field of `INFO memory` or `MEMORY STATS` has a value. Some need the allocator's statistics.
    pub(crate) fn is_known(field: &str) -> bool {
        const MEASURED_PREFIXES: [&str; 11] = [
            "allocator",
            "dataset.percentage",
            "fragmentation",
            "mem_fragmentation",
            "overhead.total",
            "rss-overhead",
            "rss_overhead",
            "startup.allocated",
            "used_memory_dataset_perc",
            "used_memory_overhead",
            "used_memory_startup",
        ];
        has_statistics() || !MEASURED_PREFIXES.iter().any(|it| field.starts_with(it))
    }

    /// Returns the allocated memory that is not data.
    pub fn overhead(&self) -> usize {
        self.process.allocated.saturating_sub(self.dataset)
    }

    /// Returns the share of the data in the memory allocated since the start, in percent.
    pub(crate) fn dataset_percentage(&self) -> f64 {
        let grown = self.process.allocated.saturating_sub(self.startup);
        (ratio(self.dataset, grown) * 100.0).min(100.0)
    }

    /// Returns the present allocation in percent of the highest one.
    pub(crate) fn peak_percentage(&self) -> f64 {
        ratio(self.process.allocated, self.peak) * 100.0
    }

    /// Returns the physical memory for each allocated byte. Mapped files are left out, because they are not wasted
    /// memory.
    pub fn fragmentation(&self) -> f64 {
        ratio(self.process.anonymous, self.process.allocated)
    }
}

/// Returns `part / whole`, or 0 if `whole` is 0.
pub fn ratio(part: usize, whole: usize) -> f64 {
    if whole == 0 {
        0.0
    } else {
        part as f64 / whole as f64
    }
}

/// Returns by how much `larger` exceeds `smaller`; negative if it does not.
pub fn excess(larger: usize, smaller: usize) -> i64 {
    larger as i64 - smaller as i64
}

pub(super) fn memory(node: &Node) -> Vec<Field> {
    let config = node.config.load();
    // No field needs the totals of the keys.
    let figures = MemoryFigures::gather(node, &super::NoData);
    let process = figures.process;
    let bytes = |name, bytes: usize| Field::new(name, Value::count(bytes));
    let human = |name, bytes: usize| Field::new(name, Value::human(bytes as u64));
    let percent = |name, value: f64| Field::new(name, Value::text(format!("{value:.2}%")));
    let quotient = |name, value: f64| Field::new(name, Value::Decimal(value, 2));
    let difference = |name, value: i64| Field::new(name, Value::Integer(value));
    let system = total_system_bytes();
    let container = node.resources.lock().memory_limit;
    let reserve = node.fixed_overhead(&config);
    let uncounted = (figures.overhead()).saturating_sub((reserve + node.index_bytes()) as usize);
    let peak_ms = node.peak_ms.load(std::sync::atomic::Ordering::Relaxed);
    let defragmenting = node.statistics.defragmentation.lock().cpu_percent;
    let (unreclaimed, reclaimed) = node.engine.reclaimed();
    let reclaimed = reclaimed.saturating_sub(node.statistics.baseline.lock().reclaimed);
    let mut fields = vec![
        bytes("used_memory", process.allocated),
        human("used_memory_human", process.allocated),
        bytes("used_memory_rss", process.rss),
        human("used_memory_rss_human", process.rss),
        bytes("used_memory_rss_anonymous", process.anonymous),
        bytes("used_memory_peak", figures.peak),
        human("used_memory_peak_human", figures.peak),
        Field::new("used_memory_peak_time", Value::count(peak_ms / 1000)),
        percent("used_memory_peak_perc", figures.peak_percentage()),
        bytes("used_memory_overhead", figures.overhead()),
        bytes("used_memory_startup", figures.startup),
        bytes("used_memory_dataset", figures.dataset),
        percent("used_memory_dataset_perc", figures.dataset_percentage()),
        bytes("allocator_allocated", process.allocated),
        bytes("allocator_active", process.active),
        bytes("allocator_resident", process.resident),
        Field::new("total_system_memory", Value::count(system)),
        Field::new("total_system_memory_human", Value::human(system)),
        Field::new("cgroup_memory_limit", Value::count(container)),
        Field::new("maxmemory", Value::count(config.maxmemory)),
        Field::new("maxmemory_human", Value::human(config.maxmemory)),
        Field::new("maxmemory_reserve", Value::count(reserve)),
        Field::new(
            "maxmemory_policy",
            Value::text(config.maxmemory_policy.to_string()),
        ),
        quotient(
            "allocator_frag_ratio",
            ratio(process.active, process.allocated),
        ),
        difference(
            "allocator_frag_bytes",
            excess(process.active, process.allocated),
        ),
        quotient(
            "allocator_rss_ratio",
            ratio(process.resident, process.active),
        ),
        difference(
            "allocator_rss_bytes",
            excess(process.resident, process.active),
        ),
        quotient(
            "rss_overhead_ratio",
            ratio(process.anonymous, process.resident),
        ),
        difference(
            "rss_overhead_bytes",
            excess(process.anonymous, process.resident),
        ),
        quotient("mem_fragmentation_ratio", figures.fragmentation()),
        difference(
            "mem_fragmentation_bytes",
            excess(process.anonymous, process.allocated),
        ),
        bytes("mem_not_counted_for_evict", uncounted),
        bytes("mem_clients_normal", figures.clients),
        bytes("mem_cluster_links", link_buffers(node)),
        bytes("mem_aof_buffer", figures.log),
        Field::new("mem_allocator", Value::text(allocator_name())),
        Field::new("active_defrag_running", Value::count(defragmenting)),
        Field::new("lazyfree_pending_objects", Value::count(unreclaimed)),
        Field::new("lazyfreed_objects", Value::count(reclaimed)),
        Field::new(
            "maintenance_pending_keys",
            Value::count(node.engine.store().unmaintained_keys() as u64),
        ),
    ];
    fields.retain(|field| MemoryFigures::is_known(field.name));
    fields.extend(working_memory(node.engine.working_memory()));
    fields.extend(scripts(node));
    fields
}

fn working_memory(pool: &MemoryPool) -> impl Iterator<Item = Field> {
    let totals = [
        Field::new("working_memory_limit", Value::count(pool.limit())),
        Field::new("working_memory_used", Value::count(pool.used())),
        Field::new("working_memory_peak", Value::count(pool.peak())),
        Field::new("working_memory_refusals", Value::count(pool.refusals())),
    ];
    let name = |consumer| match consumer {
        Consumer::Command => "working_memory_command",
        Consumer::Reply => "working_memory_reply",
        Consumer::Query => "working_memory_query",
        Consumer::Transfer => "working_memory_transfer",
        Consumer::Replication => "working_memory_replication",
        Consumer::Client => "working_memory_client",
    };
    let parts = Consumer::ALL.map(|it| Field::new(name(it), Value::count(pool.used_by(it))));
    totals.into_iter().chain(parts)
}

/// Returns the number of bytes waiting to be sent to other nodes.
fn link_buffers(node: &Node) -> usize {
    let Some(replication) = node.replication() else {
        return 0;
    };
    let routes = replication.routes();
    let members = routes.topology.members.keys();
    let links = members.filter_map(|id| replication.transport.link(*id));
    links.map(|link| link.status().bytes_waiting).sum()
}
