//! Uses of released Rust items that none of the programs in `.ci/api` makes.

use std::sync::mpsc::{Sender, channel};

use coterie::config::EventClasses;
use coterie::effect::Effect;
use coterie::engine::{Notice, Watch, Watcher};
use coterie::store::{AccessClock, Kind, Partition};
use coterie_protocol::{DatabaseId, PartitionId, Version};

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
