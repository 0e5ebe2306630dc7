//! No observer can tell whether a transaction was rolled back, or never ran.

use std::collections::BTreeSet;
use std::sync::{Arc, mpsc};

use coterie_base::events::EventClasses;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_rdb::tap::payload;
use coterie_store::effect::{Effect, StringEncoding};
use coterie_store::keyspace::marks::Subscription;
use coterie_store::partition::tap::{KeyEncoder, Outlet, Propagated, Snapshot, Tally};
use coterie_store::{Entry, Kind, Partition, Walker, element_effect};
use proptest::prelude::*;

use super::Transaction;
use crate::notices::watch::Wanted;
use crate::recovery::tests::{moment, open};
use crate::{Engine, Notice, Scope};

const NOW_MS: u64 = 2000;
const PAST: Option<u64> = Some(1);
const DATABASES: [DatabaseId; 2] = [DatabaseId(0), DatabaseId(1)];

/// The last one belongs to another partition than the others.
const KEYS: [&[u8]; 7] = [
    b"{a}live",
    b"{a}unencodable",
    b"{a}expired",
    b"{a}field",
    b"{a}last-field",
    b"{a}missing",
    b"{b}",
];

#[derive(Clone, Copy, Debug)]
enum Work {
    Get,
    Put(Option<u64>),
    SetField(&'static [u8], Option<u64>),
    ExpireAt(Option<u64>),
    Delete,
    /// A step attaches an expired working copy in place of these two.
    Flush,
    Swap,
}

type Command = (DatabaseId, &'static [u8], Work);

fn commands() -> impl Strategy<Value = Vec<Command>> {
    let mut work = vec![Work::Get; 6];
    work.extend([Work::Delete, Work::Flush, Work::Swap]);
    for at in [None, PAST] {
        work.extend([
            Work::Put(at),
            Work::ExpireAt(at),
            Work::SetField(b"f", at),
            Work::SetField(b"g", at),
        ]);
    }
    let command = (
        prop::sample::select(&DATABASES[..]),
        prop::sample::select(&KEYS[..]),
        prop::sample::select(work),
    );
    prop::collection::vec(command, 1..40)
}

fn field<'a>(key: &'a [u8], name: &'a [u8], at: Option<u64>) -> Effect<'a> {
    // Only a hash without `g` is packed.
    let value: &[u8] = if name == b"g" { &[0; 5000] } else { b"v" };
    element_effect(Kind::Hash, key, (name, value, at))
}

fn apply(partition: &mut Partition, database: DatabaseId, effects: &[Effect<'_>]) {
    for effect in effects {
        let version = partition.version().successor();
        partition.apply(database, effect, version, &moment(NOW_MS).access);
    }
}

fn fill(partition: &mut Partition, database: DatabaseId) {
    let [live, unencodable, key, some, last, ..] = KEYS;
    let effects = [
        Effect::Clear,
        field(live, b"g", None),
        field(unencodable, b"f", None),
        field(key, b"f", None),
        Effect::ExpireAt { key, at: PAST },
        field(some, b"g", None),
        field(some, b"f", PAST),
        field(last, b"f", PAST),
    ];
    apply(partition, database, &effects);
}

fn perform(transaction: &mut Transaction<'_>, (database, key, work): Command) {
    let effect = match work {
        Work::Get => {
            transaction.get(database, key);
            return;
        }
        Work::Put(expire_at) => Effect::Put {
            key,
            value: b"v",
            encoding: StringEncoding::Raw,
            expire_at,
        },
        Work::SetField(name, at) => field(key, name, at),
        Work::ExpireAt(at) => Effect::ExpireAt { key, at },
        Work::Delete => Effect::Delete { key },
        _ if transaction.is_tentative() => {
            let mut earlier = Partition::new(PartitionId(0), 0);
            let effects = [field(key, b"f", None), Effect::ExpireAt { key, at: PAST }];
            apply(&mut earlier, database, &effects);
            return assert!(transaction.attach(database, key, earlier.detach(database, key)));
        }
        Work::Flush => return transaction.clear(database),
        Work::Swap => {
            let [database, with] = DATABASES;
            return transaction.apply_everywhere(database, &Effect::Swap { with });
        }
    };
    transaction.apply(database, &effect);
}

/// Writes a line for each key as a reader of the snapshot would see it.
struct Lines;

impl KeyEncoder for Lines {
    fn put_database(&self, _: DatabaseId, _: &mut Vec<u8>) {}

    fn put_key(&self, entry: &Entry, _: &mut Tally, out: &mut Vec<u8>) -> bool {
        entry.for_each_element(|name, _, at| {
            if at.or(entry.expire_at()).is_none() {
                out.extend([entry.key(), b" ", name, b"\n"].concat());
            }
        });
        entry.key() != KEYS[1]
    }
}

/// Returns the numbers that a partition never resets.
fn counters(partition: &Partition) -> [u64; 3] {
    let creations = DATABASES.map(|database| KEYS.map(|key| partition.creations(database, key)));
    let creations: u32 = creations.as_flattened().iter().sum();
    [
        partition.expired(),
        partition.expired_fields(),
        creations.into(),
    ]
}

fn sent(outlet: &Outlet) -> Vec<String> {
    let (cut, mut commands) = (outlet.cut().unwrap(), Vec::new());
    let mut rest = &cut.commands[..];
    while !rest.is_empty() {
        rest = Propagated::split(rest, &mut commands).unwrap();
    }
    let line =
        |it: &Propagated<'_>| format!("sent {:?} {}", it.database, it.arguments.escape_ascii());
    commands.iter().map(line).collect()
}

struct Observed {
    engine: Arc<Engine>,
    notices: mpsc::Receiver<Vec<Notice>>,
}

impl Observed {
    /// Runs `work` on new keys, and then removes all that has expired. Returns a line for each observation, and the marked keys.
    fn observe(&self, work: impl FnOnce()) -> (Vec<String>, BTreeSet<(DatabaseId, Vec<u8>)>) {
        let (store, mut seen, mut marked) = (&self.engine.store, Vec::new(), BTreeSet::new());
        let outlet = Arc::new(Outlet::new(1 << 20, payload));
        let snapshot = Arc::new(Snapshot::new(Arc::new(Lines), 1 << 20));
        let index = Subscription::new(
            Kind::Hash.into(),
            vec![Vec::new()],
            false,
            store.layout(),
            Box::new(|| ()),
        );
        let own = store.partition_of(KEYS[0]);
        for database in DATABASES {
            fill(&mut store.lock(own), database);
            store.lock(own).subscribe(database, &index);
            for (id, key) in store.ids().flat_map(|id| KEYS.map(|key| (id, key))) {
                store.lock(id).pin_creations(database, key);
            }
        }
        let before = Vec::from_iter(store.ids().map(|id| counters(&store.lock(id))));
        for mut guard in store.ids().map(|id| store.lock(id)) {
            guard.attach(&outlet);
            guard.begin_snapshot(&snapshot);
            guard.set_walking(Walker::Checkpoint, true);
        }

        work();

        for (mut guard, before) in store.ids().map(|id| store.lock(id)).zip(before) {
            guard.collect_due(usize::MAX, NOW_MS);
            while guard.advance_snapshot(&snapshot) {}
            let (version, after) = (guard.version().successor(), counters(&guard));
            seen.extend((0..3).map(|it| format!("counted {it} {}", after[it] - before[it])));
            for it in guard.take_unlogged(version) {
                seen.push(format!("logged {:?} {:?}", it.database, it.effect()));
            }
            for it in guard.take_gone(Walker::Checkpoint) {
                seen.push(format!("gone {:?} {:?}", it.database, it.key));
            }
            for database in DATABASES {
                let keys = guard
                    .marks_of(database, &index)
                    .into_iter()
                    .flat_map(|it| it.keys());
                marked.extend(keys.map(|key| (database, key.to_vec())));
            }
        }
        self.engine.notify_expired();
        seen.extend(
            self.notices
                .try_iter()
                .flatten()
                .map(|it| format!("notice {it:?}")),
        );
        let file = String::from_utf8(snapshot.take().unwrap().0).unwrap();
        seen.extend(file.lines().map(|it| format!("snapshot {it}")));
        seen.extend(sent(&outlet));
        store.ids().for_each(|id| store.lock(id).break_tap());
        seen.sort();
        (seen, marked)
    }
}

#[test]
fn no_observer_sees_work_that_is_rolled_back() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, (sender, notices)) = (open(directory.path()), mpsc::channel());
    assert_ne!(
        engine.store.partition_of(KEYS[0]),
        engine.store.partition_of(KEYS[6])
    );
    engine
        .watch
        .report_to(move |it| sender.send(it.notices).unwrap());
    engine.set_wanted(Wanted::new(EventClasses::EXPIRED, true));
    engine.store.set_logs_expiry(true);
    let observed = Observed {
        engine: engine.clone(),
        notices,
    };
    let (expected, expected_marks) = observed.observe(|| ());
    for (observer, count) in [
        ("sent", 8),
        ("logged", 6),
        ("notice", 6),
        ("snapshot", 6),
        ("gone", 2),
    ] {
        let lines = expected.iter().filter(|it| it.starts_with(observer));
        assert_eq!(lines.count(), count, "{observer}");
    }
    assert_eq!(expected_marks.len(), 6);

    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(commands in commands(), is_step in any::<bool>())| {
        let (seen, marks) = observed.observe(|| {
            let scope = if is_step { Scope::Key(KEYS[0]) } else { Scope::All };
            let mut payload = Vec::new();
            let mut transaction = engine.begin(scope, moment(NOW_MS), &mut payload).of_several();
            if is_step {
                transaction.begin_tentatively();
            }
            commands.iter().for_each(|it| perform(&mut transaction, *it));
        });
        prop_assert_eq!(&seen, &expected);
        // Any other transaction may query its own writes (Q5).
        prop_assert!(!is_step || marks == expected_marks);
    });
}
