//! Measures the CPU time of linking and of KNN queries. `beside_faiss.py` runs this program.
//!
//! The arguments are a file of `FLOAT32` vectors and their dimensions. The last 1,000 vectors are
//! the queries.

use std::error::Error;

use coterie_vector::{Algorithm, Element, Hnsw, Index, Metric, Neighbor, Query, Space, Vector};
use rustix::time::{ClockId, clock_gettime};

const QUERIES: usize = 1000;
const K: usize = 10;

/// Returns the result of some work, and its microseconds of CPU time for each of `count` items.
fn timed<T>(count: usize, work: impl FnOnce() -> T) -> (T, f64) {
    let start = clock_gettime(ClockId::ThreadCPUTime);
    let result = work();
    let time = clock_gettime(ClockId::ThreadCPUTime) - start;
    (
        result,
        (time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3) / count as f64,
    )
}

fn search(
    index: &Index,
    queries: &[Vector],
    ef_runtime: Option<usize>,
) -> (Vec<Vec<Neighbor>>, f64) {
    let knn = |vector| {
        let query = Query {
            ef_runtime,
            exact: ef_runtime.is_none(),
            ..Query::new(vector)
        };
        index
            .knn(&query, K, &mut || false)
            .expect("nothing stops the query")
    };
    timed(queries.len(), || queries.iter().map(knn).collect())
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [path, dimensions] = &arguments[..] else {
        return Err("usage: knn FILE DIMENSIONS".into());
    };
    let space = Space::new(Element::Float32, dimensions.parse()?, Metric::Cosine)?;
    let file = std::fs::read(path)?;
    let vectors = file
        .chunks(space.blob_size())
        .map(|blob| space.parse_blob(blob));
    let mut vectors = vectors.collect::<Result<Vec<_>, _>>()?;
    let queries = vectors.split_off(vectors.len().saturating_sub(QUERIES));

    let mut index = Index::new(space, Algorithm::Hnsw(Hnsw::default()))?;
    let ((), linking) = timed(vectors.len(), || {
        (0..)
            .zip(vectors)
            .for_each(|(document, vector)| index.insert(document, vec![vector]));
        while index.step() {}
    });
    println!(
        "coterie linking: {linking:.0} µs, {} bytes",
        index.memory() / index.len().max(1)
    );
    let (exact, time) = search(&index, &queries, None);
    println!("coterie exact: {time:.0} µs");
    for width in [16, 24, 32, 48, 64, 96, 128] {
        let (found, time) = search(&index, &queries, Some(width));
        let hits = found
            .iter()
            .zip(&exact)
            .map(|(found, exact)| found.iter().filter(|hit| exact.contains(hit)).count());
        let recall = hits.sum::<usize>() as f64 / (queries.len() * K) as f64;
        println!("coterie width {width}: recall {recall:.4}, {time:.0} µs");
    }
    Ok(())
}
