//! Blocks against a sorted map, and their encoding.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_disk::tier::Address;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::encode_fields;
use crate::value::cold::{ColdError, ColdSource, Wait};

type Model = BTreeMap<u128, Vec<u8>>;

#[derive(Clone, Debug)]
enum Edit {
    /// Sets a run of elements with values of some length, upwards or downwards.
    Set(u16, u16, usize, bool),
    /// Removes every n-th element of a run.
    Remove(u16, u16, usize),
    Cut(u16, u16),
    Snapshot,
    /// Sets all elements of the snapshot.
    Restore,
}

const NUMBERS: u16 = 600;

fn edit() -> impl Strategy<Value = Edit> {
    let length = prop_oneof![6 => 0..20usize, 2 => 50..200usize, 1 => 400..3000usize];
    let count = prop_oneof![1..3u16, 1..200u16];
    prop_oneof![
        6 => (0..NUMBERS, count, length, any::<bool>())
            .prop_map(|(from, count, length, up)| Edit::Set(from, count, length, up)),
        3 => (0..NUMBERS, 1..200u16, 1..4usize).prop_map(|(from, count, nth)| Edit::Remove(from, count, nth)),
        2 => (0..NUMBERS, 0..NUMBERS + 100).prop_map(|(first, last)| Edit::Cut(first, last)),
        1 => Just(Edit::Snapshot),
        1 => Just(Edit::Restore),
    ]
}

fn kind() -> impl Strategy<Value = Kind> {
    prop_oneof![Just(Kind::List), Just(Kind::Stream)]
}

/// Names from the lowest to the highest, most of them a step apart.
fn name(kind: Kind, number: u16) -> u128 {
    if number >= NUMBERS {
        return u128::MAX << (128 - 8 * name_bytes(kind));
    }
    let (run, within) = (u128::from(number / 50), u128::from(number % 50));
    (run << 100) + ((run % 3) << 62) + within * step(kind)
}

/// Values in each form of packed fields.
fn value(number: u16, length: usize) -> Vec<u8> {
    let text = vec![number as u8; length + usize::from(number % 2)];
    let texts: &[&[u8]] = match length % 5 {
        0 => return text,
        1 => &[b"a", &text, b"", b"b"],
        2 => &[&text, b"a"],
        _ => &[b"a", &text],
    };
    let mut encoded = Vec::new();
    encode_fields(texts.iter().copied(), &mut encoded);
    encoded
}

fn apply(edit: Edit, (blocks, model): &mut (Blocks, Model), snapshot: &mut (Blocks, Model)) {
    let kind = blocks.kind();
    match edit {
        Edit::Set(from, count, length, up) => {
            for n in 0..count {
                let number = if up { from + n } else { from.saturating_sub(n) };
                blocks.set(name(kind, number), &value(number, length));
                model.insert(name(kind, number), value(number, length));
            }
        }
        Edit::Remove(from, count, nth) => {
            for number in (from..from + count).step_by(nth) {
                blocks.remove(name(kind, number));
                model.remove(&name(kind, number));
            }
        }
        Edit::Cut(first, last) => {
            let (first, last) = (name(kind, first), name(kind, last));
            blocks.remove_range(first, last).check();
            model.retain(|name, _| !(first..=last).contains(name));
        }
        Edit::Snapshot => *snapshot = (blocks.clone(), model.clone()),
        Edit::Restore => {
            for block in snapshot.0.views() {
                blocks.set_all(BlockView::checked(kind, &block.encoded(&[])).unwrap());
            }
            model.extend(snapshot.1.clone());
        }
    }
}

fn owned(kind: Kind, item: Item<'_>) -> (u128, Vec<u8>) {
    item.spell(kind, &mut Vec::new(), |element, value| {
        (name_of(kind, element).unwrap(), value.to_vec())
    })
}

fn compare((blocks, model): &(Blocks, Model)) {
    blocks.check();
    let owned = |item| owned(blocks.kind(), item);
    let all: Vec<_> = model.clone().into_iter().collect();
    assert!(
        blocks
            .range(0..usize::MAX)
            .map(owned)
            .eq(all.iter().cloned())
    );
    assert!(
        blocks
            .range(0..usize::MAX)
            .rev()
            .map(owned)
            .eq(all.iter().rev().cloned())
    );
    for number in 0..=NUMBERS {
        let (name, index) = (name(blocks.kind(), number), usize::from(number));
        assert_eq!(blocks.name_at(index), all.get(index).map(|it| it.0));
        assert_eq!(blocks.get(index).map(owned).as_ref(), all.get(index));
        assert_eq!(
            blocks.find(name).map(|item| owned(item).1).as_ref(),
            model.get(&name)
        );
        assert_eq!(
            blocks.count_below(name),
            all.partition_point(|(other, _)| *other < name)
        );
    }
}

/// Records by their offsets.
#[derive(Default)]
struct Disk(Mutex<Vec<Bytes>>);

impl ColdSource for Disk {
    fn read(&self, address: Address, _: &[u8], _: Wait) -> Result<Bytes, ColdError> {
        Ok(self.0.lock()[address.offset as usize].clone())
    }
}

impl Disk {
    fn write(&self, copy: &PageCopy) -> Address {
        let mut records = self.0.lock();
        records.push(copy.encode().into());
        Address {
            file: 1,
            offset: records.len() as u32 - 1,
            size: 1,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 4))]

    #[test]
    fn spilling_changes_nothing(kind in kind(), edits in prop::collection::vec((edit(), 1..4usize), 1..30)) {
        let disk = Arc::new(Disk::default());
        let source = PageSource::new(disk.clone());
        let mut present = (Blocks::new(kind), Model::new());
        let mut snapshot = present.clone();
        for (edit, nth) in edits {
            let copies = Vec::from_iter(present.0.copies(0).step_by(nth));
            apply(edit, &mut present, &mut snapshot);
            for copy in &copies {
                present.0.install(copy, disk.write(copy), b"key", &source);
            }
            present.0.unload();
            present.0.check();
            prop_assert_eq!(present.0.len(), present.1.len());
        }
        compare(&present);
        compare(&snapshot);
        drop((present, snapshot));
        prop_assert!(source.live_bytes().is_empty() && source.keys().is_empty());
        prop_assert_eq!((source.value_bytes(), source.loaded_bytes()), (0, 0));
    }
}

proptest! {
    #[test]
    fn blocks_and_their_clones_are_sorted_maps(kind in kind(), edits in prop::collection::vec(edit(), 1..30)) {
        let mut present = (Blocks::new(kind), Model::new());
        let mut snapshot = present.clone();
        for edit in edits {
            apply(edit, &mut present, &mut snapshot);
            present.0.check();
            prop_assert_eq!(present.0.len(), present.1.len());
        }
        compare(&present);
        compare(&snapshot);
    }

    #[test]
    fn fuzz_a_damaged_block_is_refused_or_consistent(
        kind in kind(),
        numbers in prop::collection::vec(40..60u16, 1..12),
        damage in prop::collection::vec((any::<Index>(), any::<u8>()), 1..3),
    ) {
        let mut block = Block::new(kind);
        for number in numbers {
            block.set(name(kind, number), &value(number, usize::from(number % 2)));
        }
        let mut bytes = block.view().encoded(&[]);
        for (at, byte) in damage {
            *at.get_mut(&mut bytes) = byte;
        }
        if let Some(block) = BlockView::checked(kind, &bytes) {
            let mut blocks = Blocks::new(kind);
            blocks.set_all(block);
            compare(&(blocks, block.iter().map(|item| owned(kind, item)).collect()));
        }
    }
}

#[test]
fn the_encoding_stays_as_logs_have_it() {
    let mut list = Block::new(Kind::List);
    list.set(0, b"ab");
    list.set(1 << 84, b"c");
    let expected = [
        &[2][..],
        &[0; 10],
        b"\x81\x80\x80\x01\x01\0\x02",
        b"abc",
        &[4, 2],
    ];
    assert_eq!(list.view().encoded(&[]), expected.concat());

    let mut stream = Block::new(Kind::Stream);
    stream.set(0, b"\x01\0\0\0f\x01\0\0\0v");
    stream.set(3 << 64 | 2, b"\x01\0\0\0g\x01\0\0\0w");
    let expected = [
        &[2][..],
        &[0; 16],
        &[7, 5, 2, 4],
        b"\x01f",
        b"\0\x01v\x01\x01g\x01w",
        &[6, 7, 5, 10],
    ];
    assert_eq!(stream.view().encoded(&[]), expected.concat());
}

#[test]
fn a_first_block_that_is_too_large_is_split() {
    let model: Model = (0..100)
        .map(|number| (name(Kind::List, number), value(number, 5)))
        .collect();
    let (mut block, mut blocks) = (Block::new(Kind::List), Blocks::new(Kind::List));
    model
        .iter()
        .for_each(|(name, value)| block.set(*name, value));
    blocks.set_all(BlockView::checked(Kind::List, &block.view().encoded(&[])).unwrap());
    compare(&(blocks, model));
}
