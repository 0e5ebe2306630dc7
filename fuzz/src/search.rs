//! Targets for the definitions of indexes, their queries and expressions, and the results of other nodes.

use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool};
use coterie_json::Document;
use coterie_protocol::{ReplyWriter, RespVersion, frame};
use coterie_search::{
    Command, Content, Definition, Index, InfoValue, Partial, Query, Scope, Settings, Source, Stamp,
};

use crate::resp::requests_in;
use crate::{Target, paragraphs, written};

/// Requests without `FT.`, and queries also without the name of the index. `INFO` is followed by a reply to import.
pub const SEARCH: Target = Target {
    name: "search",
    run: |input| search(input).is_some(),
    seeds: || paragraphs(SEEDS),
};

/// The number of a query among the seeds of [`SEARCH`] in one byte, then another node's part of its result.
pub const PARTIALS: Target = Target {
    name: "partials",
    run: |input| {
        let queries = Sample::standard().queries();
        let merged = input
            .split_first()
            .and_then(|(number, encoded)| merge(queries.get(usize::from(*number))?, encoded));
        merged.is_some()
    },
    seeds: || {
        let sample = Sample::standard();
        let seed = |(number, query)| [vec![number], sample.partial(&query).unwrap()].concat();
        (0..).zip(sample.queries()).map(seed).collect()
    },
};

const SEEDS: &str = include_str!("../seeds/search.txt");
const STANDARD: &str = "i SCHEMA t TEXT g TAG INDEXMISSING SORTABLE n NUMERIC SORTABLE p GEO \
    v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
/// Each document as a hash and as JSON.
const DOCUMENTS: [(&str, &str); 3] = [
    (
        "t=red shoes;g=x,y;n=1;p=1,2;v=abcd",
        r#"{"t":"red shoes","g":["x","y"],"n":1,"v":[1]}"#,
    ),
    ("t=;n=-inf;v=1234", r#"{"a":{"t":""},"n":2.5,"p":"1,2"}"#),
    ("g=x", "[]"),
];

/// An index over [`DOCUMENTS`], each of which has its number as its version.
struct Sample(Index);

fn with_content<T>(source: Source, number: u64, read: impl FnOnce(Content<'_>) -> T) -> T {
    let (hash, json) = DOCUMENTS[number as usize];
    if source != Source::Hash {
        return read(Content::Json(&Document::parse(json.as_bytes()).unwrap()));
    }
    let fields = hash.split(';').filter_map(|it| it.split_once('='));
    let fields = fields.map(|(name, value)| (Vec::from(name), Vec::from(value)));
    read(Content::Hash(&Vec::from_iter(fields)))
}

fn pool() -> Arc<MemoryPool> {
    let pool = MemoryPool::unlimited();
    pool.set_limit(256 << 20);
    pool
}

fn slices(words: &[Vec<u8>]) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

impl Sample {
    fn new(definition: Definition) -> Sample {
        // The catalog stores a definition as these arguments.
        assert_eq!(
            Definition::parse(&slices(&definition.to_args())).unwrap(),
            definition
        );
        let mut index = Index::new(Arc::new(definition.clone()));
        for version in 0..DOCUMENTS.len() as u64 {
            let key = format!("a{version}").into_bytes();
            let stamp = Stamp {
                partition: 0,
                version,
                expires_at: None,
            };
            let extract = with_content(definition.source(), version, |it| {
                definition.extract(&key, it)
            });
            if let Some(extract) = extract {
                index.put(&key, stamp, definition.analyze(extract));
            }
        }
        while index.maintain() {}
        Sample(index)
    }

    fn standard() -> Sample {
        let words = Vec::from_iter(STANDARD.split(' ').map(str::as_bytes));
        Sample::new(Definition::parse(&words).unwrap())
    }

    fn query(&self, words: &[Vec<u8>]) -> Option<Query> {
        let command = match &words.first()?[..] {
            b"SEARCH" => Command::Search,
            b"AGGREGATE" => Command::Aggregate,
            b"HYBRID" => Command::Hybrid,
            _ => return None,
        };
        Query::parse(
            command,
            &slices(&words[1..]),
            self.0.definition(),
            &Settings::default(),
        )
        .ok()
    }

    fn queries(&self) -> Vec<Query> {
        let requests = requests_in(SEEDS.as_bytes());
        requests.iter().filter_map(|it| self.query(it)).collect()
    }

    /// Returns the encoded result of one node among several.
    fn partial(&self, query: &Query) -> Option<Vec<u8>> {
        let scope = Scope {
            alone: false,
            pool: &pool(),
            ..Scope::all(0)
        };
        let matches = self.0.find(query, &scope).ok()?;
        let (mut rows, source) = (query.rows(&scope), self.0.definition().source());
        for hit in &matches.hits {
            with_content(source, hit.version, |it| rows.add(hit, Some(it))).ok()?;
        }
        let encode = |it: Partial| {
            it.encode(&mut MemoryPool::unlimited().reservation(Consumer::Query))
                .unwrap()
        };
        let encoded = encode(rows.finish(&matches).ok()?);
        assert_eq!(
            encode(Partial::decode(&encoded, &MemoryPool::unlimited()).unwrap()),
            encoded
        );
        Some(encoded)
    }
}

/// Merges the results of two nodes that have both sent these bytes, and checks that they make one reply.
fn merge(query: &Query, encoded: &[u8]) -> Option<()> {
    let pool = pool();
    let decode = || Partial::decode(encoded, &pool).ok();
    for version in [RespVersion::Resp2, RespVersion::Resp3] {
        let results = query
            .finish(vec![decode()?, decode()?], &pool, &|| false)
            .ok()?;
        let reply = written(|out| results.write(&mut ReplyWriter::new(out, version)));
        assert_eq!(frame::length(&reply), Some(reply.len()));
    }
    Some(())
}

/// Reads a reply whose arrays are enclosed in `[` and `]`.
fn info(words: &mut std::slice::Iter<'_, Vec<u8>>, levels: usize) -> InfoValue {
    let items = std::iter::from_fn(|| match &words.next()?[..] {
        b"[" if levels > 0 => Some(info(words, levels - 1)),
        b"]" => None,
        text => Some(InfoValue::Text(text.into())),
    });
    InfoValue::List(items.collect())
}

fn search(input: &[u8]) -> Option<()> {
    let (mut sample, mut outcome) = (Sample::standard(), None);
    for words in requests_in(input).iter().filter(|it| !it.is_empty()) {
        match (&words[0][..], &words[1..]) {
            (b"CREATE", rest) => sample = Sample::new(Definition::parse(&slices(rest)).ok()?),
            (b"INFO", rest) => {
                sample = Sample::new(Definition::from_info(&info(&mut rest.iter(), 8)).ok()?)
            }
            _ => {
                let query = sample.query(words)?;
                assert!(query.explain().ends_with('\n'));
                merge(&query, &sample.partial(&query)?)?;
            }
        }
        outcome = Some(());
    }
    outcome
}
