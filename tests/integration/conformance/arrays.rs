//! The sample of sparse arrays.

use super::samples::Sample;

pub fn sample() -> Sample {
    let array = |bytes| {
        format!(
            "ARMSET @ 5000 {0} 9000 {0} 18446744073709551614 1700000000.25",
            "x".repeat(bytes)
        )
    };
    Sample {
        name: "array",
        creations: vec![array(1), array(40_000)],
        edits: &[
            "ARINSERT @ next",
            "ARSET @ 7000 a b",
            "ARDELRANGE @ 6000 7000",
        ],
        read: "ARSCAN @ 0 18446744073709551614",
        events: &[
            "create array",
            "arset 5000",
            "arset 9000",
            "arset 18446744073709551614 1700000000.25",
            "arset 0 next",
            "arseek 1",
            "arset 7000 a",
            "arset 7001 b",
            "ardel 6000 7000",
        ],
    }
}
