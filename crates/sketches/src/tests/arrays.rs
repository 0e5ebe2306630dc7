//! Paged arrays against plain vectors.

use proptest::prelude::*;

use crate::count_min::CountMin;
use crate::pages::{Pages, WORD, Words};
use crate::patch;

fn step() -> impl Strategy<Value = (usize, usize, usize, u8)> {
    let length = prop_oneof![1..100usize, 30_000..40_000usize, 100_000..250_000usize];
    (
        length,
        any::<usize>(),
        prop_oneof![0..9usize, 0..150_000usize],
        0..3u8,
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn pages_are_a_vector_whose_slices_forget_its_history(steps in prop::collection::vec(step(), 1..12)) {
        let (mut pages, mut model) = (Pages::default(), Vec::new());
        for (length, offset, count, byte) in steps {
            let (snapshot, before) = (pages.clone(), model.clone());
            pages.resize(length);
            model.resize(length.next_multiple_of(WORD), 0);
            let range = offset % length..length.min(offset % length + count);
            model[range.clone()].fill(byte);
            pages.write(range.start, &model[range.clone()]);
            assert!(pages.read(0..pages.len()) == model && snapshot.read(0..snapshot.len()) == before);
            assert_eq!((pages.byte(range.start), pages.byte(model.len())), (model[range.start], 0));
        }
        let mut dense = Pages::default();
        dense.resize(model.len());
        dense.write(0, &model);
        assert!(patch::slices::<CountMin>(pages).eq(patch::slices::<CountMin>(dense)));
    }
}
