//! A stand-in for a node: keys in memory with one index, and replies as JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool};
use coterie_json::Document;
use coterie_protocol::{ReplyWriter, RespVersion};
use serde_json::{Value as Json, json};

use crate::{
    Command, Content, Definition, Error, Index, Partial, Query, Results, Scope, Settings, Stamp,
    Synonyms,
};

pub const PARTITIONS: u16 = 3;

pub enum Stored {
    Hash(Vec<(Vec<u8>, Vec<u8>)>),
    Json(Document),
}

impl Stored {
    pub fn hash<T: AsRef<[u8]>>(words: &[T]) -> Stored {
        Stored::Hash(
            words
                .chunks(2)
                .map(|pair| (pair[0].as_ref().to_vec(), pair[1].as_ref().to_vec()))
                .collect(),
        )
    }

    pub fn content(&self) -> Content<'_> {
        match self {
            Stored::Hash(fields) => Content::Hash(fields),
            Stored::Json(document) => Content::Json(document),
        }
    }
}

pub struct Store {
    pub index: Index,
    pub now: u64,
    pub pool: Arc<MemoryPool>,
    pub has_pushdown: bool,
    pub synonyms: Option<Arc<Synonyms>>,
    values: BTreeMap<Vec<u8>, Stored>,
    version: u64,
}

/// Splits a command at spaces. Backticks enclose an argument that has some, and `<1,2>` is a vector of `FLOAT32`.
pub fn split(line: &str) -> Vec<Vec<u8>> {
    let word = |word: &str| match word
        .strip_prefix('<')
        .and_then(|word| word.strip_suffix('>'))
    {
        Some(numbers) => numbers
            .split(',')
            .flat_map(|number| number.parse::<f32>().unwrap().to_le_bytes())
            .collect(),
        None => Vec::from(word),
    };
    let parts = line.split('`').enumerate();
    parts
        .flat_map(|(at, part)| {
            if at % 2 == 1 {
                vec![part.into()]
            } else {
                Vec::from_iter(part.split_whitespace().map(word))
            }
        })
        .collect()
}

pub fn slices(args: &[Vec<u8>]) -> Vec<&[u8]> {
    args.iter().map(Vec::as_slice).collect()
}

pub fn define(line: &str) -> Result<Definition, Error> {
    Definition::parse(&slices(&split(line)))
}

impl Store {
    pub fn new(definition: Definition) -> Store {
        Store {
            index: Index::new(Arc::new(definition)),
            now: 0,
            pool: MemoryPool::unlimited(),
            has_pushdown: true,
            synonyms: None,
            values: BTreeMap::new(),
            version: 0,
        }
    }

    /// Makes an index from the arguments after its name, and writes a key for each line.
    pub fn with(options: &str, lines: &[&str]) -> Store {
        let mut store = Store::new(define(&format!("idx {options}")).unwrap());
        lines.iter().for_each(|line| store.set(line));
        store
    }

    /// Writes a key, which is followed by a JSON object or by fields and values.
    pub fn set(&mut self, line: &str) {
        let (key, rest) = line.split_once(' ').unwrap();
        let value = match rest.starts_with('{') {
            true => Stored::Json(Document::parse(rest.as_bytes()).unwrap()),
            false => Stored::hash(&split(rest)),
        };
        self.put(key.as_bytes(), value, None);
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.values.remove(key);
        self.index.remove(key);
    }

    /// Replaces the index by a loaded one, and brings that up to date.
    pub fn adopt(&mut self, loaded: Index) {
        self.index = loaded;
        for (key, value) in std::mem::take(&mut self.values) {
            self.put(&key, value, None);
        }
        self.index.remove_unconfirmed();
    }

    pub fn put(&mut self, key: &[u8], value: Stored, expires_at: Option<u64>) {
        self.version += 1;
        let stamp = Stamp {
            partition: partition(key),
            version: self.version,
            expires_at,
        };
        let definition = self.index.definition().clone();
        match definition
            .extract(key, value.content())
            .filter(|_| definition.covers(key))
        {
            Some(extract) => self.index.put(key, stamp, definition.analyze(extract)),
            None => _ = self.index.remove(key),
        }
        self.values.insert(key.to_vec(), value);
    }

    pub fn parse(&self, command: Command, args: &[Vec<u8>]) -> Result<Query, Error> {
        let settings = Settings {
            dialect: 2,
            synonyms: self.synonyms.clone(),
            ..Settings::default()
        };
        let mut query = Query::parse(command, &slices(args), self.index.definition(), &settings)?;
        query.has_pushdown &= self.has_pushdown;
        Ok(query)
    }

    pub fn partial(&self, query: &Query, scope: &Scope<'_>) -> Result<Partial, Error> {
        let scope = &Scope {
            pool: &self.pool,
            ..*scope
        };
        if !query.needs_contents() {
            return Ok(self.index.answer(query, scope)?.1);
        }
        let (matches, mut rows) = (self.index.find(query, scope)?, query.rows(scope));
        for hit in &matches.hits {
            rows.add(hit, Some(self.values[&*hit.key].content()))?;
        }
        rows.finish(&matches)
    }

    pub fn encoded(&self, query: &Query, scope: &Scope<'_>) -> Result<Vec<u8>, Error> {
        self.partial(query, scope)?
            .encode(&mut self.pool.reservation(Consumer::Query))
    }

    pub fn results(&self, command: Command, args: &[Vec<u8>]) -> Result<Results, Error> {
        let query = self.parse(command, args)?;
        query.finish(
            vec![self.partial(&query, &Scope::all(self.now))?],
            &self.pool,
            &|| false,
        )
    }

    pub fn run(&self, command: Command, args: &[Vec<u8>]) -> Result<Json, Error> {
        let results = self.results(command, args)?;
        Ok(reply(RespVersion::Resp2, |writer| results.write(writer)))
    }

    /// Runs a query as if each partition had its own leader.
    pub fn run_sharded(&self, command: Command, args: &[Vec<u8>]) -> Result<Json, Error> {
        let query = self.parse(command, args)?;
        let partials = (0..PARTITIONS).map(|led| {
            let scope = Scope {
                partitions: Some(&|partition| partition == led),
                alone: false,
                ..Scope::all(self.now)
            };
            Partial::decode(&self.encoded(&query, &scope)?, &self.pool)
        });
        let results = query.finish(partials.collect::<Result<_, _>>()?, &self.pool, &|| false)?;
        Ok(reply(RespVersion::Resp2, |writer| results.write(writer)))
    }

    /// Returns the reply or the error's text, which must be the same in both layouts.
    #[track_caller]
    pub fn ask(&self, command: Command, line: &str) -> Json {
        let answer = self.run(command, &split(line));
        assert_eq!(
            self.run_sharded(command, &split(line)),
            answer,
            "sharded {line}"
        );
        answer.unwrap_or_else(|error| json!(error.to_string()))
    }

    /// Returns the keys that a search finds, with spaces between them, or the error's text.
    #[track_caller]
    pub fn keys(&self, line: &str) -> String {
        match self.ask(Command::Search, &format!("{line} NOCONTENT")) {
            Json::Array(items) => {
                Vec::from_iter(items[1..].iter().map(|key| key.as_str().unwrap())).join(" ")
            }
            error => error.as_str().unwrap().into(),
        }
    }

    /// Checks the keys that each query finds.
    #[track_caller]
    pub fn check(&self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            assert_eq!(self.keys(line), *expected, "{line}");
        }
    }
}

pub fn partition(key: &[u8]) -> u16 {
    u16::from(key.last().copied().unwrap_or(0)) % PARTITIONS
}

/// Returns a text as it is, and other bytes escaped.
pub fn string(bytes: &[u8]) -> Json {
    json!(str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), String::from))
}

pub fn reply(version: RespVersion, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Json {
    let mut bytes = Vec::new();
    write(&mut ReplyWriter::new(&mut bytes, version));
    decode(&bytes)
}

pub fn decode(mut rest: &[u8]) -> Json {
    let value = read(&mut rest);
    assert!(rest.is_empty(), "the reply has more than it announces");
    value
}

fn read(rest: &mut &[u8]) -> Json {
    let end = memchr::memmem::find(rest, b"\r\n").unwrap();
    let line = str::from_utf8(&rest.split_off(..end + 2).unwrap()[..end]).unwrap();
    let (kind, text) = line.split_at(1);
    let count = || text.parse::<usize>().unwrap();
    match kind {
        "_" => Json::Null,
        "$" if text == "-1" => Json::Null,
        "+" => json!(text),
        ":" => json!(count()),
        "," => json!(text.parse::<f64>().unwrap()),
        "$" => string(&rest.split_off(..count() + 2).unwrap()[..count()]),
        "*" => (0..count()).map(|_| read(rest)).collect(),
        "%" => Json::Object(
            (0..count())
                .map(|_| (read(rest).as_str().unwrap().into(), read(rest)))
                .collect(),
        ),
        _ => panic!("unexpected reply {line}"),
    }
}
