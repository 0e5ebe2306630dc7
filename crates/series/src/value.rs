//! A series as the store sees it.

use std::sync::Arc;

use coterie_types::chunks::{Chunk, Chunks};
use coterie_types::codec::{Reader, Writer};
use coterie_types::command::{Call, Outcome};
use coterie_types::defragment::Defragment;
use coterie_types::{
    Change, Command, DataType, Event, Malformed, RdbField, RdbPlace, Tag, Value, shared_bytes,
    size_class,
};

use crate::chunk::{OpenChunk, Samples};
use crate::rule::Rule;
use crate::sample::Encoded;
use crate::step::steps;
use crate::{Series, commands, rdb, translate};

/// The first byte of a head.
const FORMAT: u8 = 1;

/// Bounds of what the encoding adds to names, labels and the bytes of chunks.
const HEAD_BYTES_MAX: usize = 160;
const RULE_BYTES_MAX: usize = 100;
const CHUNK_BYTES_MAX: usize = 40;

pub struct SeriesType;

impl DataType for SeriesType {
    fn tag(&self) -> Tag {
        Series::TAG
    }

    fn name(&self) -> &'static str {
        "TSDB-TYPE"
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        Ok(Arc::new(decode(bytes)?))
    }

    fn rdb_version(&self) -> u16 {
        rdb::VERSION
    }

    fn read_rdb(&self, version: u16, fields: &[RdbField<'_>]) -> Result<Arc<dyn Value>, Malformed> {
        Ok(Arc::new(rdb::read(version, fields)?))
    }

    fn may_change_indexes(&self, edit: &[u8]) -> bool {
        crate::changes_labels(edit)
    }

    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed> {
        match change {
            Change::Put(bytes) => Ok(translate::creation_events(&decode(bytes)?)),
            Change::Edit(edit) => translate::events(edit),
        }
    }
}

fn decode(bytes: &[u8]) -> Result<Series, Malformed> {
    let reader = &mut Reader(bytes.strip_prefix(&[FORMAT]).ok_or(Malformed)?);
    let mut series = Series {
        options: Encoded::decode(reader)?,
        labels: Encoded::decode(reader)?,
        source: Encoded::decode(reader)?,
        rules: (0..reader.number::<usize>()?)
            .map(|_| Rule::decode(reader))
            .collect::<Result<_, _>>()?,
        last: Encoded::decode(reader)?,
        ..Series::default()
    };
    series.rules.shrink_to_fit();
    if let Some(chunk) = Option::<Chunk>::decode(reader)? {
        let open = OpenChunk::of(Samples::of(&chunk), series.options.encoding).ok_or(Malformed)?;
        if open.count != chunk.count || series.ends_before(chunk.last + 1) {
            return Err(Malformed);
        }
        series.open = Some(open);
    }
    reader.complete(series)
}

impl Series {
    /// Adds up a function of the lengths of its names and labels.
    fn sum_over_strings(&self, bytes: fn(usize) -> usize) -> usize {
        let keys = self
            .rules
            .iter()
            .map(|it| &it.destination)
            .chain(&self.source);
        keys.map(|it| bytes(it.len())).sum::<usize>() + bytes(self.labels.length())
    }

    fn open_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, |it| it.bits.bytes().len())
    }
}

impl Value for Series {
    fn data_type(&self) -> &'static dyn DataType {
        &SeriesType
    }

    fn allocated_bytes(&self) -> usize {
        shared_bytes(size_of::<Series>())
            + self.sum_over_strings(shared_bytes)
            + size_of_val(&self.rules[..])
            + size_class(self.open_bytes())
            + self.sealed.allocated_bytes()
    }

    fn encoded_bytes_max(&self) -> usize {
        HEAD_BYTES_MAX
            + self.sum_over_strings(|it| it)
            + self.rules.len() * RULE_BYTES_MAX
            + self.open_bytes()
            + self.sealed.len() * CHUNK_BYTES_MAX
            + self.sealed.length()
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        self.options.encode(out);
        self.labels.encode(out);
        self.source.encode(out);
        out.put_number(self.rules.len() as u64);
        self.rules.iter().for_each(|it| it.encode(out));
        self.last.encode(out);
        self.open.as_ref().map(OpenChunk::sealed).encode(out);
    }

    fn chunks(&self) -> Option<&Chunks> {
        Some(&self.sealed)
    }

    fn chunks_mut(&mut self) -> Option<&mut Chunks> {
        Some(&mut self.sealed)
    }

    fn allocations_mut(&mut self) -> Option<&mut dyn Defragment> {
        Some(self)
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed> {
        steps(edit).try_for_each(|it| self.take(it?))?;
        (self.last.is_some() || self.sealed.is_empty())
            .then_some(())
            .ok_or(Malformed)
    }

    fn to_rdb(&self, place: RdbPlace<'_>) -> Vec<RdbField<'_>> {
        rdb::write(self, place)
    }

    fn rdb_version(&self, place: RdbPlace<'_>) -> u16 {
        rdb::version(self, place)
    }

    fn oldest_redis(&self) -> Option<(u8, u8)> {
        Some(rdb::oldest_redis(self))
    }

    fn commands_for(&self, edit: &[u8]) -> Option<Vec<Command>> {
        translate::commands(self, edit)
    }

    /// Queries by label read the heads of many series at once.
    fn stays_in_memory(&self) -> bool {
        true
    }

    fn prepare_rename(&self, call: &mut Call<'_, '_>, from: &[u8], to: &[u8]) -> Outcome {
        commands::prepare_rename(self, call, from, to)
    }
}
