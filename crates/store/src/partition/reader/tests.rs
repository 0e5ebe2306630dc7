//! Readers of each type, beside writers and with a pool that may be too small.

use coterie_base::working_memory::STEP_BYTES;
use coterie_protocol::PartitionId;
use proptest::prelude::*;

use super::*;
use crate::AccessClock;
use crate::contents::Contents;
use crate::effect::Effect;

const DATABASE: DatabaseId = DatabaseId::DEFAULT;
const KEY: &[u8] = b"k";
const KINDS: [Kind; 6] = [
    Kind::String,
    Kind::Hash,
    Kind::Set,
    Kind::SortedSet,
    Kind::List,
    Kind::Stream,
];

fn apply(partition: &mut Partition, effect: &Effect<'_>, is_undone: bool) {
    let version = partition.version().successor();
    let before = is_undone.then(|| partition.save_undo_image(DATABASE, effect, version));
    partition.apply(DATABASE, effect, version, &AccessClock::new(0, None));
    if let Some(before) = before {
        partition.undo(DATABASE, KEY, before);
    }
}

/// Sets an element or some bytes to a value that depends on `byte`, or removes the element.
fn change(
    partition: &mut Partition,
    kind: Kind,
    (index, byte, is_undone): (u16, Option<u8>, bool),
) {
    let (key, mut value) = (KEY, vec![byte.unwrap_or(0); 200]);
    let name = ((u128::from(index) + 1) << 16).to_be_bytes();
    let element = &match kind {
        Kind::List => name[6..].to_vec(),
        Kind::Stream => name.to_vec(),
        _ => name.repeat(20),
    }[..];
    match kind {
        Kind::Set => value.clear(),
        Kind::SortedSet => value = vec![value[0] % 64; 8],
        Kind::Stream => {
            let field = std::mem::take(&mut value);
            crate::encode_fields([KEY, &field[..]].into_iter(), &mut value);
        }
        _ => {}
    }
    let (offset, bytes) = (u64::from(index) * 200, &value[..]);
    let effect = match (kind, byte) {
        (Kind::String, _) if partition.entry(DATABASE, key).is_none() => {
            Effect::PutPadded { key, offset, bytes }
        }
        (Kind::String, _) => Effect::Splice { key, offset, bytes },
        (_, Some(_)) => Effect::ElementSet {
            kind,
            key,
            element,
            value: bytes,
        },
        (_, None) => Effect::ElementDelete { kind, key, element },
    };
    apply(partition, &effect, is_undone);
}

fn filled(kind: Kind, count: u16, pool: &Arc<MemoryPool>) -> (Partition, ValueReader) {
    let mut partition = Partition::new(PartitionId(0), 7);
    (0..count).for_each(|index| change(&mut partition, kind, (index, Some(1), false)));
    apply(
        &mut partition,
        &Effect::ExpireAt {
            key: KEY,
            at: Some(1 << 40),
        },
        false,
    );
    let entry = partition.entry(DATABASE, KEY).unwrap();
    assert!(entry.is_large());
    let reader = ValueReader::new(entry, Derived::Omitted, pool);
    (partition, reader)
}

fn state(partition: &Partition) -> (Contents, Vec<u8>, Option<u64>) {
    let entry = partition.entry(DATABASE, KEY).unwrap();
    (
        Contents::of(entry),
        entry.value().to_vec(),
        entry.expire_at(),
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn small_parts_add_up_to_the_value_of_the_first_moment(
        kind in prop::sample::select(&KINDS[..]),
        changes in prop::collection::vec((0..100u16, any::<Option<u8>>(), any::<bool>()), 0..200),
        deleted_at in 0..30usize,
    ) {
        let pool = MemoryPool::unlimited();
        let (mut partition, mut reader) = filled(kind, 80, &pool);
        let (expected, mut copy) = (state(&partition), Partition::new(PartitionId(0), 8));
        for step in 0.. {
            changes.iter().skip(8 * step).take(8).for_each(|it| change(&mut partition, kind, *it));
            if step == deleted_at {
                apply(&mut partition, &Effect::Delete { key: KEY }, false);
            }
            let (origin, mut part) = (Origin::Partition(&partition, DATABASE), Vec::new());
            let has_more = reader.encode_next(origin, KEY, &mut part).unwrap();
            prop_assert!(part.len() < 5000);
            copy.restore(DATABASE, &part, reader.version(), 0, &AccessClock::new(0, None)).unwrap();
            if !has_more {
                break;
            }
        }
        prop_assert_eq!(state(&copy), expected);
        drop(reader);
        prop_assert_eq!(pool.used(), 0);
    }
}

#[test]
fn a_snapshot_is_given_up_before_it_outgrows_its_share_of_the_pool() {
    for kind in KINDS {
        let pool = MemoryPool::unlimited();
        pool.set_limit(4 * STEP_BYTES);
        let (mut partition, mut reader) = filled(kind, 400, &pool);
        (0..400).for_each(|index| change(&mut partition, kind, (index, Some(2), false)));
        assert_eq!((pool.peak(), pool.used()), (2 * STEP_BYTES, 0), "{kind:?}");
        let read = reader.read_next(Origin::Partition(&partition, DATABASE), &mut |_| {});
        assert!(matches!(read, Err(ReadError::Interrupted)), "{kind:?}");
    }
}
