//! The tasks that replication needs for as long as its node runs. They are boxed, so that only this crate compiles them.

use std::sync::Arc;

use coterie_cluster::topology::BoxFuture;

use crate::linearizable::{self, hot_keys, repair, used_keys};
use crate::peers::silence;
use crate::{Replication, eventual};

/// One of these tasks.
#[derive(Clone, Copy, Debug)]
pub enum Task {
    Silence,
    Elections,
    Leases,
    LeaseLimit,
    Modes,
    AntiEntropy,
    Repair,
    HotKeys,
    UsedKeys,
    LogIndex,
}

impl Task {
    /// All of them, with their names in logs.
    pub const ALL: [(Task, &str); 10] = [
        (Task::Silence, "silence"),
        (Task::Elections, "elections"),
        (Task::Leases, "leases"),
        (Task::LeaseLimit, "lease-limit"),
        (Task::Modes, "modes"),
        (Task::AntiEntropy, "anti-entropy"),
        (Task::Repair, "repair"),
        (Task::HotKeys, "hot-keys"),
        (Task::UsedKeys, "used-keys"),
        (Task::LogIndex, "log-index"),
    ];

    pub fn run(self, replication: Arc<Replication>) -> BoxFuture<'static, ()> {
        match self {
            Task::Silence => Box::pin(silence::watch_silence(replication)),
            Task::Elections => Box::pin(linearizable::run_elections(replication)),
            Task::Leases => Box::pin(linearizable::renew_leases(replication)),
            Task::LeaseLimit => Box::pin(linearizable::store_lease_limit(replication)),
            Task::Modes => Box::pin(linearizable::run_modes(replication)),
            Task::AntiEntropy => Box::pin(eventual::sync_rounds(replication)),
            Task::Repair => Box::pin(repair::run(replication)),
            Task::HotKeys => Box::pin(hot_keys::run(replication)),
            Task::UsedKeys => Box::pin(used_keys::run(replication)),
            Task::LogIndex => Box::pin(linearizable::index_log(replication)),
        }
    }
}
