//! The requests that write, index and query the glosses and their embeddings.

use super::peers::Peers;
use crate::{error::Result, resp::write_command};

pub const TEXT_INDEX: &str = "FT.CREATE texts PREFIX 1 text: SCHEMA text TEXT";
pub const ITEM_INDEX: &str =
    "FT.CREATE items PREFIX 1 item: SCHEMA price NUMERIC SORTABLE kind TAG SORTABLE";
pub const VECTOR_INDEX: &str = "FT.CREATE vectors PREFIX 1 vector: SCHEMA vector VECTOR HNSW 10 \
    TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200";
pub const VECTOR_BYTES: usize = 384 * size_of::<f32>();

/// An encoded command.
pub type Request = Vec<u8>;

/// Encodes the words of a line, in which each `?` stands for the next value.
pub fn request(line: &str, values: &[&[u8]]) -> Request {
    let mut values = values.iter().copied();
    let words = line.split(' ').map(|word| match word {
        "?" => values.next().expect("a value for each placeholder"),
        _ => word.as_bytes(),
    });
    let mut request = Vec::new();
    write_command(&mut request, &Vec::from_iter(words));
    request
}

pub fn text_writes(peers: &Peers) -> Result<Vec<Request>> {
    peers.ask("make_texts")?;
    Ok(writes("text", lines(&peers.file("texts")?)))
}

pub fn item_writes(peers: &Peers) -> Result<Vec<Request>> {
    peers.ask("make_items")?;
    let (prices, kinds) = (peers.file("prices")?, peers.file("kinds")?);
    let write = |(number, (price, kind))| {
        request(
            &format!("HSET item:{number} price ? kind ?"),
            &[price, kind],
        )
    };
    Ok(lines(&prices)
        .zip(lines(&kinds))
        .enumerate()
        .map(write)
        .collect())
}

pub fn vector_writes(peers: &Peers) -> Result<Vec<Request>> {
    peers.ask("make_vectors")?;
    Ok(writes(
        "vector",
        peers.file("vectors")?.chunks(VECTOR_BYTES),
    ))
}

/// The queries exist after [`text_writes`].
pub fn text_queries(peers: &Peers, kind: &str) -> Result<Vec<Request>> {
    let query = |text: &[u8]| request("FT.SEARCH texts ? NOCONTENT DIALECT 2", &[text]);
    Ok(lines(&peers.file(kind)?).map(query).collect())
}

/// The queries exist after [`vector_writes`].
pub fn vector_queries(peers: &Peers, width: usize) -> Result<Vec<Request>> {
    const LINE: &str = "FT.SEARCH vectors ? NOCONTENT PARAMS 2 sought ? DIALECT 2";
    let text = format!("*=>[KNN 10 @vector $sought EF_RUNTIME {width}]");
    let query = |vector: &[u8]| request(LINE, &[text.as_bytes(), vector]);
    Ok(peers
        .file("sought")?
        .chunks(VECTOR_BYTES)
        .map(query)
        .collect())
}

fn writes<'a>(field: &str, values: impl Iterator<Item = &'a [u8]>) -> Vec<Request> {
    let write = |(number, value)| request(&format!("HSET {field}:{number} {field} ?"), &[value]);
    values.enumerate().map(write).collect()
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|&byte| byte == b'\n')
}
