//! Siblings against a model with vector clocks: the dotted version vectors of Preguiça and others (2010).

use std::cell::RefCell;
use std::collections::BTreeSet;

use coterie_base::databases::Databases;
use coterie_config::MaxmemoryPolicy;
use coterie_protocol::{DatabaseId, Stamp, Version};
use coterie_store::effect::{Effect, StringEncoding};
use proptest::prelude::*;

use crate::eventual::tests::world::{Node, START_MS, at_once};
use crate::recovery::tests::{moment, wait_for_room};
use crate::{EvictionPolicy, EvictionSettings, Replacement, Scope, Transaction};

const DATABASE: DatabaseId = DatabaseId::DEFAULT;
const REPLICAS: usize = 3;
const CLIENTS: usize = 3;
/// Each replica's clock is this far ahead of the previous one's, which is longer than a case takes.
const SKEW_MS: u64 = 100;

type VectorClock = [u8; REPLICAS];
/// A replica and the number of its write. It also serves as the written value.
type Dot = [u8; 2];

fn covers(clock: VectorClock, [replica, number]: Dot) -> bool {
    number <= clock[usize::from(replica)]
}

#[derive(Clone, Default)]
struct Model {
    clock: VectorClock,
    values: BTreeSet<Dot>,
}

impl Model {
    fn join(&mut self, other: &Model) {
        let keeps = |it: &Model, dot: &Dot| it.values.contains(dot) || !covers(it.clock, *dot);
        let all = self.values.union(&other.values).copied();
        let values = all.filter(|dot| keeps(self, dot) && keeps(other, dot));
        *self = Model {
            values: values.collect(),
            clock: std::array::from_fn(|at| self.clock[at].max(other.clock[at])),
        };
    }

    fn delete(&mut self, clock: VectorClock) {
        let values = BTreeSet::new();
        self.join(&Model { clock, values });
    }

    fn add(&mut self, replica: usize) -> Dot {
        self.clock[replica] += 1;
        let dot = [replica as u8, self.clock[replica]];
        self.values.insert(dot);
        dot
    }
}

/// An event at one replica.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// This client gets a context.
    Read(usize),
    /// A write or a deletion, with a client's context or as a plain command.
    Change {
        client: Option<usize>,
        writes: bool,
    },
    RolledBack,
    /// The state of this other replica arrives.
    Receive(usize),
    /// All replicas exchange their states, and drop their tombstones.
    Settle,
}

fn step() -> impl Strategy<Value = Step> {
    let change = (
        prop::option::weighted(0.8, 0..CLIENTS),
        prop::bool::weighted(0.8),
    );
    prop_oneof![
        8 => (0..CLIENTS).prop_map(Step::Read),
        12 => change.prop_map(|(client, writes)| Step::Change { client, writes }),
        1 => Just(Step::RolledBack),
        6 => (0..REPLICAS).prop_map(Step::Receive),
        1 => Just(Step::Settle),
    ]
}

fn node(incarnation: u16) -> Node {
    let node = Node::new(incarnation);
    node.engine.set_sibling_databases(Databases::first(1));
    node
}

fn plain<'e>(key: &'e [u8], value: Option<&'e [u8]>) -> Effect<'e> {
    value.map_or(Effect::Delete { key }, |value| Effect::Put {
        key,
        value,
        encoding: StringEncoding::Raw,
        expire_at: None,
    })
}

/// The history of one key.
struct Case<'c> {
    nodes: &'c [Node],
    key: &'c [u8],
    now_ms: u64,
    models: [Model; REPLICAS],
    contexts: [(Vec<Stamp>, VectorClock); CLIENTS],
}

impl<'c> Case<'c> {
    fn new(nodes: &'c [Node], key: &'c [u8], now_ms: u64) -> Self {
        let (models, contexts) = Default::default();
        Case {
            nodes,
            key,
            now_ms,
            models,
            contexts,
        }
    }

    fn begin<'t>(&'t self, at: usize, payload: &'t mut Vec<u8>) -> Transaction<'t> {
        let (engine, now) = (
            &self.nodes[at].engine,
            moment(self.now_ms + at as u64 * SKEW_MS),
        );
        wait_for_room(engine, 8192);
        engine
            .begin(Scope::Key(self.key), now, payload)
            .of_several()
    }

    fn read(&self, at: usize) -> (Vec<Stamp>, BTreeSet<Dot>) {
        let mut payload = Vec::new();
        let transaction = self.begin(at, &mut payload);
        let entry = transaction.find(DATABASE, self.key);
        let siblings = entry.map(|it| it.siblings()).unwrap_or_default();
        assert_eq!(entry.map(|it| it.value()), siblings.first().map(|it| it.1));
        siblings
            .iter()
            .map(|(stamp, value)| (*stamp, [value[0], value[1]]))
            .unzip()
    }

    fn take(&mut self, at: usize, step: Step) {
        self.now_ms += 1;
        match step {
            Step::Read(client) => self.contexts[client] = (self.read(at).0, self.models[at].clock),
            Step::Change { client, writes } => self.change(at, client, writes),
            Step::RolledBack => {
                let (before, put) = (self.read(at), plain(self.key, Some(b"no")));
                self.begin(at, &mut Vec::new()).apply(DATABASE, &put);
                assert_eq!(self.read(at), before);
            }
            Step::Receive(from) => self.receive(at, from),
            Step::Settle => self.settle(),
        }
        // A superseded value may show until its tombstone arrives, but none is ever missing.
        assert!(self.read(at).1.is_superset(&self.models[at].values));
    }

    fn change(&mut self, at: usize, client: Option<usize>, writes: bool) {
        let (model, context) = (&mut self.models[at], client.map(|it| &self.contexts[it]));
        model.delete(context.map_or(model.clock, |it| it.1));
        let dot = writes.then(|| model.add(at));
        let (key, value, mut payload) = (self.key, dot.as_ref().map(|it| &it[..]), Vec::new());
        let mut transaction = self.begin(at, &mut payload);
        if let Some((seen, _)) = context {
            let new = value.map(|value| (value, None));
            transaction.replace_siblings(DATABASE, &Replacement { key, seen, new });
        } else {
            let siblings = transaction.overwriting_bytes(DATABASE, key);
            transaction.apply(DATABASE, &plain(key, value));
            let own = Effect::encoded_bytes_max(key.len(), size_of::<Dot>());
            assert!(transaction.changed_bytes() <= own + siblings);
        }
        transaction.commit();
    }

    fn receive(&mut self, at: usize, from: usize) {
        let (source, mut state) = (self.nodes[from].engine.store(), Vec::new());
        let id = source.partition_of(self.key);
        source
            .lock_eventual(id)
            .encode_state(DATABASE, self.key, &mut state);
        wait_for_room(&self.nodes[at].engine, state.len() + 100);
        at_once(self.nodes[at].engine.merge_loaded(id, &state)).unwrap();
        let other = self.models[from].clone();
        self.models[at].join(&other);
    }

    fn settle(&mut self) {
        (1..REPLICAS).for_each(|other| self.receive(0, other));
        (1..REPLICAS).for_each(|other| self.receive(other, 0));
        self.now_ms += REPLICAS as u64 * SKEW_MS;
        for (at, model) in self.models.iter().enumerate() {
            let (engine, watermark) = (&self.nodes[at].engine, Version::new(self.now_ms, 0));
            let id = engine.store().partition_of(self.key);
            engine.tidy(id, |partition| partition.set_gc_watermark(watermark));
            assert_eq!(self.read(at).1, model.values);
        }
    }
}

#[test]
fn siblings_are_the_values_that_vector_clocks_keep() {
    // Opening a node takes longer than a case, so the cases share them, each with its own key and time.
    let shared = RefCell::new(([1, 2, 3].map(node), START_MS));
    proptest!(|(steps in prop::collection::vec((0..REPLICAS, step()), 1..40))| {
        let (nodes, now_ms) = &mut *shared.borrow_mut();
        *now_ms += 60_000;
        let key = now_ms.to_string();
        let mut case = Case::new(&nodes[..], key.as_bytes(), *now_ms);
        for (at, step) in steps {
            case.take(at, step);
        }
        case.settle();
    });

    // The records alone lead to the same values, although tombstones now come before their values.
    let (mut nodes, now_ms) = shared.into_inner();
    let (expected, mut observer) = (nodes[0].snapshot(now_ms).seen, node(4));
    nodes.iter_mut().for_each(|node| node.send(&observer));
    assert_eq!(observer.snapshot(now_ms).seen, expected);
    observer.restart();
    assert_eq!(observer.snapshot(now_ms).seen, expected);
}

#[test]
fn replacing_a_string_from_before_the_policy_spares_concurrent_writes() {
    let nodes = [1, 2, 3].map(node);
    for (number, writes) in [(0, true), (1, false)] {
        let key = [number];
        let mut case = Case::new(&nodes, &key, START_MS + 60_000 * u64::from(number));
        nodes[0].engine.set_sibling_databases(Databases::default());
        case.change(0, None, true);
        nodes[0].engine.set_sibling_databases(Databases::first(1));
        case.settle();
        case.take(0, Step::RolledBack);
        case.change(0, Some(0), true);
        assert_eq!(case.read(0).1, BTreeSet::from([[0, 1], [0, 2]]));
        case.change(2, None, writes);
        case.settle();
        assert_eq!(case.read(1).1.len(), 1 + usize::from(writes));
    }
}

#[test]
fn a_write_to_an_expired_key_spares_a_concurrent_one_that_cleared_the_expiry() {
    let (nodes, key) = ([1, 2, 3].map(node), &b"k"[..]);
    let mut case = Case::new(&nodes, key, START_MS);
    let replace = |case: &Case<'_>, at, seen: &[Stamp], new: Option<(&[u8], Option<u64>)>| {
        let mut payload = Vec::new();
        let mut transaction = case.begin(at, &mut payload);
        transaction.replace_siblings(DATABASE, &Replacement { key, seen, new });
        transaction.commit();
    };
    replace(&case, 0, &[], Some((&b"v0"[..], Some(START_MS + 1000))));
    case.receive(1, 0);
    let seen = case.read(1).0;
    replace(&case, 1, &seen, Some((&b"v1"[..], None)));
    case.now_ms += 2000;
    replace(&case, 0, &seen, None);
    replace(&case, 0, &[], Some((&b"v2"[..], None)));
    case.receive(1, 0);
    assert_eq!(case.read(1).1, BTreeSet::from([*b"v1", *b"v2"]));
}

#[test]
fn an_eviction_leaves_no_tombstone_for_each_value() {
    let nodes = [node(1)];
    let (engine, mut case) = (&nodes[0].engine, Case::new(&nodes, b"k", START_MS));
    (0..20).for_each(|_| case.change(0, Some(0), true));
    assert_eq!(case.read(0).1.len(), 20);
    let settings = EvictionSettings {
        limit_bytes: 0,
        policy: EvictionPolicy::of(MaxmemoryPolicy::AllkeysRandom),
        samples: 5,
    };
    assert_eq!(engine.evict(&settings, moment(START_MS)), Ok(1));
    let (store, mut state) = (engine.store(), Vec::new());
    let id = store.partition_of(b"k");
    store
        .lock_eventual(id)
        .encode_state(DATABASE, b"k", &mut state);
    assert!((1..100).contains(&state.len()), "{}", state.len());
}
