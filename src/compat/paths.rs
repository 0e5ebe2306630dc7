//! Modules and constants that released versions had at the root of the crate.

pub use coterie_base::{clock, events};
pub use coterie_cluster::{doctor, membership, topology, transport};
pub use coterie_config::config::doors;
pub use coterie_config::{acl, service, tls};
pub use coterie_disk::wal;
pub use coterie_executor::node::{
    self, blocked as blocking, clients, cluster_view, latency, outstanding, pubsub, rates,
    statistics, tracking,
};
pub use coterie_lua::lua::{self, self as scripting, REDIS_VERSION, functions, scripts};
pub use coterie_protocol::text::glob;
pub use coterie_replication::replication;
pub use coterie_server::server;
pub use coterie_store::store::hyperloglog;

pub use self::commands::{report, session};
pub use self::store::effect;

/// The parts of a cluster.
pub mod cluster {
    pub use super::{membership, replication, topology, transport};
}

/// The commands, with the executor's items that were among them.
pub mod commands {
    pub use coterie_commands::commands::*;

    pub use crate::compat::executor::commands::*;

    /// `COMMAND`.
    pub mod command {
        pub use coterie_commands::commands::command::*;

        /// Keys among the arguments of a command.
        pub mod keys {
            pub use coterie_commands::commands::command::keys::*;
            pub use coterie_executor::executor::spec::key_access::accesses;
        }
    }

    pub use crate::compat::executor::table;
}

/// The engine, without the notices of later versions.
pub mod engine {
    pub use coterie_engine::engine::released::{Notice, Watcher};
    pub use coterie_engine::engine::*;
}

/// The store, with Redis' formats that were part of it.
pub mod store {
    pub use coterie_store::rdb::export::Tally as ExportTally;
    pub use coterie_store::rdb::{self, encode_exact};
    pub use coterie_store::store::*;

    pub use coterie_store::store::effect::released::element_effect;

    /// Effects, without those on module values.
    pub mod effect {
        pub use coterie_store::store::effect::released::{Effect, Effects, Stamped};
        pub use coterie_store::store::effect::*;
    }
}
