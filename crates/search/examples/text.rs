//! Measures the CPU time of indexing and of text queries, on Linux: `text DOCUMENTS QUERIES...`.
//!
//! Each line of the first file is a document, and each line of the others is a query for the ten best keys and the total.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{ReplyWriter, RespVersion};
use coterie_search::{Command, Content, Definition, Index, Query, Scope, Settings, Stamp};

const ROUNDS: u32 = 5;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut files = std::env::args().skip(1);
    let documents =
        std::fs::read_to_string(files.next().ok_or("usage: text DOCUMENTS QUERIES...")?)?;
    let definition = Arc::new(Definition::parse(&[b"texts", b"SCHEMA", b"text", b"TEXT"])?);
    let mut index = Index::new(definition.clone());
    let start = cpu_time()?;
    for (version, line) in (0..).zip(documents.lines()) {
        let (key, hash) = (
            format!("doc:{version}"),
            vec![(Vec::from("text"), Vec::from(line))],
        );
        let extract = definition
            .extract(key.as_bytes(), Content::Hash(&hash))
            .ok_or("a hash is indexed")?;
        index.put(
            key.as_bytes(),
            Stamp {
                partition: 0,
                version,
                expires_at: None,
            },
            definition.analyze(extract),
        );
    }
    let count = index.len().max(1);
    println!(
        "indexing: {:.1?} and {} bytes each",
        (cpu_time()? - start) / count as u32,
        index.memory() / count
    );
    for file in files {
        let queries = std::fs::read_to_string(&file)?;
        let mut best = Duration::MAX;
        let mut total = 0;
        for _ in 0..ROUNDS {
            let start = cpu_time()?;
            total = queries
                .lines()
                .map(|text| search(&index, text))
                .sum::<Result<u64, _>>()?;
            best = best.min(cpu_time()? - start);
        }
        let count = queries.lines().count().max(1);
        println!(
            "{file}: {:.1?} and {} matches each",
            best / count as u32,
            total / count as u64
        );
    }
    Ok(())
}

fn cpu_time() -> Result<Duration, Box<dyn std::error::Error>> {
    // Yielding makes the kernel bring the count up to date.
    std::thread::yield_now();
    let counts = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    Ok(Duration::from_nanos(
        counts.split(' ').next().unwrap_or_default().parse()?,
    ))
}

/// Runs all phases of a query, and returns its total.
fn search(index: &Index, text: &str) -> Result<u64, coterie_search::Error> {
    let settings = Settings {
        dialect: 2,
        ..Settings::default()
    };
    let query = Query::parse(
        Command::Search,
        &[text.as_bytes(), b"NOCONTENT"],
        index.definition(),
        &settings,
    )?;
    let matches = index.find(&query, &Scope::all(0))?;
    let mut rows = query.rows(&matches);
    matches
        .hits
        .iter()
        .try_for_each(|hit| rows.add(hit, None))?;
    let results = query.finish(vec![rows.finish(&|| false)?], &|| false)?;
    results.write(&mut ReplyWriter::new(
        &mut Vec::with_capacity(256),
        RespVersion::Resp2,
    ));
    Ok(matches.total)
}
