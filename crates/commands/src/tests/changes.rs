//! Subscriptions on a single server. `src/simulation/tests/subscriptions.rs` has those in a cluster.

use std::sync::Arc;

use coterie_config::Config;
use coterie_executor::execute_one;
use coterie_executor::node::Node;
use coterie_executor::session::{Origin, Session};
use coterie_feeds::changes::mirror::Mirror;
use coterie_feeds::changes::shared::HEARTBEAT;
use coterie_feeds::changes::*;
use coterie_protocol::{DatabaseId, OwnedRequest, PartitionId};
use coterie_store::effect::Effect;
use tempfile::TempDir;

struct Server {
    node: Arc<Node>,
    _directory: TempDir,
}

struct Consumer {
    scope: Scope,
    subscription: Subscription,
    mirror: Mirror,
}

impl Server {
    fn new() -> Server {
        let (directory, mut config) = (tempfile::tempdir().unwrap(), Config::default());
        config.change_log_size = 64 << 20;
        let node = Node::made_up(directory.path(), config, crate::known_commands());
        Server {
            node,
            _directory: directory,
        }
    }

    /// Executes commands that are separated by semicolons.
    async fn run(&self, commands: &str) {
        let mut session = Session::of(Origin::of_caller(&self.node, ""));
        for command in commands.split("; ") {
            let request = OwnedRequest::new(&Vec::from_iter(command.split(' ')));
            let reply = execute_one(&self.node, &mut session, &request).await;
            assert_eq!(reply.error().map(String::from_utf8_lossy), None);
        }
    }

    async fn open(&self, scope: &Scope, start: Start) -> Subscription {
        Subscription::open(&self.node, scope.clone(), start, HEARTBEAT)
            .await
            .unwrap()
    }

    async fn consumer(&self, scope: Scope) -> Consumer {
        let subscription = self.open(&scope, Start::Snapshot).await;
        Consumer {
            scope,
            subscription,
            mirror: Mirror::new(&self.node),
        }
    }

    /// Brings a consumer up to date, and compares its data.
    async fn check(&self, consumer: &mut Consumer) {
        let now = self.node.now_ms();
        while consumer.step().await.heartbeat_ms <= Some(now) || consumer.mirror.cursor.is_copying()
        {
        }
        for id in self.node.engine.store().ids() {
            assert_eq!(
                consumer.mirror.differences(&self.node, id, &consumer.scope),
                [""; 0]
            );
        }
    }
}

impl Consumer {
    async fn step(&mut self) -> Batch {
        let batch = self.subscription.next().await.unwrap();
        self.mirror.apply(&batch, self.subscription.cursor());
        batch
    }

    async fn reconnect(&mut self, server: &Server) {
        self.subscription = server.open(&self.scope, self.mirror.start()).await;
    }
}

#[tokio::test]
async fn a_standby_that_stays_behind_still_gets_heartbeats() {
    let server = Server::new();
    let scope = Scope {
        is_replica: true,
        ..Scope::default()
    };
    let mut feed = server.open(&scope, Start::Now).await;
    let write = format!("SET key {}", "x".repeat(100_000));
    let (mut written_at, mut received, mut heartbeats) = (Vec::new(), 0, 0);
    for _ in 0..14 {
        // This is more than a batch takes.
        for _ in 0..12 {
            server.run(&write).await;
            written_at.push(tokio::time::Instant::now());
        }
        let batch = feed.next().await.unwrap();
        received += batch.items.len() / 100_000;
        heartbeats += usize::from(batch.heartbeat_ms.is_some());
        assert!(feed.heartbeat_at() < Some(written_at[received]));
    }
    assert!(heartbeats > 1);
}

#[tokio::test]
async fn a_snapshot_resumes_after_each_batch_while_its_keys_change() {
    let server = Server::new();
    for key in 0..100 {
        server
            .run(&format!(
                "SELECT {}; RPUSH {key} {}",
                key % 2 * 5,
                "x".repeat(9000)
            ))
            .await;
    }
    let (mut consumer, mut swapped) = (
        server.consumer(Scope::default()).await,
        server.consumer(Scope::default()).await,
    );
    consumer.step().await;
    assert!(consumer.mirror.cursor.is_copying());
    while consumer.mirror.cursor.is_copying() {
        for key in 0..100 {
            server
                .run(&format!(
                    "SELECT {}; RPUSH {key} a b; RPOP {key}",
                    key % 2 * 5
                ))
                .await;
        }
        consumer.reconnect(&server).await;
        consumer.step().await;
    }
    swapped.step().await;
    server
        .run("SWAPDB 0 5; MSET a 1 b 2 c 3; SETRANGE large 3000000 x")
        .await;
    server.check(&mut consumer).await;
    server.check(&mut swapped).await;
    assert_eq!((consumer.mirror.resets, swapped.mirror.resets), (4, 8));
    assert!(consumer.mirror.cursor.token(0).to_string().len() < 70);
}

#[tokio::test]
async fn large_keys_come_in_parts_and_no_part_outlasts_an_interruption() {
    let (server, value) = (Server::new(), "x".repeat(20_000));
    for field in 0..70 {
        server
            .run(&format!(
                "HSET {{a}}hash {field} {value}; RPUSH {{a}}list {value}"
            ))
            .await;
    }
    server.run("EXPIRE {a}hash 1000; EXPIRE {a}list 1000").await;
    let scope = Scope {
        keys: Keys::Prefix(b"{a}".into()),
        ..Scope::default()
    };
    let (mut whole, mut broken) = (
        server.consumer(scope.clone()).await,
        server.consumer(scope).await,
    );
    for consumer in [&mut whole, &mut broken] {
        assert!(consumer.step().await.items.len() < 1_300_000);
    }
    server.run("RPOP {a}list; HDEL {a}hash 1 2 3").await;
    server.check(&mut whole).await;
    server.run("DEL {a}list {a}hash").await;
    broken.reconnect(&server).await;
    server.check(&mut broken).await;
    assert_eq!((whole.mirror.resets, broken.mirror.resets), (1, 2));
}

#[tokio::test]
async fn named_keys_are_replaced_and_the_others_go_on() {
    let server = Server::new();
    server.run("SET a 1; SET b 2; SELECT 3; SET a 3").await;
    let mut consumer = server.consumer(Scope::default()).await;
    server.check(&mut consumer).await;
    for (database, key) in [(0, &b"a"[..]), (3, b"a"), (0, b"absent")] {
        let (id, mut effects) = (server.node.engine.store().partition_of(key), Vec::new());
        Effect::PutPadded {
            key,
            offset: 9,
            bytes: b"diverged",
        }
        .encode(&mut effects);
        consumer.mirror.write(id, DatabaseId(database), &effects);
        consumer
            .scope
            .named
            .entry(id)
            .or_default()
            .insert((DatabaseId(database), key.to_vec()));
    }
    server.run("APPEND a x; APPEND b y; SET {a}other z").await;
    consumer.reconnect(&server).await;
    consumer.step().await;
    consumer.reconnect(&server).await;
    server.check(&mut consumer).await;
    assert_eq!(consumer.mirror.resets, 4);

    let foreign = Subscription::open(
        &Server::new().node,
        Scope::default(),
        consumer.mirror.start(),
        HEARTBEAT,
    )
    .await;
    assert_eq!(foreign.err(), Some(ChangesError::ForeignCursor));
}

#[tokio::test]
async fn many_consumers_share_a_reader_and_each_gets_its_own_keys() {
    let (server, mut consumers) = (Server::new(), Vec::new());
    server.run("MSET a 0 ab 0 b 0").await;
    for (database, keys) in [
        (None, Keys::All),
        (Some(DatabaseId(0)), Keys::One(b"a".into())),
        (Some(DatabaseId(1)), Keys::Prefix(b"a".into())),
        (None, Keys::Prefix(b"b".into())),
    ] {
        consumers.push(
            server
                .consumer(Scope {
                    database,
                    keys,
                    ..Scope::default()
                })
                .await,
        );
    }
    let writes = "MSET a 1 ac 2 b 3 c 4; RPUSH bl x; SELECT 1; RPUSH al x";
    while consumers.iter().any(|it| !it.subscription.is_shared()) {
        server.run(writes).await;
        for consumer in &mut consumers {
            consumer.step().await;
        }
    }
    for commands in [writes, "FLUSHDB; SET ad 1; SET a 5", "SWAPDB 1 0"] {
        assert!(consumers.iter().all(|it| it.subscription.is_shared()));
        server.run(commands).await;
        futures_util::future::join_all(consumers.iter_mut().map(|it| server.check(it))).await;
    }
    assert_eq!(
        Vec::from_iter(consumers.iter().map(|it| it.mirror.resets)),
        [4, 2, 8, 4]
    );
}

#[tokio::test]
async fn a_cursor_leads_into_no_other_database() {
    let server = Server::new();
    for (own, other) in [(Some(DatabaseId(0)), 1), (None, 16)] {
        let scope = Scope {
            database: own,
            ..Scope::default()
        };
        let mut cursor = server.open(&scope, Start::Now).await.cursor().clone();
        let copied = Copied {
            next: (DatabaseId(other), 0),
            needs_reader: false,
        };
        cursor.change(PartitionId(0), |it| it.snapshot = Some(copied));
        let opened = Subscription::open(
            &server.node,
            scope,
            Start::Token(cursor.token(0)),
            HEARTBEAT,
        );
        assert_eq!(opened.await.err(), Some(ChangesError::DamagedCursor));
    }
}
