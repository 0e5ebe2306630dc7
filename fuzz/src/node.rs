//! A node of one partition without sockets and background work, whose clock stands still.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coterie::config::Config;
use coterie_base::clock::Clock;
use coterie_disk::wal::{self, LogOffset, Record};
use coterie_engine::{EFFECTS, Engine, EngineOptions, RecoveryError, Scope};
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::session::Session;
use coterie_executor::{Flags, execute_one, table};
use coterie_protocol::{DatabaseId, Incarnation, OwnedRequest, PartitionId, Partitions, frame};
use coterie_store::Carry;
use coterie_store::effect::{Effect, Effects};
use tokio::runtime::{Builder, Runtime};

use crate::resp::requests_in;
use crate::{COMMANDS, scratch};

/// In 2096: recovery reads the system's clock, by which nothing of the seeds may have expired.
pub const NOW_MS: u64 = 3_999_999_000_000;
pub const LOG_ID: u128 = 7;
pub const PARTITION: PartitionId = PartitionId(0);

pub fn open(directory: &Path) -> Result<Engine, RecoveryError> {
    let log = wal::Options {
        segment_bytes: wal::MIN_SEGMENT_BYTES,
        durability: wal::Durability::Os,
        log_id: Some(LOG_ID),
        boot: Some("this boot".to_owned()),
        ..wal::Options::new(directory)
    };
    let partitions = Partitions::new(1).unwrap();
    let options = EngineOptions {
        directory: directory.to_owned(),
        databases: 16,
        partitions,
        seed: Some(1),
        threads: 1,
        log,
    };
    Ok(Engine::open(options)?.0)
}

/// The node, and the session of its only client.
pub struct Fixture {
    session: Session,
    pub node: Arc<Node>,
    runtime: Runtime,
    pub directory: tempfile::TempDir,
}

fn session() -> Session {
    Session::new(
        Client::new(1, String::new(), String::new(), true, -1, NOW_MS).into(),
        true,
    )
}

impl Fixture {
    pub fn new() -> Self {
        let directory = scratch();
        let mut config = Config::default();
        config.dir = directory.path().to_owned();
        config.proto_max_bulk_len = 1 << 14;
        let clock = Clock::Manual(Arc::new(NOW_MS.into()));
        let node = Node::new(
            open(directory.path()).unwrap(),
            config,
            clock,
            coterie_commands::known_commands(),
        );
        coterie_commands::open_functions(&node).unwrap();
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        Fixture {
            session: session(),
            node,
            runtime,
            directory,
        }
    }

    /// Returns nodes that have executed the seeds of [`COMMANDS`]: alone, and as an eventually consistent replica.
    pub fn samples() -> impl Iterator<Item = Fixture> {
        let scripts = (COMMANDS.seeds)().into_iter();
        scripts.flat_map(|script| {
            let mut alone = Fixture::new();
            for words in requests_in(&script).iter().take_while(|it| !it.is_empty()) {
                alone.call(words);
            }
            let eventual = alone.eventual_replica();
            [alone, eventual]
        })
    }

    /// Returns an eventually consistent replica, with the changes that this node has made to keys. Without a cluster to route
    /// them, it would refuse commands.
    fn eventual_replica(&self) -> Fixture {
        let replica = Fixture::new();
        let (engine, all) = (&replica.node.engine, (0..16).map(DatabaseId).collect());
        engine.store().set_incarnation(Incarnation(1));
        (engine.store().lock(PARTITION)).change_over(all, Carry::AsWritten);
        let (mut moment, mut payload) = (replica.node.moment(&Config::default()), Vec::new());
        let mut changes = 0;
        self.records(self.node.engine.log().started_at(), |record| {
            let effects = Effects::new(record.database, record.payload);
            for (database, effect) in effects.filter(|_| record.kind == EFFECTS).flatten() {
                let is_linearizable_only = matches!(
                    effect,
                    Effect::BlockSet { .. }
                        | Effect::RangeDelete { .. }
                        | Effect::FieldExpireAt { .. }
                        | Effect::Copy { .. }
                        | Effect::Rename { .. }
                );
                let Some(key) = effect.key().filter(|_| !is_linearizable_only) else {
                    continue;
                };
                moment.database = database;
                let mut transaction = engine.begin(Scope::Key(key), moment, &mut payload);
                transaction.apply(database, &effect);
                changes += usize::from(transaction.commit().is_some());
            }
        });
        assert!(changes > 0, "a seed changes nothing");
        replica
    }

    /// Drops all keys, the session and old segments.
    pub fn reset(&mut self) {
        self.session = session();
        assert_eq!(self.call(&["FLUSHALL"]), b"+OK\r\n");
        let log = self.node.engine.log();
        log.remove_before(log.appended()).unwrap();
    }

    /// Returns the reply to a request; nothing if it blocks.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let request = OwnedRequest::new(words);
        let may_block = table::lookup(request.request())
            .is_ok_and(|it| it.spec.flags.contains(Flags::BLOCKING));
        let patience = if may_block {
            Duration::ZERO
        } else {
            Duration::MAX
        };
        let performed = execute_one(&self.node, &mut self.session, &request);
        let Ok(reply) = self
            .runtime
            .block_on(async { tokio::time::timeout(patience, performed).await })
            .map(|reply| reply.bytes)
        else {
            self.session = session();
            return Vec::new();
        };
        assert_eq!(
            frame::length(&reply),
            Some(reply.len()),
            "not one reply: {}",
            reply.escape_ascii()
        );
        reply
    }

    /// Visits the log's records after an offset.
    pub fn records(&self, from: LogOffset, mut visit: impl FnMut(&Record<'_>)) {
        let read = self.node.engine.log().tail(from).unwrap().read(|record| {
            visit(record);
            true
        });
        read.unwrap();
    }
}
