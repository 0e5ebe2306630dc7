//! Uses of released Rust items that none of the programs in `.ci/api` makes.

use std::sync::mpsc::{Sender, channel};

use coterie::config::EventClasses;
use coterie::effect::{self, Effect, OperationId, OperationKind};
use coterie::engine::{self, Notice, Watch, Watcher};
use coterie::store::{AccessClock, Kind, Partition};
use coterie_protocol::{Actor, DatabaseId, PartitionId, Version};

struct Names(Sender<(u64, Vec<u8>)>);

impl Watcher for Names {
    fn told(&self, client: u64, notices: Vec<Notice>) {
        for notice in notices {
            let name = match notice {
                Notice::Event { key, .. }
                | Notice::Expired { key, .. }
                | Notice::Changed { key } => key,
                Notice::Cleared => Box::default(),
                Notice::Published { channel, .. } => channel,
            };
            self.0.send((client, name.into())).unwrap();
        }
    }
}

#[test]
fn a_watcher_matches_notices_exhaustively() {
    let (watch, (sender, told)) = (Watch::default(), channel());
    watch.attach(Box::new(Names(sender)));
    let key = b"key".as_slice().into();
    watch.tell(7, vec![Notice::Changed { key }, Notice::Cleared]);
    assert_eq!(
        Vec::from_iter(told.try_iter()),
        [(7, b"key".to_vec()), (7, Vec::new())]
    );
}

#[test]
fn iterators_of_event_classes_are_const() {
    let (flags, names) = const { (EventClasses::WAYS.iter(), EventClasses::HASH.iter_names()) };
    assert!(flags.eq([EventClasses::KEYSPACE, EventClasses::KEYEVENT]));
    assert!(names.eq([("HASH", EventClasses::HASH)]));
}

#[test]
fn iterators_of_event_classes_cover_all_flags() {
    assert_eq!(
        EventClasses::from_iter(EventClasses::all()),
        EventClasses::all()
    );
    let mut names = (EventClasses::HASH | EventClasses::ARRAY).iter_names();
    assert_eq!(names.next(), Some(("HASH", EventClasses::HASH)));
    assert_eq!(*names.remaining(), EventClasses::ARRAY);
    assert!(names.eq([("ARRAY", EventClasses::ARRAY)]));
}

#[test]
fn a_partition_expires_nothing_after_the_time_that_was_set() {
    let add = |element| Effect::ElementSet {
        kind: Kind::Set,
        key: b"key",
        element,
        value: b"",
    };
    let expire = Effect::ExpireAt {
        key: b"key",
        at: Some(2000),
    };
    let (database, access) = (DatabaseId::DEFAULT, AccessClock::new(1000, None));
    // If the last change finds the set expired, it creates one without a deadline.
    for (now_ms, deadline) in [(1500, Some(2000)), (2500, None)] {
        let mut partition = Partition::new(PartitionId(0), 1);
        partition.set_time(now_ms);
        for (effect, at_ms) in [(&add(b"a"), 1000), (&expire, 1001), (&add(b"b"), 3000)] {
            partition.apply(database, effect, Version::new(at_ms, 0), &access);
        }
        let entry = partition.find(database, b"key", now_ms).unwrap();
        assert_eq!(entry.expire_at(), deadline);
    }
}

#[test]
fn a_record_tells_its_actor_and_its_request_id() {
    let (origin, mut payload) = (Actor(2), Vec::new());
    let id = OperationId { origin, number: 7 };
    let operation = Effect::Operation {
        key: b"key",
        id,
        settled: 0,
        kind: OperationKind::default(),
        reply: b"+OK\r\n",
    };
    assert!(!operation.is_addition());
    effect::encode_actor(origin, &mut payload);
    effect::encode_database(DatabaseId(1), &mut payload);
    operation.encode(&mut payload);
    assert_eq!(engine::coordinated_by(&payload, Actor(3)), None);
    let effects = engine::coordinated_by(&payload, origin).unwrap();
    assert!(effect::is_state(effects));
    assert_eq!(engine::operation_of(DatabaseId::DEFAULT, effects), Some(id));
}

#[test]
fn a_category_is_found_by_its_name() {
    assert_eq!(coterie::acl::category(b"KEYSPACE"), Some(1));
    assert_eq!(coterie::acl::category(b"unknown"), None);
}
