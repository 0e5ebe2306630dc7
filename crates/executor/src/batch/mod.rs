//! What consecutive requests share: one time, one version of the settings and routes, and their counters.

pub mod held;

use std::sync::Arc;

use coterie_config::Config;
use coterie_consensus::Term;
use coterie_engine::Moment;
use coterie_engine::transaction::long_commands::Running;
use coterie_protocol::{Epoch, PartitionId};
use coterie_replication::linearizable::ReadIndex;
use coterie_replication::{EpochGuard, ReadKey, Routes};

use crate::call::SecondStep;
use crate::metadata::lease::MetadataState;
use crate::node::Node;
use crate::reply::limit;
use crate::telemetry::statistics::Tally;
use held::Held;

/// State that the commands of one batch share.
pub struct Batch {
    /// Time that the commands see.
    pub moment: Moment,
    /// Settings that the commands see.
    pub config: Arc<Config>,
    /// Reading of the node's tick counter at the end of the last command.
    pub ticks: u64,
    /// Counters of the commands, not yet added to the node's statistics.
    pub tally: Tally,
    /// Routes of the commands, and the guard that keeps their epoch from ending; `None` on a single node.
    pub routes: Option<(Arc<Routes>, Arc<EpochGuard>)>,
    /// Limit of each reply, in bytes.
    pub reply_limit: usize,
    /// The rest of the last command, whose reply is deferred.
    pub second_step: Option<SecondStep>,
    /// State of the keys that the last command has read, to compare it with other replicas.
    pub(crate) seen: Vec<ReadKey>,
    /// The term in which this node has to make sure that it led when the last command read.
    pub(crate) unsure: Option<Term>,
    /// In a cluster: when it began, by the clock of leases. All its requests were received before.
    pub(crate) began_ns: u64,
    /// The state of the node's metadata at that time.
    pub(crate) metadata: MetadataState,
    /// The read index that a follower has used last.
    pub(crate) read_index: Option<Arc<ReadIndex>>,
    /// Partition of the current request's only key, if that is known.
    pub(crate) partition: Option<PartitionId>,
    /// The long commands in the current request's partitions, beside which it is executed.
    pub(crate) held: Option<Box<Held>>,
    /// Registers its only request as a long command, if that was offloaded for another reason.
    pub(crate) running: Option<Running>,
}

impl Batch {
    /// Begins a batch.
    pub fn begin(node: &Node) -> Self {
        let config = node.config.load_full();
        let replication = node.replication().filter(|it| it.is_clustered());
        let began_ns = replication.map(|_| coterie_base::clock::now_ns());
        Batch {
            moment: node.moment_with(&config, began_ns),
            reply_limit: limit::of_clients(&config),
            config,
            ticks: node.ticks.raw(),
            tally: Tally::default(),
            routes: replication.map(|it| it.enter()),
            began_ns: began_ns.unwrap_or(u64::MAX),
            metadata: began_ns.map_or(MetadataState::Current, |now| node.agreed.lease.state(now)),
            second_step: None,
            seen: Vec::new(),
            unsure: None,
            read_index: None,
            partition: None,
            held: None,
            running: None,
        }
    }

    /// Does some work in a batch of its own, and adds its counters to the node's.
    pub fn with<T>(node: &Node, work: impl FnOnce(&mut Batch) -> T) -> T {
        let mut batch = Batch::begin(node);
        let done = work(&mut batch);
        batch.tally.flush(&node.statistics);
        done
    }

    /// Returns the epoch of the batch's routes.
    pub(crate) fn epoch(&self) -> Epoch {
        self.routes
            .as_ref()
            .map_or(Epoch::default(), |(routes, _)| routes.epoch)
    }

    /// Reloads the settings, because a command of the batch may have changed them.
    pub(crate) fn refresh_settings(&mut self, node: &Node) {
        self.config = node.config.load_full();
        self.moment = node.moment(&self.config);
        self.reply_limit = limit::of_clients(&self.config);
    }
}
