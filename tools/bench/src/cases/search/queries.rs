//! Indexing and queries, beside tantivy for text and sortable fields, and faiss for vectors.

use std::rc::Rc;

use super::{
    Side,
    corpus::{self, ITEM_INDEX, Request, TEXT_INDEX, VECTOR_INDEX, request},
    peers::Peers,
    targets::{Target, load_in_turns, targets},
};
use crate::{
    cases::Settings,
    error::{Error, Result},
    report::{Metric, compared, hint},
    server::Product,
};

pub const TEXT: &[Metric] = &[
    compared("indexing us", 1),
    compared("term us", 1),
    hint("term matches", 1),
    compared("conjunction us", 1),
    hint("conjunction matches", 1),
    compared("phrase us", 1),
    hint("phrase matches", 1),
];
pub const COLUMNS: &[Metric] = &[
    compared("top ten us", 1),
    hint("matches", 0),
    compared("facet us", 0),
    hint("groups", 0),
];
pub const VECTORS: &[Metric] = &[
    compared("linking us", 0),
    compared("KNN us", 0),
    hint("recall", 4),
    hint("width", 0),
];
const KINDS: [&str; 3] = ["term", "conjunction", "phrase"];
/// The peer's method for each query of the sortable fields, our command, and how often that is sent.
const COLUMN_QUERIES: [(&str, &str, usize); 2] = [
    (
        "top_ten",
        "FT.SEARCH items * NOCONTENT SORTBY price DESC",
        2000,
    ),
    (
        "facet",
        "FT.AGGREGATE items * GROUPBY 1 @kind REDUCE COUNT 0",
        64,
    ),
];
const RECALL: f64 = 0.99;
const WIDTH_MAX: usize = 1 << 14;

pub fn text(settings: &Settings) -> Result<Vec<Side>> {
    let peers = Peers::start(settings)?;
    let writes = corpus::text_writes(&peers)?;
    let (indexing, loaded) = load(settings, (&peers, "add_texts"), TEXT_INDEX, &writes)?;
    let mut sides = Vec::new();
    for (target, indexing) in loaded {
        let mut kinds = Vec::new();
        for kind in KINDS {
            let queries = corpus::text_queries(&peers, kind)?;
            kinds.push((mean_matches(&target, &queries)?, queries));
        }
        sides.push(Side::new(target.label, move || {
            let mut sample = vec![indexing];
            for (matches, queries) in &kinds {
                sample.extend([target.cost_of(queries)?, *matches]);
            }
            Ok(sample)
        }));
    }
    let tantivy = Side::new("tantivy", move || {
        let mut sample = vec![indexing];
        for kind in KINDS {
            sample.extend(peers.numbers::<2>(&format!("search {kind}"))?);
        }
        Ok(sample)
    });
    sides.insert(0, tantivy);
    Ok(sides)
}

pub fn columns(settings: &Settings) -> Result<Vec<Side>> {
    let peers = Peers::start(settings)?;
    let writes = corpus::item_writes(&peers)?;
    let (_, loaded) = load(settings, (&peers, "add_items"), ITEM_INDEX, &writes)?;
    let mut sides = vec![Side::new("tantivy", move || {
        let samples = COLUMN_QUERIES.iter().map(|it| peers.numbers::<2>(it.0));
        Ok(samples.collect::<Result<Vec<_>>>()?.concat())
    })];
    for (target, _) in loaded {
        sides.push(Side::new(target.label, move || {
            let mut sample = Vec::new();
            for (_, line, count) in COLUMN_QUERIES {
                let queries = vec![request(line, &[]); count];
                sample.extend([
                    target.cost_of(&queries)?,
                    mean_matches(&target, &queries[..1])?,
                ]);
            }
            Ok(sample)
        }));
    }
    Ok(sides)
}

pub fn vectors(settings: &Settings) -> Result<Vec<Side>> {
    let peers = Rc::new(Peers::start(settings)?);
    let writes = corpus::vector_writes(&peers)?;
    let (linking, loaded) = load(settings, (&peers, "add_vectors"), VECTOR_INDEX, &writes)?;
    let faiss = peers.clone();
    let knn = move |width: usize| faiss.numbers::<2>(&format!("knn {width}"));
    let (width, recall) = narrowest(RECALL, |width| Ok(knn(width)?[1]))?;
    let mut sides = vec![Side::new("faiss", move || {
        Ok(vec![linking, knn(width)?[0], recall, width as f64])
    })];
    for (target, linking) in loaded {
        let (width, recall) = narrowest(RECALL, |width| {
            recall_of(&target, &peers, &corpus::vector_queries(&peers, width)?)
        })?;
        let queries = corpus::vector_queries(&peers, width)?;
        sides.push(Side::new(target.label, move || {
            Ok(vec![
                linking,
                target.cost_of(&queries)?,
                recall,
                width as f64,
            ])
        }));
    }
    Ok(sides)
}

/// Loads the peer and new servers. Returns the CPU microseconds for a document of the peer and of each target.
fn load(
    settings: &Settings,
    (peers, method): (&Peers, &str),
    index: &str,
    writes: &[Request],
) -> Result<(f64, Vec<(Target, f64)>)> {
    let targets = targets(settings, Product::Coterie)?;
    for target in targets.iter().filter(|it| !it.is_follower) {
        target.execute(index)?;
    }
    let mut peer = 0.0;
    let loaded = load_in_turns(targets, writes, |turn| {
        peer += peers.numbers::<1>(&format!("{method} {} {}", turn.start, turn.end))?[0];
        Ok(())
    })?;
    Ok((peer / writes.len() as f64, loaded))
}

fn mean_matches(target: &Target, queries: &[Request]) -> Result<f64> {
    let replies = target.replies(queries)?;
    let totals = replies.iter().map(|it| it.first()?.parse::<f64>().ok());
    let sum = totals.sum::<Option<f64>>().filter(|sum| *sum > 0.0);
    let sum = sum.ok_or_else(|| Error::WrongReply("the queries find nothing".into()))?;
    Ok(sum / queries.len() as f64)
}

pub fn recall_of(target: &Target, peers: &Peers, queries: &[Request]) -> Result<f64> {
    let replies = target.replies(queries)?;
    let found = replies
        .iter()
        .flatten()
        .filter_map(|it| it.strip_prefix("vector:"));
    let [recall] = peers.numbers(&format!("recall {}", Vec::from_iter(found).join(" ")))?;
    Ok(recall)
}

/// Returns the least width of a search that reaches a recall, to within 4%, and its recall.
pub fn narrowest(goal: f64, recall_at: impl Fn(usize) -> Result<f64>) -> Result<(usize, f64)> {
    let (mut missed, mut reached, mut width) = (0, None, 64);
    while width <= WIDTH_MAX {
        match recall_at(width)? {
            recall if recall >= goal => reached = Some((width, recall)),
            _ => missed = width,
        }
        width = match reached {
            None => 2 * missed,
            Some(best) if best.0 - missed <= (best.0 / 25).max(1) => return Ok(best),
            Some((enough, _)) => missed.midpoint(enough),
        };
    }
    Err(Error::WrongReply(format!(
        "the recall is below {goal} even at width {WIDTH_MAX}"
    )))
}
