//! Secondary indexes: their definitions, and searches in the query language of `FT.SEARCH`.

use bytes::Bytes;
use coterie_protocol::OwnedRequest;

use super::command::{Value, run};
use crate::api::{ApiError, Caller, ErrorKind};

/// The definition of an index.
pub struct NewIndex {
    /// Whether it covers JSON documents, and not hashes.
    pub is_json: bool,
    /// Whether it covers items, which are JSON in any case.
    pub is_for_items: bool,
    pub prefixes: Vec<Bytes>,
    pub fields: Vec<IndexField>,
}

pub struct IndexField {
    pub name: String,
    /// The JSONPath or the field of a hash, if that is not the name.
    pub path: Option<String>,
    /// `tag`, `numeric`, `geo`, `text` or `vector`.
    pub kind: String,
    /// The words that follow the type in `FT.CREATE`.
    pub options: Vec<String>,
}

pub struct IndexStatus {
    pub documents: u64,
    pub is_building: bool,
    /// Number of times that a document could not be indexed.
    pub failures: u64,
}

pub struct Search {
    pub query: String,
    pub parameters: Vec<(String, Bytes)>,
    /// The fields to return; all if there are none.
    pub fields: Vec<String>,
    pub sort: Option<String>,
    pub is_descending: bool,
    pub offset: u32,
    pub limit: Option<u32>,
}

pub struct Found {
    pub total: u64,
    pub documents: Vec<Document>,
    /// Why the results are partial, which they can be only with `search-on-timeout return`.
    pub warnings: Vec<Bytes>,
}

pub struct Document {
    pub key: Bytes,
    pub score: f64,
    pub fields: Vec<(Bytes, Bytes)>,
}

/// Number of documents in a reply without a limit, as in Redis.
const LIMIT: u32 = 10;

/// Returns the parameter for a vector field of the type `FLOAT32`.
pub fn vector(numbers: &[f32]) -> Bytes {
    numbers.iter().flat_map(|it| it.to_le_bytes()).collect()
}

/// Runs a search command. Redis has no codes for their errors, so these are told by their texts.
async fn run_search(caller: &Caller, command: OwnedRequest) -> Result<Value, ApiError> {
    run(caller, command).await.map_err(|mut error| {
        match &error.message {
            text if text.ends_with(": no such index") => error.kind = ErrorKind::NotFound,
            text if text == "Index already exists" => error.kind = ErrorKind::Conflict,
            text if text.starts_with("Timeout limit") => error.kind = ErrorKind::Unavailable,
            _ => {}
        }
        error
    })
}

/// Appends a word and a counted list, unless that is empty.
fn push_list<'w>(command: &mut OwnedRequest, name: &str, words: impl Iterator<Item = &'w [u8]>) {
    let words = Vec::from_iter(words);
    if !words.is_empty() {
        command.push(name.as_bytes());
        command.push(words.len().to_string().as_bytes());
        words.iter().for_each(|word| command.push(word));
    }
}

pub async fn create_index(caller: &Caller, name: &[u8], index: NewIndex) -> Result<(), ApiError> {
    let source: &[u8] = match (index.is_for_items, index.is_json) {
        (true, _) => b"ITEM",
        (_, true) => b"JSON",
        _ => b"HASH",
    };
    let mut command = OwnedRequest::new(&[b"FT.CREATE", name, b"ON", source]);
    push_list(
        &mut command,
        "PREFIX",
        index.prefixes.iter().map(|it| &it[..]),
    );
    command.push(b"SCHEMA");
    for field in &index.fields {
        let head = [
            field.path.as_ref().unwrap_or(&field.name),
            "AS",
            &field.name,
            &field.kind,
        ];
        let words = head
            .into_iter()
            .chain(field.options.iter().map(String::as_str));
        words.for_each(|word| command.push(word.as_bytes()));
    }
    run_search(caller, command).await.map(drop)
}

/// Drops an index, and keeps its documents.
pub async fn delete_index(caller: &Caller, name: &[u8]) -> Result<(), ApiError> {
    let command = OwnedRequest::new(&[b"FT.DROPINDEX", name]);
    run_search(caller, command).await.map(drop)
}

pub async fn index_status(caller: &Caller, name: &[u8]) -> Result<IndexStatus, ApiError> {
    let info = run_search(caller, OwnedRequest::new(&[b"FT.INFO", name])).await?;
    Ok(IndexStatus {
        documents: info.field("num_docs")?.parse()?,
        is_building: info.field("indexing")?.any()?,
        failures: info.field("hash_indexing_failures")?.parse()?,
    })
}

pub async fn search(caller: &Caller, name: &[u8], search: Search) -> Result<Found, ApiError> {
    let mut command = OwnedRequest::new(&[b"FT.SEARCH", name, search.query.as_bytes()]);
    push_list(
        &mut command,
        "RETURN",
        search.fields.iter().map(String::as_bytes),
    );
    let parameters = search.parameters.iter();
    push_list(
        &mut command,
        "PARAMS",
        parameters.flat_map(|it| [it.0.as_bytes(), &it.1]),
    );
    let (offset, limit) = (
        search.offset.to_string(),
        search.limit.unwrap_or(LIMIT).to_string(),
    );
    let order = if search.is_descending { "DESC" } else { "ASC" };
    let sort = search
        .sort
        .iter()
        .flat_map(|field| ["SORTBY", field, order]);
    let rest = ["WITHSCORES", "LIMIT", &offset, &limit, "DIALECT", "2"];
    sort.chain(rest)
        .for_each(|word| command.push(word.as_bytes()));
    let reply = run_search(caller, command).await?;
    let documents = reply.field("results")?.array()?.into_iter().map(document);
    let warnings = reply
        .field("warning")?
        .array()?
        .into_iter()
        .map(Value::bytes);
    Ok(Found {
        total: reply.field("total_results")?.parse()?,
        documents: documents.collect::<Result<_, _>>()?,
        warnings: warnings.collect::<Result<_, _>>()?,
    })
}

fn document(result: Value) -> Result<Document, ApiError> {
    let pairs = result.field("extra_attributes")?.pairs()?.into_iter();
    let present = pairs.filter_map(|(name, value)| Some((name, value.optional()?)));
    let fields = present.map(|(name, value)| Ok((name, value.bytes()?)));
    Ok(Document {
        key: result.field("id")?.bytes()?,
        score: result.field("score")?.parse()?,
        fields: fields.collect::<Result<_, ApiError>>()?,
    })
}
