//! The costs of a command beyond computing: the chunks that it loads, the linked keys that it asks for, and its log.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use coterie_protocol::{OwnedRequest, ReplyWriter, RespVersion};
use coterie_types::chunks::{Chunk, ChunkBytes, ColdBytes};
use coterie_types::command::{Call, Extent, Handler, Host, Outcome, Resources, Write, Writes};
use coterie_types::testing::Database;
use coterie_types::{Change, Value};

use super::{fill, run, series, words};
use crate::commands::{add, del, get, info, range, revrange};

struct Stub {
    bytes: Vec<u8>,
    is_loaded: AtomicBool,
}

impl ColdBytes for Stub {
    fn length(&self) -> usize {
        self.bytes.len()
    }

    fn bytes(&self) -> &[u8] {
        assert!(self.is_loaded.load(Relaxed), "a cold chunk is read");
        &self.bytes
    }
}

/// Has the source `s` with 1,000 samples and its destination `d`, whose sealed chunks are all cold.
fn cold_database() -> Database {
    let mut database = Database::default();
    run(
        &mut database,
        "TS.CREATE s CHUNK_SIZE 128 | TS.CREATE d CHUNK_SIZE 48 | TS.CREATERULE s d AGGREGATION sum 10",
    );
    fill(&mut database, "s", (0..2000).step_by(2));
    for key in ["s", "d"] {
        let mut cold = series(&database, key).clone();
        for chunk in cold.sealed.clone().overlapping(0..=u64::MAX) {
            let stub = Stub {
                bytes: chunk.bytes().into(),
                is_loaded: false.into(),
            };
            cold.sealed.insert(Chunk {
                bytes: ChunkBytes::Cold(Arc::new(stub)),
                ..*chunk
            });
        }
        database.values.insert(key.into(), Arc::new(cold));
    }
    database
}

#[derive(Default)]
struct Meter {
    database: Database,
    /// The number of cold chunks in each load.
    loads: RefCell<Vec<usize>>,
    linked: Cell<Option<Extent>>,
    logged: usize,
}

impl Host for Meter {
    fn get(&self, key: &[u8]) -> Outcome<Option<&dyn Value>> {
        self.database.get(key)
    }

    fn get_linked(&self, key: &[u8], extent: Extent) -> Outcome<Option<&dyn Value>> {
        self.linked.update(|it| it.max(Some(extent)));
        self.database.get_linked(key, extent)
    }

    fn now_ms(&self) -> u64 {
        0
    }

    fn random(&self) -> u64 {
        0
    }

    fn setting(&self, name: &str) -> Option<String> {
        panic!("{name} is read for an existing series")
    }
}

impl Resources for Meter {
    fn load(&self, chunks: &mut dyn Iterator<Item = &Chunk>) -> Outcome {
        let stubs = chunks.filter_map(|it| match &it.bytes {
            ChunkBytes::Cold(stub) => (&**stub as &dyn Any).downcast_ref::<Stub>(),
            ChunkBytes::Resident(_) => None,
        });
        self.loads
            .borrow_mut()
            .push(stubs.filter(|it| !it.is_loaded.swap(true, Relaxed)).count());
        Ok(())
    }

    fn allow_work(&self, _: usize) -> Outcome {
        Ok(())
    }

    fn allow_memory(&self, _: usize) -> Outcome {
        Ok(())
    }
}

/// Also applies the edits to a follower that loads nothing.
fn measure(handler: Handler, arguments: &str) -> Meter {
    let (mut meter, mut writes) = (
        Meter {
            database: cold_database(),
            ..Meter::default()
        },
        Writes::default(),
    );
    let request = OwnedRequest::new(&words(&format!("name {arguments}")));
    handler(&mut Call {
        request: request.request(),
        host: &meter,
        reply: &mut ReplyWriter::new(&mut Vec::new(), RespVersion::Resp2),
        writes: &mut writes,
    })
    .unwrap();
    let mut follower = cold_database();
    for (key, write) in writes.iter() {
        if let Write::Change(_, Change::Edit(edit)) = write {
            follower.values[key].commands_for(edit).unwrap();
            coterie_types::edit(follower.values.get_mut(key).unwrap(), edit).unwrap();
            meter.logged += edit.len();
        }
    }
    meter
}

#[test]
fn commands_reach_only_the_chunks_and_keys_that_they_need() {
    let (head, whole) = (Some(Extent::Head), Some(Extent::Whole));
    let cases: [(Handler, _, _, _); _] = [
        (range, "s - + COUNT 1", 1, None),
        (range, "s - + FILTER_BY_TS 100 1500", 2, None),
        (range, "d 0 0 LATEST", 1, None),
        (revrange, "s - + COUNT 1", 0, None),
        (get, "d", 0, None),
        (get, "d LATEST", 0, head),
        (info, "s DEBUG", 0, head),
        (add, "s 1999 1", 0, None),
        (add, "s 1997 1", 1, None),
        (add, "s 2000 1", 0, head),
        (add, "s 1 1", 2, whole),
        (del, "s 100 +", 3, whole),
    ];
    for (handler, arguments, chunks_max, linked) in cases {
        let meter = measure(handler, arguments);
        assert!(
            meter.loads.take().iter().sum::<usize>() <= chunks_max,
            "{arguments}"
        );
        assert_eq!(meter.linked.get(), linked, "{arguments}");
    }
}

#[test]
fn long_ranges_load_growing_batches() {
    assert_eq!(measure(range, "s - +").loads.take()[..3], [1, 4, 16]);
}

#[test]
fn edits_log_what_they_change() {
    assert!(measure(add, "d 5000 1").logged <= 6);
    assert!(measure(add, "s 1999 1").logged <= 24);
    assert!(measure(add, "s 1 1").logged <= 300);
}
