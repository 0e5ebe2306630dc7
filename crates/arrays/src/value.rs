//! Arrays as module values.

use std::sync::Arc;

use coterie_types::codec::{Reader, Writer};
use coterie_types::defragment::Defragment;
use coterie_types::native::Native;
use coterie_types::{
    Change, Command, DataType, Event, Malformed, SLICE_BYTES, Slices, Tag, Value, shared_bytes,
};

use crate::array::Array;
use crate::block::BlockBuilder;
use crate::edit::{Edit, Step, for_each_step};
use crate::{INDEX_MAX, rdb};

pub const TAG: Tag = Tag(9);
/// The first byte of a head, which the cursor follows.
const FORMAT: u8 = 1;

pub struct ArrayType;

impl DataType for ArrayType {
    fn tag(&self) -> Tag {
        TAG
    }

    fn name(&self) -> &'static str {
        "array"
    }

    fn decode(&self, bytes: &[u8]) -> Result<Arc<dyn Value>, Malformed> {
        let (mut reader, mut array) = (Reader(bytes), Array::default());
        array.cursor = read_head(&mut reader)?;
        Ok(Arc::new(reader.complete(array)?))
    }

    fn native(&self) -> Option<&'static Native> {
        Some(&rdb::NATIVE)
    }

    fn rdb_version(&self) -> u16 {
        rdb::VERSION
    }

    fn describe(&self, change: Change<'_>) -> Result<Vec<Event>, Malformed> {
        let mut events = Vec::new();
        match change {
            Change::Edit(edit) => for_each_step(edit, |it| events.push(event(it)))?,
            Change::Put(bytes) => {
                let mut reader = Reader(bytes);
                let cursor = read_head(&mut reader)?;
                events.push(Event {
                    name: "create",
                    value: Some(self.name().into()),
                    ..Event::default()
                });
                while !reader.is_empty() {
                    for_each_step(reader.bytes()?, |it| events.push(event(it)))?;
                }
                events.extend((cursor > 0).then(|| event(Step::Seek(cursor))));
            }
        }
        Ok(events)
    }

    fn may_be_eventual(&self) -> bool {
        true
    }
}

/// Returns the cursor.
fn read_head(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    match reader.byte()? {
        FORMAT => reader.number(),
        _ => Err(Malformed),
    }
}

/// Indexes are text, because the integers of RESP and JSON can't hold them all.
fn event(step: Step<'_>) -> Event {
    let (name, index, value) = match step {
        Step::Set(index, element) => ("arset", index, Some(element.to_vec())),
        Step::Delete(span) => ("ardel", *span.start(), Some(digits(*span.end()))),
        Step::Seek(cursor) => ("arseek", cursor, None),
    };
    Event {
        name,
        element: Some(digits(index)),
        value,
        ..Event::default()
    }
}

fn digits(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

impl Value for Array {
    fn data_type(&self) -> &'static dyn DataType {
        &ArrayType
    }

    fn allocated_bytes(&self) -> usize {
        shared_bytes(size_of::<Array>()) + self.block_bytes()
    }

    fn encoded_bytes_max(&self) -> usize {
        // Slices have the bytes of the blocks, and less overhead.
        self.allocated_bytes()
    }

    fn encode_head(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        out.put_number(self.cursor);
    }

    /// They don't follow the blocks, whose bounds depend on how a replica has got the value.
    fn slices(&self) -> Slices {
        let (array, mut next) = (self.clone(), 0);
        Box::new(std::iter::from_fn(move || {
            let mut slice = Vec::new();
            let mut edit = Edit::new(&mut slice);
            for (index, element) in array.ascending(next..=INDEX_MAX) {
                edit.copy(index, element);
                next = index + 1;
                if edit.bytes() >= SLICE_BYTES {
                    break;
                }
            }
            Some(slice).filter(|it| !it.is_empty())
        }))
    }

    fn allocations_mut(&mut self) -> Option<&mut dyn Defragment> {
        Some(self)
    }

    fn snapshot(&self) -> Arc<dyn Value> {
        Arc::new(self.clone())
    }

    fn apply(&mut self, edit: &[u8]) -> Result<(), Malformed> {
        let mut next = BlockBuilder::default();
        let applied = for_each_step(edit, |step| match step {
            Step::Set(index, element) => self.set(index, element, &mut next),
            Step::Delete(span) => {
                self.append(&mut next);
                self.delete(&span);
            }
            Step::Seek(cursor) => self.cursor = cursor,
        });
        self.append(&mut next);
        applied
    }

    fn oldest_redis(&self) -> Option<(u8, u8)> {
        Some((8, 8))
    }

    fn commands_for(&self, edit: &[u8]) -> Option<Vec<Command>> {
        let mut commands = Vec::<Command>::new();
        let add = |step| {
            let name = match step {
                Step::Set(..) => "ARMSET",
                Step::Delete(_) => "ARDELRANGE",
                Step::Seek(_) => "ARSEEK",
            };
            let Event { element, value, .. } = event(step);
            let (is_pair, arguments) = (value.is_some(), element.into_iter().chain(value));
            match commands.last_mut() {
                Some(last) if last.name == name && is_pair => last.arguments.extend(arguments),
                _ => commands.push(Command {
                    name,
                    arguments: arguments.collect(),
                }),
            }
        };
        for_each_step(edit, add).ok()?;
        Some(commands)
    }
}
