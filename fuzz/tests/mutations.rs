//! Runs each target over its seeds, its regressions, and mutations of both.

use std::cell::Cell;

use coterie_fuzz::Target;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::TestRunner;

#[derive(Clone, Debug)]
enum Edit {
    Set(u8),
    Flip(u8),
    Insert(u8),
    Remove(usize),
    /// Makes a number of this many bytes as large as it can be.
    Saturate(usize),
    /// Inserts this many bytes from another place.
    Copy(Index, usize),
}

fn edits() -> impl Strategy<Value = Vec<(Index, Edit)>> {
    let edit = prop_oneof![
        any::<u8>().prop_map(Edit::Set),
        (0..8u8).prop_map(Edit::Flip),
        any::<u8>().prop_map(Edit::Insert),
        (1..20usize).prop_map(Edit::Remove),
        (1..9usize).prop_map(Edit::Saturate),
        (any::<Index>(), 1..40usize).prop_map(|(from, length)| Edit::Copy(from, length)),
    ];
    prop::collection::vec((any::<Index>(), edit), 1..4)
}

fn edited(mut input: Vec<u8>, (at, edit): (Index, Edit)) -> Vec<u8> {
    let end = input.len();
    let range = |at: Index, length: usize| at.index(end + 1)..end.min(at.index(end + 1) + length);
    match edit {
        Edit::Set(byte) => input[range(at, 1)].fill(byte),
        Edit::Flip(bit) => input[range(at, 1)]
            .iter_mut()
            .for_each(|byte| *byte ^= 1 << bit),
        Edit::Insert(byte) => input.insert(range(at, 0).start, byte),
        Edit::Remove(length) => drop(input.drain(range(at, length))),
        Edit::Saturate(length) => input[range(at, length)].fill(0xff),
        Edit::Copy(from, length) => {
            let part = input[range(from, length)].to_vec();
            input.splice(range(at, 0), part);
        }
    }
    input
}

fn check(target: &Target) {
    let mut corpus = (target.seeds)();
    for seed in &corpus {
        assert!(
            (target.run)(seed),
            "a seed is refused: {}",
            seed.escape_ascii()
        );
    }
    for input in target.regressions().unwrap() {
        (target.run)(&input);
        corpus.push(input);
    }
    let inputs = (prop::sample::select(corpus.clone()), edits());
    let inputs = inputs.prop_map(|(input, edits)| edits.into_iter().fold(input, edited));
    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let accepted = Cell::new(0);
    let outcome = TestRunner::new(config).run(&inputs, |input| {
        accepted
            .update(|count| count + u32::from((target.run)(&input) && !corpus.contains(&input)));
        Ok(())
    });
    outcome.unwrap();
    assert!(accepted.get() > 0, "no mutation gets past the first checks");
}

macro_rules! tests {
    ($($test:ident: $target:ident,)*) => {$(
        #[test]
        fn $test() {
            check(&coterie_fuzz::$target);
        }
    )*};
}

tests! {
    fuzz_acl: ACL,
    fuzz_checkpoint: CHECKPOINT,
    fuzz_commands: COMMANDS,
    fuzz_config: CONFIG,
    fuzz_datagrams: DATAGRAMS,
    fuzz_effects: EFFECTS,
    fuzz_frames: FRAMES,
    fuzz_json: JSON,
    fuzz_log: LOG,
    fuzz_messages: MESSAGES,
    fuzz_packed: PACKED,
    fuzz_partials: PARTIALS,
    fuzz_rdb: RDB,
    fuzz_replies: REPLIES,
    fuzz_requests: REQUESTS,
    fuzz_scripts: SCRIPTS,
    fuzz_search: SEARCH,
    fuzz_values: VALUES,
}
