//! `VADD` and `VSIM`, on the embeddings of the cases search-*.

use super::{BYTES, KEPT, QUERY, QUERY_WITHOUT_THREAD, WRITE, contenders, side};
use crate::{
    cases::{
        Settings,
        comparison::Side,
        search::{
            corpus::{Request, VECTOR_BYTES, request},
            peers::Peers,
            queries::{narrowest, recall_of},
            targets::load_in_turns,
        },
    },
    error::Result,
    report::{Metric, hint},
};

pub const METRICS: &[Metric] = &[
    WRITE,
    QUERY,
    QUERY_WITHOUT_THREAD,
    hint("recall", 4),
    hint("width", 0),
    BYTES,
];

pub struct Quantization {
    pub case: &'static str,
    pub option: &'static str,
    pub recall: f64,
}

pub const QUANTIZATIONS: &[Quantization] = &[
    Quantization {
        case: "types-vectors-q8",
        option: "Q8",
        // Rounding alone loses some of the exact neighbors, at any width.
        recall: 0.98,
    },
    Quantization {
        case: "types-vectors-noquant",
        option: "NOQUANT",
        recall: 0.99,
    },
];

impl Quantization {
    pub(super) fn prepare(&self, settings: &Settings) -> Result<Vec<Side>> {
        let peers = Peers::start(settings)?;
        peers.ask("make_vectors")?;
        let writes = for_each_vector(&peers.file("vectors")?, |number| {
            format!("VADD {KEPT}set FP32 ? vector:{number} {}", self.option)
        });
        let sought = peers.file("sought")?;
        let queries = |width: usize, option: &str| {
            for_each_vector(&sought, |_| {
                format!("VSIM {KEPT}set FP32 ? COUNT 10 EF {width}{option}")
            })
        };
        let mut sides = Vec::new();
        for (target, adding) in load_in_turns(contenders(settings)?, &writes, |_| Ok(()))? {
            let recall_at = |width| recall_of(&target, &peers, &queries(width, ""));
            let (width, recall) = narrowest(self.recall, recall_at)?;
            let queries = ["", " NOTHREAD"].map(|option| queries(width, option));
            sides.push(side(target, writes.len(), move |target| {
                let [plain, without_thread] = queries.each_ref().map(|it| target.cost_of(it));
                Ok(vec![adding, plain?, without_thread?, recall, width as f64])
            }));
        }
        Ok(sides)
    }
}

fn for_each_vector(vectors: &[u8], line: impl Fn(usize) -> String) -> Vec<Request> {
    let numbered = vectors.chunks(VECTOR_BYTES).enumerate();
    numbered
        .map(|(number, vector)| request(&line(number), &[vector]))
        .collect()
}
