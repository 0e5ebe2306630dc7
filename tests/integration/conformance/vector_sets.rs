//! The sample of vector sets.

use super::samples::Sample;

pub fn sample() -> Sample {
    let creation = |bytes| format!("VADD @ VALUES 2 3 4 first SETATTR {}", "x".repeat(bytes));
    Sample {
        name: "vectorset",
        creations: vec![creation(1), creation(100_000)],
        edits: &[
            "VADD @ VALUES 2 1 -2 passing",
            "VADD @ VALUES 2 -5 1 second SETATTR old",
            "VSETATTR @ second new",
            "VREM @ passing",
            // No single command changes a set each time.
            r#"EVAL "redis.call('VADD', KEYS[1], 'VALUES', 2, 1, 1, redis.call('VCARD', KEYS[1]))" 1 @"#,
        ],
        read: "VSIM @ VALUES 2 1 0 TRUTH COUNT 100000 WITHSCORES WITHATTRIBS",
        events: &[
            "create vectorset",
            "vadd first",
            "vsetattr first",
            "vadd passing",
            "vadd second",
            "vsetattr second old",
            "vsetattr second new",
            "vrem passing",
            "vadd 2",
        ],
    }
}
