//! A leader and a follower whose databases switch their consistency mode, while nodes make checkpoints and restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::clock::Clock;
use coterie_base::databases::Databases;
use coterie_consensus::Term;
use coterie_disk::wal::{LogOffset, NoRoom};
use coterie_protocol::{DatabaseId, Epoch, Incarnation, PartitionId};
use coterie_store::contents::Contents;
use coterie_store::effect::{Effect, Kind, OperationId, OperationKind};
use coterie_store::{ConsistencyMode, Known};
use proptest::prelude::*;

use crate::eventual::tests::world::{Command, START_MS, Seen, command, key_of, make};
use crate::records::{CHANGED_OVER, COORDINATED, EFFECTS, START, effects_of};
use crate::recovery::tests::{moment, open, wait_for_room};
use crate::{Engine, ExpiryCycle, Scope, StartBody};

#[derive(Clone, Debug)]
enum Step {
    /// The command is executed by this node if the database is eventually consistent, and by the leader otherwise.
    Command(usize, Command),
    /// The records of this node reach the other.
    Deliver(usize),
    ChangeOver,
    Checkpoint(usize),
    Restart(usize),
    Elect,
    /// This node removes the keys that have expired.
    Expire(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..2usize, command()).prop_map(|(node, command)| Step::Command(node, command)),
        5 => (0..2usize).prop_map(Step::Deliver),
        2 => Just(Step::ChangeOver),
        1 => (0..2usize).prop_map(Step::Checkpoint),
        1 => (0..2usize).prop_map(Step::Restart),
        2 => Just(Step::Elect),
        2 => (0..2usize).prop_map(Step::Expire),
    ]
}

struct Node {
    directory: tempfile::TempDir,
    engine: Arc<Engine>,
    incarnation: Incarnation,
    clock: Clock,
    /// Up to where the other one has its log.
    sent: LogOffset,
}

/// A record of a log.
struct Owned {
    kind: u8,
    partition: PartitionId,
    version: coterie_protocol::Version,
    database: DatabaseId,
    end: LogOffset,
    payload: Vec<u8>,
}

impl Node {
    fn new(incarnation: u16, clock: &Clock) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let node = Node {
            engine: open(directory.path()),
            directory,
            incarnation: Incarnation(incarnation),
            clock: clock.clone(),
            sent: LogOffset::ZERO,
        };
        node.enter();
        node
    }

    /// Does what a node does when it enters its cluster.
    fn enter(&self) {
        self.engine.store().set_incarnation(self.incarnation);
        self.engine.begin_linearizable(false);
        self.engine.set_clock(&self.clock);
    }

    fn restart(&mut self) {
        self.engine.close().expect("the log closes");
        // The directory is locked as long as the old engine lives.
        let empty = tempfile::tempdir().expect("a directory");
        drop(std::mem::replace(&mut self.engine, open(empty.path())));
        self.engine = open(self.directory.path());
        self.enter();
    }

    fn records(&mut self) -> Vec<Owned> {
        let mut records = Vec::new();
        let log = self.engine.log();
        let mut reader = log
            .tail(self.sent.max(log.oldest()))
            .expect("the log is there");
        let end = log.appended();
        while reader.position() < end {
            let read = reader.read(|record| {
                records.push(Owned {
                    kind: record.kind,
                    partition: record.partition,
                    version: record.version,
                    database: record.database,
                    end: record.end(),
                    payload: record.payload.to_vec(),
                });
                true
            });
            read.expect("a record");
        }
        self.sent = end;
        records
    }

    fn accept(&self, from: Incarnation, record: &Owned) {
        let (engine, partition) = (&self.engine, record.partition);
        wait_for_room(engine, record.payload.len() + 4096);
        match record.kind {
            EFFECTS => {
                let change = (record.version, partition, record.database);
                let followed = engine.follow(
                    from,
                    (record.end, LogOffset::ZERO),
                    change,
                    &record.payload,
                    None,
                );
                followed.expect("effects");
            }
            START => {
                let start = StartBody::decode(&record.payload).expect("a start");
                engine
                    .join_term(partition, &start, record.end)
                    .expect("the latest term");
            }
            CHANGED_OVER => {
                let change = (record.end, record.version);
                let followed = engine.follow_modes(from, change, partition, &record.payload);
                followed.expect("modes");
            }
            COORDINATED => {
                let (_, effects) = effects_of(record.kind, &record.payload).expect("effects");
                let (version, database) = (record.version, record.database);
                engine
                    .receive(from, record.end, version, partition, database, effects)
                    .expect("effects");
            }
            _ => {}
        }
    }

    fn seen(&self, now_ms: u64) -> BTreeMap<Vec<u8>, Seen> {
        let mut seen = BTreeMap::new();
        for id in self.engine.store().ids() {
            let partition = self.engine.store().lock_for(id, DatabaseId::DEFAULT);
            let keyspace = partition.keyspace(DatabaseId::DEFAULT).into_iter();
            for entry in keyspace.flat_map(|keyspace| keyspace.iter()) {
                if !entry.is_expired(now_ms) {
                    let contents = Contents::of(entry);
                    let about = (entry.value().to_vec(), contents, entry.expire_at());
                    seen.insert(entry.key().to_vec(), about);
                }
            }
        }
        seen
    }
}

struct World {
    nodes: [Node; 2],
    now_ms: u64,
    /// The clock of both nodes, which follows `now_ms`.
    clock_ms: Arc<AtomicU64>,
    term: Term,
    has_eventual_databases: bool,
}

impl World {
    fn new() -> Self {
        let clock_ms = Arc::new(AtomicU64::new(START_MS));
        let clock = Clock::Manual(clock_ms.clone());
        let mut world = World {
            nodes: [Node::new(1, &clock), Node::new(2, &clock)],
            clock_ms,
            now_ms: START_MS,
            term: Term::ZERO,
            has_eventual_databases: false,
        };
        world.elect();
        world
    }

    /// The first node begins to lead everything. If it has the latest changes in mind, the other one gets those that it lacks
    /// with the start of the term.
    fn elect(&mut self) {
        let [leader, other] = [0, 1].map(|node| self.nodes[node].engine.clone());
        let is_known = |id| {
            let at = other.replica_of(id).position();
            let last = leader.replica_of(id).position();
            at == last || !leader.store().lock(id).changes_since(at).is_empty()
        };
        if !leader.store().ids().all(is_known) {
            self.deliver(0);
        }
        self.term = self.term.next(Incarnation(1));
        for node in &self.nodes {
            for id in node.engine.store().ids() {
                node.engine.vote_for(id, self.term).expect("a later term");
            }
        }
        for id in leader.store().ids() {
            let behind = [other.replica_of(id).position().end];
            let last = leader.replica_of(id).position();
            assert!(leader.lead(id, self.term, last, &behind).is_some());
        }
    }

    fn deliver(&mut self, from: usize) {
        let incarnation = self.nodes[from].incarnation;
        for record in self.nodes[from].records() {
            self.nodes[1 - from].accept(incarnation, &record);
        }
    }

    fn change_over(&mut self) {
        // Both have the same, as after they have closed the database and were compared.
        self.deliver(1);
        self.deliver(0);
        // A replica that alone has dropped an expired key would differ, and be resynchronized.
        for store in self.nodes.iter().map(|it| it.engine.store()) {
            for id in store.ids().filter(|_| self.has_eventual_databases) {
                store.lock_eventual(id).collect_due(1000, self.now_ms);
            }
        }
        self.has_eventual_databases = !self.has_eventual_databases;
        let eventual_databases = match self.has_eventual_databases {
            true => std::iter::once(DatabaseId::DEFAULT).collect(),
            false => Databases::default(),
        };
        let before = self.nodes[0].seen(self.now_ms);
        let leader = &self.nodes[0].engine;
        for id in leader.store().ids() {
            // The second time when it is committed.
            for _ in 0..2 {
                assert!(
                    leader
                        .change_over(id, self.term, eventual_databases.clone())
                        .is_some()
                );
            }
        }
        assert_eq!(self.nodes[0].seen(self.now_ms), before);
        // The follower writes to an eventually consistent database only once it knows of the switch.
        self.deliver(0);
    }

    fn take(&mut self, step: &Step) {
        self.now_ms += 1;
        self.clock_ms.store(self.now_ms, Relaxed);
        match step {
            Step::Command(node, command) => {
                let node = if self.has_eventual_databases {
                    *node
                } else {
                    0
                };
                self.run(node, command);
            }
            Step::Deliver(node) => self.deliver(*node),
            Step::ChangeOver => self.change_over(),
            Step::Checkpoint(node) => {
                // It may delete the log, which the other one has to have first.
                self.deliver(*node);
                let engine = &self.nodes[*node].engine;
                let claim = engine.checkpoints().claim().expect("no other one");
                engine.checkpoint(claim).expect("a checkpoint");
            }
            Step::Restart(node) => {
                let before = self.nodes[*node].seen(self.now_ms);
                self.nodes[*node].restart();
                assert_eq!(
                    self.nodes[*node].seen(self.now_ms),
                    before,
                    "after a restart"
                );
                if *node == 0 {
                    self.elect();
                }
            }
            Step::Elect => self.elect(),
            Step::Expire(node) => {
                ExpiryCycle::default().step(&self.nodes[*node].engine, usize::MAX, self.now_ms);
            }
        }
    }

    fn run(&self, node: usize, command: &Command) {
        let engine = &self.nodes[node].engine;
        let Some(key) = command.key() else { return };
        let (key, mut payload) = (key_of(key), Vec::new());
        wait_for_room(engine, 4096);
        let mut transaction = engine.begin(Scope::Key(&key), moment(self.now_ms), &mut payload);
        make(&mut transaction, &key, command, self.now_ms);
        transaction.commit();
    }

    /// Has the leader make a change for which there is no [`Command`].
    fn apply(&self, key: &[u8], effect: &Effect<'_>) {
        let (leader, mut payload) = (&self.nodes[0].engine, Vec::new());
        let mut transaction = leader.begin(Scope::Key(key), moment(self.now_ms), &mut payload);
        transaction.apply(DatabaseId::DEFAULT, effect);
        transaction.commit();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn both_have_the_same_after_databases_have_changed_over(steps in prop::collection::vec(step(), 0..60)) {
        let mut world = World::new();
        steps.iter().for_each(|step| world.take(step));
        world.deliver(0);
        world.deliver(1);
        let [leader, follower] = &world.nodes;
        prop_assert_eq!(leader.seen(world.now_ms), follower.seen(world.now_ms));
        for id in follower.engine.store().ids() {
            let mode = follower.engine.mode_of(id, DatabaseId::DEFAULT);
            let expected = if world.has_eventual_databases { ConsistencyMode::Eventual } else { ConsistencyMode::Linearizable };
            prop_assert_eq!(mode, (expected, false));
            prop_assert!(follower.engine.replica_of(id).is_in_sync());
        }
    }
}

/// The removal of an expired key is not logged. If a replay or the other node carried that key over, its deadline would
/// apply to a later increment.
#[test]
fn a_key_that_has_expired_does_not_change_over() {
    for (before, after) in [(0, 1), (1, 2)] {
        let changes = |count| vec![Step::ChangeOver; count];
        let steps = [
            changes(before),
            vec![Step::Command(0, Command::Set(0, 1, Some(1)))],
            vec![Step::Deliver(0), Step::Deliver(1), Step::Expire(0)],
            changes(after),
            vec![Step::Command(0, Command::HashIncr(0, 0, 1))],
            vec![Step::Deliver(0), Step::Restart(0), Step::Restart(1)],
        ];
        let mut world = World::new();
        steps.concat().iter().for_each(|step| world.take(step));
        for node in &world.nodes {
            assert_eq!(node.seen(world.now_ms).len(), 1, "{before}, {after}");
        }
    }
}

/// Without the record of its time, the other node and a replay would carry over the keys that the leader has removed.
#[test]
fn no_database_becomes_eventually_consistent_while_the_log_is_full() {
    let world = World::new();
    let leader = &world.nodes[0].engine;
    assert!(!leader.lacks_room_to_merge());
    leader.log().keep_free(Box::new(|| u64::MAX));
    let key = key_of(0);
    loop {
        match leader.log().room(1) {
            Ok(()) => world.apply(&key, &Effect::Delete { key: &key }),
            Err(NoRoom::Preparing) => std::thread::yield_now(),
            Err(_) => break,
        }
    }
    let id = leader.store().partition_of(&key);
    let changed = leader.change_over(id, world.term, Databases::first(1));
    assert_eq!(changed, None);
    assert!(!leader.has_eventual_databases(id) && leader.lacks_room_to_merge());
}

/// Eventually consistent replicas remove expired fields by their own clocks. Afterwards the leader may log a later deadline for a
/// field, without its value.
#[test]
fn fields_change_over_as_they_were_at_the_time_of_the_switch() {
    const LIFE_MS: u64 = 10;
    // The node that alone finds the field expired, the time of the switch, and whether the field remains.
    for (ahead, switch_ms, remains) in [(1, 1, true), (0, 2 * LIFE_MS, false)] {
        let mut world = World::new();
        world.change_over();
        let (key, field, value) = (&key_of(0)[..], b"field", b"value");
        world.run(0, &Command::HashSet(0, vec![0]));
        let without_field = world.nodes[0].seen(START_MS);
        let at = START_MS + LIFE_MS;
        world.apply(
            key,
            &Effect::FieldUntil {
                kind: Kind::Hash,
                key,
                field,
                value,
                at,
            },
        );
        let with_field = world.nodes[0].seen(START_MS);
        world.deliver(0);

        ExpiryCycle::default().step(&world.nodes[ahead].engine, usize::MAX, at + 1);
        assert_eq!(world.nodes[ahead].seen(START_MS), without_field);
        world.clock_ms.store(START_MS + switch_ms, Relaxed);
        let leader = &world.nodes[0].engine;
        let id = leader.store().partition_of(key);
        let changed = leader.change_over(id, world.term, Databases::default());
        assert!(changed.is_some());
        world.deliver(0);

        let expected = if remains { with_field } else { without_field };
        for (number, node) in world.nodes[..2].iter_mut().enumerate() {
            assert!(node.engine.replica_of(id).is_in_sync());
            assert_eq!(node.seen(START_MS), expected, "node {number}");
            node.restart();
            assert_eq!(node.seen(START_MS), expected, "replay {number}");
        }
    }
}

/// A replica that differs keeps what it has, and does not count for a quorum, until it is resynchronized.
#[test]
fn a_replica_that_differs_is_out_of_sync() {
    let mut world = World::new();
    world.change_over();
    world.run(1, &Command::Set(1, 5, None));
    // The leader has not received that write.
    let leader = &world.nodes[0].engine;
    for id in leader.store().ids() {
        let changed = leader.change_over(id, world.term, Databases::default());
        assert!(changed.is_some());
    }
    world.deliver(0);
    let follower = &world.nodes[1];
    let concerned = follower.engine.store().partition_of(&key_of(1));
    for id in follower.engine.store().ids() {
        assert_eq!(follower.engine.replica_of(id).is_in_sync(), id != concerned);
    }
    assert_eq!(follower.seen(world.now_ms).len(), 1);
}

/// A former leader that receives a snapshot from the next one forgets the requests whose changes were not committed: a retry must
/// not find them executed.
#[test]
fn a_snapshot_transfer_drops_uncommitted_requests() {
    let world = World::new();
    let leader = &world.nodes[0].engine;
    let (key, mut payload) = (key_of(1), Vec::new());
    let id = OperationId {
        origin: Incarnation(2),
        number: 7,
    };
    let mut transaction = leader.begin(Scope::Key(&key), moment(START_MS), &mut payload);
    make(&mut transaction, &key, &Command::Set(1, 5, None), START_MS);
    let request = Effect::Operation {
        key: &key,
        id,
        settled: 0,
        kind: OperationKind {
            again: false,
            many: false,
        },
        reply: b"+OK\r\n",
    };
    transaction.note_operation(DatabaseId::DEFAULT, &request);
    transaction.commit();
    let partition = leader.store().partition_of(&key);
    let known = || leader.store().lock(partition).operation(id);
    assert!(matches!(known(), Known::Done(Some(_))));
    let next = world.term.next(Incarnation(2));
    leader
        .begin_snapshot_transfer(partition, next)
        .expect("a later term");
    assert_eq!(known(), Known::Unknown);
}

/// While a partition does not belong to a node, changes pass by. When it moves there again, what the node has is not the latest.
#[test]
fn a_replica_is_out_of_sync_after_it_has_moved_here_again() {
    let mut world = World::new();
    world.run(0, &Command::Set(1, 5, None));
    world.deliver(0);
    let follower = world.nodes[1].engine.clone();
    let partition = follower.store().partition_of(&key_of(1));
    assert!(follower.replica_of(partition).is_in_sync());
    follower.join(partition, Epoch(9));
    world.run(0, &Command::Set(1, 6, None));
    world.deliver(0);
    assert!(!follower.replica_of(partition).is_in_sync());
    follower
        .begin_snapshot_transfer(partition, world.term)
        .expect("its own term");
    // An in-sync replica refuses a snapshot, since it would count for a quorum while it is incomplete.
    let other = follower.store().ids().find(|id| *id != partition);
    let other = other.expect("several partitions");
    assert!(follower.begin_snapshot_transfer(other, world.term).is_err());
}
