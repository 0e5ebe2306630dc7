//! Uses of released Rust items that none of the programs in `.ci/api` makes.

use std::sync::mpsc::{Sender, channel};

use coterie::config::EventClasses;
use coterie::engine::{Notice, Watch, Watcher};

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
