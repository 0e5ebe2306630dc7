//! Writes the rows of a finished query in RESP2 or RESP3.

use std::collections::vec_deque::Iter;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::text::format_double;
use coterie_protocol::{ReplyWriter, RespVersion};

use super::{Row, RowQueue, expand};
use crate::error::Result;
use crate::query::{KEY, Output};
use crate::value::Value;

/// The layout of a reply.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    Search(SearchShape),
    Aggregate,
    Hybrid,
}

/// The parts of each result of `FT.SEARCH`, with their columns.
#[derive(Clone, Copy)]
pub(crate) struct SearchShape {
    pub content: bool,
    pub score: Option<usize>,
    pub explanation: Option<usize>,
    pub payload: Option<usize>,
    pub sort_key: Option<usize>,
    /// Redis gives a number as a text key if it has read it with the whole hash.
    pub sort_key_is_text: bool,
}

/// The rows of a finished query that have not been written yet.
pub struct Results {
    shape: Shape,
    output: Arc<Output>,
    total: u64,
    rows: RowQueue,
    warnings: Vec<String>,
    elapsed: Duration,
}

impl Results {
    /// Returns about the size in memory of each row that has yet to be written.
    pub fn sizes(&self) -> impl Iterator<Item = usize> {
        (self.rows.rows().iter()).map(|row| size_of::<Row>() + row.memory())
    }

    pub(super) fn new(shape: Shape, output: Arc<Output>, total: u64, rows: RowQueue) -> Results {
        Results {
            shape,
            output,
            total,
            rows,
            warnings: Vec::new(),
            elapsed: Duration::ZERO,
        }
    }

    /// Adds the rows of a later part of the same page.
    pub fn append(&mut self, mut later: Results) -> Result<()> {
        later.rows.try_for_each(|row| self.rows.push(row))
    }

    /// Sets the total that a page reports.
    pub fn set_total(&mut self, total: u64) {
        self.total = total;
    }

    /// Adds a warning, which RESP3 and `FT.HYBRID` can show.
    pub fn warn(&mut self, text: &str) {
        // A node answers both searches of a hybrid query or neither.
        let ends: &[&str] = match self.shape {
            Shape::Hybrid => &[" (SEARCH)", " (VSIM)"],
            _ => &[""],
        };
        (self.warnings).extend(ends.iter().map(|end| [text, end].concat()));
    }

    /// Sets the `execution_time` of `FT.HYBRID`.
    pub fn set_elapsed(&mut self, elapsed: Duration) {
        self.elapsed = elapsed;
    }

    /// Takes the rows of the vector search out of a hybrid query with cursors. Both parts are then written as aggregations.
    pub fn split_hybrid(&mut self) -> Result<Option<Results>> {
        let Shape::Hybrid = self.shape else {
            return Ok(None);
        };
        let [by_text, by_vector] = self.rows.split_branches()?.map(|rows: RowQueue| Results {
            warnings: self.warnings.clone(),
            ..Results::new(
                Shape::Aggregate,
                self.output.clone(),
                rows.rows().len() as u64,
                rows,
            )
        });
        *self = by_text;
        Ok(Some(by_vector))
    }

    /// Writes the whole reply.
    pub fn write(self, reply: &mut ReplyWriter<'_>) {
        self.write_rows(self.rows.rows().iter(), reply);
    }

    /// Writes the next rows and the cursor's identifier. As in Redis, that is 0 only after a page that is not full. Returns
    /// whether the cursor remains, as it does with all rows if the reply has no room for them.
    pub fn write_page(&mut self, count: usize, id: u64, reply: &mut ReplyWriter<'_>) -> bool {
        let remains = self.rows.rows().len() >= count;
        reply.array(2);
        self.write_rows(
            self.rows.rows().range(..count.min(self.rows.rows().len())),
            reply,
        );
        reply.integer(if remains { id as i64 } else { 0 });
        if reply.has_overflowed() {
            return true;
        }
        self.rows.by_ref().take(count).for_each(drop);
        if self.rows.rows().is_empty() {
            self.total = 0;
        }
        remains
    }

    fn write_rows(&self, rows: Iter<'_, Row>, reply: &mut ReplyWriter<'_>) {
        match (self.shape, reply.version() == RespVersion::Resp2) {
            (Shape::Hybrid, _) => self.write_hybrid(rows, reply),
            (_, false) => self.write_map(rows, reply),
            (Shape::Aggregate, true) => {
                reply.array(1 + rows.len());
                reply.integer(self.total as i64);
                rows.for_each(|row| self.write_fields(row, reply));
            }
            (Shape::Search(shape), true) => {
                reply.array(1 + rows.len() * shape.parts());
                reply.integer(self.total as i64);
                rows.for_each(|row| self.write_result(shape, row, reply));
            }
        }
    }

    fn write_map(&self, rows: Iter<'_, Row>, reply: &mut ReplyWriter<'_>) {
        reply.map(5);
        reply.simple("attributes");
        reply.array(0);
        reply.simple("format");
        reply.simple(if self.output.expands {
            "EXPAND"
        } else {
            "STRING"
        });
        reply.simple("results");
        reply.array(rows.len());
        for row in rows {
            if let Shape::Search(shape) = self.shape {
                reply.map(shape.parts() + 1);
                self.write_result(shape, row, reply);
            } else {
                reply.map(2);
                reply.simple("extra_attributes");
                self.write_fields(row, reply);
            }
            reply.simple("values");
            reply.array(0);
        }
        reply.simple("total_results");
        reply.integer(self.total as i64);
        self.write_warnings("warning", reply);
    }

    fn write_hybrid(&self, rows: Iter<'_, Row>, reply: &mut ReplyWriter<'_>) {
        reply.map(4);
        reply.simple("total_results");
        reply.integer(self.total as i64);
        reply.simple("results");
        reply.array(rows.len());
        rows.for_each(|row| self.write_fields(row, reply));
        self.write_warnings("warnings", reply);
        reply.simple("execution_time");
        reply.double(self.elapsed.as_secs_f64() * 1000.0);
    }

    fn write_warnings(&self, name: &str, reply: &mut ReplyWriter<'_>) {
        reply.simple(name);
        reply.array(self.warnings.len());
        self.warnings
            .iter()
            .for_each(|warning| reply.bulk(warning.as_bytes()));
    }

    /// Writes the parts of a result of `FT.SEARCH`, which have names only in RESP3.
    fn write_result(&self, shape: SearchShape, row: &Row, reply: &mut ReplyWriter<'_>) {
        let value = |column| row.get(column).unwrap_or(&Value::Null);
        let name = |name: &str, reply: &mut ReplyWriter<'_>| {
            if reply.version() != RespVersion::Resp2 {
                reply.simple(name);
            }
        };
        name("id", reply);
        value(KEY).write(reply);
        if let Some(column) = shape.score {
            name("score", reply);
            if shape.explanation.is_some() {
                reply.array(2);
            }
            reply.double(value(column).to_number().unwrap_or(0.0));
        }
        if let Some(column) = shape.explanation {
            value(column).write(reply);
        }
        if let Some(column) = shape.payload {
            name("payload", reply);
            value(column).write(reply);
        }
        if let Some(column) = shape.sort_key {
            name("sortkey", reply);
            write_sort_key(value(column), shape.sort_key_is_text, reply);
        }
        if shape.content {
            name("extra_attributes", reply);
            self.write_fields(row, reply);
        }
    }

    fn write_fields(&self, row: &Row, reply: &mut ReplyWriter<'_>) {
        let columns = || {
            self.output
                .columns
                .iter()
                .filter_map(|(name, column)| Some((name, column, row.get(*column)?)))
        };
        let hash = || row.hash.iter().filter(|(name, _)| !self.output.has(name));
        reply.map(columns().count() + hash().count());
        for (name, column, value) in columns() {
            reply.bulk(name);
            match self.output.expands {
                true => expand::write(value, self.output.json.contains(column), reply),
                false => value.write(reply),
            }
        }
        for (name, value) in hash() {
            reply.bulk(name);
            reply.bulk(value);
        }
    }
}

impl SearchShape {
    fn parts(self) -> usize {
        1 + usize::from(self.content)
            + [self.score, self.payload, self.sort_key]
                .iter()
                .flatten()
                .count()
    }
}

fn write_sort_key(key: &Value, is_text: bool, reply: &mut ReplyWriter<'_>) {
    match (key, key.to_text()) {
        (Value::Number(number), _) if !is_text => {
            let mut text = vec![b'#'];
            format_double(*number, &mut text);
            reply.bulk(&text);
        }
        (_, Some(text)) => reply.bulk(&[b"$", &*text].concat()),
        (_, None) => reply.null(),
    }
}
