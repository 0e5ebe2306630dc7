//! Clients that write documents and query their index, and note both in the model.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::random_range;
use coterie_executor::metadata::indexes::{Catalog, StoredIndex};
use coterie_executor::node::Node;
use coterie_executor::{Pipeline, execute};
use coterie_protocol::{DatabaseId, OwnedRequest};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;

use super::model::{COLORS, Document, Filter, Logs, Model, Name, Query, TAGS, Transaction};
use crate::simulation::world::transactions::session;
use crate::simulation::world::workload::{self, strings};
use crate::simulation::{one_in, one_of};

/// No other workload uses it.
pub const DATABASE: DatabaseId = DatabaseId(3);
const DOCUMENTS_PER_TAG: usize = 4;
/// The errors that a fault may cause.
const EXCUSES: [&str; 7] = [
    "NOQUORUM",
    "NOREPLICAS",
    "CLUSTERDOWN",
    "TRYAGAIN",
    "EXECABORT",
    "LOADING",
    "Timeout",
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    Hash,
    Json,
    Item,
}

impl Source {
    pub fn choose() -> Source {
        one_of(&[Source::Hash, Source::Json, Source::Item])
    }

    pub fn catalog(self) -> Catalog {
        let line = format!(
            "idx ON {self:?} PREFIX 1 doc SCHEMA $.n AS n NUMERIC SORTABLE $.color AS color TAG $.color AS text TEXT \
             $.v AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
        );
        let line = line.replace("$.", if self == Source::Hash { "" } else { "$." });
        let arguments = line.split(' ').map(Vec::from).collect();
        Catalog {
            indexes: [((DATABASE, b"idx".into()), StoredIndex { id: 1, arguments })].into(),
            ..Catalog::default()
        }
    }

    fn key(self, (tag, place): Name) -> String {
        match self {
            Source::Item => format!("doc{{{}}}", workload::TAGS[tag]),
            _ => format!("doc{{{}}}/{place}", workload::TAGS[tag]),
        }
    }

    fn write(self, name: Name, document: Option<Document>) -> String {
        let (key, place) = (self.key(name), name.1);
        let Some(Document { number, color }) = document else {
            return match self {
                Source::Item => format!("HDEL {key} {place}"),
                _ => format!("DEL {key}"),
            };
        };
        let json = format!(r#"{{"n":{number},"color":"{color}","v":[{number}]}}"#);
        match self {
            Source::Hash => format!(
                "HSET {key} n {number} color {color} v {:04}",
                number % 10_000
            ),
            Source::Json => format!("JSON.SET {key} $ {json}"),
            Source::Item => format!("HSET {key} {place} {json}"),
        }
    }
}

fn names() -> impl Iterator<Item = Name> {
    (0..TAGS).flat_map(|tag| (0..DOCUMENTS_PER_TAG).map(move |place| (tag, place)))
}

fn log_key(tag: usize) -> String {
    format!("log{{{}}}", workload::TAGS[tag])
}

#[derive(Clone)]
pub struct Clients {
    pub source: Source,
    /// Whether the layout is single, so that queries see transactions whole and can be part of them.
    pub is_single: bool,
    pub model: Arc<Mutex<Model>>,
}

impl Clients {
    /// Does something at random.
    pub async fn visit(self, node: Arc<Node>) {
        match random_range(0..8) {
            0..4 => self.transact(&node).await,
            4 => _ = self.query_as_of(&node, "READONLY", 0).await,
            _ => _ = self.query(&node, "READWRITE").await,
        }
    }

    fn begin_transaction(&self, count: usize) -> (usize, Vec<(Name, Option<Document>)>) {
        let model = &mut *self.model.lock();
        let (id, began, tag) = (
            model.transactions.len(),
            model.tick(),
            random_range(0..TAGS),
        );
        let write = |nth| {
            let name = (
                one_of(&[tag, random_range(0..TAGS)]),
                random_range(0..DOCUMENTS_PER_TAG),
            );
            let (number, color) = (10 * id + nth, one_of(&COLORS));
            (name, (!one_in(4)).then_some(Document { number, color }))
        };
        let writes = Vec::from_iter((0..count).map(write));
        model.transactions.push(Transaction {
            writes: writes.clone(),
            began,
            acknowledged: None,
        });
        (id, writes)
    }

    /// Writes one document, without a transaction or a log.
    pub async fn write(self, node: Arc<Node>) {
        let (name, document) = self.begin_transaction(1).1[0];
        // A concurrent deletion could merge between the fields of a hash, and leave a part of a document.
        if document.is_some() || self.source != Source::Hash {
            pipeline(&node, &self.source.write(name, document)).await;
        }
    }

    /// Sends a transaction, perhaps with a query in it or right behind it.
    pub async fn transact(&self, node: &Arc<Node>) {
        let (id, writes) = self.begin_transaction(random_range(1..5));
        let mut lines = Vec::from_iter(writes.iter().map(|it| self.source.write(it.0, it.1)));
        let tags = (0..TAGS).filter(|tag| writes.iter().any(|it| it.0.0 == *tag));
        lines.extend(tags.map(|tag| format!("RPUSH {} {id}", log_key(tag))));
        if one_in(8) {
            let key = self.source.key(writes[0].0);
            lines.push(format!(
                "COPY {key} x{key};DEL {key};COPY x{key} {key};DEL x{key}"
            ));
        }
        let now = self.model.lock().tick();
        let (query, lines) = (self.begin_query(now, Some(id)), lines.join(";"));
        let (is_inside, is_behind) =
            one_of(&[(false, false), (self.is_single, false), (false, true)]);
        let lines = match (is_inside, is_behind) {
            (true, _) => format!("MULTI;{lines};{};EXEC", command(&query)),
            (_, true) => format!("MULTI;{lines};EXEC;{}", command(&query)),
            _ => format!("MULTI;{lines};EXEC"),
        };
        let mut replies = pipeline(node, &lines).await;
        let behind = replies.pop_if(|_| is_behind);
        if let Some(OwnedFrame::Array(mut results)) = replies.pop() {
            let now = self.model.lock().tick();
            self.model.lock().transactions[id].acknowledged = Some(now);
            if let Some(reply) = results.pop_if(|_| is_inside).or(behind) {
                let _excused = self.end_query(query, reply);
            }
        }
    }

    /// Sends a query after a command that sets the consistency. It has to see all earlier writes.
    pub async fn query(&self, node: &Arc<Node>, consistency: &str) -> Result<(), String> {
        let now = self.model.lock().tick();
        self.query_as_of(node, consistency, now).await
    }

    pub async fn query_as_of(
        &self,
        node: &Arc<Node>,
        consistency: &str,
        time: u64,
    ) -> Result<(), String> {
        let query = self.begin_query(time, None);
        let mut replies = pipeline(node, &format!("{consistency};{}", command(&query))).await;
        self.end_query(query, replies.remove(1))
    }

    fn begin_query(&self, fresh_as_of: u64, own: Option<usize>) -> Query {
        let recent = (10 * self.model.lock().transactions.len()).saturating_sub(60);
        let color = one_of(&COLORS);
        let filters = [
            Filter::All,
            Filter::Nearest,
            Filter::Tag(color),
            Filter::WithoutWord(color),
            Filter::AtLeast(recent),
        ];
        Query {
            filter: one_of(&filters),
            fresh_as_of,
            ended: u64::MAX,
            own,
            is_atomic: self.is_single,
            loads: one_in(3),
            found: BTreeMap::new(),
        }
    }

    /// Returns the reply if that is an error.
    fn end_query(&self, query: Query, reply: OwnedFrame) -> Result<(), String> {
        let model = &mut *self.model.lock();
        let words = strings(reply).inspect_err(|line| {
            assert!(
                EXCUSES.iter().any(|it| line.starts_with(it)),
                "a query is answered {line}"
            );
        })?;
        let ended = model.tick();
        tracing::debug!("a query ends at {ended}");
        match rows(&query, &words) {
            Some(found) => model.queries.push(Query {
                found,
                ended,
                ..query
            }),
            None => {
                _ = model
                    .wrong
                    .get_or_insert(format!("contradictory: {words:?} for {query:?}"))
            }
        }
        Ok(())
    }

    /// Checks that a node's index has just the documents that reads of their keys return.
    pub async fn compare_with_keys(self, node: Arc<Node>) -> Result<(), String> {
        let read = |name: Name| match self.source {
            Source::Hash => format!("HGET {} n", self.source.key(name)),
            Source::Json => format!("JSON.GET {}", self.source.key(name)),
            Source::Item => format!("HGET {} {}", self.source.key(name), name.1),
        };
        let mut expected = BTreeMap::new();
        for name in names() {
            let value = ask(&node, &read(name)).await?.concat();
            let mut numbers = value.split(|it: char| !it.is_ascii_digit());
            expected.extend(numbers.find_map(|it| Some((name, it.parse().ok()?))));
        }
        let query = Query {
            filter: Filter::All,
            loads: false,
            ..self.begin_query(0, None)
        };
        let found = rows(&query, &ask(&node, &command(&query)).await?);
        match !expected.is_empty() && found.as_ref() == Some(&expected) {
            true => Ok(()),
            false => Err(format!(
                "unequal: an index has {found:?} for the keys {expected:?}"
            )),
        }
    }
}

fn command(query: &Query) -> String {
    let filter = match query.filter {
        Filter::All => "*".to_owned(),
        Filter::Tag(color) => format!("@color:{{{color}}}"),
        Filter::WithoutWord(color) => format!("-{color}"),
        Filter::AtLeast(number) => format!("@n>={number}"),
        Filter::Nearest => "*=>[KNN\t99\t@v\t$v] PARAMS 2 v 0000".to_owned(),
    };
    let content = if query.loads {
        "RETURN 1 color"
    } else {
        "NOCONTENT"
    };
    format!("FT.SEARCH idx {filter} {content} WITHSORTKEYS SORTBY n LIMIT 0 99 DIALECT 2")
}

/// Returns `None` unless the rows are distinct, sorted, as many as their total says, and fit the query (Q4).
fn rows(query: &Query, words: &[String]) -> Option<BTreeMap<Name, usize>> {
    let row = |words: &[String]| {
        let name = names().find(|it| Source::Hash.key(*it) == words[0])?;
        let number = words.get(1)?.strip_prefix('#')?.parse().ok()?;
        let color = COLORS
            .into_iter()
            .find(|it| words.get(3).is_some_and(|word| word == it));
        let fits = !query.loads
            || query.filter.accepts(Document {
                number,
                color: color?,
            });
        fits.then_some((name, number))
    };
    let rows = words[1..].chunks(if query.loads { 4 } else { 2 });
    let rows: Vec<_> = rows.map(row).collect::<Option<_>>()?;
    let found = BTreeMap::from_iter(rows.iter().copied());
    let is_counted = words[0] == found.len().to_string() && found.len() == rows.len();
    (is_counted && rows.is_sorted_by_key(|it| it.1)).then_some(found)
}

pub async fn read_logs(node: Arc<Node>) -> Result<Logs, String> {
    let mut logs = Logs::default();
    for (tag, log) in logs.iter_mut().enumerate() {
        let ids = ask(&node, &format!("LRANGE {} 0 -1", log_key(tag))).await?;
        log.extend(ids.iter().map(|it| it.parse::<usize>().expect("a number")));
    }
    Ok(logs)
}

/// Returns the strings of the last reply, or its error.
pub async fn ask(node: &Arc<Node>, commands: &str) -> Result<Vec<String>, String> {
    strings(pipeline(node, commands).await.pop().expect("a command"))
}

/// Sends commands together, which are separated by semicolons.
async fn pipeline(node: &Arc<Node>, commands: &str) -> Vec<OwnedFrame> {
    let mut session = session(node);
    session.origin.database = DATABASE;
    let request = |line: &str| OwnedRequest::new(&Vec::from_iter(line.split(' ')));
    let requests = Pipeline::new(Vec::from_iter(commands.split(';').map(request)));
    tracing::debug!("sends {commands}");
    let replies = execute(node, &mut session, requests).await;
    let frame = |bytes: &[u8]| decode(bytes).ok().flatten().expect("a whole reply").0;
    let frames = Vec::from_iter(replies.iter().map(|it| frame(it.bytes)));
    tracing::debug!("{commands}: {:?}", frames.last().cloned().map(strings));
    frames
}
