//! `--write-search`: the page's sections on JSON and search, each of which comes from a run of its own.

use std::path::Path;

use super::{
    Run,
    figures::{Row, rounded},
    sections::{self, SEARCH, columns, relative},
    text::table,
};
use crate::{
    cases::search::{
        COLUMNS, COTERIE, FAILOVER, JSON, Options, RESTART, TEXT, VALKEY, VECTORS, WAITING, WAITS,
    },
    error::Result,
};

/// Each row has a title, a case and a metric.
const COMPARED: [[&str; 3]; 11] = [
    ["Indexing a gloss", TEXT, "indexing us"],
    ["A term", TEXT, "term us"],
    ["Two terms", TEXT, "conjunction us"],
    ["A phrase", TEXT, "phrase us"],
    ["The top ten by a number", COLUMNS, "top ten us"],
    ["A facet", COLUMNS, "facet us"],
    ["Linking a vector", VECTORS, "linking us"],
    ["KNN at recall 0.99", VECTORS, "KNN us"],
    ["`JSON.SET`", JSON, "JSON.SET us"],
    ["`JSON.GET`", JSON, "JSON.GET us"],
    ["Resident bytes per document", JSON, "RSS bytes"],
];
const METHOD: &str = "\
The texts are the 117,659 glosses of Princeton's WordNet, with English stemming and stop words. A query takes its words from a
random gloss, counts its matches and returns the ten best keys. The vectors are 10,000 glosses embedded by all-MiniLM-L6-v2, in
graphs with `M` 16 and `EF_CONSTRUCTION` 200. Each side uses the least `EF_RUNTIME` that finds 99% of the ten nearest to 500 other
glosses. The JSON documents are 50,000 generated orders of 1 KB, which are written and read whole. The top ten and the facet
are of all 100,000 items with a sortable price and a sortable tag, which has 50 values. Without a filter, Coterie reads both from
the order and the counts that it keeps, and tantivy visits each item. The slow query has 500 fuzzy words.

Sixteen connections send pipelines of 30. Coterie's times include the network, the store and the write-ahead log, while tantivy and faiss
are libraries, called from Python. Indexing, linking and memory are per node, and are measured once.
Ratios are in parentheses. For JSON on three nodes, the peer has two asynchronous replicas.
";
const SCALED: &str = "\
The method is the same. Further texts repeat the glosses, and each further vector blends an embedding with two of its 100 nearest.
";

/// Replaces or adds the section for the scale of a run.
pub fn write(root: &Path, run: &Run, options: &Options) -> Result<()> {
    let (heading, method) = match options.search_scale {
        1.0 => (SEARCH.to_owned(), METHOD),
        scale => (format!("{SEARCH} at {scale} times the size"), SCALED),
    };
    let (costs, waits) = (costs(run, options)?, waits(run, options)?);
    sections::write(
        root,
        run,
        &heading,
        &[method, &costs, &waits, &longest_waits(run)?],
    )
}

fn costs(run: &Run, options: &Options) -> Result<String> {
    let columns = columns(options);
    let (labels, mut rows) = (&COTERIE[..columns.len()], Vec::new());
    for [title, case, metric] in COMPARED {
        let (name, peers) = match case {
            TEXT | COLUMNS => ("tantivy", ["tantivy"; 3]),
            VECTORS => ("faiss", ["faiss"; 3]),
            _ if options.valkey_json.is_none() => continue,
            _ => ("valkey-json", [VALKEY[0], VALKEY[1], VALKEY[1]]),
        };
        let figure = |label| run.figure(case, label, metric);
        let mut row = vec![
            title.to_owned(),
            format!("{name}: {}", rounded(figure(peers[0])?)),
        ];
        for (&label, peer) in labels.iter().zip(peers) {
            row.push(relative(figure(label)?, figure(peer)?));
        }
        rows.push(row);
    }
    Ok(table(&[&["CPU µs", "Peer"], columns].concat(), rows))
}

fn waits(run: &Run, options: &Options) -> Result<String> {
    let row = |title: &str, case| -> Result<Row> {
        let without = run.figure(case, "without indexes", "wait ms")?;
        let with = run.figure(case, "with indexes", "wait ms")?;
        Ok(vec![
            title.to_owned(),
            rounded(without),
            relative(with, without),
        ])
    };
    let mut rows = vec![row("One node restarts from a checkpoint", RESTART)?];
    if !options.search_one_node {
        rows.push(row("The leader of three is killed", FAILOVER)?);
    }
    let header = [
        "Wait for a write and two reads, ms",
        "`HGET` without indexes",
        "Text and KNN queries",
    ];
    Ok(table(&header, rows))
}

fn longest_waits(run: &Run) -> Result<String> {
    let [alone, beside] = WAITING.map(|label| run.figure(WAITS, label, "longest wait ms"));
    let title = "A write and a search, on one node".to_owned();
    let header = ["Longest wait, ms", "Alone", "Beside a slow query"];
    Ok(table(
        &header,
        vec![vec![title, rounded(alone?), rounded(beside?)]],
    ))
}
