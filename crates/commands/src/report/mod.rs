//! Reports on the state of a node. The values are gathered once, for `INFO` as text and for metrics as numbers.

mod absent;
mod activity;
mod certificates;
mod clients;
mod commands;
mod memory;
mod persistence;
mod process;
mod region;
mod scripts;
mod server;
pub mod tier;
pub mod totals;
mod value;

pub(crate) use activity::hot_keys;
pub use clients::Buffers;
pub use memory::{MemoryFigures, excess, ratio};
pub use server::mode;
pub use value::{Field, Section, Value, human_bytes, render};

use std::cell::OnceCell;

use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{Partition, View};

use totals::Totals;

/// Topic of a report: one section of `INFO`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic {
    /// The process and its build.
    Server,
    /// Connections.
    Clients,
    /// Memory.
    Memory,
    /// Log and checkpoints.
    Persistence,
    /// Activity since the start.
    Stats,
    /// Role in replication, in Redis' sense.
    Replication,
    /// Processor time.
    Cpu,
    /// Loaded modules.
    Modules,
    /// Counters of each command.
    Commandstats,
    /// Error replies by their code.
    Errorstats,
    /// Latency percentiles of each command.
    Latencystats,
    /// Whether the node is part of a Redis Cluster.
    Cluster,
    /// Number of keys in each database.
    Keyspace,
}

impl Topic {
    /// All topics in the order of `INFO`.
    pub const ALL: [Topic; 13] = [
        Topic::Server,
        Topic::Clients,
        Topic::Memory,
        Topic::Persistence,
        Topic::Stats,
        Topic::Replication,
        Topic::Cpu,
        Topic::Modules,
        Topic::Commandstats,
        Topic::Errorstats,
        Topic::Latencystats,
        Topic::Cluster,
        Topic::Keyspace,
    ];

    /// Returns the title of the section.
    pub fn title(self) -> &'static str {
        match self {
            Topic::Server => "Server",
            Topic::Clients => "Clients",
            Topic::Memory => "Memory",
            Topic::Persistence => "Persistence",
            Topic::Stats => "Stats",
            Topic::Replication => "Replication",
            Topic::Cpu => "CPU",
            Topic::Modules => "Modules",
            Topic::Commandstats => "Commandstats",
            Topic::Errorstats => "Errorstats",
            Topic::Latencystats => "Latencystats",
            Topic::Cluster => "Cluster",
            Topic::Keyspace => "Keyspace",
        }
    }

    /// Whether `INFO` without arguments shows it.
    pub(crate) fn is_default(self) -> bool {
        !matches!(self, Topic::Commandstats | Topic::Latencystats)
    }
}

/// Gathers the present values of a topic. `data` gives access to the partitions.
pub fn gather(node: &Node, data: &dyn View, topic: Topic) -> Section {
    gather_for(PortKind::PLAIN, node, data, &OnceCell::new(), topic)
}

/// As [`gather`], with the addresses for clients at a kind of port. The sections of a report share its `totals`, which
/// lock every partition.
pub(crate) fn gather_for(
    kind: PortKind,
    node: &Node,
    data: &dyn View,
    totals: &OnceCell<Totals>,
    topic: Topic,
) -> Section {
    let mut fields = match topic {
        Topic::Server => [
            server::server(node),
            server::listeners(node),
            certificates::fields(node),
        ]
        .concat(),
        Topic::Clients => clients::clients(node),
        Topic::Memory => memory::memory(node),
        Topic::Persistence => persistence::persistence(node, data),
        Topic::Stats => activity::stats(
            node,
            totals.get_or_init(|| Totals::gather(node, data, node.now_ms())),
        ),
        Topic::Replication => server::replication(node, kind),
        Topic::Cpu => process::cpu(),
        Topic::Modules => crate::modules::fields(node),
        Topic::Commandstats => commands::counters(node),
        Topic::Errorstats => commands::errors(node),
        Topic::Latencystats => commands::percentiles(node),
        Topic::Cluster => server::cluster(node),
        Topic::Keyspace => totals::keyspace(node, data, totals),
    };
    if topic == Topic::Replication {
        fields = crate::replicaof::report::with_source(node, fields);
        fields.extend(region::fields(node));
    }
    fields.extend(absent::fields(topic));
    Section {
        title: topic.title(),
        fields,
    }
}

/// A view that shows no partition, and so locks none.
struct NoData;

impl View for NoData {
    fn look(&self, _: PartitionId, _: DatabaseId, _: &mut dyn FnMut(&Partition)) {}

    fn look_at_all(&self, _: PartitionId, _: &mut dyn FnMut(&Partition)) {}
}

/// Returns the fields of some topics, without a look at the data: what counts keys is 0.
pub fn without_data(node: &Node, topics: &[Topic]) -> Vec<Field> {
    let fields = |topic: &Topic| gather(node, &NoData, *topic).fields;
    topics.iter().flat_map(fields).collect()
}
