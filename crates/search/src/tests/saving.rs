//! An index that was saved while it changed gives the same answers after it is loaded and confirmed.

use coterie_base::test_hooks::unit_tests::quick_or_full;
use proptest::prelude::*;
use proptest::sample::Index as Position;

use super::store::{Store, split};
use crate::{Command, Index, LoadError, Loader, Saved, Saver};

const SCHEMA: &str = "SCHEMA text TEXT SORTABLE tag TAG INDEXMISSING n NUMERIC place GEO \
    v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 w VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

const QUERIES: &[&str] = &[
    "* SORTBY text WITHSORTKEYS",
    "run WITHSCORES SORTBY n",
    "`\"running dog\"` SORTBY n",
    "`word1* | @tag:{t0}` SORTBY n",
    "ismissing(@tag) SORTBY n",
    "`@n:[100 2000] @place:[1 1 200 km]` SORTBY n",
    "`*=>[KNN 5 @v $v EF_RUNTIME 100]` PARAMS 2 v <0,0>",
    "`*=>[KNN 5 @w $w]` PARAMS 2 w <0>",
];

/// A key, and the variant that it gets unless it is removed.
pub type Write = (u8, Option<u8>);

fn writes(count: usize) -> impl Strategy<Value = Vec<Write>> {
    prop::collection::vec((0..20u8, prop::option::weighted(0.8, 0..6u8)), 0..count)
}

fn write(store: &mut Store, (key, variant): Write) {
    let Some(variant) = variant else {
        return store.remove(format!("k{key}").as_bytes());
    };
    let text = ["running dog", "dog runs runs", "Über-cat"][usize::from(variant % 3)];
    let (tag, n) = (
        ["tag", "other"][usize::from(variant / 4)],
        100 * u32::from(key),
    );
    store.set(&format!(
        "k{key} text `{text} word{key}` {tag} t{variant} n {n} place {variant},1 v <{n},{}> w <{n}>",
        variant / 2
    ));
}

fn filled(writes: impl IntoIterator<Item = Write>) -> Store {
    let mut store = Store::with(SCHEMA, &[]);
    for (count, it) in writes.into_iter().enumerate() {
        write(&mut store, it);
        while count % 4 == 3 && store.index.maintain() {}
    }
    store
}

/// Returns the blocks, between which it makes the writes; `None` if these empty the index.
pub fn save(store: &mut Store, size: usize, writes: &[Write]) -> Option<Vec<Vec<u8>>> {
    let (mut saver, mut blocks, mut writes) = (Saver::default(), Vec::new(), writes.iter());
    loop {
        let mut block = Vec::new();
        let saved = saver.next(&store.index, size, &mut block);
        blocks.push(block);
        match saved {
            Saved::More => writes.next().into_iter().for_each(|it| write(store, *it)),
            Saved::Last => return Some(blocks),
            Saved::Obsolete => return None,
        }
    }
}

pub fn load(store: &Store, blocks: &[Vec<u8>]) -> Result<Index, LoadError> {
    let mut loader = Loader::new(store.index.definition().clone());
    blocks.iter().try_for_each(|block| loader.add(block))?;
    loader.finish()
}

fn answers(store: &Store) -> Vec<String> {
    let answer = |query| {
        store.run(
            Command::Search,
            &split(&format!("{query} LIMIT 0 99 DIALECT 2")),
        )
    };
    Vec::from_iter(QUERIES.iter().map(|it| answer(it).unwrap().to_string()))
}

#[test]
fn an_unchanged_index_is_loaded_whole_and_linked() {
    let mut store = filled((0..20).map(|key| (key, Some(key % 6))));
    let blocks = save(&mut store, 100, &[]).unwrap();
    let loaded = load(&store, &blocks).unwrap();
    assert_eq!(loaded.len(), 20);
    store.adopt(loaded);
    assert!(!store.index.needs_maintenance());
    assert_eq!(save(&mut store, 100, &[]).unwrap(), blocks);
}

#[test]
fn the_blocks_of_a_format_never_change() {
    let mut store = Store::with(SCHEMA, &[]);
    (0..6).for_each(|key| write(&mut store, (key, Some(key))));
    let ascii = String::from_iter(('!'..='~').filter(|it| *it != '`').flat_map(|it| ['X', it]));
    store.set(&format!("all text `{ascii} the İß 中文` tag ` A ,b c`"));
    let mut blocks = save(&mut store, 1 << 20, &[]).unwrap();
    let digest = xxhash_rust::xxh3::xxh3_64(&blocks[1..].concat());
    assert_eq!(
        (blocks[0][0], digest),
        (1, 14_123_451_161_693_674_805),
        "raise FORMAT or UNICODE_TERMS, and then update this"
    );
    blocks[0][0] += 1;
    assert_eq!(load(&store, &blocks).err(), Some(LoadError::Format));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(32, 256)))]

    #[test]
    fn fuzz_an_index_changes_while_it_is_saved(before in writes(60), during in writes(40), after in writes(30), size in 1..400usize) {
        let mut store = filled(before.clone());
        let blocks = save(&mut store, size, &during);
        prop_assume!(blocks.is_some());
        // A restart can also lose the latest writes, so that an incomplete document is up to date again.
        for mut store in [store, filled(before)] {
            after.iter().for_each(|it| write(&mut store, *it));
            let expected = answers(&store);
            store.adopt(load(&store, blocks.as_ref().unwrap()).unwrap());
            prop_assert_eq!(&answers(&store), &expected);
            while store.index.maintain() {}
            prop_assert_eq!(&answers(&store), &expected);
        }
    }

    #[test]
    fn fuzz_damaged_blocks_are_refused_or_work(before in writes(30), damages in prop::collection::vec(any::<(Position, Position, u8)>(), 20)) {
        let mut store = filled(before);
        let intact = save(&mut store, 200, &[]).unwrap();
        for (block, place, byte) in damages {
            let mut blocks = intact.clone();
            let block: &mut Vec<u8> = block.get_mut(&mut blocks);
            *place.get_mut(block) = byte;
            let Ok(mut index) = load(&store, &blocks) else { continue };
            while index.maintain() {}
            index.remove_unconfirmed();
            prop_assert!(index.is_empty());
        }
    }
}
