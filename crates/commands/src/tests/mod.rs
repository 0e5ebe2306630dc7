//! Tests of lower crates that need real commands to execute.

mod backup;
mod changes;
mod commit;
mod offload;
mod pipelined;
mod redaction;
mod region_link;
mod spec;

use std::sync::Arc;

use coterie_base::clock::Clock;
use coterie_config::{Config, Durability};
use coterie_disk::wal;
use coterie_engine::{Engine, EngineOptions};
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::session::Session;
use coterie_protocol::Partitions;

fn durable_node(directory: &std::path::Path) -> Arc<Node> {
    let mut config = Config::default();
    config.durability = Durability::Always;
    let mut log = wal::Options::new(directory);
    log.segment_bytes = wal::MIN_SEGMENT_BYTES;
    log.durability = wal::Durability::Always;
    let options = EngineOptions {
        directory: directory.to_owned(),
        databases: 1,
        partitions: Partitions::default(),
        seed: None,
        threads: 1,
        log,
    };
    let (engine, _) = Engine::open(options).unwrap();
    Node::new(engine, config, Clock::System, crate::known_commands())
}

fn session(id: u64) -> Session {
    let client = Client::new(id, "a:1".into(), "b:2".into(), true, -1, 0);
    Session::new(client.into(), true)
}
