//! Released paths of a node's shared state.

pub mod node {
    pub use coterie_executor::node::{
        Node, Phase, RestartCheck, Shutdowns, usable_memory, uses_counted,
    };

    pub use crate::compat::paths::engine::long_commands;

    pub mod agreed {
        pub use coterie_executor::node::agreed::{Agreed, Own};
    }

    pub mod blocked {
        pub use coterie_executor::node::blocked::{
            BlockedClients, Claim, End, Interest, Waiter, Waiting, Wake,
        };
    }

    pub mod checkpoints {
        pub use coterie_executor::node::checkpoints::{
            changes, is_checkpoint_due, make_checkpoint, make_checkpoint_in_turn, start_checkpoint,
        };
    }

    pub mod clients {
        pub use coterie_executor::node::clients::{
            BufferSizes, Buffers, Charge, Client, ClientDetails, Destination, Registry, Total,
            Traffic,
        };
    }

    pub mod cluster_view {
        pub use coterie_executor::node::cluster_view::{
            Answer, Cluster, ClusterView, INTERNAL_PORT_DISTANCE, LayoutState, LayoutStatus,
            Liveness, Peer, PeerView, Proposal, ProposalError, REMOVED, Safety, Serving, Slots,
            configured_policy, internal_port, is_cluster, is_one_of_masters, log_failure, own_id,
            own_member, own_share, poses_as_standalone,
        };
    }

    pub mod configured {
        pub use coterie_executor::node::configured::Configured;
    }

    pub mod distributed {
        pub use coterie_executor::node::distributed::{Breakpoint, Distributed};
    }

    pub mod endpoints {
        pub use coterie_executor::node::endpoints::Endpoints;
    }

    pub mod error_codes {
        pub use coterie_executor::node::error_codes::with_original_bytes;
    }

    pub mod feed {
        pub use coterie_executor::node::feed::{
            Audience, Begun, Chunk, Feed, Feeds, Module, Replica, Wish, Writer,
        };
        pub use coterie_feeds::redis_replication::outbound::deferred::Deferred;

        pub mod source {
            pub use coterie_executor::node::feed::Sources;
            pub use coterie_feeds::redis_replication::outbound::source::{
                Answer, Ask, CopyPlan, SourceError, answer, limit_bytes,
            };
        }
    }

    pub mod following {
        pub use coterie_executor::node::following::{
            Ending, Following, LinkProgress, LinkState, Plan, Progress, Stage, lag_bytes,
        };
    }

    pub mod indexes {
        pub use coterie_executor::node::indexes::{
            Catalog, IndexName, Indexer, Indexes, StoredIndex,
        };
    }

    pub mod key_count {
        pub use coterie_executor::node::key_count::{count_cold, count_keys};
    }

    pub mod last_backup {
        pub use coterie_executor::node::last_backup::time_ms;

        pub use crate::compat::last_backup::{NAME, entries, load, save, unagreed};
    }

    pub mod latency {
        pub use coterie_executor::node::latency::{
            COMMAND, EXPIRE_CYCLE, Event, FAST_COMMAND, LatencyMonitor, Spike,
        };
    }

    pub mod leads {
        pub use coterie_executor::node::leads::{Lead, leads};
    }

    pub mod load {
        pub use coterie_executor::node::load::{
            Collecting, Collection, HotKeys, Load, Metric, Plan, Scope, SlotLoads,
        };
    }

    pub mod maintenance {
        pub use coterie_executor::node::maintenance::start;
    }

    pub mod memory {
        pub use coterie_executor::node::memory::{
            ProcessMemory, allocator_name, allocator_report, has_statistics, purge,
            total_system_bytes,
        };
    }

    pub mod messages {
        pub use coterie_executor::node::messages::{Messages, deliver, follow_up_expiries};
    }

    pub mod monitor {
        pub use coterie_executor::node::monitor::{Monitor, Monitors};
    }

    pub mod origin {
        pub use coterie_executor::node::origin::{Consistency, Origin};
    }

    pub mod outstanding {
        pub use coterie_executor::node::outstanding::{
            Forward, Led, Outstanding, Read, Step, Subject,
        };
    }

    pub mod pause {
        pub use coterie_executor::node::pause::{Pause, PauseMode};
    }

    pub mod ports {
        pub use coterie_executor::node::ports::{
            ClientPorts, PeerPorts, PortKind, port_in_topology,
        };
    }

    pub mod pubsub {
        pub use coterie_executor::node::pubsub::{
            Outbox, PubSub, Push, Remote, Subscriptions, TooSlow, Topic, pushed_by_thread,
        };
    }

    pub mod rates {
        pub use coterie_executor::node::rates::{INTERVAL, Rate, Rates};
    }

    pub mod region {
        pub use coterie_executor::node::region::{
            Contact, Fork, LINK_USER, Link, Region, Regional, Rewind, Role, Waits,
        };
        pub use coterie_feeds::regions::summary::{Summary, standby_status};

        pub mod transitions {
            pub use coterie_executor::node::region::transitions::{Refusal, Report, Step};
        }
    }

    pub mod region_link {
        pub use coterie_executor::node::region_link::{HeardBarrier, LinkStatus, RegionLink};
    }

    pub mod resources {
        pub use coterie_executor::node::resources::{Resources, container_memory, usable_memory};
    }

    pub mod slowlog {
        pub use coterie_executor::node::slowlog::{SlowCommand, SlowLog, shorten};
    }

    pub mod statistics {
        pub use coterie_executor::node::statistics::{
            Baseline, CommandCounters, Entered, Gauge, Histogram, SlowCommands, Spell, Statistics,
            Tally,
        };
    }

    pub mod tiering {
        pub use coterie_executor::node::tiering::start;
    }

    pub mod tracking {
        pub use coterie_executor::node::tracking::{
            Invalidation, KeySet, Mode, Tracked, Tracking, Writer,
        };
    }
}
