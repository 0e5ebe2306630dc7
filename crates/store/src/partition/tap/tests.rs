//! Tests of the entries and pages that a tap reads.

use coterie_protocol::{PartitionId, Partitions};

use super::*;
use crate::cold::testing::Disk;
use crate::value::cold::Wait;
use crate::{AccessClock, Attribute, GroupState, Kind, PendingState, Store, StreamId, StreamMark};

const DATABASE: DatabaseId = DatabaseId::DEFAULT;

fn apply(partition: &mut Partition, effect: &Effect<'_>) {
    let version = partition.version().successor();
    partition.apply(DATABASE, effect, version, &AccessClock::new(0, None));
}

#[test]
fn the_pages_for_the_attributes_of_a_stream_can_be_preloaded() {
    let (store, disk) = (
        Store::new(Partitions::new(1).unwrap(), 1, 0),
        Arc::<Disk>::default(),
    );
    store.set_cold_source(disk.clone());
    let (mut partition, key) = (store.lock(PartitionId(0)), &b"s"[..]);
    for ms in 1..=3 {
        let element = &StreamId::new(ms, 0).to_bytes();
        apply(
            &mut partition,
            &Effect::ElementSet {
                kind: Kind::Stream,
                key,
                element,
                value: &[0; 8],
            },
        );
    }
    let copy = partition
        .entry(DATABASE, key)
        .unwrap()
        .page_copies(0)
        .next()
        .unwrap();
    assert!(partition.install_page(DATABASE, key, &copy, disk.append(key, &copy.encode())));
    let id = StreamId::new(2, 0);
    let mark = StreamMark {
        last_id: id,
        entries_added: 2,
        ..StreamMark::default()
    };
    let (name, value) = (&Attribute::Mark.encode(), &mark.encode());
    apply(&mut partition, &Effect::AttributeSet { key, name, value });

    partition.attach(&Arc::new(Outlet::new(1 << 20, |_| unreachable!())));
    let group = GroupState {
        last_delivered: id,
        entries_read: Some(2),
    };
    let pending = PendingState {
        consumer: b"c",
        delivered_ms: 1,
        deliveries: 1,
    };
    for (attribute, value) in &[
        (Attribute::Group(b"g"), group.encode()),
        (Attribute::Pending(b"g", id), pending.encode()),
    ] {
        let name = &attribute.encode();
        let effect = Effect::AttributeSet { key, name, value };
        partition.unload_pages(DATABASE, key);
        let page = partition.cold_to_tell(DATABASE, &effect).unwrap();
        page.load(Wait::Block).unwrap();
        let reads = disk.reads();
        apply(&mut partition, &effect);
        assert_eq!(disk.reads(), reads);
    }
}

/// Writes the number of elements in place of a key.
struct Counts;

impl KeyEncoder for Counts {
    fn put_database(&self, _: DatabaseId, _: &mut Vec<u8>) {}

    fn put_key(&self, entry: &Entry, _: &mut Tally, out: &mut Vec<u8>) -> bool {
        out.push(entry.element_count() as u8);
        true
    }
}

#[test]
fn a_snapshot_has_the_key_and_not_its_working_copy() {
    let store = Store::new(Partitions::new(1).unwrap(), 1, 0);
    let (mut partition, key) = (store.lock(PartitionId(0)), &b"s"[..]);
    let adding = |element: &'static [u8]| Effect::ElementSet {
        kind: Kind::Set,
        key,
        element,
        value: &[],
    };
    apply(&mut partition, &adding(b"committed"));
    apply(&mut partition, &adding(b"staged"));
    let copy = partition.detach(DATABASE, key);
    apply(&mut partition, &adding(b"committed"));

    let snapshot = Arc::new(Snapshot::new(Arc::new(Counts), 1 << 20));
    partition.attach(&Arc::new(Outlet::new(1 << 20, |_| unreachable!())));
    partition.begin_snapshot(&snapshot);
    let original = partition.substitute(DATABASE, key, copy).unwrap();
    apply(&mut partition, &adding(b"next"));
    partition.undo(DATABASE, key, original);
    while partition.advance_snapshot(&snapshot) {}
    assert_eq!(snapshot.take().unwrap().0, [1]);
}
