//! JSON documents and indexes, beside valkey-json, tantivy, faiss, and Coterie without indexes.

pub(super) mod corpus;
mod json;
pub(super) mod peers;
pub(super) mod queries;
mod recovery;
pub(super) mod targets;
mod unindexed;
mod waits;

use std::path::PathBuf;

pub use peers::versions;
pub use targets::{COTERIE, REDIS, VALKEY};
pub use waits::WAITING;

use crate::{
    cases::{
        Entry, Settings,
        comparison::{Comparison, Side},
    },
    error::Result,
};

pub const PREFIX: &str = "search-";
pub const TEXT: &str = "search-text";
pub const COLUMNS: &str = "search-columns";
pub const WAITS: &str = "search-waits";
pub const VECTORS: &str = "search-vectors";
pub const JSON: &str = "search-json";
pub const UNINDEXED: &str = "search-unindexed";
pub const RESTART: &str = "search-restart";
pub const FAILOVER: &str = "search-failover";

#[derive(Clone, clap::Args)]
pub struct Options {
    /// Python environment with the packages of tools/bench/requirements.txt, in which the embeddings are cached too.
    /// Without it, the cases search-* are left out.
    #[arg(long, value_name = "DIR")]
    pub search_peers: Option<PathBuf>,
    /// Directory with WordNet's files data.*, whose glosses the cases search-* index.
    #[arg(long, value_name = "DIR", default_value = "/usr/share/wordnet")]
    pub wordnet: PathBuf,
    /// The module valkey-json, as the peer in the case search-json.
    #[arg(long, value_name = "PATH", requires = "valkey_server")]
    pub valkey_json: Option<PathBuf>,
    /// Factor for the size of the data in the cases search-* and types-*.
    #[arg(long, value_name = "FACTOR", default_value_t = 1.0, value_parser = scale)]
    pub search_scale: f64,
    /// Leave out the clusters of the cases search-* and types-*, which take most of their time.
    #[arg(long)]
    pub search_one_node: bool,
}

fn scale(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(scale) if (0.01..=100.0).contains(&scale) => Ok(scale),
        _ => Err("a number from 0.01 to 100 is needed".into()),
    }
}

impl Options {
    /// Returns the number of keys in the cases that index none.
    pub fn keys(&self) -> u64 {
        (50_000.0 * self.search_scale) as u64
    }
}

pub fn entries() -> Vec<Entry> {
    let entry = |name, description: &str, metrics, prepare: fn(&Settings) -> Result<Vec<Side>>| {
        Entry::new(name, description, move |_| {
            Comparison::new(metrics, prepare)
        })
    };
    vec![
        entry(
            TEXT,
            "indexing WordNet's glosses, per node; queries for the total and the ten best keys",
            queries::TEXT,
            queries::text,
        ),
        entry(
            COLUMNS,
            "the total and the top ten by a sortable number; the counts of a sortable tag's values",
            queries::COLUMNS,
            queries::columns,
        ),
        entry(
            WAITS,
            "the longest wait for a write and a search of one index, alone and beside a query that takes seconds",
            waits::METRICS,
            waits::prepare,
        ),
        entry(
            VECTORS,
            "linking embeddings into an HNSW graph, per node; the ten nearest at recall 0.99",
            queries::VECTORS,
            queries::vectors,
        ),
        entry(
            JSON,
            "JSON.SET and JSON.GET of whole documents of 1 KB; their memory per node",
            json::METRICS,
            json::prepare,
        ),
        entry(
            UNINDEXED,
            "writes while an index covers other keys, relative to the same servers without an index",
            unindexed::METRICS,
            unindexed::prepare,
        ),
        entry(
            RESTART,
            "kill -9 and start from a checkpoint of glosses and embeddings, until both can be queried",
            recovery::METRICS,
            recovery::restart,
        ),
        entry(
            FAILOVER,
            "kill -9 of the leader of three nodes with that data, until another answers a write and the queries",
            recovery::METRICS,
            recovery::failover,
        ),
    ]
}
