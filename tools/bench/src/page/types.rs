//! `--write-types`: the page's section on sketches, time series, arrays and vector sets.

use std::path::Path;

use super::{
    Run,
    figures::rounded,
    sections::{self, TYPES, columns, relative},
    text::table,
};
use crate::{
    cases::{
        search::{COTERIE, Options, REDIS},
        types::{BYTES, QUANTIZATIONS, QUERY, QUERY_WITHOUT_THREAD, WRITE, WRITES},
    },
    error::Result,
    report::Metric,
};

const METHOD: &str = "\
Sixteen connections send pipelines of 30. A round writes 160,000 items to 32 new keys, or to 128 t-digests, and each connection
alternates between its keys. With one key per pipeline there are 16, and requests share a WAL record. Filters get only new
items, up to a tenth of their capacity. Count-min and top-k sketches get items with skewed frequencies, and series get random values
with two decimals, a second apart. A vector set holds the 10,000 embeddings of [search](#json-and-search), and each side uses the
least `EF` that reaches the recall against the exact ten nearest.

Redis writes its AOF, and has two asynchronous replicas beside three nodes. Ratios are in parentheses.
`VADD` includes linking, is per node, and is measured once. Memory is the fall of a node's
`used_memory` when the keys are deleted, so it leaves out fragmentation. That fall varies by a few hundred kilobytes in all, which
can be a tenth of the figure for series, and more for t-digests.
";

/// The title of a row, its case and its metric.
type Figure = (String, &'static str, Metric);

pub fn write(root: &Path, run: &Run, options: &Options) -> Result<()> {
    let (mut times, mut sizes) = (Vec::new(), Vec::new());
    for it in WRITES {
        times.push((it.title(), it.case, WRITE));
        sizes.push((it.value.to_owned(), it.case, BYTES));
    }
    for it in QUANTIZATIONS {
        let (option, recall) = (it.option, it.recall);
        times.extend([
            (format!("`VADD`, `{option}`"), it.case, WRITE),
            (
                format!("`VSIM`, `{option}`, at recall {recall}"),
                it.case,
                QUERY,
            ),
            (
                "The same with `NOTHREAD`".to_owned(),
                it.case,
                QUERY_WITHOUT_THREAD,
            ),
        ]);
        sizes.push((
            format!("Vector of 384 dimensions, `{option}`"),
            it.case,
            BYTES,
        ));
    }
    let columns = columns(options);
    let times = compared(run, "CPU µs", columns, times)?;
    let sizes = compared(
        run,
        "Bytes",
        &columns[..columns.len().min(REDIS.len())],
        sizes,
    )?;
    let method = match options.search_scale {
        1.0 => METHOD.to_owned(),
        scale => {
            format!("{METHOD}\nThis run had {scale} times as many items, samples and vectors.\n")
        }
    };
    sections::write(root, run, TYPES, &[&method, &times, &sizes])
}

/// Returns a table of those figures whose cases have run.
fn compared(run: &Run, unit: &str, columns: &[&str], mut figures: Vec<Figure>) -> Result<String> {
    figures.retain(|(_, case, _)| run.outcomes.iter().any(|it| it.case == *case));
    let mut rows = Vec::new();
    for (title, case, metric) in figures {
        let figure = |label| run.figure(case, label, metric.name);
        let mut row = vec![title, rounded(figure(REDIS[0])?)];
        for (&label, peer) in COTERIE[..columns.len()]
            .iter()
            .zip([REDIS[0], REDIS[1], REDIS[1]])
        {
            row.push(relative(figure(label)?, figure(peer)?));
        }
        rows.push(row);
    }
    Ok(table(&[&[unit, "Redis"], columns].concat(), rows))
}
