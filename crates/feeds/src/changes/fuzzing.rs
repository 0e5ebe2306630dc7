//! Input for the fuzz tests of the feed's decoders.

use proptest::prelude::*;

/// Returns bytes that are mostly small, as the tags and lengths of a valid message are.
pub fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(
        prop_oneof![8 => 0..4u8, 1 => Just(0xff), 1 => any::<u8>()],
        0..96,
    )
}
