//! The replies of `FT.INFO` and `FT.TAGVALS`.

use coterie_base::working_memory::Reservation;
use coterie_protocol::ReplyWriter;

use super::{Index, Space};
use crate::args;
use crate::definition::{Algorithm, Definition, Field, Kind, VectorOptions};
use crate::error::{Result, invalid};
use crate::matching::Scope;
use crate::meter::{Meter, grow};
use crate::report::Item::{self, Count, List, Map, Number};
use crate::report::text;
use crate::text::StopWords;

/// The facts in `FT.INFO` that only the caller knows.
#[derive(Clone, Copy, Debug, Default)]
pub struct Status {
    /// Whether a backfill is running.
    pub indexing: bool,
    /// Its progress, from 0 to 1.
    pub percent_indexed: f64,
    /// The number of queries so far, in the dialects 1 to 4.
    pub queries: [u64; 4],
    /// The time that indexing has taken.
    pub indexing_time: std::time::Duration,
    /// The number of open cursors.
    pub cursors: usize,
    /// The most that may be open.
    pub cursors_max: usize,
    /// The number of open cursors of all indexes.
    pub all_cursors: usize,
    /// The number of documents, if it is not that of this index.
    pub documents: Option<usize>,
}

fn megabytes(bytes: usize) -> Item {
    Number(bytes as f64 / f64::from(1 << 20))
}

fn ratio(part: usize, whole: usize) -> Item {
    Number(part as f64 / whole.max(1) as f64)
}

impl Index {
    /// Writes the reply of `FT.INFO`.
    pub fn write_info(&self, status: &Status, reply: &mut ReplyWriter<'_>) {
        let definition = &*self.definition;
        let (key, error) = self
            .failures
            .last
            .as_ref()
            .map_or(("N/A", "N/A"), |(key, error)| (key, error));
        let failures = self.failures.count as usize;
        let skipping = definition.skips_initial_scan.then_some("SKIPINITIALSCAN");
        let mut pairs = vec![
            ("index_name", text(definition.name())),
            (
                "index_options",
                List(definition.hints.iter().chain(&skipping).map(text).collect()),
            ),
            ("index_definition", rule(definition)),
            (
                "attributes",
                List(definition.fields.iter().map(attribute).collect()),
            ),
            ("num_docs", Count(status.documents.unwrap_or(self.len()))),
        ];
        pairs.extend(self.sizes());
        pairs.extend([
            ("hash_indexing_failures", Count(failures)),
            (
                "total_indexing_time",
                Number(status.indexing_time.as_secs_f64() * 1000.0),
            ),
            ("indexing", Count(status.indexing.into())),
            (
                "percent_indexed",
                Number(if status.indexing {
                    status.percent_indexed
                } else {
                    1.0
                }),
            ),
            (
                "number_of_uses",
                Count(status.queries.iter().sum::<u64>() as usize),
            ),
            ("cleaning", Count(self.dictionary.needs_compaction().into())),
            ("cursor_stats", cursors(status)),
            ("dialect_stats", dialects(status)),
        ]);
        if let StopWords::Listed(words) = &definition.stop_words {
            pairs.push(("stopwords_list", List(words.iter().map(text).collect())));
        }
        let errors = vec![
            ("indexing failures", Count(failures)),
            ("last indexing error", text(error)),
            ("last indexing error key", text(key)),
            ("background indexing status", text("OK")),
        ];
        pairs.push(("Index Errors", Map(errors)));
        Map(pairs).write(reply);
    }

    fn sizes(&self) -> [(&'static str, Item); 17] {
        let (entries, lists) = (self.dictionary.entries(), self.dictionary.memory());
        let words = self.total_length as usize;
        [
            ("max_doc_id", Count(self.last_number as usize)),
            ("num_terms", Count(self.dictionary.words())),
            ("num_records", Count(entries)),
            ("inverted_sz_mb", megabytes(lists)),
            ("vector_index_sz_mb", megabytes(self.vector_memory())),
            ("offset_vectors_sz_mb", megabytes(words * size_of::<u32>())),
            ("doc_table_size_mb", megabytes(self.table_memory())),
            ("sortable_values_size_mb", megabytes(self.sortable_memory())),
            ("key_table_size_mb", megabytes(self.slots.allocation_size())),
            // Redis counts suffix tries and shapes in these three.
            ("tag_overhead_sz_mb", megabytes(0)),
            ("text_overhead_sz_mb", megabytes(0)),
            ("geoshapes_sz_mb", megabytes(0)),
            ("total_index_memory_sz_mb", megabytes(self.memory())),
            ("records_per_doc_avg", ratio(entries, self.len())),
            ("bytes_per_record_avg", ratio(lists, entries)),
            ("offsets_per_term_avg", ratio(words, entries)),
            ("offset_bits_per_record_avg", ratio(words * 32, entries)),
        ]
    }

    /// Counts the documents in a scope. It visits only those that have expired and are not removed yet.
    pub fn count(&self, scope: &Scope<'_>) -> usize {
        let is_answered = |partition| scope.partitions.is_none_or(|it| it(partition));
        let sizes = (0..=u16::MAX).zip(&self.partition_sizes);
        let all: usize = sizes.filter(|it| is_answered(it.0)).map(|it| it.1).sum();
        let end = self.expiries.partition_point(|it| it.0 <= scope.now);
        let expired = (self.expiries.between(0..end))
            .filter(|((_, slot), ())| is_answered(self.summaries[*slot as usize].partition));
        all - expired.count()
    }

    /// Returns the distinct tags of a field, in ascending order, and adds them to a reservation.
    pub fn tag_values(
        &self,
        field: &[u8],
        scope: &Scope<'_>,
        memory: &mut Reservation,
    ) -> Result<Vec<Vec<u8>>> {
        let place = self
            .definition
            .place(field)
            .ok_or_else(|| invalid!("No such field"))?;
        if !matches!(self.definition.fields[place].kind, Kind::Tag { .. }) {
            return Err(invalid!("Not a tag field"));
        }
        let meter = Meter::new(scope.pool, scope.stop);
        let mut tags = Vec::new();
        for (tag, term) in self.dictionary.scan(Space::Tags(place), b"") {
            meter.tick(16)?;
            if self
                .docs_with(term)
                .any(|doc| scope.includes(self, doc.slot))
            {
                grow(memory, &mut tags, 1)?;
                memory.try_grow(tag.len())?;
                tags.push(tag.to_vec());
            }
        }
        Ok(tags)
    }
}

fn cursors(status: &Status) -> Item {
    // A cursor is not counted while it is read.
    Map(vec![
        ("global_idle", Count(status.all_cursors)),
        ("global_total", Count(status.all_cursors)),
        ("index_capacity", Count(status.cursors_max)),
        ("index_total", Count(status.cursors)),
    ])
}

fn dialects(status: &Status) -> Item {
    let names = ["dialect_1", "dialect_2", "dialect_3", "dialect_4"];
    let counts = status.queries.map(|count| Count(count as usize));
    Map(names.into_iter().zip(counts).collect())
}

fn rule(definition: &Definition) -> Item {
    let prefixes = List(definition.prefixes().iter().map(text).collect());
    let mut pairs = vec![
        ("key_type", text(definition.source().name())),
        ("prefixes", prefixes),
    ];
    pairs.extend(definition.options().map(|(_, name, value)| match name {
        "default_score" => (name, Number(definition.score)),
        _ => (name, Item::Text(value)),
    }));
    Map(pairs)
}

fn attribute(field: &Field) -> Item {
    let mut pairs = vec![
        ("identifier", text(&field.selector.name)),
        ("attribute", text(&field.name)),
        ("type", text(field.kind.name())),
    ];
    match &field.kind {
        Kind::Text { weight } => pairs.push(("WEIGHT", Number(*weight))),
        Kind::Tag { separator } => pairs.push(("SEPARATOR", text(separator.as_slice()))),
        Kind::Vector(options) => push_vector(options, &mut pairs),
        Kind::Numeric | Kind::Geo => {}
    }
    pairs.extend(field.phonetic.map(|it| ("PHONETIC", text(it))));
    Item::Field(pairs, field.flag_names().map(text).collect())
}

fn push_vector(options: &VectorOptions, pairs: &mut Vec<(&'static str, Item)>) {
    let (space, graph) = (options.space, options.graph);
    let given = |name| {
        options
            .given(name)
            .and_then(|value| args::count(value, name).ok())
    };
    pairs.extend([
        ("algorithm", text(options.algorithm.name())),
        ("data_type", text(space.element().name())),
        ("dim", Count(space.dimensions())),
        ("distance_metric", text(space.metric().name())),
    ]);
    match options.algorithm {
        Algorithm::Flat => {}
        Algorithm::Hnsw => pairs.extend([
            ("M", Count(graph.m)),
            ("ef_construction", Count(graph.ef_construction)),
            ("ef_runtime", Count(graph.ef_runtime)),
        ]),
        Algorithm::Vamana => pairs.extend([
            (
                "graph_max_degree",
                Count(given("GRAPH_MAX_DEGREE").unwrap_or(2 * graph.m)),
            ),
            ("construction_window_size", Count(graph.ef_construction)),
            ("search_window_size", Count(graph.ef_runtime)),
        ]),
    }
    pairs.extend(
        options
            .given("EPSILON")
            .map(|_| ("epsilon", Number(graph.epsilon))),
    );
    if let Some(compression) = options.given("COMPRESSION") {
        let threshold = Count(given("TRAINING_THRESHOLD").unwrap_or(10_240));
        pairs.extend([
            ("compression", text(compression)),
            ("training_threshold", threshold),
        ]);
        pairs.extend(given("REDUCE").map(|dimensions| ("reduce", Count(dimensions))));
    }
}
