//! Links and queries vectors on request, for the measurement in `beside_faiss.py`.
//!
//! The arguments are a file of `FLOAT32` vectors and their dimensions. Each line of input is
//! `add FIRST END` or `search FIRST END WIDTH`, with positions in that file. Each line of output has
//! the nanoseconds of CPU time, and then the ten nearest documents of each query.

use std::error::Error;

use coterie_vector::{Algorithm, Element, Hnsw, Index, Metric, Query, Space};
use rustix::time::{ClockId, clock_gettime};

fn cpu_nanoseconds() -> i64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [path, dimensions] = &arguments[..] else {
        return Err("usage: knn FILE DIMENSIONS".into());
    };
    let space = Space::new(Element::Float32, dimensions.parse()?, Metric::Cosine)?;
    let file = std::fs::read(path)?;
    let blobs: Vec<_> = file.chunks(space.blob_size()).collect();
    let mut index = Index::new(space, Algorithm::Hnsw(Hnsw::default()))?;
    for line in std::io::stdin().lines() {
        let (line, start, mut found) = (line?, cpu_nanoseconds(), Vec::new());
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["add", first, end] => {
                for document in first.parse::<u32>()?..end.parse()? {
                    index.insert(document, vec![space.parse_blob(blobs[document as usize])?]);
                }
                while index.step() {}
            }
            ["search", first, end, width] => {
                for blob in &blobs[first.parse::<usize>()?..end.parse()?] {
                    let vector = space.parse_blob(blob)?;
                    let query = Query {
                        ef_runtime: Some(width.parse()?),
                        ..Query::new(&vector)
                    };
                    found.extend(index.knn(&query, 10, &mut || false)?);
                }
            }
            _ => return Err(format!("unknown request: {line}").into()),
        }
        print!("{}", cpu_nanoseconds() - start);
        found.iter().for_each(|hit| print!(" {}", hit.document));
        println!();
    }
    Ok(())
}
