//! Samples of time series. Their chunks are so small that the first edit seals one.

use super::samples::Sample;

pub fn sample() -> Sample {
    let creation = |encoding| {
        format!(
            "TS.ADD @ 1 0.1 ENCODING {encoding} CHUNK_SIZE 48 DUPLICATE_POLICY SUM LABELS room hall"
        )
    };
    Sample {
        name: "TSDB-TYPE",
        creations: ["COMPRESSED", "UNCOMPRESSED"].map(creation).into(),
        edits: &[
            "TS.MADD @ 100000 -1.37 @ 300000 2.41 @ 600000 -3.59 @ 700000 4.73 @ 900000 -5.87",
            "TS.ADD @ 2 7",
            "TS.INCRBY @ 6.87 TIMESTAMP 1000000",
            "TS.DEL @ 700000 +",
            "TS.ALTER @ RETENTION 5000000",
            "TS.ALTER @ RETENTION 0 LABELS room attic",
        ],
        read: "TS.RANGE @ - +",
        events: &[
            "create TSDB-TYPE",
            "tsalter options",
            "tsalter labels 1",
            "tsalter label:room hall",
            "tsadd 1 0.1",
            "tsadd 100000 -1.37",
            "tsadd 300000 2.41",
            "tsadd 600000 -3.59",
            "tsadd 700000 4.73",
            "tsadd 900000 -5.87",
            "tsadd 2 7",
            "tsadd 1000000 1",
            "tsdel 700000 9223372036854775807",
            "tsalter options",
            "tsalter options",
            "tsalter labels 1",
            "tsalter label:room attic",
        ],
    }
}
